// Marks a browser that has no table as one with a kernel. It keeps the keys there, and gives the focus to the first
// button if the one that was pressed has been removed.

export default {
  render({ el }) {
    element("span", "snapkit-live", el);
    setTimeout(() => {
      if (document.activeElement === document.body) el.closest(".snapkit-browser")?.querySelector("button")?.focus();
    }, 100);
    return guard(el);
  },
};
