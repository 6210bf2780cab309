// The usage record, with search, filters and export.

import { addressOf, change } from "../app/address.js";
import { download } from "../app/api.js";
import { may, me } from "../app/session.js";
import { chips, filterButton, filtersOf, selection } from "../panels/filters.js";
import { columnsOf, coveredSince, rangeOf, rangePicker, rangeQuery, rangeText } from "../panels/range.js";
import { SERIES_MAX, plotOf, report, total } from "../panels/sums.js";
import { badge, card, empty, heading, soft } from "../parts/blocks.js";
import { button, field, form, input, menu, select } from "../parts/controls.js";
import { ask } from "../parts/dialog.js";
import { h, joined } from "../parts/dom.js";
import { loaded, paged } from "../parts/loading.js";
import { columnPlot } from "../parts/plot.js";
import { table } from "../parts/table.js";
import { count, counted, price } from "../text/amounts.js";
import { name, whoInTenant } from "../text/names.js";
import { time } from "../text/times.js";
import { withUnit } from "../text/units.js";

/** @import { Row } from "../app/types.js" */
/** @import { Filters } from "../panels/filters.js" */
/** @import { Range } from "../panels/range.js" */

const WITHOUT_USAGE = "kind!=event,statement,beginning,refusals,release,expiry,adjustment";
const NOT_PASSED_ON = "marks!=passed_on";

/** @param {Row} row */
const marksOf = ({ marks }) => marks?.split(" ") ?? [];

/**
 * Whether the request has gone on without this row's reservation.
 * @param {Row} row
 */
export const isPassedOn = (row) => marksOf(row).includes("passed_on");

/** @param {Row} row */
export function outcome(row) {
  const { kind, status } = row;
  const other = kind !== "settlement" && badge(kind.replace("_", " "));
  const hasFailed = Number(status) >= 400 && !isPassedOn(row);
  const code = status !== undefined && (hasFailed ? badge(String(status), "bad") : soft(String(status)));
  return joined([code, other, ...marksOf(row).map((mark) => badge(name(mark.replaceAll("_", " "))))], " ");
}

/**
 * The model that was asked for, and the one that got the request instead. A dated name in the answer is no other model.
 * @param {Row} row
 */
function models({ asked_model, model, answered_model }) {
  const asked = asked_model ?? model;
  const used = answered_model ?? model;
  const isSame = used === asked || used?.replace(/-\d{4}-?\d\d-?\d\d$/, "") === asked;
  return joined([name(asked), !isSame && name(used)], " → ");
}

/**
 * Whether the filters ask what a provider has done, or name marks themselves.
 * @param {Filters} filters
 */
function asksForAttempts({ upstream, status, where }) {
  return upstream.length > 0 || status.length > 0 || where.some((condition) => /^(upstream|status|marks|id)[!<>]?=/.test(condition));
}

/** @param {Row[]} rows */
function rowTable(rows) {
  /** @param {Row} row */
  const when = (row) => (row.id ? h("a", { href: addressOf("request", { id: row.id }) }, time(row.at, "second")) : time(row.at, "second"));
  return table("Requests", rows, [
    { title: "Time", cell: when },
    { title: "Who", kind: "quiet", cell: (row) => row.tenant && whoInTenant({ tenant: row.tenant, user: row.user }) },
    { title: "Key", kind: "minor", cell: (row) => soft(name(row.key)) },
    { title: "Model", kind: "minor", cell: (row) => (row.model ? models(row) : name(row.text ?? row.limit)) },
    { title: "Status", kind: "minor", cell: outcome },
    { title: "Tokens", kind: me.currency ? "number minor" : "number", cell: ({ tokens }) => tokens !== undefined && count(tokens) },
    me.currency !== null && { title: "Cost", kind: "number", cell: ({ cost, currency }) => cost && price(cost, currency, 6) },
  ]);
}

/**
 * @param {Range} range
 * @param {Filters} filters
 */
function exportRows(range, filters) {
  const format = select([
    ["csv", "CSV, for a spreadsheet"],
    ["focus", "FOCUS 1.2, for a tool of FinOps"],
    ["jsonl", "JSON lines, for a program"],
  ]);
  const act = async () => {
    const days = rangeQuery(range);
    const ending = { csv: ".csv", focus: "-focus.csv", jsonl: ".jsonl" }[format.value];
    await download(`usage-${days.from}${ending}`, "usage/export", { ...days, ...selection(filters), format: format.value });
    return "The file is saved.";
  };
  const late = coveredSince() && ` The record has only the rows ${coveredSince()}.`;
  const about = h("p", {}, `The file has all rows of ${rangeText(range)} that meet the filters, not only those on the screen.`, late);
  const hint = "The browser keeps the file until it is whole. For millions of rows, use “holdfast usage export”.";
  ask({ title: "Export the usage record", content: [about, field("Format", format, hint)], confirm: "Download", act });
}

/**
 * @param {Range} range
 * @param {Filters} filters
 */
function plotCard(range, filters) {
  const { step } = columnsOf(range);
  const content = loaded(async () => {
    const lines = await report(range, filters, [step, "model"], SERIES_MAX);
    const plot = plotOf("Requests", range, lines, "model", "requests");
    const sums = [
      counted(total(lines, "requests"), "request"),
      withUnit(total(lines, "tokens"), "tokens"),
      me.currency && withUnit(total(lines, "micros"), "micros"),
    ];
    return [h("p", { class: "soft" }, joined(sums)), plot.series.length > 0 && columnPlot(plot, { isLow: true })];
  });
  return card(`Requests by ${step}`, content);
}

/** @param {URLSearchParams} parameters */
export function requests(parameters) {
  const range = rangeOf(parameters);
  const chosen = filtersOf(parameters);
  const search = parameters.get("search") ?? "";
  const isAll = parameters.get("rows") === "all" || chosen.kind.length > 0;
  const filters = isAll ? chosen : { ...chosen, where: [...chosen.where, WITHOUT_USAGE] };
  // Sums and exports keep the rows that were passed on, since such a row can have a cost.
  const listed = isAll || asksForAttempts(chosen) ? filters : { ...filters, where: [...filters.where, NOT_PASSED_ON] };

  const box = input(search, { type: "search", placeholder: "Id of a request, trace or provider", "aria-label": "Search by id" });
  const finder = form(
    { class: "row", role: "search" },
    () => change({ search: box.value.trim() || null }),
    box,
    h("button", { type: "submit" }, "Search"),
  );
  const unknown = empty(
    "No request has this id",
    "Paste the whole id. A request gets its row when it ends.",
    button("Show all requests", () => change({ search: null })),
  );
  const advice = "Remove a filter, or choose other dates. A request appears here when it ends.";
  const none = () => (search ? unknown : empty(`No requests ${coveredSince() ?? "on these days"}`, advice));
  // Whoever has an id may not know its day.
  const query = search ? { search } : { ...rangeQuery(range), ...selection(listed) };
  const rows = paged("usage/rows", query, (/** @type {Row[]} */ all) => (all.length > 0 ? rowTable(all) : none()));
  const kinds = menu(
    "Rows",
    [
      ["", "with usage"],
      ["all", "of all kinds"],
    ],
    isAll ? "all" : "",
    (value) => change({ rows: value || null, kind: null }),
  );
  const save = may("exportUsage") && button("Export", () => exportRows(range, filters));
  return [
    heading("Requests", search ? "Of all days" : rangeText(range), !search && [filterButton(chosen), save, rangePicker(range)]),
    !search && [chips(chosen), plotCard(range, filters)],
    card(search ? "Found" : "Newest first", rows, !search && kinds, finder),
  ];
}
