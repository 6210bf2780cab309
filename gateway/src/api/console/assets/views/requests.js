// The usage record, with search, filters and export.

import { addressOf, change } from "../app/address.js";
import { absent, allPages, download, get } from "../app/api.js";
import { may, me } from "../app/session.js";
import { chips, filterButton, filtersOf, selection } from "../panels/filters.js";
import {
  columnsOf,
  coveredSince,
  duringText,
  minutesOf,
  minutesPicker,
  minutesQuery,
  minutesText,
  presetForAge,
  rangeOf,
  rangePicker,
  rangeQuery,
  rangeText,
} from "../panels/range.js";
import { SERIES_MAX, plotOf, report, total } from "../panels/sums.js";
import { badge, callout, card, empty, heading, soft } from "../parts/blocks.js";
import { button, field, form, input, menu, select } from "../parts/controls.js";
import { ask } from "../parts/dialog.js";
import { h, joined } from "../parts/dom.js";
import { loaded, paged } from "../parts/loading.js";
import { columnPlot } from "../parts/plot.js";
import { facts, table } from "../parts/table.js";
import { count, counted, price } from "../text/amounts.js";
import { escapeControls, name, whoInTenant } from "../text/names.js";
import { requestReason, statusBadges } from "../text/outcomes.js";
import { splitTime, time } from "../text/times.js";
import { unitTitle, withUnit } from "../text/units.js";

/** @import { RecentErrors } from "../../generated/answers.js" */
/** @import { Row } from "../app/types.js" */
/** @import { Filters } from "../panels/filters.js" */
/** @import { Range } from "../panels/range.js" */

const WITHOUT_USAGE = "kind!=event,statement,beginning,refusals,release,expiry,adjustment";
const NOT_PASSED_ON = "marks!=passed_on";

const SLOW_MS = 10_000;

/** So many ids fit into the address of one call. */
const IDS_MAX = 50;

/** @type {{ id: string, title: string, where: string[], needsModels?: boolean }[]} */
const OUTCOMES = [
  { id: "", title: "any", where: [] },
  { id: "failed", title: "failed or lost", where: ["request_failed=1"], needsModels: true },
  // If no fallback was admitted, a request counts as refused, and has only such a row.
  { id: "failed-first", title: "other failed attempts", where: ["status>=400", "marks=passed_on"], needsModels: true },
  { id: "failed-stream", title: "failed mid-stream", where: ["marks=failed"], needsModels: true },
  { id: "slow", title: `slow (${SLOW_MS / 1000} s or more)`, where: [`total_ms>=${SLOW_MS}`] },
  { id: "waited", title: "waited", where: ["waited_ms>=1"], needsModels: true },
  { id: "fallback", title: "fallback", where: ["marks=fallback"], needsModels: true },
  { id: "shortened", title: "shortened", where: ["marks=shortened"], needsModels: true },
  { id: "caller-left", title: "caller left", where: ["marks=caller_left"], needsModels: true },
];

/** What to do about an id that the record does not have. */
export function unknownIdAdvice() {
  const refusals = may("sumUsage") ? h("a", { href: addressOf("refusals") }, "Refusals") : "Refusals";
  const elsewhere = "Each gateway keeps only its own recent errors, so another gateway may have it.";
  const refused = [elsewhere, " Older refusals are counted under ", refusals, "."];
  return [refused, " A request that runs gets its row when it ends. Check that you have the whole id."];
}

/**
 * The error that this gateway has answered under an id, if it still has it.
 * @param {string} id
 */
export async function recentError(id) {
  if (!/^[0-9a-z]{26}$/i.test(id)) return undefined;
  /** @type {RecentErrors | undefined} */
  const found = await get(`errors/${id}`).catch(absent);
  const error = found?.errors[0];
  if (!found || !error) return undefined;
  const { at, code, message, request, status, tenant, user } = error;
  const explanation = message && h("span", {}, escapeControls(message));
  return [
    callout("bad", h("b", {}, `The caller got the error ${status} ${code ?? "of the provider"}`), explanation),
    facts([
      ["Time", time(at, "second")],
      ["Who", tenant && whoInTenant({ tenant, user })],
      ["Request", name(request)],
      ["Gateway", name(found.gateway)],
    ]),
  ];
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
  return upstream.length > 0 || status.length > 0 || where.some((condition) => /^(upstream|status|marks|id|(duration|ran|waited|total)_ms)[!<>]?=/.test(condition));
}

