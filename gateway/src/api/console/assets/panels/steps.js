// The parts of the steps in "Get started".

import { Problem } from "../app/api.js";
import { me } from "../app/session.js";
import { callout, row, soft } from "../parts/blocks.js";
import { form, input } from "../parts/controls.js";
import { h, replace } from "../parts/dom.js";
import { problemBox } from "../parts/loading.js";

/** @import { Child } from "../parts/dom.js" */

/** @type {(text: string, href: string) => Child} */
export const link = (text, href) => h("a", { href, target: "_blank" }, text);

/** @type {(tone: import("../parts/blocks.js").Tone, ...text: Child[]) => Child} */
export const say = (tone, ...text) => callout(tone, h("p", {}, text));

/** @param {string} value */
export const needed = (value) => input(value, { required: true });

/**
 * @param {Problem} problem
 * @returns {Child}
 */
function adviceFor({ status, code, message }) {
  if (code === "exists") return "A key with this name exists already, so choose another name.";
  if (code === "unknown_price") return ["This model has no price, so choose another or ", link("set its price", "#/models"), "."];
  if (code === "upstream_failed" && /refuses the key|answered 40[12]/.test(message)) {
    return "The provider refuses its API key or account, so check the key that you gave Holdfast, and restart Holdfast with a valid one.";
  }
  if (code === "upstream_failed") return `The provider failed (${message}), so check its URL and the gateway’s log.`;
  return me.has_models && status === 404 && "No provider of this gateway serves this model, so choose another.";
}

/**
 * If the step fails, its form stays, with what the person has typed.
 * @param {Child} fields
 * @param {string} confirm The text of the button.
 * @param {() => Promise<Child | void>} act Gives what to show below the form.
 */
export function stepForm(fields, confirm, act) {
  const said = h("div", { class: "stack", role: "alert", hidden: true });
  const yes = h("button", { type: "submit", class: "primary" }, confirm);
  const submit = async () => {
    if (yes.ariaDisabled) return;
    yes.ariaDisabled = "true";
    said.hidden = false;
    replace(said, soft("Waiting for the response…"));
    const result = await act().catch((error) => {
      const advice = error instanceof Problem && adviceFor(error);
      return advice ? say("bad", advice) : problemBox(error);
    });
    replace(said, result ?? null);
    said.scrollIntoView({ block: "nearest" });
    yes.ariaDisabled = null;
  };
  return form({ class: "stack" }, submit, h("div", { class: "fields" }, fields), row(yes), said);
}

/**
 * Shows the result of a step, and opens the next one.
 * @param {HTMLElement} step
 * @param {Child} result
 * @param {HTMLElement} next
 * @param {Child} content
 */
export function advance(step, result, next, content) {
  replace(step, result);
  replace(next, content);
  (step.querySelector("button") ?? next.querySelector("input, select"))?.focus();
}
