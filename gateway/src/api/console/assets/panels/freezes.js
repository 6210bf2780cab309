// Active freezes.

import { unfreeze } from "../actions/freezes.js";
import { isOperator, mayChange, me } from "../app/session.js";
import { callout, row } from "../parts/blocks.js";
import { rowButton } from "../parts/controls.js";
import { h, joined } from "../parts/dom.js";
import { name, whoInTenant, whoText } from "../text/names.js";
import { time } from "../text/times.js";

/** @import { Freeze } from "../app/types.js" */

/** @param {Freeze} freeze */
export function freezeItem(freeze) {
  const by = freeze.actor ? ["by ", name(freeze.actor)] : `by the ledger, since a request went far past ${freeze.limit ?? "a limit"}`;
  const only = [me.plan?.routes.length !== 1 && freeze.route, freeze.model, freeze.region].map((part) => part && [" on ", name(part)]);
  const mayLift = isOperator() || (mayChange(freeze) && freeze.actor === me.name);
  return {
    tone: /** @type {const} */ ("bad"),
    text: [whoInTenant(freeze), " is frozen", only],
    detail: joined([["Since ", time(freeze.at)], by, freeze.reason]),
    tools: mayLift && rowButton("Unfreeze", whoText(freeze), () => unfreeze(freeze)),
  };
}

/** @param {Freeze[]} freezes */
export function freezeNotes(freezes) {
  return freezes.map(freezeItem).map(({ text, detail, tools }) => {
    const advice = tools || h("small", {}, "Requests are refused until an operator, or the lead who froze it, lifts the freeze.");
    return callout("bad", h("p", {}, text), h("small", {}, detail), row(advice));
  });
}
