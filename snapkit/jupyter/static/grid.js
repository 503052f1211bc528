// A table that requests the visible rows from the kernel. This file creates it, and receives the kernel's messages.
// widgets.py puts front.js and the files grid_*.js before it, so all of them share their top-level names.

// Return the state and the elements of one table. The other functions take them as `grid`.
function createGrid(model, el) {
  // The ID is random, because each widget has its own copy of this script, and can't count the others.
  const id = `snapkit-grid-${Math.random().toString(36).slice(2)}`;
  const grid = {
    id,
    model,
    view: null, // the last message of `_send_view()` in grid.py
    widths: emptyWidths(),
    pages: new Map(), // number of a page -> its rows, or null until they arrive
    active: [0, 0], // the row and column with the keyboard focus. Row -1 has the names of the columns
    chosen: null, // the row that was chosen
    chosenColumn: 0,
  };
  grid.root = element("div", "snapkit-grid", el);
  const bar = element("div", "snapkit-bar", grid.root);
  grid.filter = addFilter(grid, bar);
  grid.status = element("span", "snapkit-status", bar, { role: "status" });
  grid.status.textContent = "Waiting for the kernel…";
  const forms = { tsv: ["Copy", "Copy these rows"], code: ["Copy as code", "Copy the Python code for these rows"], csv: ["CSV", "Save these rows as CSV"] };
  for (const [form, [name, title]] of Object.entries(forms)) {
    const act = () => grid.view?.error || send(model, { ask: "text", form }); // not with an invalid filter
    button(name, bar, act, { title }, `snapkit-take snapkit-take-${form}`);
  }
  grid.box = element("div", "snapkit-scroll", grid.root, { id, role: "grid", tabindex: "0", "aria-readonly": "true" });
  grid.head = element("div", "snapkit-head", grid.box, { role: "row", "aria-rowindex": "1" });
  grid.space = element("div", "snapkit-space", grid.box, { role: "rowgroup" });
  return grid;
}

function showView(grid, view) {
  const { root, box, filter } = grid;
  const hasOtherColumns = !grid.view || JSON.stringify(grid.view.columns) !== JSON.stringify(view.columns);
  const hasOtherRows = !grid.view || grid.view.version !== view.version;
  grid.view = view;
  if (hasOtherRows) {
    grid.pages = new Map([[0, view.rows]]);
    box.scrollTop = 0;
    grid.active = [grid.active[0] < 0 ? -1 : 0, hasOtherColumns ? 0 : grid.active[1]];
  }
  if (hasOtherColumns) {
    grid.widths = emptyWidths();
    box.scrollLeft = 0;
  }
  if (hasOtherRows) measureColumns(grid, view.rows);
  layOutColumns(grid);
  grid.chosen = view.place;
  if (!filter.typing && document.activeElement !== filter.input) filter.input.value = view.filter;
  root.classList.add("snapkit-live");
  root.classList.toggle("snapkit-bare", view.headings.length > 0);
  root.querySelector(".snapkit-take-code").hidden = !view.has_code;
  box.setAttribute("aria-label", view.label);
  box.setAttribute("aria-rowcount", String(view.count + 1));
  box.setAttribute("aria-colcount", String(view.columns.length));
  drawHead(grid);
  drawRows(grid); // rows that wrap have a height only now
  fitHeight(grid);
  drawStatus(grid);
  if (grid.chosen === null) drawRows(grid);
  else {
    grid.active = [grid.chosen, grid.active[1]];
    revealActiveCell(grid);
  }
  box.setAttribute("aria-busy", "false");
}

function onMessage(grid, message) {
  if (message.tell === "view") {
    showView(grid, message);
  } else if (message.tell === "values") {
    if (grid.filter.input.value.endsWith(message.begun)) showOffers(grid, message.values);
  } else if (message.tell === "text") {
    takeAway(message, grid.status);
  } else if (message.tell === "rows" && grid.view && message.version === grid.view.version) {
    grid.pages.set(message.start / PAGE, message.rows);
    measureColumns(grid, message.rows);
    onResize(grid);
  }
}

function onResize(grid) {
  if (!grid.view) return;
  layOutColumns(grid);
  drawHead(grid);
  drawRows(grid);
  // A resize during this callback would be reported as an error.
  if (wraps(grid.view)) requestAnimationFrame(() => fitHeight(grid));
}

function render({ model, el }) {
  const grid = createGrid(model, el);
  grid.box.addEventListener("scroll", () => {
    if (grid.view && !wraps(grid.view)) drawRows(grid);
  });
  grid.box.addEventListener("keydown", (event) => onTableKey(grid, event));
  const resized = new ResizeObserver(() => onResize(grid));
  resized.observe(grid.box);
  const disconnect = connect(model, grid.root, (message) => onMessage(grid, message));
  const waiting = setTimeout(() => {
    if (grid.view) return;
    const advice = grid.root.closest(".jp-Notebook") ? "run the cell again" : "close this page and open it again";
    grid.status.textContent = `No response yet. If the kernel is idle, ${advice}.`;
  }, ATTEMPTS * RETRY_DELAY);
  return () => {
    clearTimeout(waiting);
    resized.disconnect();
    disconnect();
  };
}

export default { render };
