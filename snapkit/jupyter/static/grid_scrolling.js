// The grid's height and scroll position: which rows and columns are in view.

const ROW = 26; // pixels: the height of a row, as in grid.css
const MAX_HEIGHT = 8_000_000; // pixels: the maximum height that all browsers can scroll
const ROOM = "max(300px, 100vh - 344px)"; // the height that a window has for a table

const heightOfRows = (view) => Math.min(view.count * ROW, MAX_HEIGHT);
const rowsInView = (box) => Math.max(1, Math.floor((box.clientHeight - ROW) / ROW));
const isScaled = (view) => heightOfRows(view) < view.count * ROW;
const wraps = (view) => view.count <= PAGE && view.columns.some((column) => column.sentences);
const maxScrollTop = (view, box) => Math.max(1, heightOfRows(view) + ROW - box.clientHeight);

function firstRowInView({ view, box }) {
  if (!isScaled(view)) return Math.floor(box.scrollTop / ROW);
  // With too many rows for the height of a page, the scroll bar gives the share of the rows above the view.
  return Math.round((box.scrollTop / maxScrollTop(view, box)) * (view.count - rowsInView(box)));
}

// The height is that of all rows, so that it does not jump while the user types a filter.
function fitHeight({ view, box, space }) {
  const scrollBar = box.offsetHeight - box.clientHeight; // and the border
  const rows = Math.max(ROW * Math.max(view.total, 1), wraps(view) ? space.offsetHeight : 0);
  const most = view.height === null ? ROOM : `${view.height}px`;
  box.style.height = `min(${ROW + rows + scrollBar}px, ${most})`;
}

function scrollToRow(grid, place) {
  const { view, box, space } = grid;
  if (wraps(view)) {
    drawRows(grid);
    const line = space.children[place];
    const bottom = line ? ROW + line.offsetTop + line.offsetHeight - box.clientHeight : 0;
    box.scrollTop = Math.min(Math.max(box.scrollTop, bottom), line?.offsetTop ?? 0);
  } else if (isScaled(view)) {
    const first = firstRowInView(grid);
    if (place < first || place >= first + rowsInView(box)) {
      box.scrollTop = (place / Math.max(1, view.count - rowsInView(box))) * maxScrollTop(view, box);
    }
  } else if (place * ROW < box.scrollTop) {
    box.scrollTop = place * ROW;
  } else if ((place + 2) * ROW > box.scrollTop + box.clientHeight) {
    box.scrollTop = (place + 2) * ROW - box.clientHeight;
  }
}

function scrollToColumn(grid, column) {
  const { box, head, widths } = grid;
  if (!head.children[column]) return;
  const fixed = pinnedCount(grid);
  const left = widthOfFirst(widths, column) - widthOfFirst(widths, fixed);
  if (column < fixed) box.scrollLeft = 0;
  else if (left < box.scrollLeft) box.scrollLeft = left;
  const right = widthOfFirst(widths, column + 1);
  if (column >= fixed && right > box.scrollLeft + box.clientWidth) box.scrollLeft = right - box.clientWidth;
}
