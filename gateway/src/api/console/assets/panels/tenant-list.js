// A table of tenants, each with its fullest limit, and with marks if it waits or is near a limit.

import { addressOf } from "../app/address.js";
import { get } from "../app/api.js";
import { badge, callout, empty, row } from "../parts/blocks.js";
import { h } from "../parts/dom.js";
import { paged } from "../parts/loading.js";
import { table } from "../parts/table.js";
import { count, counted } from "../text/amounts.js";
import { name, partsOf, whoLink } from "../text/names.js";
import { isExhausted } from "../text/units.js";
import { limitCell, outlook, toneOfAmount } from "./limits.js";
import { readNearBalances } from "./standing.js";

/** @import { ListedTenant, Rates } from "../../generated/answers.js" */
/** @import { Labels } from "../app/types.js" */

/** @param {Labels} labels */
export function groupLinks(labels) {
  const link = (/** @type {[string, string]} */ [label, value]) =>
    h("a", { class: "badge", href: addressOf("subject", { label: `${label}=${value}` }) }, `${label}: `, name(value));
  return Object.entries(labels).map(link);
}

/** What the marks are made of. The list is of use without them, so a failure is only noted. */
export async function readPressure() {
  /** @type {Promise<Rates | undefined>} */
  const reading = get("rates").catch(() => undefined);
  const [lines, near] = await Promise.all([reading, readNearBalances().catch(() => undefined)]);
  const ofTenants = near?.filter(({ subject }) => partsOf(subject).length === 1);
  return { rates: lines?.rates ?? [], near: ofTenants ?? [], isPartial: !lines || !near };
}

/**
 * @param {ListedTenant} listed
 * @param {Awaited<ReturnType<typeof readPressure>>} pressure
 */
function marksOf({ tenant, closed, main }, { rates, near }) {
  if (closed) return badge("closed", "bad");
  // A request can stand in several lines, so their counts cannot be added.
  const waits = rates.some(({ tenants, users }) => [...tenants, ...users].some((part) => part.tenant === tenant && Number(part.waiting) > 0));
  const own = [...near.filter(({ subject }) => subject.tenant === tenant), ...(main ? [main] : [])];
  const tones = own.map(toneOfAmount);
  const tone = tones.includes("bad") ? "bad" : tones.find(Boolean);
  return [waits && badge("requests wait", "bad"), tone && badge(own.some(isExhausted) ? "at a limit" : "near a limit", tone)];
}

/**
 * @param {{ search?: string | null, label?: string[] }} query
 * @param {ReturnType<typeof readPressure>} [pending]
 */
export function tenantList(query, pending = readPressure()) {
  /**
   * @param {ListedTenant[]} entries
   * @param {number} [total]
   */
  const show = async (entries, total = entries.length) => {
    if (entries.length === 0 && query.search) return empty("No tenant has this name", "Try a shorter part of the name.");
    if (entries.length === 0) return empty("No tenants yet", "A tenant appears here with its first key, label or request.");
    const pressure = await pending;
    const rows = table("Tenants", entries, [
      { title: "Tenant", cell: (listed) => row(whoLink({ tenant: listed.tenant }), marksOf(listed, pressure)) },
      { title: "Groups", kind: "minor", cell: ({ labels, tier }) => row(groupLinks(labels), tier && badge(["tier: ", name(tier)])) },
      { title: "Fullest limit", cell: ({ main }) => limitCell(main) },
      { title: "Outlook", kind: "number minor", cell: ({ main }) => main && h("small", {}, outlook(main)) },
    ]);
    const unknown = pressure.isPartial && callout("warn", "Which tenants wait or are near a limit could not be read, so marks may be missing.");
    return [unknown, rows, h("small", { role: "status" }, entries.length < total && `${count(entries.length)} of `, counted(total, "tenant"))];
  };
  return paged("tenants", query, show);
}
