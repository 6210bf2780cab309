// Requests, errors, refusals and times of the last hour or day. The page keeps the sums, so an update reads only the new rows.

import { addressOf } from "../app/address.js";
import { poll } from "../app/api.js";
import { me, now } from "../app/session.js";
import { callout, card, hint, soft, stack } from "../parts/blocks.js";
import { h, joined, patch } from "../parts/dom.js";
import { Feed } from "../parts/live.js";
import { load } from "../parts/loading.js";
import { updatablePlot } from "../parts/plot.js";
import { table } from "../parts/table.js";
import { count, counted, shortCount } from "../text/amounts.js";
import { name } from "../text/names.js";
import { duration, time } from "../text/times.js";
import { OUTAGE_REPORTED_MS, readOutages } from "./events.js";
import { fitsRefusals, selection } from "./filters.js";
import { columnsOf, rangeParameters, rangeQuery, recentRange } from "./range.js";

/** @import { Activity, ActivityInterval, Durations } from "../../generated/answers.js" */
/** @import { Child } from "../parts/dom.js" */
/** @import { Plot } from "../parts/plot.js" */
/** @import { Filters } from "./filters.js" */
/** @import { Range } from "./range.js" */

/** @typedef {ReturnType<typeof addUp>} Totals */
/** @typedef {{ id: string, last: Activity["last"], intervals: Map<string, ActivityInterval> }} Tally What one query has read so far. */

const MODELS_MAX = 20;
const LINE_NOTE = "A request that gives up in a line counts as a refusal, without its wait.";
const GAP_NOTE = "Not counted: requests that fail before the ledger decides, such as with a wrong key.";
const MODEL_NOTE = "A request’s times count for the model that it tried first. Lists and token counts have no model.";
const OUTAGE_NOTE = "The requests of an outage appear at its end, so a gap comes before a spike.";

/** Answers that are so far apart may have had an outage between them. */
const SILENCE_MS = 10_000;
const CATCH_UP_PAUSE_MS = 200;

/** @type {Tally | undefined} It outlives its view, so that a click on "Split by" does not read a day's rows again. */
let latestTally;
addEventListener("refresh", () => (latestTally = undefined));

/** @param {Durations[]} all */
function addDurations(all) {
  return {
    count: all.reduce((sum, one) => sum + Number(one.count), 0),
    sum_ms: all.reduce((sum, one) => sum + Number(one.sum_ms), 0),
    longest_ms: all.reduce((longest, one) => Math.max(longest, Number(one.longest_ms)), 0),
  };
}

/** @param {ActivityInterval[]} intervals */
function addUp(intervals) {
  return {
    requests: intervals.reduce((sum, one) => sum + Number(one.requests), 0),
    errors: intervals.reduce((sum, one) => sum + Number(one.errors), 0),
    refusals: intervals.reduce((sum, one) => sum + Number(one.refusals), 0),
    other_failures: intervals.reduce((sum, one) => sum + Number(one.other_failures), 0),
    waited: addDurations(intervals.map((one) => one.waited)),
    ran: addDurations(intervals.map((one) => one.ran)),
  };
}

/**
 * @param {ActivityInterval[]} intervals
 * @param {(interval: ActivityInterval) => string} keyOf
 */
function addUpBy(intervals, keyOf) {
  /** @type {Map<string, ActivityInterval>} */
  const sums = new Map();
  for (const interval of intervals) {
    const earlier = sums.get(keyOf(interval));
    sums.set(keyOf(interval), earlier ? { ...interval, ...addUp([earlier, interval]) } : interval);
  }
  return sums;
}

/**
 * @param {string} preset
 * @param {import("../app/address.js").Query} query
 */
function activityFeed(preset, query) {
  const id = JSON.stringify([me.name, preset, query]);
  // A copy, because the view before may still get an answer.
  /** @type {Tally} */
  const tally = latestTally?.id === id ? { ...latestTally } : { id, last: 0, intervals: new Map() };
  latestTally = tally;
  const read = async () => {
    const asked = recentRange(preset);
    /** @type {Activity} */
    const answer = await poll("usage/activity", { ...query, interval: asked.interval, from: rangeQuery(asked).from, after: tally.last });
    const range = recentRange(preset, Date.parse(answer.at));
    const inRange = [...tally.intervals.values(), ...answer.intervals].filter(({ start }) => Date.parse(start) >= range.fromMs);
    tally.intervals = addUpBy(inRange, ({ start, model = "" }) => `${start} ${model}`);
    tally.last = answer.last;
    return { range, intervals: [...tally.intervals.values()], rowsLeft: Number(answer.rows_left) };
  };
  return new Feed(read, (answer) => (answer?.rowsLeft ? CATCH_UP_PAUSE_MS : undefined));
}

