// The field for a note in the case bar. The browser tab keeps the note until the kernel has written it to the case.
// So it outlives the kernel and a reload of the page, and the next bar of the same case takes it over.

const shown = (globalThis.snapkitShownNotes ??= new Set()); // the IDs of the notes that a field has now

// `after` is the number of the case's entries when the note was first sent, or null.
const newDraft = (text) => ({ id: Math.random().toString(36).slice(2), text, after: null });

// Call a function with the tab's storage. It can be full or blocked, and then only the field has the note.
function withStorage(act) {
  try {
    return act(sessionStorage);
  } catch {
    return undefined;
  }
}

function render({ model, el }) {
  const label = element("label", "snapkit-case-note", el);
  label.textContent = "Case";
  const input = element("input", "snapkit-draft", label, { type: "text", placeholder: "a note on the selection" });
  const prefix = () => `snapkit-note ${model.get("case")}\n`;
  let draft = newDraft("");

  function keep(next) {
    withStorage((storage) => storage.removeItem(prefix() + draft.id));
    shown.delete(draft.id);
    draft = next;
    shown.add(draft.id);
    if (input.value !== draft.text) input.value = draft.text;
    if (draft.text) withStorage((storage) => storage.setItem(prefix() + draft.id, JSON.stringify(draft)));
  }

  function takeOver() {
    if (draft.text || !model.get("case")) return;
    const keys = withStorage(Object.keys) ?? [];
    const key = keys.find((each) => each.startsWith(prefix()) && !shown.has(each.slice(prefix().length)));
    if (!key) return;
    keep(JSON.parse(sessionStorage.getItem(key)));
    send(model, { ask: "check", ...draft });
    onWritten();
  }

  // The note goes with the click. ipywidgets would hold back typed text while the kernel is busy, but not the click.
  function onClick({ target }) {
    const add = target.closest?.(".snapkit-add");
    if (!add || !el.closest(".snapkit-case")?.contains(add)) return;
    keep({ ...draft, after: draft.after ?? model.get("entries") });
    send(model, { ask: "add", ...draft });
  }

  function onWritten() {
    if (model.get("written") !== draft.id) return;
    keep(newDraft(""));
    takeOver();
  }

  input.addEventListener("input", () => keep(newDraft(input.value)));
  input.addEventListener("keydown", ({ key, isComposing }) => {
    if (key === "Enter" && !isComposing) el.closest(".snapkit-case").querySelector(".snapkit-add").click();
  });
  window.addEventListener("click", onClick, true);
  model.on("change:written", onWritten);
  model.on("change:case", takeOver);
  takeOver();
  return () => {
    shown.delete(draft.id);
    window.removeEventListener("click", onClick, true);
    model.off("change:written", onWritten);
    model.off("change:case", takeOver);
  };
}

export default { render };
