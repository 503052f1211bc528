// Functions for all widgets. widgets.py puts this file before the script of each widget.

function element(name, className, parent, attributes = {}) {
  const node = document.createElement(name);
  if (className) node.className = className;
  for (const [key, value] of Object.entries(attributes)) node.setAttribute(key, value);
  parent?.append(node);
  return node;
}

function button(text, parent, act, attributes = {}, className = "") {
  const node = element("button", className, parent, { type: "button", ...attributes });
  node.textContent = text;
  node.addEventListener("click", act);
  return node;
}

const modified = ({ ctrlKey, metaKey, altKey }) => ctrlKey || metaKey || altKey;
const number = (n) => n.toLocaleString("en-US");
const local = (moment) => `${new Date(moment).toLocaleString(undefined, { timeZoneName: "short" })} (local time)`;

// Without a kernel, sending fails. kernel.js then shows a notice above the widget.
function send(model, message, callbacks) {
  try {
    model.send(message, callbacks);
  } catch (error) {
    console.debug("snapkit:", error.message);
  }
}

const RETRY_DELAY = 3_000; // milliseconds until a widget retries
const ATTEMPTS = 4;

// Subscribe to the kernel and request the view, with retries. Return the cleanup function.
function connect(model, root, hear) {
  const release = guard(root);
  let asked = 0;
  const ask = () => {
    if (asked > 0) listenDirectly(model);
    send(model, { ask: "view" });
    asked += 1;
    if (asked === ATTEMPTS) clearInterval(asking);
  };
  const asking = setInterval(ask, RETRY_DELAY);
  const listen = (message) => {
    clearInterval(asking);
    hear(message);
  };
  model.on("msg:custom", listen);
  ask();
  return () => {
    release();
    clearInterval(asking);
    model.off("msg:custom", listen);
  };
}

// anywidget drops all messages to a widget that needed more than 2 s to start. Take them from the connection itself.
function listenDirectly(model) {
  const whole = model.set({}); // `model` has only some of its methods
  const inherited = Object.getPrototypeOf(Object.getPrototypeOf(whole));
  whole.comm?.on_msg(inherited._handle_comm_msg.bind(whole));
}

// `navigator.clipboard` exists only over HTTPS and on localhost.
async function copyToClipboard(text) {
  if (navigator.clipboard) return navigator.clipboard.writeText(text);
  const fill = (event) => {
    event.clipboardData.setData("text/plain", text);
    event.preventDefault();
    event.stopPropagation();
  };
  window.addEventListener("copy", fill, true);
  const copied = document.execCommand("copy");
  window.removeEventListener("copy", fill, true);
  if (!copied) throw new Error("The web browser refused to copy.");
}

// Save a string from the kernel: CSV as a file, anything else to the clipboard.
async function takeAway({ form, text }, status) {
  if (form === "csv") {
    const url = URL.createObjectURL(new Blob([text], { type: "text/csv" }));
    element("a", "", null, { href: url, download: "snapkit.csv" }).click();
    URL.revokeObjectURL(url);
    return;
  }
  try {
    await copyToClipboard(text);
    showBriefly(status, "Copied");
  } catch {
    showBriefly(status, "The web browser does not allow copying here");
  }
}

// Cover the text of an element for a moment. A newer text removes the notice, and `replaceWith()` then does nothing.
function showBriefly(node, text) {
  const notice = document.createTextNode(text);
  notice.covered = node.firstChild?.covered ?? node.textContent;
  node.replaceChildren(notice);
  setTimeout(() => notice.replaceWith(notice.covered), 1500);
}

// Keep JupyterLab from using single keys as commands while the widget has the focus. Keys with Control, Command or Alt
// still work, such as the one that saves. This also adds the reader's local time to the times in the kernel's HTML.
function guard(root) {
  const browser = () => root.closest(".snapkit-browser") ?? root;
  const suppress = (event) => {
    if (browser().contains(event.target)) {
      event.target.toggleAttribute("data-lm-suppress-shortcuts", !modified(event));
    }
  };
  const addLocalTime = ({ target }) => {
    browser().tabIndex = -1; // a click on its text gives it the focus, and so the next key
    const time = target.closest?.(".snapkit-browser time[datetime]");
    if (time) time.title = local(time.dateTime);
  };
  window.addEventListener("keydown", suppress, true); // runs before JupyterLab, which listens to the document
  window.addEventListener("pointerover", addLocalTime);
  return () => {
    window.removeEventListener("keydown", suppress, true);
    window.removeEventListener("pointerover", addLocalTime);
  };
}