/** @param {Totals["ran"]} durations */
const meanMs = (durations) => Math.round(durations.sum_ms / Math.max(1, durations.count));

/** @param {Totals["ran"]} durations */
const durationsText = (durations) => `mean ${duration(meanMs(durations))} · longest ${duration(durations.longest_ms)}`;

/**
 * @param {Totals[]} totals One for each column.
 * @param {boolean} knowsRefusals
 */
function plotRequests(totals, knowsRefusals) {
  const series = [
    { name: me.has_models ? "Succeeded" : "Ended", colour: "series-0", values: totals.map((one) => BigInt(one.requests - one.errors)) },
    { name: "Errors (failed or lost)", colour: "bad", values: totals.map((one) => BigInt(one.errors)) },
    { name: "Refusals", colour: "warn", values: totals.map((one) => BigInt(one.refusals)) },
  ];
  const showsErrors = me.has_models || totals.some((one) => one.errors > 0);
  const shown = series.filter(({ colour }) => (showsErrors || colour !== "bad") && (knowsRefusals || colour !== "warn"));
  return { series: shown, show: count, showShort: shortCount };
}

/**
 * @param {Totals["ran"][]} durations One for each column.
 * @param {string} colour
 */
function plotDurations(durations, colour) {
  const series = [
    { name: "Longest", colour: `${colour} pale`, values: durations.map((one) => BigInt(one.longest_ms)) },
    { name: "Mean", colour, values: durations.map((one) => BigInt(meanMs(one))) },
  ];
  const show = (/** @type {number | bigint} */ ms) => duration(Number(ms));
  return { series, show, showShort: show, isOverlaid: true };
}

/** Explains the gap and the spike of an outage. Events are too costly for a feed, so it reads them again only after the feed was silent. */
function outageNote() {
  const element = h("small", { class: "late" });
  /** @type {string | undefined} */
  let latestAt;
  let answeredMs = Infinity;
  let readDueMs = 0;
  /** @param {Range} range */
  const describe = ({ fromMs }) => (latestAt && Date.parse(latestAt) >= fromMs ? ["The ledger was unreachable until about ", time(latestAt), `. ${OUTAGE_NOTE}`] : null);
  /** @param {Range} range */
  const update = (range) => {
    if (now() - answeredMs > SILENCE_MS) readDueMs = now() + OUTAGE_REPORTED_MS;
    answeredMs = now();
    if (answeredMs < readDueMs) return patch(element, describe(range));
    readDueMs = Infinity;
    load(element, async () => {
      latestAt = (await readOutages().catch(() => [])).at(0)?.at ?? latestAt;
      return describe(range);
    });
  };
  return { element, update };
}

/**
 * @param {string} title
 * @param {string} [caveat]
 * @param {Child} [note]
 */
function plotCard(title, caveat, note) {
  const summary = h("p", { class: "soft" });
  const figure = updatablePlot(title, { isLow: true });
  /** @type {(text: Child, plot: Omit<Plot, "name">) => void} */
  const update = (text, plot) => {
    patch(summary, text);
    figure.update({ ...plot, name: title });
  };
  return { element: card(title, stack(summary, figure.element, note), caveat && hint("these figures", caveat)), update };
}

/**
 * @param {ActivityInterval[]} intervals
 * @param {Range} range
 */
