// Draws the grid's head, its visible rows and its status. All text is inserted as text, never as HTML.

function drawHead(grid) {
  const { id, model, view, head } = grid;
  head.replaceChildren();
  view.columns.forEach((column, i) => {
    const [by, down] = view.sort ?? [null, false];
    const order = by === i ? (down ? "descending" : "ascending") : "none";
    const cell = element("div", "snapkit-cell", head, {
      role: "columnheader",
      "aria-sort": order,
      "aria-colindex": String(i + 1),
      id: `${id}-h-${i}`,
      title: `Sort by ${column.name}`,
    });
    if (column.right) cell.classList.add("snapkit-right");
    element("span", "snapkit-name", cell).textContent = column.name;
    element("span", "snapkit-order", cell, { "aria-hidden": "true" }).textContent =
      order === "none" ? "" : down ? "▼" : "▲";
    cell.addEventListener("click", () => {
      grid.active = [-1, i];
      send(model, { ask: "sort", column: i });
    });
    addEdge(grid, cell, i);
  });
  pinCells(grid, head);
}

function drawRows(grid) {
  const { view, root, box, space } = grid;
  if (!view) return;
  const from = wraps(view) ? 0 : Math.max(0, firstRowInView(grid) - 5);
  const to = wraps(view) ? view.count : Math.min(view.count, firstRowInView(grid) + rowsInView(box) + 6);
  root.classList.toggle("snapkit-wraps", wraps(view));
  space.style.height = wraps(view) ? "" : `${heightOfRows(view)}px`;
  if (to > from) requestRows(grid, from, to - 1);
  const offset = isScaled(view) ? box.scrollTop - (firstRowInView(grid) - from) * ROW : from * ROW;
  const rows = [];
  for (let place = from; place < to; place += 1) rows.push(createRow(grid, place, offset + (place - from) * ROW));
  space.replaceChildren(...rows);
  markActiveCell(grid);
}

function createRow(grid, place, top) {
  const { id, view, chosen, chosenColumn } = grid;
  const cells = rowAt(grid, place);
  const line = element("div", "snapkit-row", null, {
    role: "row",
    "aria-rowindex": String(place + 2),
    "aria-selected": String(place === chosen),
  });
  line.style.top = `${top}px`;
  if (place === chosen && !view.by_cell) line.classList.add("snapkit-chosen");
  view.columns.forEach((column, i) => {
    const cell = element("div", "snapkit-cell", line, {
      role: "gridcell",
      "aria-colindex": String(i + 1),
      id: `${id}-${place}-${i}`,
    });
    if (column.right) cell.classList.add("snapkit-right");
    if (column.sentences) cell.classList.add("snapkit-sentence");
    if (cells) {
      cell.textContent = wraps(view) && column.sentences ? cellSentence(cells[i]) : cellText(cells[i]);
      cell.title = cellTooltip(cells[i]);
      const tone = column.states && view.tones[cell.textContent.match(/\w+/)?.[0]];
      if (tone) cell.classList.add(`snapkit-${tone}`);
      cell.classList.toggle("snapkit-chosen-cell", view.by_cell && place === chosen && i === chosenColumn);
    } else if (i === 0) {
      cell.textContent = "…";
    }
  });
  if (isHeading(grid, place)) line.classList.add("snapkit-heading");
  line.addEventListener("click", (event) => {
    const column = [...line.children].indexOf(event.target.closest(".snapkit-cell"));
    grid.active = [place, Math.max(column, 0)];
    chooseRow(grid, place);
  });
  pinCells(grid, line);
  return line;
}

function drawStatus({ view, status }) {
  status.classList.toggle("snapkit-error", Boolean(view.error || view.note));
  if (view.error) {
    status.textContent = view.error;
    return;
  }
  const rows = view.total === 1 ? "row" : "rows";
  const all = view.total === 0 ? "no rows" : `${number(view.total)} ${rows}`;
  const count = view.count === view.total ? all : `${number(view.count)} of ${all}`;
  status.textContent = view.note ? `${count}. ${view.note}` : count;
}
