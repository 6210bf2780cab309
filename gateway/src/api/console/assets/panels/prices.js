// Prices that are missing or guessed, and the form that sets one.

import { get } from "../app/api.js";
import { may, me } from "../app/session.js";
import { callout, notify, row } from "../parts/blocks.js";
import { field, input, moneyInput, rowButton } from "../parts/controls.js";
import { ask } from "../parts/dialog.js";
import { h } from "../parts/dom.js";
import { planForm } from "../plan/form.js";
import { legible } from "../text/names.js";
import { fromTyped } from "../text/units.js";

/** @import { Model, Models } from "../../generated/answers.js" */

/** @type {[keyof NonNullable<Model["price"]>, string][]} */
const CLASSES = [
  ["input", "Input"],
  ["output", "Output"],
  ["cached", "Cached input"],
  ["cache_write", "Cache write"],
];

/** So many names fit into the address of one call. */
const NAMES_MAX = 25;

/**
 * The prices that these models get.
 * @param {string[]} names
 */
export async function pricesOf(names) {
  const all = [];
  for (let at = 0; at < names.length; at += NAMES_MAX) {
    /** @type {Models} */
    const { models } = await get("models", { named: names.slice(at, at + NAMES_MAX) });
    all.push(...models);
  }
  return all;
}

/** @param {Model} model */
export const lacksPrice = ({ price, guessed }) => price === null || guessed;

/**
 * What the form changes for a model that has the price of another name.
 * @param {string} model
 * @param {string} origin
 * @param {boolean} isShared
 */
function originText(model, origin, isShared) {
  if (isShared) return `${legible(model)} has the price of ${legible(origin)}. A change applies to both names.`;
  return `So far it has the price of ${legible(origin)}. This form gives it a price of its own.`;
}

/** @param {Model} model */
export function setPrice({ model, key, own, priced_as, price, guessed, further }) {
  const known = guessed && !own ? null : price;
  const boxes = CLASSES.map(([id, title], at) => ({ id, title, box: moneyInput(known?.[id].replace(/\.?0+$/, ""), at < 2 || known !== null) }));
  const read = () => {
    // A model without an entry of its own gets one, which needs all its prices.
    const typed = boxes.filter(({ box }) => box.value.trim() && !(own && box.value.trim() === box.defaultValue));
    return { path: ["prices", "models", key], set: Object.fromEntries(typed.map(({ id, box }) => [id, fromTyped(box.value, "micros")])) };
  };
  const about = [`In ${me.currency} for a million tokens.`, !known && " Without prices for the cache, such tokens cost as much as other input."];
  const others = own
    ? "Those that are amounts stay as they are. Change them in the plan’s text."
    : "The new price has none of these, so requests that need one may be refused. Add them in the plan’s text, or run holdfast prices update.";
  const warning = further.length > 0 && callout("warn", h("span", {}, `Today it also has prices for: ${further.join("; ")}. ${others}`));
  const fields = boxes.map(({ title, box }) => field(title, box));
  const origin = priced_as && priced_as !== model && h("p", {}, originText(model, priced_as, own));
  planForm(`Price of ${legible(model)}`, [origin, h("p", { class: "soft" }, about), h("div", { class: "fields" }, fields), warning], read);
}

export function priceAnyModel() {
  const name = input("", { required: true });
  const act = () => pricesOf([name.value.trim()]).then(([found]) => () => setPrice(found));
  ask({ title: "Price a model", content: field("Model", name, "Its name at the provider."), confirm: "Go on", act });
}

/** Prices need a plan with a currency. */
export const maySetPrice = () => may("applyPlan") && me.currency !== null;

/** @param {string | null | undefined} model */
export function setPriceButton(model) {
  if (!model || !maySetPrice()) return null;
  const open = () => pricesOf([model]).then(([found]) => setPrice(found), (error) => notify(`The price cannot be read: ${error.message}`));
  return rowButton("Set price", `of ${legible(model)}`, open);
}

/** @param {string | null | undefined} model */
export function guessedPrice(model) {
  const advice = setPriceButton(model);
  const text = ["This price is a guess, since the plan had none for this name of the model.", !advice && " Ask an operator to set the real price."];
  return callout("warn", h("p", {}, text), advice && row(advice));
}
