// Freezes in force.

import { unfreeze } from "../actions/freezes.js";
import { mayChange, me } from "../app/session.js";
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
  return {
    tone: /** @type {const} */ ("bad"),
    text: [whoInTenant(freeze), " is frozen", only],
    detail: joined([["Since ", time(freeze.at)], by, freeze.reason]),
    tools: mayChange(freeze) && rowButton("Unfreeze", whoText(freeze), () => unfreeze(freeze)),
  };
}

/** @param {Freeze[]} freezes */
export function freezeNotes(freezes) {
  return freezes.map(freezeItem).map(({ text, detail, tools }) => {
    const advice = tools || h("small", {}, "Requests are refused until a lead or an operator lifts the freeze.");
    return callout("bad", h("p", {}, text), h("small", {}, detail), row(advice));
  });
}
