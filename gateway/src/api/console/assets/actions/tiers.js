// Moves a tenant to another tier of the plan.

import { send } from "../app/api.js";
import { me } from "../app/session.js";
import { field, select } from "../parts/controls.js";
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
