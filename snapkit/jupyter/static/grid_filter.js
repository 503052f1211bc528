// The grid's filter, and the completions that it offers.

function addFilter(grid, bar) {
  const field = element("label", "", bar);
  field.append("Filter ");
  const input = element("input", "", field, {
    type: "search",
    spellcheck: "false",
    placeholder: "text, or Column=value",
    "aria-controls": grid.id,
    "aria-autocomplete": "list",
  });
  const offers = element("div", "snapkit-offers", field, { role: "listbox", "aria-label": "Columns and values" });
  input.addEventListener("input", () => onFilterInput(grid));
  input.addEventListener("blur", () => showOffers(grid, []));
  input.addEventListener("keydown", (event) => onFilterKey(grid, event));
  return { input, offers, typing: 0, offered: 0 }; // `typing` is a timer, and `offered` the highlighted completion
}

function sendFilter({ model, view, box, filter }) {
  clearTimeout(filter.typing);
  filter.typing = 0;
  if (!view || filter.input.value === view.filter) return;
  box.setAttribute("aria-busy", "true");
  send(model, { ask: "filter", text: filter.input.value });
}

function onFilterInput(grid) {
  const { filter } = grid;
  offerCompletions(grid);
  clearTimeout(filter.typing);
  if (/\w\s*[=<>~]$/.test(filter.input.value)) return; // a comparison without its value
  filter.typing = setTimeout(() => sendFilter(grid), 120);
}

function onFilterKey(grid, event) {
  const { offers, offered } = grid.filter;
  if (offers.children.length && ["ArrowDown", "ArrowUp", "Tab", "Escape"].includes(event.key)) {
    event.preventDefault();
    if (event.key === "Tab") takeOffer(grid, offers.children[offered].textContent);
    else if (event.key === "Escape") showOffers(grid, []);
    else markOffer(grid.filter, event.key === "ArrowDown" ? 1 : -1);
  } else if (event.key === "Enter") {
    showOffers(grid, []);
    sendFilter(grid);
  } else if (event.key === "ArrowDown") {
    event.preventDefault();
    grid.box.focus();
  }
}

// Offer the columns whose names begin with the last word of the filter, or the values that exist after a comparison.
function offerCompletions(grid) {
  const typed = grid.filter.input.value;
  const [, column, value] = typed.match(/(?:^|\s)([A-Za-z_][\w.]*)\s*!?=\s*("[^"]*|[^\s"]*)$/) ?? [];
  if (column) {
    send(grid.model, { ask: "values", column, begun: value.replace('"', "") });
    return;
  }
  const [, word] = typed.match(/(?:^|\s)([A-Za-z_][\w.]*)$/) ?? [];
  const begins = ({ name }) => word && name.toLowerCase().startsWith(word.toLowerCase());
  const texts = (grid.view?.columns ?? []).filter(begins).map(({ name }) => `${name}=`);
  showOffers(grid, texts);
}

function showOffers(grid, texts) {
  const options = texts.slice(0, 8).map((text, i) => {
    const option = element("div", "", null, { role: "option", id: `${grid.id}-offer-${i}` });
    option.textContent = text;
    option.addEventListener("pointerdown", (event) => {
      event.preventDefault(); // the filter keeps the focus
      takeOffer(grid, text);
    });
    return option;
  });
  grid.filter.offers.replaceChildren(...options);
  grid.filter.offered = 0;
  markOffer(grid.filter, 0);
}

function takeOffer(grid, text) {
  const { input } = grid.filter;
  input.value = input.value.replace(/("[^"]*|[^\s"=]*)$/, text);
  if (text.endsWith("=")) offerCompletions(grid);
  else {
    showOffers(grid, []);
    sendFilter(grid);
  }
}

function markOffer(filter, step) {
  const options = [...filter.offers.children];
  filter.offered = (filter.offered + step + options.length) % Math.max(options.length, 1);
  options.forEach((option, i) => option.setAttribute("aria-selected", String(i === filter.offered)));
  filter.input.setAttribute("aria-activedescendant", options[filter.offered]?.id ?? "");
}
