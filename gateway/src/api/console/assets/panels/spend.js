// What was used over time, and by whom: the sums, a plot, and a ranking in the same colours.

import { addressOf, change } from "../app/address.js";
import { download } from "../app/api.js";
import { beganMs, me, now } from "../app/session.js";
import { ranking } from "../parts/bars.js";
import { callout, card, empty, hint, tiles } from "../parts/blocks.js";
import { button, choices, menu } from "../parts/controls.js";
import { ask } from "../parts/dialog.js";
import { h, joined } from "../parts/dom.js";
import { load, loaded } from "../parts/loading.js";
import { columnPlot, sum } from "../parts/plot.js";
import { table } from "../parts/table.js";
import { count, money, percent, shortCount } from "../text/amounts.js";
import { capital, name } from "../text/names.js";
import { DAY_MS } from "../text/times.js";
import { exact, unitTitle, withUnit } from "../text/units.js";
import { fitsRefusals, hasColumn, narrowed, selection } from "./filters.js";
import { columnsOf, coveredSince, duringText, rangeParameters, rangeQuery, rangeText } from "./range.js";
import { grouped, isForeign, needsTenant, plotOf, plotReport, report, total } from "./sums.js";

/** @import { Measure, Sums } from "../app/types.js" */
/** @import { Filters } from "./filters.js" */
/** @import { Range } from "./range.js" */

const TABLE_ROWS_MAX = 100;

/**
 * An ordinary API has routes in place of models. A single route is worth a split only if there is no other one.
 * @param {[string, string][]} splits
 * @returns {[string, string][]}
 */
function withoutModels(splits) {
  const others = splits.filter(([id]) => id !== "model" && hasColumn(id));
  if (!me.has_routes && others.length > 0) return others;
  return splits.flatMap((split) => (split[0] === "model" ? [["route", "route"]] : others.filter((other) => other === split)));
}

/**
 * @param {Sums[]} lines
 * @param {Range} range
 * @param {Filters} filters
 */
function spendTiles(lines, range, filters) {
  const [micros, requests, tokens, refused] = /** @type {Measure[]} */ (["micros", "requests", "tokens", "refused"]).map((of) =>
    total(lines, of),
  );
  const days = BigInt(Math.max(1, Math.ceil((Math.min(now(), range.untilMs) - Math.max(range.fromMs, beganMs)) / DAY_MS)));
  /** @type {(view: string, text: string) => Node} */
  const link = (view, text) => h("a", { href: addressOf(view, { ...filters, ...rangeParameters(range) }) }, text);
  const share = refused > 0n ? `${percent(Number(refused) / Number(refused + requests))} of all: see why` : "";
  const noRefusal = filters.model?.length ? "Some refusals are recorded without their model" : "No limit has refused";
  return tiles([
    me.currency !== null && {
      title: "Spend",
      figure: exact(micros, "micros"),
      note: coveredSince() ?? (days > 1n && `${money(micros / days, me.currency)} a day`),
    },
    { title: "Booked requests", figure: count(requests), note: link("requests", "See the requests") },
    {
      title: unitTitle("tokens"),
      figure: exact(tokens, "tokens", shortCount(tokens)),
      note: requests > 0n && `${count((tokens + requests / 2n) / requests)} a request`,
    },
    fitsRefusals(filters)
      ? { title: "Refused", figure: count(refused), note: refused > 0n ? link("refusals", share) : noRefusal }
      : { title: "Refused", figure: "Unknown", note: "Refusals are not recorded by these filters" },
  ]);
}

/**
 * A new installation would fill only one or two bars of a range of days. Those days alone are plotted by the hour.
 * @param {Range} range
 * @returns {Range}
 */
function daysInUse(range) {
  const fromMs = beganMs - (beganMs % DAY_MS);
  const untilMs = now() - (now() % DAY_MS) + DAY_MS;
  const isInside = range.fromMs <= fromMs && fromMs < untilMs && untilMs <= range.untilMs;
  return !range.interval && isInside && untilMs - fromMs <= 2 * DAY_MS ? { ...range, fromMs, untilMs } : range;
}

/** @param {Sums[]} [adjustments] By limit. */
function leftOut(adjustments = []) {
  const sums = adjustments.map((line) => {
    const of = /** @type {Measure[]} */ (["tokens", "requests"]).find((unit) => BigInt(line[unit]) !== 0n) ?? "micros";
    return `${line.by.limit} by ${withUnit(total([line], of), of)}`;
  });
  return sums.length > 0 && hint("adjustments", `Adjustments of limits are no ${me.currency ? "cost" : "usage"}, and are left out: ${sums.join("; ")}.`);
}

