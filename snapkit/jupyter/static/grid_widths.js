// The widths of the grid's columns, and the first columns, which stay in view.

const SHORT = 160; // pixels: a column that needs less is never truncated
const NARROW = 160; // pixels: beside sentences, other columns keep this width
const TIME = /^(before |after )?\d{4}-\d\d-\d\d[T ][\d:.Z]+( to [\d:. -]+)?$/; // a moment, or the time between two
const ID = /^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$/;

const emptyWidths = () => ({
  shown: [], // the width that each column has
  wanted: [], // the width that the longest text of each column needs
  usual: [], // the width that 80% of the cells of each column need
  timed: [], // the width of the times in each column, which are never truncated
  dragged: [], // the widths that the user set
});

const widthOfFirst = (widths, count) => widths.shown.slice(0, count).reduce((total, width) => total + width, 0);

// Measure a page of rows. The columns only grow, so that they do not jump while the user scrolls or types a filter.
function measureColumns({ view, box, widths }, rows) {
  const { timed, usual, wanted } = widths;
  const pen = document.createElement("canvas").getContext("2d");
  const font = getComputedStyle(box);
  const long = (t, weight) => {
    pen.font = `${weight} ${font.fontSize} ${font.fontFamily}`;
    return Math.ceil(pen.measureText(t).width);
  };
  view.columns.forEach((column, i) => {
    let texts = rows.map((cells) => cellText(cells[i]));
    // The first eight digits of an ID are enough. The tooltip has the complete ID.
    if (texts.some((t) => ID.test(t)) && texts.every((t) => t === "" || ID.test(t))) texts = ["00000000…"];
    const needs = texts.map((t) => long(t.slice(0, 160), column.states ? 600 : 400) + 16).sort((a, b) => a - b);
    const name = long(column.name, 600) + 27; // room for the margins and the arrow
    const times = texts.filter((t) => TIME.test(t)).map((t) => long(t, 400) + 16);
    timed[i] = Math.max(timed[i] ?? 0, ...times);
    usual[i] = Math.max(name, usual[i] ?? 0, needs[Math.floor(0.8 * needs.length)] ?? 0);
    wanted[i] = Math.max(name, wanted[i] ?? 0, needs.at(-1) ?? 0);
  });
}

// Make the widest of some columns narrower until all up to `end` fit, but not narrower than `least`.
function shrink(widths, some, end, room, least) {
  const { shown, timed, dragged } = widths;
  for (let most = Math.max(...shown); most > least && widthOfFirst(widths, end) > room; most -= 1) {
    for (const i of some) {
      if (dragged[i] === undefined && shown[i] > timed[i]) shown[i] = Math.min(shown[i], most - 1);
    }
  }
}

function layOutColumns({ view, root, box, widths }) {
  const { wanted, usual, timed, dragged } = widths;
  const room = box.clientWidth;
  const isWhole = (i) => i < view.pinned || wanted[i] < SHORT;
  widths.shown = usual.map((width, i) => dragged[i] ?? (isWhole(i) ? wanted[i] : Math.max(width, timed[i])));
  const all = [...widths.shown.keys()];
  const [keys, others] = [all.slice(0, view.pinned), all.slice(view.pinned)];
  const sentences = others.filter((i) => view.columns[i].sentences);
  const words = others.filter((i) => !sentences.includes(i));
  let spare = room - widthOfFirst(widths, all.length); // columns with a few longer values get this space
  for (const i of [...sentences, ...keys, ...words]) {
    const more = dragged[i] === undefined ? Math.min(Math.max(spare, 0), wanted[i] - widths.shown[i]) : 0;
    widths.shown[i] += more;
    spare -= more;
  }
  if (view.headings.length) shrink(widths, all, all.length, room, 60); // the counts stay in view
  else if (sentences.length) {
    shrink(widths, words, all.length, room, NARROW);
    const share = Math.min(0.8, 1 / sentences.length);
    const least = Math.min(2 * NARROW, share * (room - widthOfFirst(widths, view.pinned)));
    shrink(widths, sentences, all.length, room, least);
  } else shrink(widths, words, all.length, room, 200);
  // If this is not enough, the keys leave 30% to the other columns.
  if (widthOfFirst(widths, all.length) > room) shrink(widths, keys, view.pinned, 0.7 * room, 60);
  root.style.setProperty("--snapkit-columns", widths.shown.map((w) => `${w}px`).join(" "));
}

// Add the edge with which the user changes the width of column `i`.
function addEdge(grid, cell, i) {
  const edge = element("span", "snapkit-edge", cell, { "aria-hidden": "true", title: "Drag to change the width" });
  edge.addEventListener("click", (event) => event.stopPropagation());
  edge.addEventListener("pointerdown", (event) => {
    event.preventDefault();
    edge.setPointerCapture(event.pointerId);
    const start = event.clientX;
    const before = grid.widths.shown[i];
    const move = (e) => {
      grid.widths.dragged[i] = Math.max(30, before + e.clientX - start);
      layOutColumns(grid);
    };
    edge.addEventListener("pointermove", move);
    edge.addEventListener("pointerup", () => edge.removeEventListener("pointermove", move), { once: true });
  });
}

// The number of columns that stay in view. It is smaller if the user widened them.
function pinnedCount({ view, box, widths }) {
  let count = view.pinned;
  while (count > 1 && widthOfFirst(widths, count) > 0.7 * box.clientWidth) count -= 1;
  return count;
}

function pinCells(grid, line) {
  [...line.children].slice(0, pinnedCount(grid)).forEach((cell, i) => {
    cell.classList.add("snapkit-pinned");
    cell.style.left = `${widthOfFirst(grid.widths, i)}px`;
  });
}