function modelTable(intervals, range) {
  const all = [...addUpBy(intervals, ({ model = "" }) => model)].map(([model, sums]) => ({ model, ...addUp([sums]) }));
  if (all.length === 0) return soft("A model appears here when its first request ends.");
  all.sort((one, other) => other.requests + other.refusals - one.requests - one.refusals);
  // In the order of their names, rows do not jump with each update.
  const rows = all.slice(0, MODELS_MAX).sort((one, other) => one.model.localeCompare(other.model));
  /** @param {(typeof all)[number]} one */
  const title = ({ model, refusals, waited, ran }) => [
    model ? h("a", { href: addressOf("requests", { model, ...rangeParameters(range) }) }, name(model)) : "no model recorded",
    refusals > 0 && h("small", { class: "phone" }, counted(refusals, "refusal")),
    waited.count > 0 && h("small", { class: "phone" }, `mean wait ${duration(meanMs(waited))}`),
    ran.count > 0 && h("small", { class: "phone" }, `mean duration ${duration(meanMs(ran))}`),
  ];
  /** @param {Totals["ran"]} own */
  const times = (own) => (own.count > 0 ? [duration(meanMs(own)), h("small", {}, `longest ${duration(own.longest_ms)}`)] : soft("–"));
  const shown = table("Activity by model", rows, [
    { title: "Model", kind: "prose", cell: title },
    { title: "Requests", kind: "number", cell: (one) => count(one.requests) },
    { title: "Errors", kind: "number", cell: (one) => [count(one.errors), one.other_failures > 0 && h("small", {}, `+ ${counted(one.other_failures, "attempt")}`)] },
    { title: "Refusals", kind: "number minor", cell: (one) => count(one.refusals) },
    { title: "Mean wait", kind: "number minor", cell: (one) => times(one.waited) },
    { title: "Mean duration", kind: "number minor", cell: (one) => times(one.ran) },
  ]);
  return [shown, all.length > MODELS_MAX && h("small", {}, `The ${MODELS_MAX} busiest of ${count(all.length)} models.`)];
}

/**
 * Nothing for a range of days.
 * @param {Range} chosen
 * @param {Filters} filters
 * @param {"model"} [by] Adds a table.
 */
export function activityPanel(chosen, filters, by) {
  if (!chosen.interval) return null;
  const outage = outageNote();
  const traffic = plotCard(`Traffic by ${chosen.interval}`, GAP_NOTE, outage.element);
  const waits = plotCard("Time waited", LINE_NOTE);
  const runs = plotCard("Duration");
  const progress = h("div", { class: "late" });
  const models = stack();
  const plots = h("div", { class: me.has_models ? "columns three" : "columns" }, traffic.element, me.has_models && waits.element, runs.element);
  const figures = h("div", { class: "stack", hidden: true }, progress, plots, by && card("By model", models, hint("these figures", MODEL_NOTE)));
  /** @type {(view: string, text: string, outcome?: string) => Node} */
  const link = (view, text, outcome) => h("a", { href: addressOf(view, { ...filters, ...rangeParameters(chosen), outcome }) }, text);

  const status = activityFeed(chosen.id, { ...selection(filters), by }).watch("Traffic and times", ({ range, intervals, rowsLeft }) => {
    const { columns, keyLength } = columnsOf(range);
    const byColumn = addUpBy(intervals, ({ start }) => start.slice(0, keyLength));
    const totals = columns.map(({ key }) => addUp([byColumn.get(key) ?? []].flat()));
    const { requests, errors, refusals, other_failures, waited, ran } = addUp(intervals);
    const counts = [
      link("requests", counted(requests, "request")),
      // A middleware reports no status, so "0 errors" would be a guess.
      (me.has_models || errors > 0) && link("requests", counted(errors, "error"), "failed"),
      fitsRefusals(filters) ? link("refusals", counted(refusals, "refusal")) : "refusals unknown",
      other_failures > 0 && link("requests", counted(other_failures, "other failed attempt"), "failed-first"),
    ];
    traffic.update(joined(counts), { columns, ...plotRequests(totals, fitsRefusals(filters)) });
    outage.update(range);
    const waitsLink = link("requests", `${count(waited.count)} waited`, "waited");
    const waitsText = waited.count > 0 ? joined([waitsLink, durationsText(waited)]) : "No ended request has a recorded wait";
    waits.update(waitsText, { columns, ...plotDurations(totals.map((one) => one.waited), "series-3") });
    const runsText = ran.count > 0 ? durationsText(ran) : "No duration is recorded";
    runs.update(runsText, { columns, ...plotDurations(totals.map((one) => one.ran), "series-1") });
    if (by) patch(models, modelTable(intervals, range));
    patch(progress, rowsLeft > 0 && callout("", `The newest requests are not counted yet: ${counted(rowsLeft, "row")} left to read.`));
    figures.hidden = false;
  });
  return [status, figures];
}
