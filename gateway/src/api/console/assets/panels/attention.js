// What waits for a person.

import { addressOf } from "../app/address.js";
import { get, page } from "../app/api.js";
import { may, me, now } from "../app/session.js";
import { card, empty, items } from "../parts/blocks.js";
import { h } from "../parts/dom.js";
import { loaded, problemBox } from "../parts/loading.js";
import { counted } from "../text/amounts.js";
import { name, whoLink } from "../text/names.js";
import { DAY_MS, HOUR_MS } from "../text/times.js";
import { freezeItem } from "./freezes.js";

/** @import { Cluster, ListedTenant, UsageSums, Webhook } from "../../generated/answers.js" */

/** @typedef {Parameters<typeof items>[0]} Items */

const SHOWN_MAX = 4;

/** An upstream fails if it answers this part of its requests with an error of its own. */
const FAILING = 0.1;
const FAILURES_MAX = 200;

/** @param {string} text */
const inCluster = (text) => h("a", { href: addressOf("cluster") }, text);

/** @returns {Promise<Items>} */
async function freezes() {
  /** @type {import("../app/api.js").Page<import("../app/types.js").Freeze>} */
  const { entries, next } = await page("freezes", { most: may("getCluster") ? SHOWN_MAX : 100 });
  return [...entries.map(freezeItem), ...(next && may("getCluster") ? [{ text: inCluster("More are frozen") }] : [])];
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
  /** @type {Cluster} */
  const cluster = await get("cluster");
  return cluster.members.flatMap(({ id, reachable, last_audit }) => {
    const problem = !reachable ? "does not answer" : last_audit?.ok === false && "failed its last audit";
    return problem ? [{ tone: "bad", text: inCluster(`Node ${id} ${problem}`) }] : [];
  });
}

/** @returns {Promise<Items>} */
async function webhooks() {
  /** @type {import("../app/api.js").Page<Webhook>[]} */
  const [platform, tenants] = await Promise.all([page("webhooks", { tenant: "{platform}" }), page("webhooks", { most: 1000 })]);
  const all = [...platform.entries.map((webhook) => ({ ...webhook, tenant: "the platform" })), ...tenants.entries];
  const failing = all.filter(({ failures }) => failures !== 0).slice(0, SHOWN_MAX);
  return failing.map(({ tenant, problem }) => ({ tone: "warn", text: ["The webhook of ", name(tenant), " fails"], detail: problem }));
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
 * A request that has failed at the provider has used nothing, so it is in no report.
 * @returns {Promise<Items>}
 */
async function upstreams() {
  const where = ["status>=401", "status!=404,409,413,415,422"];
  const [{ rows = [] }, { lines = [] }] = await Promise.all([
    lately("usage/rows", HOUR_MS, { where, most: FAILURES_MAX }),
    lately("usage/report", HOUR_MS, { by: "upstream" }),
  ]);
  return [...new Set(rows.map((row) => row.upstream))].flatMap((upstream) => {
    const failed = rows.filter((row) => row.upstream === upstream);
    const answered = Number(lines.find(({ by }) => (by.upstream ?? undefined) === upstream)?.requests ?? 0);
    if (failed.length < Math.min(FAILURES_MAX / 2, FAILING * (answered + failed.length))) return [];
    const status = [...new Set(failed.map((row) => String(row.status)))];
    const text = h("a", { href: addressOf("requests", { upstream, status }) }, "The provider ", upstream && [name(upstream), " "], "fails");
    const many = `${rows.length === FAILURES_MAX ? "At least " : ""}${counted(failed.length, "request")}`;
    const advice = status.includes("401") ? " Check the provider’s key." : "";
    return [{ tone: "bad", text, detail: `${many} in the last hour ended with ${status.join(" or ")}.${advice}` }];
  });
}

/** @returns {Promise<Items>} */
async function unpriced() {
  const { lines = [] } = await lately("usage/report", DAY_MS, { kind: "refusals", reason: "no price", by: "model" });
  const most = lines.toSorted((one, other) => Number(other.refused) - Number(one.refused)).slice(0, SHOWN_MAX);
  return most.map(({ by, refused }) => ({
    tone: "warn",
    text: h("a", { href: addressOf("refusals", { reason: "no price" }) }, name(by.model) ?? "A model", " lacked a price"),
    detail: `${counted(refused, "request")} refused in the last 24 hours.`,
  }));
}

/** @returns {Promise<Items>} */
async function guessed() {
  const { lines = [] } = await lately("usage/report", DAY_MS, { where: "unpriced>=1", by: "model" });
  const most = lines.toSorted((one, other) => Number(other.requests) - Number(one.requests)).slice(0, SHOWN_MAX);
  return most.map(({ by, requests }) => ({
    tone: "warn",
    text: h("a", { href: addressOf("requests", { model: by.model ?? undefined }) }, name(by.model) ?? "A model", " had a guessed or partial price"),
    detail: `${counted(requests, "request")} in the last 24 hours. Run holdfast prices update, or add the price to the plan.`,
  }));
}

/** @returns {Promise<Items>} */
async function unlabelled() {
  const required = (me.plan?.labels ?? []).filter((label) => label.required && label.from === "tenant");
  if (required.length === 0) return [];
  /** @type {import("../app/api.js").Page<ListedTenant>} */
  const { entries } = await page("tenants", { most: 1000 });
  const lacking = entries.flatMap(({ tenant, labels }) => required.filter((one) => !labels[one.name]).map((one) => [tenant, one.name]));
  return lacking.slice(0, SHOWN_MAX).map(([tenant, label]) => ({
    tone: "bad",
    text: [whoLink({ tenant }), ` has no ${label}`],
    detail: "Its requests are refused until an operator sets one.",
  }));
}

export function attentionCard() {
  const content = loaded(async () => {
    const found = await Promise.allSettled([
      may("getCluster") ? members() : [],
      may("getCluster") ? upstreams() : [],
      unlabelled(),
      unpriced(),
      guessed(),
      may("listDisputes") ? waiting("disputes", "disputed usage", "Confirm it, or void it.") : [],
      may("getCluster") ? waiting("unknown", "unknown usage", "The budget stays held until somebody says what was used.") : [],
      freezes(),
      may("listWebhooks") ? webhooks() : [],
    ]);
    const all = found.flatMap((one) => (one.status === "fulfilled" ? one.value : []));
    const failed = found.find((one) => one.status === "rejected");
    if (all.length > 0 || failed) return [failed && problemBox(failed.reason), items(all)];
    return empty(
      "Nothing waits for you",
      may("getCluster") ? "Freezes, missing prices, unclear usage, and providers or nodes that fail appear here." : "Freezes appear here.",
    );
  });
  return card("Needs a person", content);
}
