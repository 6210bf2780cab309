// Active freezes.

import { ALL_ROUTES, unfreeze } from "../actions/freezes.js";
import { reinstatePerson, stopPerson } from "../actions/people.js";
import { reopenTeam } from "../actions/teams.js";
import { readPeopleNamed } from "../app/people.js";
import { isOperator, may, mayChange, me } from "../app/session.js";
import { callout, row } from "../parts/blocks.js";
import { rowButton } from "../parts/controls.js";
import { h, joined } from "../parts/dom.js";
import { name, whoInTenant, whoText } from "../text/names.js";
import { time } from "../text/times.js";

/** @import { Freeze } from "../app/types.js" */
/** @import { Person } from "../../generated/answers.js" */

/** @param {Freeze} freeze */
export const isOfClose = ({ kind }) => kind === "close";

/** @param {Freeze} freeze */
const isOfPerson = ({ kind }) => kind === "person";

/**
 * Names the route of a freeze, unless that says nothing.
 * @param {string} route
 */
export const onRoute = (route) => route !== ALL_ROUTES && me.plan?.routes.length !== 1 && [" on ", name(route)];

/** @param {Freeze} freeze */
function closeItem({ tenant, at, actor, reason }) {
  return {
    tone: /** @type {const} */ ("bad"),
    text: [whoInTenant({ tenant }), " is closed"],
    detail: joined([["Since ", time(at)], actor && ["by ", name(actor)], reason]),
    tools: may("reopenTenant") && rowButton("Reopen", whoText({ tenant }), () => reopenTeam(tenant)),
    advice: "Requests are refused until an operator reopens the tenant.",
    isOfLeaver: true,
  };
}

/**
 * @param {Freeze} freeze
 * @param {Person | undefined} person
 */
function liftButton(freeze, person) {
  const { user } = freeze;
  const target = whoText(freeze);
  if (!user || !isOfPerson(freeze)) return rowButton("Unfreeze", target, () => unfreeze(freeze));
  // A frozen person's keys stay refused until the person is unfrozen, so lifting one freeze would not help.
  if (person && !person.removed) return rowButton("Unfreeze", target, () => stopPerson(user, "unfreeze"));
  return rowButton("Reinstate", target, () => reinstatePerson(user, person?.frozen ? undefined : freeze));
}

/**
 * @param {Freeze} freeze
 * @param {Person | undefined} person The record of its user, if there is one to see.
 */
function freezeItem(freeze, person) {
  const removal = person?.removed;
  const by = freeze.actor ? ["by ", name(freeze.actor)] : `by the ledger, since a request went far past ${freeze.limit ?? "a limit"}`;
  const only = [onRoute(freeze.route), [freeze.model, freeze.region].map((part) => part && [" on ", name(part)])];
  const mayLift = isOperator() || (mayChange(freeze) && freeze.actor === me.name);
  return {
    tone: /** @type {const} */ ("bad"),
    text: [whoInTenant(freeze), removal && isOfPerson(freeze) ? " was removed, and stays frozen" : " is frozen", only],
    detail: joined([["Since ", time(freeze.at)], by, (isOfPerson(freeze) && (removal ?? person?.frozen)?.reason) || freeze.reason]),
    tools: mayLift && liftButton(freeze, person),
    advice: "Requests are refused until an operator, or the lead who froze it, lifts the freeze.",
    // A removed person is in no tenant, so a lead does not see the record.
    isOfLeaver: isOfPerson(freeze) ? !person || Boolean(removal) : Date.parse(freeze.at) <= Date.parse(removal?.at ?? ""),
  };
}

/** @param {Freeze[]} freezes */
export async function freezeItems(freezes) {
  const people = await readPeopleNamed(freezes.map(({ user }) => user));
  return freezes.map((freeze) => (isOfClose(freeze) ? closeItem(freeze) : freezeItem(freeze, people.get(freeze.user ?? ""))));
}

/** @param {Freeze[]} freezes */
export async function freezeNotes(freezes) {
  return (await freezeItems(freezes)).map(({ text, detail, tools, advice }) => {
    return callout("bad", h("p", {}, text), h("small", {}, detail), row(tools || h("small", {}, advice)));
  });
}
