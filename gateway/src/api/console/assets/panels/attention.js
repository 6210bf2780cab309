// What waits for a person.

import { changeGroups } from "../actions/groups.js";
import { addressOf } from "../app/address.js";
import { get, page } from "../app/api.js";
import { may, me, now } from "../app/session.js";
import { card, empty, items, stack } from "../parts/blocks.js";
import { rowButton } from "../parts/controls.js";
import { h, replace } from "../parts/dom.js";
import { loaded, problemBox } from "../parts/loading.js";
import { count, counted } from "../text/amounts.js";
import { legible, name, sentence, whoLink } from "../text/names.js";
import { DAY_MS, HOUR_MS, time } from "../text/times.js";
import { freezeItems } from "./freezes.js";
import { findNodeProblems } from "./health.js";
import { lacksPrice, pricesOf, setPriceButton } from "./prices.js";

/** @import { ListedTenant, Upstreams, UsageSums, Webhook } from "../../generated/answers.js" */

/** @typedef {Parameters<typeof items>[0]} Items */
/** @typedef {Awaited<ReturnType<typeof readAttention>>} Attention */

const SHOWN_MAX = 4;
const FREEZES_MAX = 1000;
const PRICES_MAX = 100;
const TENANTS_MAX = 1000;

const PARTIAL = "used something that the plan does not price, or a spelling of the model whose price is a guess.";

/** An upstream fails if it answers this part of its requests with an error of its own. */
const FAILING = 0.1;
const FAILURES_MAX = 200;
/** An upstream works again if it has answered so long after its last failure. */
const RECOVERED_MS = 60_000;
/** Lists and token counts have no model. They can fail while chats work, and the reverse. */
const WITH_MODEL = "model!=";

/** @param {string} text */
const inCluster = (text) => h("a", { href: addressOf("cluster") }, text);

/** @returns {Promise<Items>} */
async function freezes() {
  /** @type {import("../app/api.js").Page<import("../app/types.js").Freeze>} */
  const { entries, next } = await page("freezes", { most: FREEZES_MAX });
  const open = (await freezeItems(entries)).filter(({ isOfLeaver }) => !isOfLeaver);
  if (!may("getCluster")) return open;
  return [...few(open, "freeze", "cluster"), ...(next ? [{ text: inCluster(`Only the first ${count(FREEZES_MAX)} freezes are checked.`) }] : [])];
}

/**
 * @param {string} path
 * @param {string} noun
 * @param {string} detail
 * @returns {Promise<Items>}
 */
async function waiting(path, noun, detail) {
  const { entries, next } = await page(path, { most: 100 });
  const text = `${next ? "More than " : ""}${counted(entries.length, "request")} with ${noun}`;
  return entries.length > 0 ? [{ tone: "warn", text: inCluster(text), detail }] : [];
}

/** @returns {Promise<Items>} */
async function members() {
  return findNodeProblems(await get("cluster")).map((problem) => ({ tone: "bad", text: inCluster(problem) }));
}

/** @returns {Promise<Items>} */
async function webhooks() {
  /** @type {import("../app/api.js").Page<Webhook>[]} */
  const [platform, tenants] = await Promise.all([page("webhooks", { tenant: "{platform}" }), page("webhooks", { most: 1000 })]);
  const all = [...platform.entries.map((webhook) => ({ ...webhook, tenant: "the platform" })), ...tenants.entries];
  /** @type {Items} */
  const failing = all.flatMap(({ tenant, problem }) => (problem ? { tone: "warn", text: ["The webhook of ", name(tenant), " fails"], detail: problem } : []));
  return few(failing, "webhook", "alerts");
}

/**
 * The lines of a report, or the rows, of the time until now.
 * @param {string} path
 * @param {number} spanMs
 * @param {import("../app/address.js").Query} query
 * @returns {Promise<Partial<Pick<UsageSums, "lines">> & { rows?: import("../app/types.js").Row[] }>}
 */
function lately(path, spanMs, query) {
  return get(path, { from: new Date(now() - spanMs).toISOString(), ...query }, () => {}).catch((error) => {
    if (error?.code === "not_covered") return {};
    throw error;
  });
}

