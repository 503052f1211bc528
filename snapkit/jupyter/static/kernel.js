// The notice above a view whose kernel is gone, can't be reached, or has not answered a click. In the first two
// cases, it disables the view's controls. ipywidgets itself notices only a restart from the same browser tab.

const PATIENCE = 3_000; // milliseconds until a click counts as unanswered
const CONTROLS = "button, select, input:not(.snapkit-draft)"; // a note can still be typed
const ENDING = ["restarting", "autorestarting", "terminating", "dead"]; // statuses of a kernel

// Return the state of one notice. The other functions take it as `watch`.
const createWatch = (model, el) => ({
  model,
  el,
  whole: model.set({}), // `model` has only some of its attributes
  kernel: model.widget_manager.kernel, // null without one. Other editors than JupyterLab may not have it
  disabled: [], // the controls that the notice has disabled
  isGone: false,
  click: null, // the last click, until the kernel has answered it
});

function stateOf({ isGone, kernel, click }) {
  if (isGone) return "gone";
  if ((kernel?.connectionStatus ?? "connected") !== "connected") return "lost";
  if (click) return click.isLate ? "late" : "waiting";
  return "";
}

const isCutOff = (watch) => ["gone", "lost"].includes(stateOf(watch));

function drawNotice({ el, kernel, click }, state) {
  const notice = element("div", "snapkit-notice", el, { role: "alert" });
  const text = element("span", "", notice);
  const doubt = click ? " Your last click may have had no effect." : "";
  if (state === "late") {
    text.textContent = "The kernel has not answered your last click. It is busy, or the click did not reach it.";
  } else if (state === "lost") {
    text.textContent = `The connection to the kernel is lost. This view waits for it.${doubt}`;
    button("Reconnect", notice, () => kernel.reconnect().catch(() => {})); // After a failure, the notice stays.
  } else {
    text.textContent = `The kernel has stopped or was restarted, so this view no longer works.${doubt}`;
    const reopen = () => el.dispatchEvent(new Event("snapkit-reopen", { bubbles: true })); // for viewer.js
    if (el.closest(".snapkit-Viewer")) button("Open again", notice, reopen);
    else text.textContent += " Run this cell again, after the cells that it needs.";
  }
}

function draw(watch) {
  const view = watch.el.closest(".snapkit-view");
  if (!view) return;
  const state = stateOf(watch);
  view.dataset.kernel = state;
  watch.el.replaceChildren();
  for (const control of watch.disabled) control.disabled = false;
  watch.disabled = isCutOff(watch) ? [...view.querySelectorAll(CONTROLS)].filter((each) => !each.disabled) : [];
  for (const control of watch.disabled) control.disabled = true;
  if (state !== "" && state !== "waiting") drawNotice(watch, state);
}

function markGone(watch) {
  if (watch.isGone) return;
  watch.isGone = true;
  draw(watch);
}

// A restart from elsewhere, or during a lost connection, leaves a kernel that does not know this view.
async function checkView(watch) {
  try {
    const { content } = await watch.kernel.requestCommInfo({});
    if (content.status === "ok" && !(watch.whole.model_id in content.comms)) markGone(watch);
  } catch (error) {
    console.debug("snapkit:", error.message);
  }
}

// Send a message ahead of a click. The kernel keeps their order, so it answers just before it handles the click.
function awaitAnswer(watch) {
  const click = { isLate: false };
  const onAnswer = () => {
    if (watch.click !== click) return;
    watch.click = null;
    draw(watch);
  };
  const onTimeout = () => {
    if (watch.click !== click) return;
    click.isLate = true;
    draw(watch);
    checkView(watch);
  };
  watch.click = click;
  send(watch.model, { ask: "answer" }, { iopub: { status: onAnswer } });
  setTimeout(onTimeout, PATIENCE);
  draw(watch);
}

// Return what to do on each signal of the kernel's connection.
const kernelSlots = (watch) => ({
  statusChanged(_, status) {
    if (ENDING.includes(status)) markGone(watch);
    if (status === "starting") checkView(watch);
  },
  connectionStatusChanged(_, status) {
    if (watch.isGone) return;
    draw(watch);
    if (status === "connected") checkView(watch);
  },
  iopubMessage: (_, { header }) => header.msg_type === "shutdown_reply" && markGone(watch),
  disposed: () => markGone(watch),
});

function render({ model, el }) {
  const watch = createWatch(model, el);
  const { kernel, whole } = watch;
  const slots = kernel?.connectionStatusChanged ? Object.entries(kernelSlots(watch)) : [];
  const onCommChange = () => (kernel === null || !whole.comm_live) && markGone(watch);
  const onAction = ({ type, target }) => {
    const isAction = target.closest?.(type === "click" ? ".jupyter-button" : "select");
    if (isAction && slots.length && !isCutOff(watch) && el.closest(".snapkit-view")?.contains(target)) awaitAnswer(watch);
  };
  for (const [signal, slot] of slots) kernel[signal].connect(slot);
  for (const type of ["click", "change"]) window.addEventListener(type, onAction, true);
  whole.on("comm_live_update", onCommChange);
  setTimeout(onCommChange, 100); // A saved view has no kernel from the start. It needs a moment to be drawn.
  return () => {
    for (const [signal, slot] of slots) kernel[signal].disconnect(slot);
    for (const type of ["click", "change"]) window.removeEventListener(type, onAction, true);
    whole.off("comm_live_update", onCommChange);
  };
}

export default { render };
