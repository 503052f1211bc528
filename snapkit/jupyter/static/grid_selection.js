// The grid's active cell and chosen row, and the keys that change them.

function markActiveCell({ id, box, active }) {
  const [place, column] = active;
  for (const old of box.querySelectorAll(".snapkit-active")) old.classList.remove("snapkit-active");
  const name = place < 0 ? `${id}-h-${column}` : `${id}-${place}-${column}`;
  const cell = document.getElementById(name);
  if (cell) {
    cell.classList.add("snapkit-active");
    box.setAttribute("aria-activedescendant", name);
  } else {
    box.removeAttribute("aria-activedescendant");
  }
}

function revealActiveCell(grid) {
  const [place, column] = grid.active;
  if (place >= 0) scrollToRow(grid, place);
  drawRows(grid);
  scrollToColumn(grid, column);
}

function chooseRow(grid, place) {
  if (isHeading(grid, place)) return;
  grid.chosen = place;
  grid.chosenColumn = grid.active[1];
  drawRows(grid);
  send(grid.model, { ask: "choose", version: grid.view.version, place, column: grid.chosenColumn });
}

// The row and column to which a key leads, perhaps beyond the table. It is null for a key that does not move.
function cellAfterKey({ view, box, active }, key) {
  const [place, column] = active;
  if (key === "ArrowDown") return [place + 1, column];
  if (key === "ArrowUp") return [place - 1, column];
  if (key === "PageDown") return [place + rowsInView(box), column];
  if (key === "PageUp") return [Math.max(place - rowsInView(box), 0), column];
  if (key === "Home") return [0, column];
  if (key === "End") return [view.count - 1, column];
  if (key === "ArrowRight") return [place, column + 1];
  if (key === "ArrowLeft") return [place, column - 1];
  return null;
}

function onTableKey(grid, event) {
  const { model, view, root, box, status } = grid;
  if ((event.ctrlKey || event.metaKey) && event.key === "c" && !getSelection().toString()) {
    const cell = box.querySelector(".snapkit-active");
    if (cell) takeAway({ text: cell.textContent }, status);
  }
  if (!view || modified(event)) return;
  const last = view.count - 1;
  const target = cellAfterKey(grid, event.key);
  if (target) {
    event.preventDefault();
    const [place, column] = target;
    grid.active = [Math.min(Math.max(place, -1), last), Math.min(Math.max(column, 0), view.columns.length - 1)];
    revealActiveCell(grid);
  } else if (event.key === "Enter" || event.key === " ") {
    event.preventDefault();
    const [place, column] = grid.active;
    if (place < 0) send(model, { ask: "sort", column });
    else if (place <= last) chooseRow(grid, place);
  } else if (event.key === "Escape") {
    const close = root.closest(".snapkit-panes")?.querySelector(".snapkit-leave");
    if (close?.offsetParent) close.click();
  }
}
