// Makes a team, closes one, and reopens it.

import { Problem, page, send } from "../app/api.js";
import { budgetOf, me } from "../app/session.js";
import { field, input, moneyInput } from "../parts/controls.js";
import { ask, showWarning } from "../parts/dialog.js";
import { h } from "../parts/dom.js";
import { counted } from "../text/amounts.js";
import { capital, legible } from "../text/names.js";
import { fromTyped, unitName } from "../text/units.js";
import { withWarning } from "./amounts.js";
import { reasonField } from "./common.js";

export function createTeam() {
  const [name, budget, limit] = [input("", { required: true, placeholder: "web" }), moneyInput(), budgetOf("tenant")];
  const ofTenants = me.plan?.labels.filter(({ from }) => from === "tenant") ?? [];
  const labels = ofTenants.map(({ name: label, required }) => ({ label, box: input("", { required }) }));
  let made = "";
  /** @type {{ warning?: string }} */
  let created = {};
  const act = async () => {
    const tenant = name.value.trim();
    const path = `tenants/${encodeURIComponent(tenant)}`;
    // After a wrong label, the team of this form exists already.
    if (tenant !== made) {
      /** @type {import("../app/api.js").Page<{ tenant: string }>} */
      const { entries } = await page("tenants", { search: tenant, most: 1000 });
      if (entries.some((one) => one.tenant === tenant)) throw new Problem(409, { detail: "a tenant with this name exists already" });
    }
    // The team must not exist for a moment with the plan's budget, which may be larger.
    const amount = fromTyped(budget.value, "micros");
    /** @type {{ warning?: string }} */
    const answer = await send("PUT", path, { limits: limit && amount ? { [limit]: { amount } } : {} });
    // Only the first answer warns of a name that looks like another tenant's.
    if (tenant !== made) created = answer;
    made = tenant;
    const stated = labels.map(({ label, box }) => [label, box.value.trim()]).filter(([, value]) => value);
    if (stated.length > 0) await send("PATCH", `${path}/labels`, Object.fromEntries(stated));
    // Only this call warns of a budget above one that contains it.
    const done = withWarning(`The tenant ${legible(tenant)} is made.`, amount ? await send("PUT", "amounts", { subject: { limit, tenant }, amount }) : {});
    return created.warning ? () => showWarning(withWarning(done, created)) : done;
  };
  const content = [
    field("Name", name, "A tenant is whoever shares a budget, such as a team or a customer."),
    limit && field(`Budget (${unitName("micros")})`, budget, `Its amount of the limit ${limit}. If it is empty, the plan decides.`),
    labels.map(({ label, box }) => field(capital(label), box)),
  ];
  ask({ title: "New tenant", content, confirm: "Create tenant", act });
}

/** @param {string} tenant */
export function closeTeam(tenant) {
  const reason = reasonField();
  const act = async () => {
    await send("POST", `tenants/${encodeURIComponent(tenant)}/close`, { reason: reason.read() });
    return `${legible(tenant)} is closed.`;
  };
  const about = h("p", {}, "All its keys are removed for good, and its requests are refused until you reopen it. Its usage stays in the record.");
  ask({ title: `Close ${legible(tenant)}`, content: [about, reason.element], confirm: "Close tenant", isGrave: true, act });
}

/** @param {string} tenant */
export function reopenTeam(tenant) {
  const reason = reasonField();
  const act = async () => {
    /** @type {import("../../generated/answers.js").ReopenedTenant} */
    const { changed, freezes_left } = await send("POST", `tenants/${encodeURIComponent(tenant)}/reopen`, { reason: reason.read() });
    const done = `${legible(tenant)} ${changed ? "is open again" : "was not closed"}.`;
    return Number(freezes_left) > 0 ? `${done} It still has ${counted(freezes_left, "freeze")}.` : done;
  };
  const about = h("p", {}, "Its freezes stay. The removed keys do not come back, so make new ones.");
  ask({ title: `Reopen ${legible(tenant)}`, content: [about, reason.element], confirm: "Reopen tenant", act });
}
