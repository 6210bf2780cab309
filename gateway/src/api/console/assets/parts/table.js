// Tables, and lists of facts.

import { name as nameText } from "../text/names.js";
import { h } from "./dom.js";
import { alignMoney } from "./money.js";

/** @import { Child } from "./dom.js" */

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: Row) => Child} cell
 * @property {string} [kind] Classes: `number`, `prose` (is wide, and breaks any word), `tools` (its title is not shown), `minor` (not on a phone),
 *   `stacked` (on a phone, its buttons stand below each other), `when` (on a phone, its time wraps).
 * @property {Child} [sum] What stands below the last row.
 */

/**
 * Lists each row's cells below each other while the columns do not fit side by side, so that no figure is out of sight.
 * @param {HTMLElement} frame
 */
function foldWhenNarrow(frame) {
  let isFolded = false;
  const fit = () => {
    isFolded ||= frame.scrollWidth > frame.clientWidth;
    frame.classList.toggle("folded", isFolded);
  };
  const refit = () => {
    isFolded = false;
    frame.classList.remove("folded");
    fit();
  };
  // An empty element measures the width. Folding changes the frame's height, which would call an observer of the frame again.
  new ResizeObserver(refit).observe(frame.appendChild(h("div")));
  // `patch` brings other figures, and resets the class. New content never unfolds a table, so the page does not jump.
  new MutationObserver(fit).observe(frame, { subtree: true, childList: true, characterData: true, attributeFilter: ["class"] });
}

/**
 * @template Row
 * @param {string} name For screen readers.
 * @param {readonly Row[]} rows
 * @param {(Column<Row> | false)[]} all
 */
export function table(name, rows, all) {
  const columns = all.filter((column) => column !== false);
  const titles = columns.map(({ title, kind }) =>
    h("th", { scope: "col", class: kind }, kind?.startsWith("tools") ? h("span", { class: "unseen" }, title) : nameText(title)),
  );
  /** @param {(column: Column<Row>) => Child} content */
  const line = (content) => h("tr", {}, columns.map((column) => h("td", { class: column.kind, "data-title": column.title }, content(column))));
  const lines = rows.map((row) => line(({ cell }) => cell(row)));
  const sums = columns.some(({ sum }) => sum) && line(({ sum }) => sum);
  for (const at of columns.keys()) alignMoney((sums ? [...lines, sums] : lines).map(({ cells }) => cells[at]));
  const parts = [h("thead", {}, h("tr", {}, titles)), h("tbody", {}, lines), sums && h("tfoot", {}, sums)];
  // The keyboard must reach what may scroll.
  const frame = h("div", { class: "scroll", tabindex: 0, role: "group", "aria-label": name }, h("table", { "aria-label": name }, parts));
  foldWhenNarrow(frame);
  return frame;
}

/**
 * Leaves out the facts that have no value.
 * @param {[string, Child][]} all
 */
export function facts(all) {
  return h(
    "dl",
    { class: "facts" },
    all.map(([title, value]) => value && [h("dt", {}, title), h("dd", {}, value)]),
  );
}
