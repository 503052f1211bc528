// Runs in Nomad's web UI before its own scripts. It adds the banner and the bar with the days, and stubs the requests
// that need a real node.
(() => {
  const { prefix, banner, warning, token, several, taken, log } = document.currentScript.dataset;
  const notice = "This is a backup. It has no logs, files, shells or live statistics.";

  // -- storage

  // Behind a proxy, the page has an opaque origin and no Web Storage. This substitute lasts as long as the page.
  if (prefix) {
    const storage = Object.create({
      getItem(name) {
        return this[name] ?? null;
      },
      setItem(name, value) {
        this[name] = String(value);
      },
      removeItem(name) {
        delete this[name];
      },
    });
    if (token) storage.nomadTokenSecret = token;
    for (const name of ["localStorage", "sessionStorage"]) Object.defineProperty(window, name, { value: storage });
  }

  // -- the banner

  const create = (tag, properties = {}, ...children) => {
    const element = Object.assign(document.createElement(tag), properties);
    element.append(...children);
    return element;
  };
  const bannerText = create("span", { textContent: banner });
  const copyWarning = create("div", { id: "snapkit-copy", textContent: warning, hidden: !warning });
  copyWarning.style.cssText = "margin:-6px -16px 6px;padding:6px 16px;background:#b3261e;color:#fff";
  const login = create("span");
  const note = create("div", { id: "snapkit-backup", role: "note" }, copyWarning, bannerText, login);
  note.style.cssText =
    "position:fixed;bottom:0;left:0;right:0;z-index:1000;padding:6px 16px;text-align:center;" +
    "background:#ffd814;color:#1f2124;font:600 13px/1.4 system-ui,sans-serif";
  addEventListener("DOMContentLoaded", () => {
    document.getElementById("snapkit-blocked")?.remove();
    document.body.append(note);
    new ResizeObserver(() => (document.body.style.paddingBottom = `${note.offsetHeight}px`)).observe(note);
  });

  // -- the days

  // The states between which the bar switches, and the one that this page shows. Until the user has logged in, the
  // server does not list them, and the page only knows the key and time of its own. A single state needs no bar.
  let days = [];
  let day = several && { Key: several, Taken: taken, Warning: warning };
  const pathOf = (name) => `/v1/at/${encodeURIComponent(name)}`;
  const formatTime = (time) => (time ? time.replace("T", " ").replace("Z", " UTC") : "an unknown time");

  // Sends a request for the banner or the bar, with the user's token.
  const request = (path, options) =>
    fetch(prefix + path, {
      ...options,
      ...(prefix && { credentials: "omit" }), // behind a proxy, the page has no cookies
      headers: { "X-Nomad-Token": localStorage.nomadTokenSecret || "" },
    });

  const chips = create("span");
  const message = create("div", { role: "status" });
  const rebuilt = create("div");
  const writes = create("div", { id: "snapkit-log", hidden: true });
  const bar = create("nav", { id: "snapkit-days", ariaLabel: "Days" }, chips, rebuilt, message, writes);
  const style = create("style", {
    textContent: `
      #snapkit-days { position: fixed; top: 0; left: 0; right: 0; z-index: 1000; padding: 4px 12px; background: #1f2124;
        color: #fff; font: 13px/1.4 system-ui, sans-serif }
      #snapkit-days > span { display: flex; gap: 4px; overflow-x: auto }
      #snapkit-days button { flex: none; padding: 2px 10px; border: 0; border-radius: 4px; background: none; color: inherit;
        font: inherit; cursor: pointer }
      #snapkit-days button:hover { background: #44474d }
      #snapkit-days button[aria-current] { background: #ffd814; color: #1f2124 }
      #snapkit-days small { display: block; font-size: 11px; opacity: .8 }
      #snapkit-days i { display: inline-block; width: 8px; height: 8px; margin-left: 6px; border-radius: 4px }
      #snapkit-days i.error { background: #f25a5a } #snapkit-days i.warning { background: #ff9d3b }
      #snapkit-days i.note { background: #9aa0a8 } #snapkit-days i.unclear { border: 1px solid #9aa0a8 }
      #snapkit-days [role=status]:not(:empty) { padding: 4px 10px }
      #snapkit-days div button { text-decoration: underline; padding: 0 4px }
      #snapkit-log { max-height: 40vh; overflow-y: auto; padding: 4px 10px }
      #snapkit-log td { padding: 1px 12px 1px 0; vertical-align: baseline }
      body { padding-top: var(--snapkit-days) }
      .page-header, .page-column.is-left, .tabs.is-subnav, .sidebar { margin-top: var(--snapkit-days) !important }`,
  });

  function draw() {
    const worst = (findings) =>
      ["error", "warning", "unclear", "note"].find((level) => findings?.some((each) => each.Severity === level));
    chips.replaceChildren(
      ...days.map((each) => {
        const level = worst(each.Findings);
        const name = create("span", {}, create("b", {}, each.Name), ` ${each.Label}`);
        if (level) name.append(create("i", { className: level }));
        const time = create("small", {}, formatTime(each.Taken).replace(" UTC", ""));
        const findings = (each.Findings || []).map((finding) => `${finding.Severity}: ${finding.Title}`);
        const title = [`${each.Name}, saved at ${formatTime(each.Taken)}`, ...findings].join("\n");
        const chip = create("button", { title, onclick: () => choose(each.Name) }, name, time);
        if (each.Name === day.Name) chip.setAttribute("aria-current", "true");
        return chip;
      }),
      ...(log ? [create("button", { title: "Any time in the Raft log", onclick: toggleLog }, "Raft log …")] : []),
    );
    chips.querySelector("[aria-current]")?.scrollIntoView({ block: "nearest", inline: "center" });
    rebuilt.textContent = day.Note;
    drawBanner();
  }

  function drawBanner() {
    if (!day) return;
    bannerText.textContent = banner.replace(/of (.*? UTC|an unknown time)/, `of ${formatTime(day.Taken)}`);
    copyWarning.textContent = day.Warning;
    copyWarning.hidden = !day.Warning;
  }
  drawBanner();

  // Shows the same page of another day, once the server has selected it. A state from the Raft log is rebuilt first.
  let requested;
  async function choose(name, label = "") {
    requested = name;
    message.textContent = "";
    if (!days.some((each) => each.Name === name)) {
      message.textContent = "Nomad is replaying the Raft log. This can take a minute …";
    }
    abortBlockingQueries();
    const response = await request(`${pathOf(name)}?label=${encodeURIComponent(label)}`, { method: "PUT" });
    const body = await response.text();
    if (requested !== name) return;
    message.textContent = response.ok ? "" : body;
    if (response.ok) {
      days = JSON.parse(body);
      day = days.find((each) => each.Chosen);
      writes.hidden = true;
      draw();
    }
    abortBlockingQueries();
    restart();
  }

  // Restarts the web UI on the same page, without reloading its files.
  function restart() {
    const { NAMESPACES = [] } = window.require?.("@ember/application/namespace").default || {};
    const application = NAMESPACES.find((each) => each.reset);
    if (application) application.reset();
    else location.reload();
  }

  // Returns a callback for the response status of a request of the web UI.
  let page = "";
  function watch(url) {
    const requestedDay = day;
    return async (status) => {
      await checkLogin();
      if (!days.length || requestedDay.Key !== day.Key) return;
      scheduleTriage();
      if (page !== location.pathname + location.hash) message.textContent = ""; // it was about another page
      page = location.pathname + location.hash;
      if (status === 404) explainMissing(url);
    };
  }

  // Shows the bar or the login prompt, once for each token.
  let checked = {};
  function checkLogin() {
    const secret = localStorage.nomadTokenSecret || "";
    if (checked.secret !== secret) {
      const done = [request("/v1/acl/token/self").then(showLogin)];
      if (several) done.push(request("/v1/at/").then(showBar));
      checked = { secret, done: Promise.all(done) };
    }
    return checked.done;
  }
  async function showLogin(response) {
    login.textContent = "";
    if (response.ok && (await response.json()).AccessorID !== "anonymous") return;
    const secret = create("input", { type: "password", ariaLabel: "Token" });
    secret.onkeydown = (event) => {
      if (event.key !== "Enter") return;
      localStorage.nomadTokenSecret = secret.value.trim();
      location.reload();
    };
    const advice = "You are not logged in, so most of it is hidden. Paste the NOMAD_TOKEN that snapkit printed:";
    login.append(` ${advice} `, secret);
  }
  async function showBar(response) {
    if (!response.ok) return;
    days = await response.json();
    day = days.find((each) => each.Key === day.Key);
    document.head.append(style);
    document.body.prepend(bar);
    draw();
  }

  // After a 404, reports on which other days the object exists.
  async function explainMissing(url) {
    const [, kind, key] = url.pathname.match(/^\/v1\/(job|node|allocation|var)\/([^/]+)$/) || [];
    if (!kind || !day) return;
    const dayKey = day.Key;
    const path = url.pathname.slice(3) + url.search;
    const hasIt = async (each) => dayKey === day.Key && (await request(pathOf(each.Name) + path)).ok;
    const position = days.findIndex((each) => each.Key === dayKey);
    let last;
    for (const each of days.slice(0, position).reverse()) {
      if (await hasIt(each)) {
        last = each;
        break;
      }
    }
    const later = [];
    for (const each of days.slice(position + 1)) if (await hasIt(each)) later.push(each);
    if (dayKey !== day.Key) return;
    const stays = later.length && days.indexOf(later[0]) === days.length - later.length;
    const link = (each) =>
      create("button", { onclick: () => choose(each.Name) }, `${each.Name} (${formatTime(each.Taken)})`);
    const labels = { job: "job", node: "client", allocation: "allocation", var: "variable" };
    message.replaceChildren(`${day.Name} has no ${labels[kind]} ${decodeURIComponent(key)}.`);
    if (last) message.append(" It existed until ", link(last));
    if (later.length) message.append(last ? " and again " : " It exists ");
    if (stays) message.append("since ", link(later[0]));
    else later.forEach((each, index) => message.append(index ? ", " : last ? "on " : "only on ", link(each)));
    if (!last && !later.length) message.append(" No other day has it.");
  }

  // Returns the name of the state at a time that the user entered. The date defaults to that of this page's day.
  function parseTimestamp(text) {
    const [, date, time] =
      text.trim().match(/^(\d{4}-\d\d-\d\d)?[ T]?(\d\d:\d\d(?::\d\d(?:\.\d+)?)?)?(?: ?UTC|Z)?$/) || [];
    const on = date || (time && day.Taken?.slice(0, 10));
    return on && `${on}T${time || "00:00:00"}Z`;
  }

  // Lists the writes in the Raft log. The state before and after each can be selected.
  async function toggleLog() {
    writes.hidden = !writes.hidden;
    if (writes.hidden || writes.firstChild) return;
    const time = create("input", { placeholder: "2026-11-24 08:00:00", ariaLabel: "Time (UTC)" });
    const go = () => {
      const moment = parseTimestamp(time.value);
      if (moment) choose(moment);
      else message.textContent = "Enter a time (UTC) such as 2026-11-24 08:00:00.";
    };
    time.onkeydown = (event) => {
      if (event.key === "Enter") go();
    };
    writes.append(
      "The state at ",
      time,
      create("button", { onclick: go }, "Show"),
      "or before or after one of these writes:",
    );
    const response = await request("/v1/at/writes");
    if (!response.ok) return writes.append(await response.text());
    const rows = (await response.json()).map(({ Entry, Time, Who, What }) => {
      const short = What.replace(/:.*/, "").replace(/^registered \S+\/(.+), version /, "$1 v");
      const buttons = [
        ["before", Entry - 1],
        ["after", Entry],
      ].map(([word, entry]) => create("button", { onclick: () => choose(`entry-${entry}`, `${word} ${short}`) }, word));
      return create(
        "tr",
        {},
        create("td", {}, ...buttons),
        ...[Time, Who || "unknown", What].map((text) => create("td", {}, text)),
      );
    });
    writes.append(create("table", {}, ...rows.reverse()));
  }

  // Marks the days that have `triage` findings, once the page has loaded.
  let timer;
  function scheduleTriage() {
    const isBackup = (each) => !each.Name.startsWith("entry-"); // triage runs only on backups
    if (days.some((each) => !each.Findings && isBackup(each))) timer ??= setTimeout(pollTriage, 3000);
  }
  async function pollTriage() {
    timer = undefined;
    if (!document.querySelector(".page-layout")) return scheduleTriage();
    const response = await request("/v1/at/?triage");
    if (!response.ok) return;
    for (const { Name, Findings } of await response.json()) {
      const known = days.find((each) => each.Name === Name);
      if (known) known.Findings = Findings;
    }
    draw();
    scheduleTriage();
  }

  new ResizeObserver(() =>
    document.documentElement.style.setProperty("--snapkit-days", `${bar.offsetHeight}px`),
  ).observe(bar);

  // -- requests

  // Blocking queries are aborted when the user selects a day, because a browser has only a few connections.
  let waiting = new AbortController();
  function abortBlockingQueries() {
    waiting.abort();
    waiting = new AbortController();
  }

  const encode = (text) => btoa(String.fromCharCode(...new TextEncoder().encode(text)));
  const json = (value) => new Response(JSON.stringify(value), { headers: { "Content-Type": "application/json" } });

  // Returns a response that contains the notice, if the UI requests logs or files of a node.
  function stubNodeResponse(url) {
    const [, what] = url.pathname.match(/^\/v1\/client\/fs\/(\w+)\//) || [];
    const file = { Name: notice, IsDir: false, Size: 0, FileMode: "----------", ModTime: new Date() };
    if (what === "stat") return json({ ...file, Name: "/", IsDir: true });
    if (what === "ls") return json([file]);
    if (what === "logs" || what === "stream") return json({ Offset: 0, File: "backup", Data: encode(`${notice}\n`) });
    return what && new Response(notice);
  }

  // Returns the URL of a request. The API's paths begin with the prefix of a proxy, such as a Jupyter server, and with
  // the day that this page shows.
  function addPrefix(target) {
    const url = new URL(target, location.href);
    if (url.host === location.host && url.pathname.startsWith("/v1/")) {
      if (day) url.pathname = pathOf(day.Name || day.Key) + url.pathname.slice(3);
      url.pathname = prefix + url.pathname;
    }
    return url.href;
  }

  const fetch = window.fetch.bind(window);
  window.fetch = async (input, init) => {
    const target = new URL(input instanceof Request ? input.url : input, location.href);
    const stub = stubNodeResponse(target);
    if (stub) return stub;
    const options = { ...init };
    if (prefix) options.credentials = "omit"; // behind a proxy, the page has no cookies
    const { signal } = waiting;
    if (target.searchParams.has("index")) options.signal = AbortSignal.any([signal, options.signal || signal]);
    const seen = watch(target);
    try {
      const response = await fetch(
        input instanceof Request ? new Request(addPrefix(target), input) : addPrefix(target),
        options,
      );
      seen(response.status);
      return response;
    } catch (error) {
      if (signal.aborted) return new Promise(() => {}); // the page restarts, and must not show an error first
      throw error;
    }
  };

  const { open } = XMLHttpRequest.prototype;
  XMLHttpRequest.prototype.open = function (method, target, ...rest) {
    const url = new URL(target, location.href);
    const seen = watch(url);
    this.addEventListener("load", () => seen(this.status));
    const end = () => {
      this.onabort = null;
      this.abort();
    };
    if (url.searchParams.has("index")) waiting.signal.addEventListener("abort", end);
    open.call(this, method, addPrefix(target), ...rest);
  };

  // Replaces the connection to a shell in a task. The terminal shows the notice, and that the connection has closed.
  window.WebSocket = class {
    constructor() {
      setTimeout(() => {
        this.onopen?.({});
        this.onmessage?.({ data: JSON.stringify({ stdout: { data: encode(`${notice}\r\n`) } }) });
        this.onclose?.({});
      });
    }
    send() {}
    close() {}
  };
})();