/**
 * A row leaves out a cost of zero. With tokens, a missing cost may also be unknown.
 * @param {Row} row
 */
function costCell({ cost, currency, kind, tokens }) {
  return cost ? price(cost, currency, 6) : kind === "settlement" && tokens === undefined && soft("no charge");
}

/** @param {Row} row */
function tookCell(row) {
  const took = splitTime(row);
  return took && [took.total, took.parts.map((part) => h("small", {}, part))];
}

/**
 * Finds out which of these requests have a refund. That is a row of its own, which may be of a later day.
 * @param {Row[]} rows The newest first.
 * @param {Map<string, boolean>} refunded By id. Gets those that it lacks, as far as the record tells.
 * @returns {Promise<boolean>} Whether it has all now.
 */
async function findRefunds(rows, refunded) {
  const unchecked = rows.flatMap(({ id, at }) => (id && !refunded.has(id) ? [{ id, at }] : []));
  for (let first = 0; first < unchecked.length; first += IDS_MAX) {
    const some = unchecked.slice(first, first + IDS_MAX);
    const query = { kind: "reversal", from: some.at(-1)?.at, where: `id=${some.map(({ id }) => id).join()}` };
    /** @type {import("../app/api.js").Page<Row> | undefined} */
    const refunds = await allPages("usage/rows", query).catch(() => undefined);
    if (!refunds || refunds.next) return false;
    for (const { id } of some) refunded.set(id, refunds.entries.some((refund) => refund.id === id));
  }
  return true;
}

/**
 * @param {Row[]} rows
 * @param {Map<string, boolean>} refunded
 */
function rowTable(rows, refunded) {
  /** @param {Row} row */
  const refundMark = ({ id, kind }) => kind !== "reversal" && refunded.get(id ?? "") && [" ", badge("refunded")];
  /** @param {Row} row */
  const when = (row) => (row.id ? h("a", { href: addressOf("request", { id: row.id }) }, time(row.at, "second")) : time(row.at, "second"));
  /** @param {Row} row */
  const who = (row) => [
    row.tenant && whoInTenant({ tenant: row.tenant, user: row.user }),
    splitTime(row)?.parts.map((part) => h("small", { class: "phone" }, part)),
  ];
  return table("Requests", rows, [
    { title: "Time", kind: "when", cell: (row) => [when(row), h("small", { class: "phone" }, splitTime(row)?.total)] },
    { title: "Who", kind: "quiet", cell: who },
    { title: "Key", kind: "minor", cell: (row) => soft(name(row.key)) },
    me.has_models
      ? { title: "Model", kind: "minor", cell: (row) => (row.model ? models(row) : name(row.text ?? row.limit)) }
      : { title: "Route", kind: "minor", cell: (row) => name(row.text ?? row.limit ?? row.route) },
    { title: "Status", cell: (row) => [statusBadges(row), refundMark(row), h("small", { class: "wraps" }, name(requestReason(row)))] },
    { title: "Took", kind: "number minor", cell: tookCell },
    { title: unitTitle("tokens"), kind: me.currency ? "number minor" : "number", cell: ({ tokens }) => tokens !== undefined && count(tokens) },
    me.currency !== null && { title: "Cost", kind: "number", cell: costCell },
  ]);
}

/**
 * @param {{ from: string, until: string }} period
 * @param {string} periodText
 * @param {Filters} filters
 */
