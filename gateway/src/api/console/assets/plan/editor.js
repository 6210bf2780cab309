// A field for the plan's text, with numbered lines that wrap.

import { h } from "../parts/dom.js";

/**
 * @param {string} text
 * @param {() => void} changed
 */
export function editor(text, changed) {
  const area = h("textarea", { "aria-label": "Plan", spellcheck: "false", autocapitalize: "off" }, text);
  // An unseen copy of each line lies behind the field. It wraps as the line does, and has its number.
  const copy = h("div", { class: "lines", "aria-hidden": "true" });
  /** @type {string[]} */
  let shown = [];

  // A plan may have many thousand lines, so only the changed ones are made anew.
  const follow = () => {
    const lines = area.value.split("\n");
    const common = Math.min(lines.length, shown.length);
    let [before, after] = [0, 0];
    while (before < common && lines[before] === shown[before]) before++;
    while (before + after < common && lines.at(-1 - after) === shown.at(-1 - after)) after++;
    for (let at = shown.length - after - 1; at >= before; at--) copy.children[at].remove();
    const next = copy.children.item(before);
    for (const line of lines.slice(before, lines.length - after)) copy.insertBefore(h("div", {}, line || " "), next);
    shown = lines;
  };
  area.addEventListener("input", () => {
    follow();
    changed();
  });
  follow();

  return {
    element: h("div", { class: "editor" }, h("div", {}, copy, area)),
    text: () => area.value,
    /** @param {number[]} lines */
    mark(lines) {
      for (const line of copy.querySelectorAll(".marked")) line.className = "";
      for (const line of lines) copy.children.item(line - 1)?.classList.add("marked");
    },
    /** @param {number} line */
    goTo(line) {
      const start = shown.slice(0, line - 1).reduce((length, before) => length + before.length + 1, 0);
      area.focus({ preventScroll: true });
      area.setSelectionRange(start, start);
      copy.children.item(line - 1)?.scrollIntoView({ block: "center" });
    },
  };
}
