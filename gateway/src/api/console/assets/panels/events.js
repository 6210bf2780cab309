// What has happened lately, and who did it.

import { addressOf } from "../app/address.js";
import { page } from "../app/api.js";
import { may, me, now } from "../app/session.js";
import { card, empty, items } from "../parts/blocks.js";
import { h, joined, patch } from "../parts/dom.js";
import { paged } from "../parts/loading.js";
import { counted } from "../text/amounts.js";
import { capital, escapeControls, name, sentence, whoInTenant, whoLink } from "../text/names.js";
import { DAY_MS, time } from "../text/times.js";
import { inMoney, withUnit } from "../text/units.js";

/** @typedef {import("../app/types.js").Who & { at: string, kind: string, text: string, limit?: string, amount?: string, actor?: string, credential?: string }} Happening */

const OUTAGE = "LEDGER_OUTAGE";
const EXPIRING = "CREDENTIAL_EXPIRING";
/** A gateway reports an outage up to 10 seconds after its end. */
export const OUTAGE_REPORTED_MS = 15_000;
const OUTAGES_SHOWN_MAX = 3;
/** The gateway goes through all events for each page. */
const OUTAGE_PAGES_MAX = 3;

/** @type {Promise<Happening[]> | undefined} The parts of a view share one read. */
let runningRead;

/**
 * The text begins with the gateway's name, so it need not end with it too.
 * @param {Happening} outage
 */
function outageText({ text, actor }) {
  const by = `, by ${actor}`;
  return sentence(escapeControls(text.endsWith(by) ? text.slice(0, -by.length) : text));
}

/**
 * The event has the time of the expiry only at the end of its text.
 * @param {Happening} event
 */
function expiringItem({ at, text, tenant, user, credential }) {
  const expiry = time(text.slice(text.lastIndexOf(" ") + 1), "minute");
  const key = tenant && credential ? whoLink({ tenant, labels: { key: credential } }, credential) : name(credential);
  return {
    text: joined([h("b", {}, "A key expires soon"), tenant && whoInTenant({ tenant, user })]),
    detail: joined([time(at, "minute"), [key, " expires on ", expiry]]),
  };
}

/** @param {Happening} event */
function item(event) {
  const { at, kind, text, limit, amount } = event;
  if (kind === OUTAGE) return { text: h("b", {}, "Outage of the ledger"), detail: joined([time(at, "minute"), outageText(event)]) };
  if (kind === EXPIRING) return expiringItem(event);
  const title = capital(kind.toLowerCase().replaceAll("_", " ").replace("credential", "key"));
  // The text of a new amount has no unit.
  const unit = kind === "AMOUNT_SET" && me.plan?.limits.find(({ id }) => id === limit)?.unit;
  const told = unit && amount && /^\d+$/.test(amount) ? text.replace(amount, () => withUnit(amount, unit)) : inMoney(text);
  const who = (event.tenant || event.labels) && whoInTenant(kind === "TENANT_LABELS_SET" ? { tenant: event.tenant } : event);
  return { text: joined([h("b", {}, title), who, name(limit)]), detail: joined([time(at, "minute"), told]) };
}

/** @param {string} [tenant] */
export function eventsCard(tenant) {
  /** @param {Happening[]} events */
  const show = (events) =>
    events.length > 0 ? items(events.map(item)) : empty("Nothing has happened lately", "Alerts, raises, freezes and new keys appear here.");
  return card("Latest events", paged("events", { tenant, most: 6 }, show));
}

async function searchOutages() {
  const fromMs = now() - DAY_MS;
  /** @type {Happening[]} */
  const outages = [];
  /** @type {string | null} */
  let after = null;
  for (let pages = 0; pages < OUTAGE_PAGES_MAX; pages++) {
    /** @type {import("../app/api.js").Page<Happening>} */
    const { entries, next } = await page("events", { most: 1000, after });
    const recent = entries.filter(({ at }) => Date.parse(at) >= fromMs);
    outages.push(...recent.filter(({ kind }) => kind === OUTAGE));
    if (!next || recent.length < entries.length) break;
    after = next;
  }
  return outages;
}

/**
 * The outages of the last 24 hours, one for each gateway, the newest first. They are of no tenant, so a lead gets none.
 */
export async function readOutages() {
  if (!may("listEvents") || !may("getCluster")) return [];
  runningRead ??= searchOutages().finally(() => (runningRead = undefined));
  return runningRead;
}

/** @param {Happening[]} outages */
function outageCard(outages) {
  const shown = outages.slice(0, OUTAGES_SHOWN_MAX).map((outage) => h("small", {}, joined([time(outage.at), outageText(outage)])));
  const rest = outages.length - shown.length;
  const links = [
    h("a", { href: addressOf("refusals", { range: "24h", reason: "outage" }) }, "See who was refused"),
    rest > 0 && h("a", { href: addressOf("cluster") }, counted(rest, "earlier report")),
  ];
  return card("Recent outages", h("div", { class: "warnings" }, shown, h("small", {}, joined(links))));
}

/**
 * The sentence of status tells of a failed read.
 * @param {import("../parts/live.js").Feed<Happening[]>} feed
 */
export function outageNotice(feed) {
  const element = h("div", { class: "late" });
  feed.watch("Outages", (outages) => patch(element, outages.length > 0 && outageCard(outages)));
  return element;
}
