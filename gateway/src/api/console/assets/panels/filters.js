// The filters that choose rows of the usage record. They have the same names in the addresses of all views.

import { change } from "../app/address.js";
import { labelNames, me } from "../app/session.js";
import { row } from "../parts/blocks.js";
import { button, field, form, input, select } from "../parts/controls.js";
import { openDialog } from "../parts/dialog.js";
import { h } from "../parts/dom.js";
import { icon } from "../parts/icons.js";
import { labelsOf, legible, name, pairs } from "../text/names.js";
import { unitName } from "../text/units.js";

/** @typedef {Record<string, string[]>} Filters By column. `label` has `NAME=VALUE`, and `where` has any condition of the API. */

const COLUMNS = ["tenant", "user", "key", "model", "status", "upstream", "route", "gateway", "limit", "reason", "kind"];

/**
 * An ordinary API has no models and no upstreams.
 * @param {string} column
 */
export const hasColumn = (column) => me.has_models || !["model", "upstream"].includes(column);

/**
 * @param {URLSearchParams} parameters
 * @returns {Filters}
 */
export const filtersOf = (parameters) =>
  Object.fromEntries([...COLUMNS, "label", "where"].map((column) => [column, parameters.getAll(column)]));

/**
 * The rows of one subject.
 * @param {import("../app/types.js").Who} who
 * @returns {Filters}
 */
export function filtersFor({ tenant, user, labels }) {
  const { key, ...others } = labels ?? {};
  return { tenant: tenant ? [tenant] : [], user: user ? [user] : [], key: key ? [key] : [], label: pairs(others) };
}

/**
 * The filters, and that a column or a label (`label:NAME`) has this value.
 * @param {Filters} filters
 * @param {string} column
 * @param {string} value
 * @returns {Filters}
 */
export function narrowed(filters, column, value) {
  if (!column.startsWith("label:")) return { ...filters, [column]: [value] };
  return { ...filters, label: pairs({ ...labelsOf(filters.label ?? []), [column.slice("label:".length)]: value }) };
}

/**
 * Whether refusals can meet the filters. Their rows have no labels, no route, nothing of an answer, and another form of the gateway's name.
 * @param {Filters} filters
 */
export const fitsRefusals = (filters) => ["label", "where", "status", "upstream", "route", "gateway"].every((column) => !filters[column]?.length);

/**
 * For the API.
 * @param {Filters} filters
 * @returns {Filters}
 */
export function selection({ label = [], where = [], ...columns }) {
  return { ...columns, where: [...where, ...label.map((pair) => `label:${pair.replace(/[\\,]/g, "\\$&")}`)] };
}

/**
 * The labels of the plan, as options of a list.
 * @returns {[string, string][]}
 */
export const labelColumns = () => labelNames().map((label) => [`label:${label}`, label]);

/**
 * A button for each filter, which removes it.
 * @param {Filters} filters
 */
export function chips(filters) {
  const all = Object.entries(filters).flatMap(([column, values]) =>
    values.map((value) => {
      const condition = value.replace(/^tokens\b/, unitName("tokens"));
      const text = column === "where" ? condition : column === "label" ? value.replace("=", ": ") : `${column}: ${value || "none"}`;
      const remove = () => change({ [column]: values.filter((other) => other !== value) });
      return button([name(text), icon("close")], remove, { class: "chip", "aria-label": `Remove the filter ${legible(text)}` });
    }),
  );
  return all.length > 0 && row(all);
}

/** @param {Filters} filters */
export function filterButton(filters) {
  /** @param {() => void} close */
  const content = (close) => {
    /** @type {[string, string][]} */
    const plain = COLUMNS.filter(hasColumn).map((column) => [column, column]);
    /** @type {[string, string][]} */
    const cost = me.currency ? [["cost>=", "cost, at least"]] : [];
    const column = select([
      ...plain,
      ...labelColumns(),
      ...cost,
      ["tokens>=", `${unitName("tokens")}, at least`],
      ["total_ms>=", "total time in ms, at least"],
      ["waited_ms>=", "waiting time in ms, at least"],
      ["ran_ms>=", "running time in ms, at least"],
    ]);
    const value = input("", { required: true });
    const add = () => {
      const text = value.value.trim();
      close();
      change(column.value.endsWith("=") ? { where: [...filters.where, column.value + text] } : narrowed(filters, column.value, text));
    };
    const buttons = h("div", { class: "row end" }, button("Cancel", close), h("button", { type: "submit", class: "primary" }, "Filter"));
    return form(
      { class: "stack" },
      add,
      h("div", { class: "fields" }, field("Column", column), field("Value", value, "The whole name or number.")),
      buttons,
    );
  };
  return button("Add filter", () => openDialog("Add a filter", content));
}
