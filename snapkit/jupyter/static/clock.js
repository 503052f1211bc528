// The clock of the restore drill. It ticks in its cell, and in the toolbar of the notebook, where it stays in view.

const LIMIT = 30; // minutes, as in training/drill_timer.py
const NO_KERNEL = "The attempt has ended with the kernel. Run the cells from the top.";

function render({ model, el }) {
  const face = element("span", "snapkit-clock snapkit-live", el, { role: "timer" });
  const pinned = element("div", "snapkit-clock snapkit-clock-pinned", null, { "aria-hidden": "true" });
  let panel;
  const tick = () => {
    const begun = model.get("begun");
    const seconds = Math.round((model.get("ended") || Date.now() / 1000) - begun);
    const time = `${Math.floor(seconds / 60)}:${String(seconds % 60).padStart(2, "0")}`;
    face.textContent = begun ? `${time} of ${LIMIT}:00` : "start() starts the clock";
    const isLost = !model.get("ended") && el.closest(".jupyter-widgets-disconnected");
    if (isLost) face.textContent = NO_KERNEL;
    for (const each of [face, pinned]) each.classList.toggle("snapkit-late", begun && seconds > LIMIT * 60);
    pinned.textContent = face.textContent;
    panel ??= el.closest(".jp-NotebookPanel"); // none while the cell is out of view
    pinned.dataset.begun = begun;
    const shown = panel?.querySelector(".snapkit-clock-pinned"); // one for several cells: that of the latest attempt
    if (isLost || !begun) pinned.remove();
    else if (!shown) panel?.append(pinned);
    else if (Number(shown.dataset.begun) < begun) shown.replaceWith(pinned);
  };
  tick();
  const timer = setInterval(tick, 100); // often, so that the clocks of several cells agree
  model.on("change:begun", tick);
  model.on("change:ended", tick);
  return () => {
    model.off("change:begun", tick);
    model.off("change:ended", tick);
    clearInterval(timer);
    pinned.remove();
  };
}

export default { render };
