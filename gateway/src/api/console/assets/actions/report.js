// A month's usage by tenant as a file: a summary for finance, or all sums of the API.

import { absent, download, get, page, saveFile } from "../app/api.js";
import { labelNames, me } from "../app/session.js";
import { rangeOf, rangeQuery } from "../panels/range.js";
import { isForeign, report } from "../panels/sums.js";
import { field, select } from "../parts/controls.js";
import { ask } from "../parts/dialog.js";
import { h } from "../parts/dom.js";
import { sum } from "../parts/plot.js";
import { decimal } from "../text/amounts.js";
import { toCsv } from "../text/csv.js";
import { capital } from "../text/names.js";
import { unitName, unitTitle } from "../text/units.js";

/** @import { ListedTenant } from "../../generated/answers.js" */
/** @import { Amount, Quota, Sums } from "../app/types.js" */
/** @import { Cell } from "../text/csv.js" */

/** @typedef {Amount | null | undefined} Budget `null` is unlimited. `undefined`: the limit does not apply. */

const CALLS_AT_ONCE = 5;

/** @param {Amount} amount */
const countCell = (amount) => ({ digits: String(amount) });

/**
 * With all six places, so that the lines add up to their total.
 * @param {Amount} micros
 */
const costCell = (micros) => ({ digits: decimal(micros).replace(/\d+$/, (fraction) => fraction.padEnd(6, "0")) });

/** @param {Budget} budget */
function budgetCell(budget) {
  if (budget === undefined) return "";
  if (budget === null) return "unlimited";
  return me.currency ? { digits: decimal(budget) } : countCell(budget);
}

async function readTenants() {
  const tenants = [];
  let after = null;
  do {
    /** @type {import("../app/api.js").Page<ListedTenant>} */
    const { entries, next } = await page("tenants", { most: 1000, after });
    tenants.push(...entries);
    after = next;
  } while (after);
  return tenants;
}

/**
 * Each tenant's present amounts of these limits. The list has one of them, so a plan with one budget needs no further call.
 * @param {ListedTenant[]} tenants
 * @param {string[]} limits
 */
async function readBudgets(tenants, limits) {
  /** @type {Map<string | null, Budget[]>} */
  const budgets = new Map();
  /** @param {ListedTenant} listed */
  const read = async ({ tenant, main }) => {
    /** @type {Quota | undefined} */
    const quota = limits.some((id) => id !== main?.id) ? await get("quota", { tenant }).catch(absent) : undefined;
    const balances = quota?.limits ?? [main];
    budgets.set(tenant, limits.map((id) => balances.find((balance) => balance?.id === id)?.limit));
  };
  for (let at = 0; at < tenants.length; at += CALLS_AT_ONCE) await Promise.all(tenants.slice(at, at + CALLS_AT_ONCE).map(read));
  return budgets;
}

/**
 * Adds a line of zeros for each tenant without usage, and sorts by tenant.
 * @param {Sums[]} lines
 * @param {ListedTenant[]} tenants
 * @returns {Sums[]}
 */
function addIdleTenants(lines, tenants) {
  // Refusals have no labels, so they would give their tenant a second line.
  const used = lines.filter(({ requests, tokens, micros }) => [requests, tokens, micros].some((amount) => BigInt(amount) !== 0n));
  const active = new Set(used.map(({ by }) => by.tenant));
  for (const { tenant, labels } of tenants) {
    if (active.has(tenant)) continue;
    const groups = Object.fromEntries(Object.entries(labels).map(([label, value]) => [`label:${label}`, value]));
    used.push({ by: { ...groups, tenant }, currency: me.currency, requests: 0, tokens: 0, micros: 0, refused: 0 });
  }
  return used.sort((one, other) => (one.by.tenant ?? "").localeCompare(other.by.tenant ?? ""));
}

/**
 * @param {import("../panels/range.js").Range} range
 * @param {string[]} by The tenant and its labels.
 * @returns {Promise<Cell[][]>}
 */
async function readSummary(range, by) {
  const unit = me.currency ? "micros" : "tokens";
  const limits = (me.plan?.limits ?? []).filter((limit) => limit.scope === "tenant" && limit.total && limit.unit === unit).map(({ id }) => id);
  const [usage, tenants] = await Promise.all([report(range, {}, by), readTenants()]);
  const budgets = await readBudgets(tenants, limits);
  const lines = addIdleTenants(usage, tenants);
  // Money from before a change of the plan's currency has a column of its own.
  const currencies = new Set([...(me.currency ? [me.currency] : []), ...lines.filter(isForeign).map(({ currency }) => currency)]);

  /** @type {{ title: string, cells: Cell[], total: Cell }[]} */
  const columns = by.map((column, at) => ({
    title: capital(column.replace("label:", "")),
    cells: lines.map((line) => line.by[column]),
    total: at === 0 ? "Total" : "",
  }));
  for (const measure of /** @type {const} */ (["requests", "tokens"])) {
    const amounts = lines.map((line) => BigInt(line[measure]));
    columns.push({ title: unitTitle(measure), cells: amounts.map(countCell), total: countCell(sum(amounts)) });
  }
  for (const currency of currencies) {
    const costs = lines.map((line) => (line.currency === currency ? BigInt(line.micros) : 0n));
    columns.push({ title: currency ? `Cost (${currency})` : "Cost", cells: costs.map(costCell), total: costCell(sum(costs)) });
  }
  for (const [place, limit] of limits.entries()) {
    // A tenant that has changed its group has several lines. Its budget counts once.
    const amounts = lines.map(({ by: { tenant } }, at) => (tenant === lines[at - 1]?.by.tenant ? undefined : budgets.get(tenant)?.[place]));
    const total = amounts.includes(null) ? null : sum(amounts.map((amount) => BigInt(amount ?? 0)));
    columns.push({ title: `Current budget ${limit} (${unitName(unit)})`, cells: amounts.map(budgetCell), total: budgetCell(total) });
  }
  const rows = lines.map((_, at) => columns.map(({ cells }) => cells[at]));
  return [columns.map(({ title }) => title), ...rows, columns.map(({ total }) => total)];
}

export function downloadReport() {
  const month = select([
    ["last-month", "Last month"],
    ["month", "This month so far"],
  ]);
  const layout = select([
    ["summary", "Summary with budgets and a total"],
    ["all", "All columns, for a program"],
  ]);
  const act = async () => {
    const range = rangeOf(new URLSearchParams({ range: month.value }));
    const days = rangeQuery(range);
    const by = ["tenant", ...labelNames("tenant").map((label) => `label:${label}`)];
    const stem = `tenants-${days.from.slice(0, 7)}`;
    if (layout.value === "all") await download(`${stem}.csv`, "usage/report", { ...days, by: by.join(","), format: "csv" });
    else saveFile(`${stem}-summary.csv`, new Blob([toCsv(await readSummary(range, by))], { type: "text/csv" }));
    return "The file is saved.";
  };
  const sums = me.currency ? `requests, ${unitName("tokens")} and cost` : `requests and ${unitName("tokens")}`;
  const about = h("p", { class: "soft" }, `Each tenant has a line with its ${sums}. Months are those of UTC.`);
  const content = [about, field("Month", month), field("Content", layout, "Budgets are those of today, also in last month’s summary.")];
  ask({ title: "Report by tenant", content, confirm: "Download as CSV", act });
}
