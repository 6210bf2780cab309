// A field for the plan's text, with numbered lines.

import { h, replace } from "../parts/dom.js";

/**
 * @param {string} text
 * @param {() => void} changed
 */
export function editor(text, changed) {
  const area = h("textarea", { "aria-label": "Plan", spellcheck: "false", autocapitalize: "off", wrap: "off" }, text);
  const gutter = h("div", { class: "gutter", "aria-hidden": "true" });
  /** @type {number[]} */
  let marked = [];

  // A plan may have many thousand lines, so the numbers between two marks are one element.
  const number = () => {
    const last = area.value.split("\n").length;
    /** @type {(from: number, until: number) => Node | false} */
    const run = (from, until) => from < until && h("span", {}, Array.from({ length: until - from }, (_, at) => from + at).join("\n"));
    const marks = marked.filter((line) => line <= last);
    const parts = marks.map((line, at) => [run((marks[at - 1] ?? 0) + 1, line), h("mark", {}, String(line))]);
    replace(gutter, parts, run((marks.at(-1) ?? 0) + 1, last + 1));
    gutter.scrollTop = area.scrollTop;
  };
  area.addEventListener("scroll", () => (gutter.scrollTop = area.scrollTop));
  area.addEventListener("input", () => {
    number();
    changed();
  });
  number();

  return {
    element: h("div", { class: "editor" }, gutter, area),
    text: () => area.value,
    /** @param {number[]} lines */
    mark(lines) {
      marked = [...new Set(lines)].sort((one, other) => one - other);
      number();
    },
    /** @param {number} line */
    goTo(line) {
      const lines = area.value.split("\n");
      const start = lines.slice(0, line - 1).reduce((length, before) => length + before.length + 1, 0);
      area.focus();
      area.setSelectionRange(start, start);
      area.scrollTo(0, (line - 1) * parseFloat(getComputedStyle(area).lineHeight) - area.clientHeight / 2);
    },
  };
}
