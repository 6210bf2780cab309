// The first steps for an ordinary API: a key for the service, the middleware, a test request, and a customer's tier.

import { newUlid } from "../actions/common.js";
import { secretOnce } from "../actions/keys.js";
import { tierField } from "../actions/tiers.js";
import { addressOf } from "../app/address.js";
import { Problem, send } from "../app/api.js";
import { me, now, usualRoute } from "../app/session.js";
import { advance, link, needed, say, stepForm } from "../panels/steps.js";
import { card, heading, row, soft, stack } from "../parts/blocks.js";
import { choices, field } from "../parts/controls.js";
import { h, replace } from "../parts/dom.js";
import { snippet } from "../parts/snippet.js";
import { name } from "../text/names.js";
import { parseAmount, unitName, unitTitle, withUnit } from "../text/units.js";

/** @import { Child } from "../parts/dom.js" */

/** @type {Record<string, string>} */
const MIDDLEWARE = {
  FastAPI: `from holdfast.asgi import Limits

app.router.redirect_slashes = False  # such a redirect would be charged
app.add_middleware(
    Limits,
    tenant=customer_of,  # your function: the customer of an ASGI scope, or None for an unpaid route
    amounts=lambda scope: {"units": 30},
    free=lambda status: status >= 400,
    wait=5,  # seconds, for a free slot
)`,
  Express: `import { Client } from "holdfast";
import { budget } from "holdfast/express";

const paid = budget(new Client(), {
  tenant: (req) => req.customer, // from your own authentication
  route: () => "http",
  amounts: () => ({ units: 30 }),
  free: (status) => status >= 400,
  waitMs: 5_000, // for a free slot
});
app.post("/render", paid, render); // on each paid route`,
};

/** @param {(result: Child, secret: string) => void} done */
function keyStep(done) {
  const id = needed("my-service");
  return stepForm(field("Key name", id, "This key acts for all customers, so keep it on your server."), "Create key", async () => {
    /** @type {{ secret: string }} */
    const { secret } = await send("POST", "keys", { id: id.value.trim(), role: "gateway" });
    done(secretOnce(secret), secret);
  });
}

function middlewareStep() {
  const shown = stack();
  /** @param {string} framework */
  const show = (framework) => replace(shown, snippet("Middleware", MIDDLEWARE[framework]));
  /** @type {[string, string][]} */
  const frameworks = Object.keys(MIDDLEWARE).map((framework) => [framework, framework]);
  show("FastAPI");
  const about = `Each request takes 30 ${unitName("tokens")} if it succeeds. To install the SDK, see docs/guides/own-api.md.`;
  return stack(row(choices("Framework", frameworks, "FastAPI", show)), shown, h("small", {}, about));
}

/**
 * Calls the API of reservations with the service's key, as the middleware does.
 * @param {string} secret
 * @param {string} method
 * @param {string} path
 * @param {object} document
 */
async function callAsService(secret, method, path, document) {
  const headers = { Authorization: `Bearer ${secret}`, "Content-Type": "application/json" };
  const body = JSON.stringify(document);
  const response = await fetch(`../v1/reservations/${path}`, { method, headers, body, credentials: "omit" }).catch(() => undefined);
  if (!response) throw new Problem(0, { code: "no_answer", detail: "the gateway does not answer" });
  if (!response.ok) throw new Problem(response.status, await response.json().catch(() => ({})));
}

/**
 * @param {string} secret
 * @param {(result: Child, tenant: string) => void} done
 */
function requestStep(secret, done) {
  const customer = needed("test-customer");
  const amount = needed("30");
  const route = needed(usualRoute());
  const fields = [field("Customer", customer, "Each customer is a tenant."), field(unitTitle("tokens"), amount), field("Route", route)];
  return stepForm(fields, "Send request", async () => {
    const id = newUlid(now());
    const tenant = customer.value.trim();
    const amounts = { tokens: Number(parseAmount(amount.value, "tokens")) };
    await callAsService(secret, "PUT", id, { tenant, route: route.value.trim(), amounts, start: {} });
    await callAsService(secret, "POST", `${id}/settle`, { used: amounts });
    const more = link("See the request", addressOf("request", { id }));
    done(say("good", "The key works: ", name(tenant), ` has used ${withUnit(amounts.tokens, "tokens")}. `, more), tenant);
  });
}

/** @param {string} tenant */
function tierStep(tenant) {
  if (!me.plan?.tiers.length) return say("", "To give customers different limits, add tiers to the ", link("plan", "#/plan"), ".");
  const tier = tierField(tenant, me.plan.tiers.at(-1));
  return stepForm(tier.element, "Set tier", async () => say("good", await tier.save(), " ", link("See the tenant", addressOf("subject", { tenant }))));
}

export function startOwnApi() {
  const request = stack(soft("This page books one request with the new key, as the middleware does."));
  const tier = stack(soft("A tier is a set of amounts, such as free or pro."));
  /** @param {string} secret */
  const requestWith = (secret) => requestStep(secret, (result, tenant) => advance(request, result, tier, tierStep(tenant)));
  /** @type {HTMLElement} */
  const key = stack(keyStep((result, secret) => advance(key, result, request, requestWith(secret))));
  const cards = [
    card("1. Create a key for your service", key),
    card("2. Add the middleware", middlewareStep()),
    card("3. Send a test request", request),
    card("4. Change the customer’s tier", tier),
  ];
  return [heading("Get started", "Four steps to limits for each customer of your API."), h("div", { class: "stack steps" }, cards)];
}
