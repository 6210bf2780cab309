// Moves a tenant to another tier of the plan, or to another billing day.

import { get, send } from "../app/api.js";
import { me } from "../app/session.js";
import { field, input, select } from "../parts/controls.js";
import { ask } from "../parts/dialog.js";
import { h } from "../parts/dom.js";
import { legible } from "../text/names.js";
import { withWarning } from "./amounts.js";

/**
 * @param {string} tenant
 * @param {string} [chosen]
 */
export function tierField(tenant, chosen = "") {
  /** @type {[string, string][]} */
  const tiers = (me.plan?.tiers ?? []).map((tier) => [tier, tier]);
  const list = select([...tiers, ["", "the plan’s default"]], chosen);
  const save = async () => {
    const tier = list.value || null;
    const answer = await send("PUT", `tenants/${encodeURIComponent(tenant)}/tier`, { tier });
    return withWarning(`${legible(tenant)} now has ${tier ? `the tier ${tier}` : "the plan’s default"}.`, answer);
  };
  return { element: field("Tier", list), save };
}

/**
 * @param {string} tenant
 * @param {string} [current]
 */
export function changeTier(tenant, current) {
  const tier = tierField(tenant, current);
  const about = "The tier’s amounts apply at once, except where the tenant has its own. Usage stays, so a smaller tier may block the tenant.";
  ask({ title: `Tier of ${legible(tenant)}`, content: [h("p", { class: "soft" }, about), tier.element], confirm: "Set tier", act: tier.save });
}

/**
 * @param {string} tenant
 * @param {string} [anchor]
 */
export function changeAnchor(tenant, anchor = "") {
  const path = `tenants/${encodeURIComponent(tenant)}`;
  const start = input(anchor.slice(0, 19), { type: "datetime-local", step: "1", required: true });
  const act = async () => {
    // The call also sets the tier, which must stay.
    const { record } = await get(path);
    const answer = await send("PUT", `${path}/tier`, { tier: record?.tier ?? null, anchor: new Date(`${start.value}Z`).toISOString() });
    return withWarning(`${legible(tenant)} has a new billing day.`, answer);
  };
  const about = "The running period then ends at the next such date, and its usage stays. A short month uses its last day.";
  const content = [h("p", { class: "soft" }, about), field("A period begins at (UTC)", start)];
  ask({ title: `Billing day of ${legible(tenant)}`, content, confirm: "Set billing day", act });
}