/**
 * An attempt that has failed at the provider has used nothing, so it is in no report. A fallback may still have answered its request.
 * @param {string[]} listed The upstreams that have an item already.
 * @returns {Promise<Items>}
 */
async function failingUpstreams(listed) {
  const where = ["status>=401", "status!=404,409,413,415,422", WITH_MODEL];
  const [{ rows = [] }, { lines = [] }] = await Promise.all([
    lately("usage/rows", HOUR_MS, { where, most: FAILURES_MAX }),
    lately("usage/report", HOUR_MS, { by: "upstream", where: WITH_MODEL }),
  ]);
  const names = [...new Set(rows.map((row) => row.upstream))].filter((upstream) => !listed.includes(upstream ?? ""));
  /** @param {string | undefined} upstream */
  const lastServed = async (upstream) => {
    const { rows: [last] = [] } = await lately("usage/rows", HOUR_MS, { upstream, status: 200, where: WITH_MODEL, most: 1 });
    return /** @type {const} */ ([upstream, last && Date.parse(last.at)]);
  };
  const served = new Map(await Promise.all(names.map(lastServed)));
  return names.flatMap((upstream) => {
    const failed = rows.filter((row) => row.upstream === upstream);
    const answered = Number(lines.find(({ by }) => (by.upstream ?? undefined) === upstream)?.requests ?? 0);
    if (failed.length < Math.min(FAILURES_MAX / 2, FAILING * (answered + failed.length))) return [];
    if (Date.parse(failed[0].at) < (served.get(upstream) ?? 0) - RECOVERED_MS) return [];
    const status = [...new Set(failed.map((row) => String(row.status)))];
    const text = h("a", { href: addressOf("requests", { upstream, status }) }, "The provider ", upstream && [name(upstream), " "], "fails");
    const many = `${rows.length === FAILURES_MAX ? "At least " : ""}${counted(failed.length, "attempt")}`;
    const advice = status.includes("401") ? " Check the provider’s key." : "";
    return [{ tone: "bad", text, detail: `${many} in the last hour ended with ${status.join(" or ")}.${advice}` }];
  });
}

/** @returns {Promise<Items>} */
async function upstreams() {
  /** @type {Upstreams} */
  const { upstreams: all } = await get("upstreams");
  const down = all.filter(({ down_since }) => down_since);
  /** @type {Items} */
  const outages = down.map(({ name: upstream, down_since, problem }) => ({
    tone: "bad",
    text: h("a", { href: addressOf("models") }, "The upstream ", name(upstream), " is down"),
    detail: ["Since ", down_since && time(down_since), ". ", problem && sentence(problem)],
  }));
  return [...outages, ...(await failingUpstreams(down.map((one) => one.name)))];
}

/**
 * The first few, and how many more there are.
 * @param {Items} all
 * @param {string} noun
 * @param {string} view Where the others are.
 * @returns {Items}
 */
function few(all, noun, view) {
  const rest = all.length - SHOWN_MAX;
  return rest > 0 ? [...all.slice(0, SHOWN_MAX), { text: h("a", { href: addressOf(view) }, counted(rest, `more ${noun}`)) }] : all;
}

/**
 * The models of some rows, those with the most requests first. `lacks` says whether the active plan still has no real price.
 * @param {number} spanMs
 * @param {import("../app/address.js").Query} rows
 */
async function modelsOf(spanMs, rows) {
  const { lines = [] } = await lately("usage/report", spanMs, { ...rows, by: "model" });
  const all = lines.map(({ by, requests, refused }) => ({ model: by.model, times: Number(requests) + Number(refused) }));
  all.sort((one, other) => other.times - one.times);
  const prices = may("listModels") ? await pricesOf(all.slice(0, PRICES_MAX).flatMap(({ model }) => model ?? [])) : [];
  return all.map((one) => ({ ...one, lacks: !prices.some((known) => known.model === one.model && !lacksPrice(known)) }));
}

