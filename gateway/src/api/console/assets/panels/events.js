// What has happened lately, and who did it.

import { me } from "../app/session.js";
import { card, empty, items } from "../parts/blocks.js";
import { h, joined } from "../parts/dom.js";
import { paged } from "../parts/loading.js";
import { capital, name, whoInTenant } from "../text/names.js";
import { time } from "../text/times.js";
import { inMoney, withUnit } from "../text/units.js";

/** @typedef {import("../app/types.js").Who & { at: string, kind: string, text: string, limit?: string, amount?: string }} Happening */

/** @param {Happening} event */
function item(event) {
  const { at, kind, text, limit, amount } = event;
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
