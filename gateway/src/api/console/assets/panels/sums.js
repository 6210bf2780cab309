// Reads sums of the usage record, and arranges them for plots.

import { get } from "../app/api.js";
import { me } from "../app/session.js";
import { sum } from "../parts/plot.js";
import { legible } from "../text/names.js";
import { exact, figure, shortFigure } from "../text/units.js";
import { selection } from "./filters.js";
import { columnsOf, rangeQuery } from "./range.js";

/** @import { Measure, Sums } from "../app/types.js" */
/** @import { Filters } from "./filters.js" */
/** @import { Range } from "./range.js" */

/** As many as figures.css has colours. The gateway adds up all others, so the answer is small however many there are. */
export const SERIES_MAX = 6;
const TENANTS_OF_USERS_MAX = 4 * SERIES_MAX;

/**
 * @param {Range} range
 * @param {Filters} filters
 * @param {string[]} by
 * @param {number} [most] Only so many values of the first column that is no time.
 * @returns {Promise<{ lines: Sums[], adjustments?: Sums[] }>}
 */
function wholeReport(range, filters, by, most) {
  return get("usage/report", { ...rangeQuery(range), ...selection(filters), by: by.join(",") || null, most });
}

/** @param {Parameters<typeof wholeReport>} asked */
export async function report(...asked) {
  return (await wholeReport(...asked)).lines;
}

/**
 * Users of two tenants may have the same name, and are still two people.
 * @param {Filters} filters
 * @param {string} column
 */
export const needsTenant = (filters, column) => column === "user" && filters.tenant?.length !== 1;

/**
 * The lines of a plot. The gateway cuts a report to its largest values only in one column, so users get their tenants from a second one.
 * @param {Range} range
 * @param {Filters} filters
 * @param {string} step
 * @param {string} column
 */
export async function plotReport(range, filters, step, column) {
  const whole = await wholeReport(range, filters, [step, column], SERIES_MAX);
  const users = [...new Set(whole.lines.flatMap(({ by, rest }) => (!rest && by.user) || []))];
  if (!needsTenant(filters, column) || users.length === 0) return whole;
  const byTenant = await report(range, { ...filters, user: users }, [step, "tenant", "user"], TENANTS_OF_USERS_MAX);
  return { ...whole, lines: [...whole.lines.filter(({ by, rest }) => rest || !by.user), ...byTenant] };
}

/**
 * Money from before a change of the plan's currency must not be added to today's.
 * @param {Sums} line
 */
export const isForeign = (line) => line.currency !== me.currency && BigInt(line.micros) !== 0n;

/**
 * @param {Sums[]} lines
 * @param {Measure} measure
 */
export function total(lines, measure) {
  return sum(lines.map((line) => (measure === "micros" && isForeign(line) ? 0n : BigInt(line[measure]))));
}

/**
 * Refusals in an outage have `outage` in the place of a limit. A plan may also have a limit with that name.
 * @param {string | null | undefined} limit
 */
const isOutageMark = (limit) => limit === "outage" && !me.plan?.limits.some(({ id }) => id === limit);

/**
 * The lines of each value of a column, the largest first. Those of the values that are added up come last.
 * @param {Sums[]} lines A user's lines stay apart by tenant, if they have one.
 * @param {string} column
 * @param {Measure} measure
 * @param {number} [most] Values beyond so many are added up too.
 */
export function grouped(lines, column, measure, most = Infinity) {
  /** @param {Sums} line */
  const tenantOf = ({ by }) => (column === "user" && by.user && by.tenant) || undefined;
  const named = Map.groupBy(
    lines.filter(({ rest }) => !rest),
    (line) => JSON.stringify([line.by[column], tenantOf(line)]),
  );
  const noLimit = me.has_models ? "a freeze, or no price" : "a freeze";
  const none = column === "limit" ? noLimit : `no ${column.replace("label:", "")}`;
  /** @type {{ value: string | null | undefined, tenant?: string, name: string, lines: Sums[], total: bigint }[]} */
  const all = [...named.values()].map((own) => {
    const value = own[0].by[column] ?? null;
    const tenant = tenantOf(own[0]);
    const isOutage = column === "limit" && isOutageMark(value);
    const name = value === null ? none : isOutage ? "an outage (no limit)" : legible(value);
    return { value, tenant, name: tenant ? `${name} in ${legible(tenant)}` : name, lines: own, total: total(own, measure) };
  });
  all.sort((one, other) => Number(other.total - one.total));
  const others = [...lines.filter(({ rest }) => rest), ...all.splice(most).flatMap((group) => group.lines)];
  if (others.length > 0) all.push({ value: undefined, name: "all others", lines: others, total: total(others, measure) });
  return all;
}

/**
 * @param {string} name
 * @param {Range} range
 * @param {Sums[]} lines By the step of the range, and by `column`.
 * @param {string} column
 * @param {Measure} measure
 */
export function plotOf(name, range, lines, column, measure) {
  const { step, keyLength, columns } = columnsOf(range);
  const places = new Map(columns.map(({ key }, at) => [key, at]));
  const groups = grouped(lines, column, measure, column === "user" ? SERIES_MAX : Infinity).filter((group) => group.total !== 0n);
  const series = groups.map((group, at) => {
    const values = columns.map(() => 0n);
    for (const line of group.lines) {
      const place = places.get(line.by[step]?.slice(0, keyLength) ?? "");
      if (place !== undefined) values[place] += total([line], measure);
    }
    return { ...group, values, colour: group.value === undefined || at >= SERIES_MAX ? "series-rest" : `series-${at}` };
  });
  return {
    name: `${name} by ${step}`,
    columns,
    series,
    show: (/** @type {bigint} */ value) => figure(value, measure),
    showCell: (/** @type {bigint} */ value) => exact(value, measure),
    showShort: (/** @type {number} */ value) => shortFigure(value, measure),
  };
}
