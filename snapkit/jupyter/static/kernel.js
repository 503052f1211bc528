// The notice above a view whose kernel is gone, can't be reached, or has not answered a click. In the first two
// cases, it disables the view's controls. ipywidgets itself notices only a restart from the same browser tab.

const PATIENCE = 3_000; // milliseconds until a click counts as unanswered
const CONTROLS = "button, select, input:not(.snapkit-draft)"; // a note can still be typed

function describe({ state, isUnanswered, isViewer }) {
  const click = isUnanswered ? " Your last click may have had no effect." : "";
  if (state === "gone") {
    const text = `The kernel has stopped or was restarted, so this view no longer works.${click}`;
    return isViewer ? [text, "Open again"] : [`${text} Run this cell again, after the cells that it needs.`];
  }
  if (state === "lost") return [`The connection to the kernel is lost. This view waits for it.${click}`, "Reconnect"];
  return ["The kernel has not answered your last click. It is busy, or the click did not reach it."];
}

function render({ model, el }) {
  const whole = model.set({}); // `model` has only some of its attributes
  const { kernel } = model.widget_manager; // null without one. Other editors may not have it
  const isConnected = () => (kernel?.connectionStatus ?? "connected") === "connected";
  const frame = () => el.closest(".snapkit-view");
  const disabled = new Set();
  let isGone = false;
  let click = null; // the last click, until the kernel has answered it

  function draw() {
    const isLost = !isConnected();
    const state = (isGone && "gone") || (isLost && "lost") || (click?.isLate && "late") || (click && "waiting") || "";
    const view = frame();
    if (!view) return;
    view.dataset.kernel = state;
    for (const control of disabled) control.disabled = false;
    disabled.clear();
    el.replaceChildren();
    if (isGone || isLost) {
      for (const control of view.querySelectorAll(CONTROLS)) if (!control.disabled) disabled.add(control);
      for (const control of disabled) control.disabled = true;
    }
    if (state === "" || state === "waiting") return;
    const [text, action] = describe({ state, isUnanswered: click !== null, isViewer: el.closest(".snapkit-Viewer") });
    const notice = element("div", "snapkit-notice", el, { role: "alert" });
    element("span", "", notice).textContent = text;
    const reopen = () => el.dispatchEvent(new Event("snapkit-reopen", { bubbles: true })); // for viewer.js
    if (action) button(action, notice, isGone ? reopen : () => kernel.reconnect().catch(() => {}));
  }

  function end() {
    if (isGone) return;
    isGone = true;
    draw();
  }

  // A restart from elsewhere, or during a lost connection, leaves a kernel that does not know this view.
  async function checkView() {
    try {
      const { content } = await kernel.requestCommInfo({});
      if (content.status === "ok" && !(whole.model_id in content.comms)) end();
    } catch (error) {
      console.debug("snapkit:", error.message);
    }
  }

  // The kernel handles messages in their order, so this one is answered just before the click is handled.
  function onAction({ type, key, target }) {
    const selector = { click: ".jupyter-button", change: "select", keydown: key === "Enter" && ".snapkit-draft" }[type];
    if (!selector || !target.closest?.(selector) || !frame()?.contains(target)) return;
    if (isGone || !isConnected() || !kernel?.statusChanged) return;
    const own = (click = { isLate: false });
    const onAnswer = () => {
      if (click !== own) return;
      click = null;
      draw();
    };
    send(model, { ask: "answer" }, { iopub: { status: onAnswer } });
    setTimeout(() => {
      if (click !== own) return;
      own.isLate = true;
      draw();
      checkView();
    }, PATIENCE);
    draw();
  }

  const onStatus = (_, status) => {
    if (["restarting", "autorestarting", "terminating", "dead"].includes(status)) end();
    if (status === "starting") checkView();
  };
  const onConnection = (_, status) => {
    if (isGone) return;
    draw();
    if (status === "connected") checkView();
  };
  const onMessage = (_, { header }) => header.msg_type === "shutdown_reply" && end();
  const slots = { statusChanged: onStatus, connectionStatusChanged: onConnection, iopubMessage: onMessage, disposed: end };
  const onCommChange = () => (kernel === null || !whole.comm_live) && end();
  const events = ["click", "change", "keydown"];
  for (const [signal, slot] of Object.entries(slots)) kernel?.[signal]?.connect(slot);
  whole.on("comm_live_update", onCommChange);
  setTimeout(onCommChange, 100); // A saved view has no kernel from the start. It needs a moment to be drawn.
  for (const type of events) window.addEventListener(type, onAction, true);
  return () => {
    for (const [signal, slot] of Object.entries(slots)) kernel?.[signal]?.disconnect(slot);
    whole.off("comm_live_update", onCommChange);
    for (const type of events) window.removeEventListener(type, onAction, true);
  };
}

export default { render };
