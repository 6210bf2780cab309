// What people are told about a price that is a guess.

import { addressOf } from "../app/address.js";
import { may } from "../app/session.js";
import { callout } from "../parts/blocks.js";
import { h } from "../parts/dom.js";

export function guessedPrice() {
  const update = h("code", {}, "holdfast prices update");
  const advice = may("applyPlan")
    ? ["Run ", update, ", or add the model’s price to the ", h("a", { href: addressOf("plan") }, "plan"), "."]
    : "Ask an operator to set the real price.";
  return callout("warn", h("p", {}, "This price is a guess, since the plan had none for this model. ", advice));
}
