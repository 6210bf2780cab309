// The first steps of an operator: a team's budget, an API key, and a test request.
//
// The key's secret is only in this view. So its links open a new tab.

import { withWarning } from "../actions/amounts.js";
import { secretOnce } from "../actions/keys.js";
import { addressOf } from "../app/address.js";
import { absent, get, send } from "../app/api.js";
import { chat, findModels, withUsualApi } from "../app/models.js";
import { budgetOf, me } from "../app/session.js";
import { guessedPrice } from "../panels/prices.js";
import { advance, link, needed, say, stepForm } from "../panels/steps.js";
import { callout, card, empty, heading, soft, stack } from "../parts/blocks.js";
import { field, input } from "../parts/controls.js";
import { h, joined, newId } from "../parts/dom.js";
import { loaded } from "../parts/loading.js";
import { facts } from "../parts/table.js";
import { name } from "../text/names.js";
import { fromTyped, toTyped, unitName, withUnit } from "../text/units.js";
import { startOwnApi } from "./start-api.js";

/** @import { Model } from "../app/models.js" */
/** @import { Quota } from "../app/types.js" */
/** @import { Child } from "../parts/dom.js" */

const FIRST_TEAM = "my-team";

/** @param {string} text */
const code = (text) => h("code", {}, text);

/**
 * The amount that a tenant has today. `null` is unlimited, and `undefined` means that the limit does not count the tenant.
 * @param {string} limit
 * @param {string} tenant
 */
async function readBudget(limit, tenant) {
  /** @type {Quota | undefined} */
  const quota = await get("quota", { tenant }).catch(absent);
  const line = quota?.limits.find(({ id }) => id === limit);
  return line?.amount ?? line?.limit;
}

/** @param {(result: Child, tenant: string) => void} done */
async function budgetStep(done) {
  const team = needed(FIRST_TEAM);
  const teamField = field("Tenant", team, "Such as a team or a customer.");
  const limit = budgetOf("tenant");
  if (!limit) {
    const none = say("", "To give each tenant a budget, add a limit in money with the scope tenant to the ", link("plan", "#/plan"), ".");
    return [none, stepForm(teamField, "Go on without a budget", async () => done(none, team.value.trim()))];
  }
  const budget = needed("");
  const isEdited = () => budget.value !== budget.defaultValue;
  const showBudget = async () => {
    const tenant = team.value.trim();
    const present = await readBudget(limit, tenant);
    if (isEdited() || team.value.trim() !== tenant) return;
    budget.value = budget.defaultValue = present === undefined ? "" : toTyped(present, "micros");
    if (document.activeElement === budget) budget.select();
  };
  await showBudget();
  // If this fails, the button reads the budget again, and says why.
  team.addEventListener("change", () => showBudget().catch(() => {}));
  const fields = [teamField, field(`Budget (${unitName("micros")})`, budget, `The tenant’s amount of the limit ${limit}.`)];
  return stepForm(fields, "Set budget", async () => {
    const tenant = team.value.trim();
    const more = link("See the tenant", addressOf("subject", { tenant }));
    // The field may still show the budget of another tenant.
    const kept = isEdited() ? undefined : await readBudget(limit, tenant);
    if (kept !== undefined) return done(say("good", `The budget ${limit} of `, name(tenant), ` stays ${withUnit(kept, "micros")}. `, more), tenant);
    const amount = fromTyped(budget.value, "micros");
    const answer = await send("PUT", "amounts", { subject: { limit, tenant }, amount });
    done(say(answer.warning ? "warn" : "good", `The budget ${limit} of `, name(tenant), withWarning(` is now ${amount}.`, answer), " ", more), tenant);
  });
}

/**
 * @param {string} tenant
 * @param {(result: Child, secret: string, models: Model[]) => void} done
 */
function keyStep(tenant, done) {
  const [id, user] = [needed("first-key"), input()];
  const fields = [field("Key name", id), field("User", user, "Optional. The key then also spends this user’s budget.")];
  return stepForm(fields, "Create key", async () => {
    const key = { id: id.value.trim(), tenant, user: user.value.trim() || undefined, forward_only: true };
    /** @type {{ secret: string }} */
    const { secret } = await send("POST", "keys", key);
    // A provider's faulty list must not cost the person the secret.
    const models = await findModels(secret).catch(() => []);
    done(secretOnce(secret, models[0]), secret, models);
  });
}

/**
 * @param {string} secret
 * @param {Model[]} models
 */
function requestStep(secret, models) {
  const options = models.map(({ id }) => h("option", { value: id }));
  const list = h("datalist", { id: newId() }, options);
  const [model, message] = [input(models[0]?.id, { required: true, list: list.id }), needed("Say hello in one sentence.")];
  const fields = [field("Model", model, "Your provider charges for this request."), field("Message", message), list];
  return stepForm(fields, "Send request", async () => {
    const chosen = model.value.trim();
    const { text, cost, isGuess, id } = await chat(secret, models.find((one) => one.id === chosen) ?? withUsualApi(chosen), message.value);
    return [
      say("good", "The key works. ", id && link("See the request", addressOf("request", { id }))),
      facts([
        ["Response", text || soft("The model wrote no text.")],
        ["Cost", cost ? h("b", {}, cost) : soft("The gateway reported no cost.")],
      ]),
      isGuess && guessedPrice(chosen),
    ];
  });
}

function noProvider() {
  const keys = joined(["OPENAI_API_KEY", "ANTHROPIC_API_KEY", "GEMINI_API_KEY"].map(code), " or ");
  return callout(
    "warn",
    h("b", {}, "No provider is set, so requests for models fail."),
    h("p", {}, "Set ", keys, ", or ", code("OPENAI_BASE_URL"), " for a server of your own. Then start ", code("holdfast up"), " again."),
    h("p", {}, "If you run the gateway with a configuration file, add an upstream there."),
    h("p", {}, "To limit your own API instead, start a new installation with ", code("holdfast up --plan api"), "."),
  );
}

export function start() {
  const title = heading("Get started", "Three steps to the first request on a budget.");
  if (me.plan === null) {
    const write = h("a", { class: "button primary", href: addressOf("plan") }, "Write the first plan");
    return [title, empty("No plan is active", "A plan has the limits. These steps need one.", write)];
  }
  if (!me.has_models) return startOwnApi();
  if (!me.has_provider) return [title, h("div", { class: "stack steps" }, noProvider())];
  const key = stack(soft("Programs use this key instead of the provider’s key."));
  const request = stack(soft("You see the model’s response, and what it cost."));
  /** @param {string} tenant */
  const keyFor = (tenant) => keyStep(tenant, (result, secret, models) => advance(key, result, request, requestStep(secret, models)));
  /** @type {HTMLElement} */
  const budget = loaded(() => budgetStep((result, tenant) => advance(budget, result, key, keyFor(tenant))));
  const cards = [card("1. Give a tenant a budget", budget), card("2. Create an API key", key), card("3. Send a test request", request)];
  return [title, h("div", { class: "stack steps" }, cards)];
}