/**
 * More values than the ranking has, and all of them as a file.
 * @param {Range} range
 * @param {Filters} filters
 * @param {string} column
 * @param {string} title
 */
function showTable(range, filters, column, title) {
  const by = needsTenant(filters, column) ? [column, "tenant"] : [column];
  const content = loaded(async () => {
    const groups = grouped(await report(range, filters, by, TABLE_ROWS_MAX), column, me.currency ? "micros" : "tokens", TABLE_ROWS_MAX);
    /** @type {(title: string, of: Measure) => import("../parts/table.js").Column<(typeof groups)[number]>} */
    const figures = (title, of) => ({ title, kind: "number", cell: ({ lines }) => exact(total(lines, of), of) });
    return table(`Usage by ${title}`, groups, [
      { title: capital(title), cell: (group) => name(group.name) },
      me.currency !== null && figures("Spend", "micros"),
      figures("Requests", "requests"),
      figures(unitTitle("tokens"), "tokens"),
      fitsRefusals(narrowed(filters, column, "")) && figures("Refused", "refused"),
    ]);
  });
  const act = async () => {
    const days = rangeQuery(range);
    await download(`usage-by-${title}-${days.from.slice(0, 10)}.csv`, "usage/report", { ...days, ...selection(filters), by: by.join(","), format: "csv" });
    return "The file is saved.";
  };
  ask({
    title: `Usage by ${title}`,
    content: [h("p", { class: "soft" }, joined([rangeText(range), coveredSince()], ", only ")), content],
    confirm: "Download all as CSV",
    isWide: true,
    act,
  });
}

/**
 * @param {object} chosen
 * @param {URLSearchParams} chosen.parameters Of the view. `by` and `measure` are those of this panel.
 * @param {Range} chosen.range
 * @param {Filters} chosen.filters
 * @param {[string, string][]} chosen.splits The columns to split by, with their titles. The first is the default.
 * @param {import("../parts/dom.js").Child} chosen.advice What to do if nothing was used.
 * @param {(filters: Filters) => string} [chosen.open] Where a name in the ranking leads. By default, to its requests.
 */
export function spendPanel({ parameters, range, filters, splits, advice, open }) {
  /** @type {[Measure, string][]} */
  const all = [
    ["micros", "Spend"],
    ["tokens", unitTitle("tokens")],
    ["requests", "Requests"],
  ];
  const measures = me.currency ? all : all.slice(1);
  const [measure, measured] = measures.find(([id]) => id === parameters.get("measure")) ?? measures[0];
  const offered = me.has_models ? splits : withoutModels(splits);
  const [column, title] = offered.find(([id]) => id === parameters.get("by")) ?? offered[0];
  const plotRange = daysInUse(range);
  const { step } = columnsOf(plotRange);
  const whole = plotReport(range, filters, step, column);
  const lines = whole.then((answer) => answer.lines);
  const leadTo = open ?? ((own) => addressOf("requests", { ...own, ...rangeParameters(range) }));

  const plotted = loaded(async () => {
    const plot = plotOf(measured, plotRange, await lines, column, measure);
    const note =
      (await lines).some(isForeign) &&
      callout("warn", "Some of this usage was booked in another currency. The sums of money leave it out; the CSV file has it.");
    const none = empty(`Nothing was used ${duringText(range)}`, advice);
    return [note, plot.series.length > 0 ? columnPlot(plot) : none];
  });
  const ranked = loaded(async () => {
    const { series } = plotOf(measured, plotRange, await lines, column, measure);
    const entries = series.map(({ value, tenant, name: text, total: own, colour }) => {
      const within = tenant ? narrowed(filters, "tenant", tenant) : filters;
      const label = value ? h("a", { href: leadTo(narrowed(within, column, value)) }, name(value), tenant && [" in ", name(tenant)]) : text;
      return { name: label, value: own, shown: exact(own, measure), colour };
    });
    return entries.length > 0 ? ranking(entries, sum(entries.map(({ value }) => value))) : empty("Nothing to rank", "Choose other dates.");
  });
  const tools = [
    choices("Measure", measures, measure, (id) => change({ measure: id })),
    menu("Split by", offered, column, (id) => change({ by: id })),
    load(h("div", { class: "late" }), () => whole.then(({ adjustments }) => leftOut(adjustments)).catch(() => null)),
  ];
  const more = button("Show all", () => showTable(range, filters, column, title), { class: "quiet" });
  // If the sums cannot be read, the plot says why.
  const figures = loaded(() => lines.then((all) => spendTiles(all, range, filters)).catch(() => null));
  return [
    figures,
    h("div", { class: "columns uneven" }, card(`${measured} by ${step}`, plotted, tools), card(`By ${title}`, ranked, more)),
  ];
}
