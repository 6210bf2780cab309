// What happens now, spend, forecasts, who is near a limit, and what needs a person.

import { addressOf, addressWith } from "../app/address.js";
import { absent, get } from "../app/api.js";
import { may, me } from "../app/session.js";
import { activityPanel } from "../panels/activity.js";
import { attentionCard, readAttention } from "../panels/attention.js";
import { outageNotice, readOutages } from "../panels/events.js";
import { chips, filterButton, filtersOf, labelColumns } from "../panels/filters.js";
import { isTotal, subjectBars } from "../panels/limits.js";
import { presetForAge, rangeOf, rangePicker, rangeText, snapshotNote } from "../panels/range.js";
import { balanceKey, ratesCard, ratesFeed } from "../panels/rates.js";
import { spendPanel } from "../panels/spend.js";
import { readNearBalances } from "../panels/standing.js";
import { statusSentence } from "../panels/status.js";
import { card, empty, heading, hint, row, stack } from "../parts/blocks.js";
import { h, patch } from "../parts/dom.js";
import { slowFeed } from "../parts/live.js";
import { loaded } from "../parts/loading.js";

/** @import { Balances } from "../../generated/answers.js" */
/** @import { Child } from "../parts/dom.js" */
/** @import { Line, Quota } from "../app/types.js" */

const BARS_MAX = 4;
const NEAR_MAX = 6;

/** The widest totals that the person oversees: those of all tenants and of groups, or else those of tenants. */
async function widest() {
  const asked = may("getCluster") ? [undefined] : me.leads.groups.map(({ label, value }) => `${label}=${value}`);
  /** @type {(Quota | undefined)[]} */
  const quotas = await Promise.all(asked.map((label) => get("quota", { label }).catch(absent)));
  const shared = quotas.flatMap((quota) => quota?.limits ?? []).filter(isTotal);
  const isGroup = (/** @type {Line} */ line) => Number(line.subject.labels !== undefined);
  if (shared.length > 0) return shared.sort((one, other) => isGroup(one) - isGroup(other) || other.ratio - one.ratio);
  const limits = me.plan?.limits.filter(({ level, labels, total }) => level === "tenant" && labels.length === 0 && total) ?? [];
  const limit = (limits.find(({ unit }) => unit === "micros") ?? limits.at(0))?.id;
  /** @type {Pick<Balances, "balances">} */
  const { balances } = limit ? await get("balances", { limit, order: "largest", most: BARS_MAX }) : { balances: [] };
  return balances;
}

/**
 * @param {Promise<Line[]>} budgets
 * @param {Child} note
 */
function forecasts(budgets, note) {
  const content = loaded(async () => {
    const lines = await budgets;
    if (lines.length === 0) return empty("No budget is in use", "A limit with a period in the plan gets a forecast here.");
    return subjectBars(lines.slice(0, BARS_MAX));
  });
  const all = may("getCluster") && row(h("a", { href: addressOf("subject") }, "All shared limits"));
  return card("Budgets and forecasts", stack(content, all), note);
}

/**
 * Leaves out what the cards of budgets and of rates show. It keeps the balances of the first read.
 * @param {Promise<Line[]>} near
 * @param {Promise<Line[]>} budgets
 * @param {ReturnType<typeof ratesFeed>} feed
 * @param {Child} note
 */
function nearLimits(near, budgets, feed, note) {
  const content = loaded(async () => {
    const balances = await near;
    const forecast = (await budgets.catch(() => [])).slice(0, BARS_MAX);
    const list = h("div");
    feed.watch("Lines", ({ rates }) => {
      const shown = new Set([...forecast, ...rates].map(({ subject }) => balanceKey(subject)));
      const rest = balances.filter(({ subject }) => !shown.has(balanceKey(subject))).slice(0, NEAR_MAX);
      const title = rest.length < balances.length ? "Nobody else is near a limit" : "Nobody is near a limit";
      patch(list, rest.length > 0 ? subjectBars(rest) : empty(title, "Whoever has used 80% of a budget, or will run out early, appears here."));
    });
    return list;
  });
  return card("Near a limit", content, note);
}

/** @param {URLSearchParams} parameters */
export function overview(parameters) {
  const range = rangeOf(parameters, presetForAge());
  const rates = ratesFeed();
  const filters = filtersOf(parameters);
  const isFiltered = Object.values(filters).some((values) => values.length > 0);
  const lines = filters.tenant.length === 1 ? ratesCard(ratesFeed(filters.tenant[0]), "of this tenant") : ratesCard(rates);
  /** @type {[string, string][]} */
  const all = [["tenant", "tenant"], ["model", "model"], ["user", "user"], ["key", "key"], ...labelColumns(), ["upstream", "upstream"]];
  // After a click on a name, the plot is split by the first column that can still differ.
  const isFixed = (/** @type {[string, string]} */ [column]) => Number(filters[column]?.length === 1);
  const splits = all.sort((one, other) => isFixed(one) - isFixed(other));
  const usual = may("createKey") ? "Choose other dates, or make a key under Tenants and send a request with it." : "Choose other dates.";
  const start = h("a", { href: addressOf("start") }, "get started");
  const advice = may("applyPlan") ? ["Choose other dates, or ", start, ` with ${me.has_models ? "a budget, " : ""}an API key and a test request.`] : usual;
  const spend = spendPanel({ parameters, range, filters, splits, advice, open: (own) => addressWith({ ...own, by: null }) });
  const first = may("applyPlan") && h("a", { class: "button primary", href: addressOf("plan") }, "Write the first plan");
  const attention = slowFeed(readAttention);
  const outages = slowFeed(readOutages);
  const budgets = slowFeed(widest);
  const near = slowFeed(readNearBalances);
  const unfiltered = () => isFiltered && hint("the filters", "The filters do not apply to this card.");
  const todo = attentionCard(attention, unfiltered());
  return [
    heading("Overview", rangeText(range), filterButton(filters), rangePicker(range)),
    statusSentence({ rates, attention, outages, balances: [budgets, near] }, todo),
    me.plan === null &&
      h(
        "div",
        { class: "card" },
        empty("No plan is active", "A plan has the limits. Without one, no request is admitted.", first),
      ),
    outageNotice(outages),
    chips(filters),
    lines,
    activityPanel(range, filters),
    snapshotNote(range),
    spend,
    h("div", { class: "columns three" }, forecasts(budgets.first, unfiltered()), nearLimits(near.first, budgets.first, rates, unfiltered()), todo),
  ];
}