function exportRows(period, periodText, filters) {
  const format = select([
    ["csv", "CSV, for a spreadsheet"],
    ["focus", "FOCUS 1.2, for a tool of FinOps"],
    ["jsonl", "JSON lines, for a program"],
  ]);
  const act = async () => {
    const ending = { csv: ".csv", focus: "-focus.csv", jsonl: ".jsonl" }[format.value];
    await download(`usage-${period.from.slice(0, 10)}${ending}`, "usage/export", { ...period, ...selection(filters), format: format.value });
    return "The file is saved.";
  };
  const late = coveredSince() && ` The record has only the rows ${coveredSince()}.`;
  const about = h("p", {}, `The file has all rows of ${periodText} that meet the filters, not only those on the screen.`, late);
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
    const kindOfWork = me.has_routes ? "route" : "tenant";
    const column = me.has_models ? "model" : kindOfWork;
    const lines = await report(range, filters, [step, column], SERIES_MAX);
    const plot = plotOf("Requests", range, lines, column, "requests");
    const sums = [
      counted(total(lines, "requests"), "booked request"),
      withUnit(total(lines, "tokens"), "tokens"),
      me.currency && withUnit(total(lines, "micros"), "micros"),
    ];
    return [h("p", { class: "soft" }, joined(sums)), plot.series.length > 0 && columnPlot(plot, { isLow: true })];
  });
  return card(`Requests by ${step}`, content);
}

/** @param {URLSearchParams} parameters */
export function requests(parameters) {
  const range = rangeOf(parameters, presetForAge());
  const minutes = minutesOf(parameters);
  const period = minutes ? minutesQuery(minutes) : rangeQuery(range);
  const periodText = minutes ? minutesText(minutes) : rangeText(range);
  const outcome = OUTCOMES.find(({ id }) => id === parameters.get("outcome")) ?? OUTCOMES[0];
  const chosen = filtersOf(parameters);
  const search = parameters.get("search") ?? "";
  const isAll = parameters.get("rows") === "all" || chosen.kind.length > 0;
  const filters = { ...chosen, where: [...chosen.where, ...outcome.where, ...(isAll ? [] : [WITHOUT_USAGE])] };
  // Sums and exports keep the rows that were passed on, since such a row can have a cost.
  const listed = isAll || asksForAttempts(filters) ? filters : { ...filters, where: [...filters.where, NOT_PASSED_ON] };

  const placeholder = me.has_models ? "Id of a request, trace or provider" : "Id of a request or trace";
  const box = input(search, { type: "search", placeholder, "aria-label": "Search by id" });
  const finder = form(
    { class: "row", role: "search" },
    () => change({ search: box.value.trim() || null }),
    box,
    h("button", { type: "submit" }, "Search"),
  );
  const unknown = empty(
    "No request has this id",
    unknownIdAdvice(),
    button("Show all requests", () => change({ search: null })),
  );
  const advice = "Remove a filter, or choose other dates. A request appears here when it ends. Those that Holdfast refused are under Refusals.";
  const none = async () => {
    if (search) return (await recentError(search)) ?? unknown;
    return empty(`No requests ${coveredSince() ?? (minutes ? "at this time" : duringText(range))}`, advice);
  };
  // Whoever has an id may not know its day.
  const query = search ? { search } : { ...period, ...selection(listed) };
  /** @type {Map<string, boolean>} */
  const refunded = new Map();
  const rows = paged("usage/rows", query, async (/** @type {Row[]} */ all) => {
    if (all.length === 0) return none();
    const areRefundsKnown = await findRefunds(all, refunded);
    return [rowTable(all, refunded), !areRefundsKnown && soft("It is unknown which of these requests were refunded. The page of each says so.")];
  });
  const kinds = menu(
    "Rows",
    [
      ["", "with usage"],
      ["all", "of all kinds"],
    ],
    isAll ? "all" : "",
    (value) => change({ rows: value || null, kind: null }),
  );
  const outcomes = menu(
    "Outcome",
    OUTCOMES.filter(({ id, needsModels }) => me.has_models || !needsModels || id === outcome.id).map(({ id, title }) => [id, title]),
    outcome.id,
    (value) => change({ outcome: value || null }),
  );
  const save = may("exportUsage") && button("Export", () => exportRows(period, periodText, filters));
  const tools = [filterButton(chosen), minutesPicker(minutes), save, !minutes && rangePicker(range)];
  // The plot has whole days, and counts only charged requests. It would contradict a list of failures.
  const hasPlot = !minutes && !outcome.id;
  return [
    heading("Requests", search ? "Of all days" : periodText, !search && tools),
    !search && [chips(chosen), hasPlot && plotCard(range, filters)],
    card(search ? "Found" : "Newest first", rows, !search && [outcomes, kinds], finder),
  ];
}