/** @returns {Promise<Items>} */
async function unpriced() {
  /** @type {{ plans: { published_at: string }[] }} */
  const { plans } = may("listPlans") ? await get("plans") : { plans: [] };
  const planAgeMs = Math.min(DAY_MS, ...plans.map(({ published_at }) => now() - Date.parse(published_at)));
  const [refused, guessed, partial] = await Promise.all([
    modelsOf(DAY_MS, { kind: "refusals", reason: "no price" }),
    modelsOf(DAY_MS, { where: "unpriced>=1" }),
    modelsOf(Math.max(1000, planAgeMs), { where: "unpriced>=1" }),
  ]);
  /** @type {(what: string, when: string, view: string) => (one: (typeof refused)[number]) => Items[number]} */
  const item = (what, when, view) => ({ model, times, lacks }) => ({
    tone: "warn",
    text: h("a", { href: addressOf(view, { model }) }, name(model) ?? "A model", what),
    detail: `${counted(times, "request")} ${when}`,
    tools: lacks && setPriceButton(model),
  });
  const all = [
    ...refused.filter(({ lacks }) => lacks).map(item(" lacks a price", "refused in the last 24 hours.", "refusals")),
    ...guessed.filter(({ lacks }) => lacks).map(item(" has a guessed price", "in the last 24 hours.", "requests")),
    ...partial.filter(({ lacks }) => !lacks).map(item(" has a partial price", PARTIAL, "requests")),
  ];
  return few(all, "model", may("listModels") ? "models" : "requests");
}

/** @returns {Promise<Items>} */
async function unlabelled() {
  const required = (me.plan?.labels ?? []).filter((label) => label.required && label.from === "tenant");
  if (required.length === 0) return [];
  /** @type {import("../app/api.js").Page<ListedTenant>} */
  const { entries, next } = await page("tenants", { most: TENANTS_MAX });
  const lacking = entries.flatMap(({ tenant, labels }) =>
    required.filter((one) => !labels[one.name]).map(({ name: label }) => ({ tenant, labels, label })),
  );
  /** @type {Items} */
  const all = lacking.map(({ tenant, labels, label }) => ({
    tone: "bad",
    text: [whoLink({ tenant }), ` has no ${label}`],
    detail: "Its requests are refused until an operator sets one.",
    tools: may("setTenantLabels") && rowButton("Set", `the ${label} of ${legible(tenant)}`, () => changeGroups(tenant, labels)),
  }));
  return [...few(all, "tenant", "tenants"), ...(next ? [{ text: `Only the labels of the first ${count(TENANTS_MAX)} tenants are checked.` }] : [])];
}

/** One source that cannot be read does not hide the others. */
export async function readAttention() {
  const found = await Promise.allSettled([
    may("getCluster") ? members() : [],
    me.has_provider && may("getCluster") ? upstreams() : [],
    unlabelled(),
    me.has_models ? unpriced() : [],
    may("listDisputes") ? waiting("disputes", "disputed usage", "Confirm it, or void it.") : [],
    may("getCluster") ? waiting("unknown", "unknown usage", "The budget stays held until somebody says what was used.") : [],
    freezes(),
    may("listWebhooks") ? webhooks() : [],
  ]);
  const lists = found.map((one) => (one.status === "fulfilled" ? one.value : []));
  return { providers: lists[1], all: lists.flat(), failed: found.find((one) => one.status === "rejected") };
}

/** @param {Attention} attention */
function attentionList({ all, failed }) {
  if (all.length > 0 || failed) return [failed && problemBox(failed.reason), items(all)];
  const others = me.has_models ? "missing prices, unclear usage, and providers or nodes" : "unclear usage, and nodes";
  return empty("Nothing to fix or decide", may("getCluster") ? `Freezes, ${others} that fail appear here.` : "Freezes appear here.");
}

/**
 * @param {import("../parts/live.js").Feed<Attention>} feed
 * @param {import("../parts/dom.js").Child} note
 */
export function attentionCard(feed, note) {
  const content = loaded(async () => {
    const list = stack();
    // The items have buttons, which `patch` cannot take. So the list is replaced, and only if it has changed.
    feed.watch("What needs a person", (attention) => {
      const next = stack(attentionList(attention));
      if (next.textContent !== list.textContent) replace(list, [...next.childNodes]);
    });
    await feed.first;
    return list;
  });
  return card("Needs a person", content, note);
}
