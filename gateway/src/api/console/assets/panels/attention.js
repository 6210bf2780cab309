// What waits for a person.

import { addressOf } from "../app/address.js";
import { get, page } from "../app/api.js";
import { may } from "../app/session.js";
import { card, empty, items } from "../parts/blocks.js";
import { h } from "../parts/dom.js";
import { loaded, problemBox } from "../parts/loading.js";
import { counted } from "../text/amounts.js";
import { name } from "../text/names.js";
import { freezeItem } from "./freezes.js";

/** @import { Cluster, Webhook } from "../../generated/answers.js" */

/** @typedef {Parameters<typeof items>[0]} Items */

const SHOWN_MAX = 4;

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

export function attentionCard() {
  const content = loaded(async () => {
    const found = await Promise.allSettled([
      may("getCluster") ? members() : [],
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
      may("getCluster") ? "Freezes, disputed or unknown usage, and nodes that fail appear here." : "Freezes appear here.",
    );
  });
  return card("Needs a person", content);
}
