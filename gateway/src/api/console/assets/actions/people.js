// Stops a person in every tenant, and lets them go on.

import { Problem, get, send } from "../app/api.js";
import { callout } from "../parts/blocks.js";
import { inline, input } from "../parts/controls.js";
import { ask, showWarning } from "../parts/dialog.js";
import { h, joined } from "../parts/dom.js";
import { loaded } from "../parts/loading.js";
import { facts } from "../parts/table.js";
import { counted } from "../text/amounts.js";
import { legible, name, sentence } from "../text/names.js";
import { reasonField } from "./common.js";
import { ALL_ROUTES } from "./freezes.js";

/** @import { PersonReport } from "../../generated/answers.js" */

const ACTS = {
  freeze: ["Freeze", "frozen", "Every key and sign-in token of this person is refused, in every tenant. They can still read their usage."],
  unfreeze: ["Unfreeze", "no longer frozen", "The person’s keys and sign-in tokens work again, and so does the name in the tenants below."],
};

/** @param {string[]} texts */
const listed = (texts) => texts.length > 0 && joined(texts.map(name), ", ");

/** @param {string} user */
const pathOf = (user) => `people/${encodeURIComponent(user)}`;

/** @param {PersonReport["keys"]} keys */
const keyNames = (keys) => joined(keys.map(({ id, tenant }) => [name(id), " in ", name(tenant)]), ", ");

/** @param {PersonReport} report */
function hits({ tenants, keys, keys_for_others }, keysTitle = "Keys") {
  const others = listed(keys_for_others.map(({ id }) => id));
  return [
    facts([
      ["Tenants with this name", listed(tenants) || "none"],
      [keysTitle, listed(keys.map(({ id }) => id))],
    ]),
    others && callout("warn", h("p", {}, "This person has made keys for others, which go on working: ", others)),
  ];
}

/**
 * What follows an act: a notice, or a dialog if the act has missed something.
 * @param {string} done
 * @param {PersonReport} report
 */
function conclude(done, { unknown, warnings }) {
  if (!warnings) return done;
  const lines = [...warnings.map(sentence), unknown ? "Only the name is marked." : done];
  return () => showWarning(lines.map((line) => h("span", {}, line)));
}

/**
 * @param {string} user
 * @param {keyof typeof ACTS} kind
 */
export function stopPerson(user, kind) {
  const [verb, done, about] = ACTS[kind];
  const path = pathOf(user);
  const reason = reasonField();
  const act = async () => {
    const report = await send("POST", `${path}/${kind}`, { reason: reason.read() });
    return conclude(`${legible(user)} is ${done}.`, report);
  };
  const content = [h("p", {}, about), loaded(async () => hits(await get(path))), reason.element];
  ask({ title: `${verb} ${legible(user)} everywhere`, content, confirm: `${verb} person`, isGrave: kind !== "unfreeze", act });
}

/**
 * A removal deletes the keys that are certainly the person's. In other tenants the name may be somebody else's, so it only stops those.
 * @param {string} user
 */
export function removePerson(user) {
  const reason = reasonField();
  const deletes = input("", { type: "checkbox" });
  /** @type {PersonReport["keys"]} */
  let offered = [];
  const effects = loaded(async () => {
    /** @type {PersonReport} */
    const report = await get(pathOf(user));
    offered = report.keys.filter(({ id, tenant }) => !id.startsWith("sso-") && !report.teams.includes(tenant ?? ""));
    const stopped = h("p", {}, "These keys are only stopped, and work again if somebody reinstates the person: ", keyNames(offered));
    return [
      report.signed_in_at && h("p", {}, "Their sessions end. Disable their company account too, or they can sign in again."),
      hits({ ...report, keys: report.keys.filter((key) => !offered.includes(key)) }, "Keys to delete"),
      offered.length > 0 && [stopped, inline("Delete these keys for good", deletes)],
    ];
  });
  const act = async () => {
    /** @type {PersonReport} */
    const report = await send("POST", `${pathOf(user)}/remove`, { reason: reason.read() });
    const { keys } = report;
    const doomed = deletes.checked ? keys.filter(({ id }) => offered.some((key) => key.id === id)) : [];
    for (const { id } of doomed) await send("DELETE", `keys/${encodeURIComponent(id)}`);
    const left = keys.length - doomed.length;
    return conclude(`${legible(user)} is removed.${left > 0 ? ` Stopped, but not deleted: ${counted(left, "key")}.` : ""}`, report);
  };
  const content = [h("p", {}, "Every key and sign-in token of this person stops working."), effects, reason.element];
  ask({ title: `Remove ${legible(user)} everywhere`, content, confirm: "Remove person", isGrave: true, act });
}

/**
 * Lets a removed person's name work again, and with it the keys that the removal has only stopped.
 * @param {string} user
 * @param {import("../app/types.js").Freeze} [freeze] Lifts only this one, which revives the keys of its tenant.
 */
export function reinstatePerson(user, freeze) {
  const reason = reasonField();
  const where = freeze ? `in ${legible(freeze.tenant)}` : "everywhere";
  let hasNamedKeys = false;
  const effects = loaded(async () => {
    /** @type {PersonReport} */
    const { keys, removed } = await get(pathOf(user));
    const revived = keys.filter(({ tenant }) => !freeze || tenant === freeze.tenant);
    hasNamedKeys = true;
    return [
      removed && h("p", {}, "This person was removed by ", name(removed.actor), ": ", name(removed.reason)),
      revived.length > 0
        ? callout("warn", h("b", {}, "These keys would work again, for whoever has them"), h("p", {}, keyNames(revived)))
        : h("p", {}, "No key would work again."),
    ];
  });
  const act = async () => {
    if (!hasNamedKeys) throw new Problem(409, { detail: "wait until this dialog shows the person’s keys" });
    if (freeze) await send("POST", "freezes/lift", { tenant: freeze.tenant, user, route: ALL_ROUTES, kind: "person", reason: reason.read() });
    else await send("POST", `${pathOf(user)}/unfreeze`, { reason: reason.read() });
    return `${legible(user)} is reinstated ${where}.`;
  };
  const about = h("p", {}, "Requests with this name are admitted again. Deleted keys stay deleted.");
  ask({ title: `Reinstate ${legible(user)} ${where}`, content: [effects, about, reason.element], confirm: "Reinstate person", isGrave: true, act });
}
