// The grid's rows, which the kernel sends in pages, and the texts of their cells.

const PAGE = 100; // rows in one request, and with a new view (FIRST in grid.py)
const MAX_SENTENCE = 600; // characters that a cell shows in full, if it wraps
const MAX_ACTION = 150; // the same for an action with its changes, so that a large one hides no other row

const rowAt = ({ pages }, place) => pages.get(Math.floor(place / PAGE))?.[place % PAGE];
const isHeading = (grid, place) => grid.view.headings.includes(cellText(rowAt(grid, place)?.[0] ?? ""));

function requestRows({ model, view, pages }, from, to) {
  for (let page = Math.floor(from / PAGE); page <= Math.floor(to / PAGE); page += 1) {
    if (pages.has(page)) continue;
    pages.set(page, null);
    send(model, { ask: "rows", version: view.version, start: page * PAGE, count: PAGE });
  }
  if (pages.size > 60) { // save memory: forget those that are far from the view
    const near = Math.floor(from / PAGE);
    for (const page of [...pages.keys()]) if (Math.abs(page - near) > 20) pages.delete(page);
  }
}

const cellText = (cell) => (typeof cell === "string" ? cell : cell[0]);

function cellTooltip(cell) {
  if (typeof cell === "string") return cell;
  const [, moment, full] = cell;
  if (moment === null) return full;
  return `${full}\n${local(moment)}`;
}

// The kernel truncates a long text, and sends more of it for the tooltip.
function cellSentence(cell) {
  if (typeof cell === "string") return cell;
  const [truncated, , full] = cell;
  if (full.includes(" | ") && full.length > MAX_ACTION) return `${full.slice(0, MAX_ACTION)}…`;
  return full.length <= MAX_SENTENCE ? full : truncated;
}
