// Draws one record: its summary, then a tree. An entry is drawn when it is opened. All text is inserted as text, never as HTML.

const SHORT = 12; // lines of a text that is shown at once
const LONG = 18; // characters of a summary's cell that is never wrapped

function hint(node) {
  if (node.moment === undefined) return node.hint ?? "";
  return `${node.hint}\n${local(node.moment)}`;
}

function render({ model, el }) {
  const root = element("div", "snapkit-tree snapkit-closed", el);
  const head = element("div", "snapkit-tree-head", root);
  const title = element("div", "snapkit-title", head, { tabindex: "-1", role: "heading", "aria-level": "3" });
  const add = (text, title, act) => button(text, head, act, { title });
  const copy = add("Copy as code", "Copy the Python code for this record", () => send(model, { ask: "text" }));
  const why = add("Why?", "When this job last worked, and the changes that can explain its state", explain);
  const writeFiles = () => send(model, { ask: "recover" });
  const recover = add("Recover", "Write the files that recover this object", writeFiles);
  button("Close", head, leave, { title: "Close this record (Escape)" }, "snapkit-leave");
  const note = element("div", "snapkit-note", root);
  const related = element("div", "snapkit-related", root);
  const body = element("div", "snapkit-tree-body", root);
  const announcement = element("div", "snapkit-told", root, { role: "status" }); // for screen readers

  const unfolded = new Map(); // table -> the open entries, which stay open in the next record of that table
  let open = new Set();
  let shown = { table: "", title: "", path: "" };
  let followed = false;
  let opener = null; // the name in the overview that was clicked last
  let hit = null; // the entry at the path that the kernel names

  function follow(message) {
    followed = true;
    send(model, message);
  }

  // The answer replaces the record, so the focus can't stay on the button.
  function explain() {
    send(model, { ask: "why" });
    const panes = root.closest(".snapkit-panes");
    panes?.setAttribute("tabindex", "-1");
    panes?.focus({ preventScroll: true });
  }

  // Ask for something in the pane of the rows. A narrow page shows either that pane or a record.
  function showBeside(message) {
    send(model, message);
    const rows = root.closest(".snapkit-panes")?.querySelector(".snapkit-rows");
    if (rows && !rows.clientWidth) send(model, { ask: "close" });
  }

  // Draw the entries at a path such as `TaskGroups[0].Tasks`.
  function draw(nodes, parent, path) {
    for (const node of nodes) {
      const isPlace = /^\d+$/.test(node.name);
      const name = isPlace ? `${path}[${node.name}]` : `${path}${path && "."}${node.aside ? " empty" : node.name}`;
      // Whether this is the entry that the kernel names, or one around it.
      const leads = shown.path === name || (shown.path.startsWith(name) && ".[".includes(shown.path[name.length]));
      if (node.nodes || node.block !== undefined) {
        const fold = element("details", node.aside ? "snapkit-aside" : "", parent);
        const line = element("summary", "", fold);
        if (leads) hit = line;
        element("span", "snapkit-key", line).textContent = node.name;
        element("span", "snapkit-few", line).textContent = ` ${node.text}`;
        const unfold = () => {
          if (fold.children.length > 1) return;
          if (node.block !== undefined) element("pre", "", fold, { tabindex: "0" }).textContent = node.block;
          else draw(node.nodes, element("div", "snapkit-inner", fold), name);
        };
        const isShort = node.block?.split("\n").length <= SHORT; // such as the rules of a policy
        if (open.has(name) || isShort || leads) {
          fold.open = true;
          unfold();
        }
        fold.addEventListener("toggle", () => {
          if (fold.open) {
            open.add(name);
            unfold();
          } else open.delete(name);
        });
      } else {
        const line = element("div", "snapkit-line", parent);
        if (leads) hit = line;
        element("span", "snapkit-key", line).textContent = node.name;
        line.append(" ");
        const value =
          node.link === undefined
            ? element("span", "snapkit-value", line)
            : button("", line, () => follow({ ask: "open", target: node.link }), {}, "snapkit-open");
        value.textContent = node.text;
        value.title = hint(node);
        if (node.text.startsWith("masked:")) value.classList.add("snapkit-masked");
      }
    }
  }

  // Draw one table of the summary.
  function drawSection({ title, columns, rows }) {
    const table = element("table", "snapkit-summary", body);
    element("caption", "", table).textContent = title;
    const classes = columns.map((_, i) => (rows.some((row) => row[i].is_number) ? "snapkit-amount" : ""));
    const heading = element("tr", "", table);
    columns.forEach((name, i) => (element("th", classes[i], heading, { scope: "col" }).textContent = name));
    for (const row of rows) {
      const line = element("tr", "", table);
      row.forEach(({ text, tone, link }, i) => {
        const cell = element("td", tone ? `snapkit-${tone}` : classes[i], line);
        if (text.length > LONG && !link) cell.classList.add("snapkit-long");
        if (link) button(text, cell, () => follow({ ask: "open", target: link }), {}, "snapkit-open");
        else for (const part of text.split(/(?<=\/)/)) cell.append(part, element("wbr")); // wrap a path at its slashes
      });
    }
  }

  function hear(message) {
    if (message.tell === "text") takeAway(message, copy);
    if (message.tell !== "record") return;
    root.classList.toggle("snapkit-closed", !message.table);
    if (!message.table) {
      shown = message;
      followed = false;
      announcement.textContent = "";
      return;
    }
    if (!unfolded.has(message.table)) unfolded.set(message.table, new Set());
    open = unfolded.get(message.table);
    const other = message.table !== shown.table || message.title !== shown.title;
    const scrolled = body.scrollTop;
    shown = message;
    title.replaceChildren();
    for (const [name, target] of message.trail) {
      button(name, title, () => follow({ ask: "open", target }), {}, "snapkit-open");
      title.append(" › ");
    }
    why.hidden = message.table !== "jobs";
    recover.hidden = !message.recoverable;
    note.replaceChildren();
    if (message.state) {
      element("b", `snapkit-${message.tone}`, note).textContent = message.state;
      note.append(` ${message.note}`);
    }
    element("span", "snapkit-of", title).textContent = message.table;
    element("span", "snapkit-which", title, { title: message.title }).textContent = message.title;
    const focused = [...related.children].indexOf(document.activeElement);
    related.replaceChildren();
    if (message.related.length) element("span", "", related).textContent = "Related:";
    message.related.forEach(([name, table, values]) => {
      button(name, related, () => showBeside({ ask: "related", table, values }));
    });
    related.children[focused]?.focus({ preventScroll: true });
    body.replaceChildren();
    hit = null;
    message.summary.forEach(drawSection);
    if (message.summary.length) element("div", "snapkit-all-fields", body).textContent = "All fields";
    draw(message.nodes, body, "");
    body.scrollTop = other ? 0 : scrolled;
    if (hit) {
      hit.classList.add("snapkit-hit");
      const { top, height } = body.getBoundingClientRect();
      body.scrollTop += hit.getBoundingClientRect().top - top - height / 3;
    }
    announcement.textContent = `${message.table} ${message.title} is open`;
    if (followed) {
      title.focus({ preventScroll: true });
      head.scrollIntoView({ block: "nearest" });
    }
    followed = false;
  }

  function leave() {
    send(model, { ask: "close" });
    const rows = root.closest(".snapkit-explorer")?.querySelector(".snapkit-rows .snapkit-scroll");
    (opener?.offsetParent ? opener : rows)?.focus({ preventScroll: true });
  }
  root.addEventListener("keydown", (event) => {
    if (event.key === "Escape") {
      event.preventDefault();
      leave();
    }
  });

  // Open a record when the user clicks its name in the overview, which is HTML from the kernel.
  function openNamed(event) {
    const named = event.target.closest?.("[data-open]");
    if (named?.closest(".snapkit-explorer")?.contains(root)) {
      opener = named;
      follow({ ask: "open", target: JSON.parse(named.dataset.open) });
    }
  }
  window.addEventListener("click", openNamed);

  const disconnect = connect(model, root, hear);
  return () => {
    window.removeEventListener("click", openNamed);
    disconnect();
  };
}

export default { render };
