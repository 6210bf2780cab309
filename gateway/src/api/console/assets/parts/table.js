// Tables, and lists of facts.

import { h } from "./dom.js";

/** @import { Child } from "./dom.js" */

/**
 * @template Row
 * @typedef {object} Column
 * @property {string} title
 * @property {(row: Row) => Child} cell
 * @property {string} [kind] Classes: `number`, `prose` (wraps), `tools` (its title is not shown), `minor` (not on a phone),
 *   `stacked` (on a phone, its buttons stand below each other), `when` and `breaks` (on a phone, its time or its names wrap).
 * @property {Child} [sum] What stands below the last row.
 */

/**
 * @template Row
 * @param {string} name For screen readers.
 * @param {readonly Row[]} rows
 * @param {(Column<Row> | false)[]} all
 */
export function table(name, rows, all) {
  const columns = all.filter((column) => column !== false);
  const titles = columns.map(({ title, kind }) =>
    h("th", { scope: "col", class: kind }, kind?.startsWith("tools") ? h("span", { class: "unseen" }, title) : title),
  );
  const lines = rows.map((row) =>
    h(
      "tr",
      {},
      columns.map(({ cell, kind }) => h("td", { class: kind }, cell(row))),
    ),
  );
  const sums =
    columns.some(({ sum }) => sum) &&
    h(
      "tr",
      {},
      columns.map(({ sum, kind }) => h("td", { class: kind }, sum)),
    );
  const parts = [h("thead", {}, h("tr", {}, titles)), h("tbody", {}, lines), sums && h("tfoot", {}, sums)];
  // The keyboard must reach what may scroll.
  return h("div", { class: "scroll", tabindex: 0, role: "group", "aria-label": name }, h("table", { "aria-label": name }, parts));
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
