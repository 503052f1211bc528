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

const keyPrefix = (model) => `snapkit-note ${model.get("case")}\n`;

// Replace the draft of a field, on the screen and in the storage.
function keep(field, draft) {
  const prefix = keyPrefix(field.model);
  withStorage((storage) => storage.removeItem(prefix + field.draft.id));
  shown.delete(field.draft.id);
  field.draft = draft;
  shown.add(draft.id);
  if (field.input.value !== draft.text) field.input.value = draft.text;
  if (draft.text) withStorage((storage) => storage.setItem(prefix + draft.id, JSON.stringify(draft)));
}

// Empty the field if its note was written. Fill an empty one with a note on this case that no other field has.
function update(field) {
  const { model } = field;
  if (model.get("written") === field.draft.id) keep(field, newDraft(""));
  if (field.draft.text || !model.get("case")) return;
  const prefix = keyPrefix(model);
  const keys = withStorage(Object.keys) ?? [];
  const key = keys.find((each) => each.startsWith(prefix) && !shown.has(each.slice(prefix.length)));
  if (!key) return;
  keep(field, JSON.parse(sessionStorage.getItem(key)));
  send(model, { ask: "check", ...field.draft });
  update(field);
}

function render({ model, el }) {
  const label = element("label", "snapkit-case-note", el);
  label.textContent = "Case";
  const input = element("input", "snapkit-draft", label, { type: "text", placeholder: "a note on the selection" });
  const field = { model, input, draft: newDraft("") };
  const inBar = (selector) => el.closest(".snapkit-case")?.querySelector(selector);
  const addButton = () => inBar(".snapkit-add");
  // The note goes with the click. ipywidgets would hold back typed text while the kernel is busy, but not the click.
  const onClick = ({ target }) => {
    if (inBar(".snapkit-export")?.contains(target)) send(model, { ask: "export", ...field.draft });
    if (!addButton()?.contains(target)) return;
    keep(field, { ...field.draft, after: field.draft.after ?? model.get("entries") });
    send(model, { ask: "add", ...field.draft });
  };
  const onChange = () => update(field);
  input.addEventListener("input", () => keep(field, newDraft(input.value)));
  input.addEventListener("keydown", ({ key, isComposing }) => key === "Enter" && !isComposing && addButton().click());
  window.addEventListener("click", onClick, true);
  model.on("change:written change:case", onChange);
  update(field);
  return () => {
    shown.delete(field.draft.id);
    window.removeEventListener("click", onClick, true);
    model.off("change:written change:case", onChange);
  };
}

export default { render };
