// A team's tokens and requests per minute, on the first plan of `holdfast up`. Each test goes on from the one before.
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { after, before, test } from "node:test";
import { chat, startUp } from "./cluster.mjs";
import { Person, startBrowser } from "./person.mjs";

/** The mock provider uses all the tokens that a request allows. */
const provider = createServer(async (request, response) => {
  const { model, max_completion_tokens: tokens } = request.method === "POST" ? await json(request) : {};
  const choices = [{ index: 0, message: { role: "assistant", content: "Hello" }, finish_reason: "length" }];
  response.writeHead(200, { "Content-Type": "application/json" });
  response.end(JSON.stringify({ model, choices, usage: { prompt_tokens: 10, completion_tokens: tokens, total_tokens: tokens + 10 } }));
});
const keys = {};
let browser, up, admin;

before(async () => {
  await once(provider.listen(0, "127.0.0.1"), "listening");
  up = await startUp({ OPENAI_API_KEY: "sk-of-the-provider", OPENAI_BASE_URL: `http://127.0.0.1:${provider.address().port}/v1` });
  for (const team of ["web", "data"]) keys[team] = (await up.holdfast("key", "create", team, "--tenant", team)).secret;
  browser = await startBrowser();
  admin = await Person.at(browser, up.gateway, { viewport: { width: 1440, height: 900 } });
  await admin.page.goto(up.link);
  await admin.arrives("Get started");
});
after(async () => {
  await browser?.close();
  await up?.stop();
  provider.close();
});

const activePlan = async () => (await up.holdfast("plan", "get")).document;
const box = (unit) => admin.find("textbox", `${unit} per minute`);
const NO_WAIT = { "x-holdfast-wait-ms": "0" };
const statusOf = async (team, tokens, headers) => (await chat(up.gateway, keys[team], tokens, { model: "gpt-5-mini", headers })).status;

async function applyPlan(document) {
  const file = join(process.env.WORK, "rates.yaml");
  writeFileSync(file, document);
  await up.holdfast("plan", "apply", file, "--force");
}

async function openForm(team) {
  await admin.open(`subject?tenant=${team}`, team);
  await admin.press("Set rate");
}

async function save(tokens, requests, notice) {
  await box("Tokens").fill(tokens);
  await box("Requests").fill(requests);
  await admin.press("Save rate");
  await admin.sees(notice);
}

test("a cluster with older rules is told how to upgrade", async () => {
  await admin.page.route("**/api/admin/cluster", (route) => route.fulfill({ json: { rules_version: 13 } }));
  await openForm("web");
  await admin.sees("needs rules version 14, and this cluster has version 13");
  await admin.sees("holdfast upgrade finish");
  await admin.page.unroute("**/api/admin/cluster");
});

test("a plan that a colleague has applied meanwhile is not overwritten", async () => {
  await openForm("web");
  await box("Tokens").waitFor();
  const changed = (await activePlan()).replace("limit: 2000 USD", "limit: 3000 USD");
  await applyPlan(changed);
  await box("Tokens").fill("6000");
  await admin.press("Save rate");
  await admin.wasAnswered(412, "/api/admin/plan");
  await admin.sees("Somebody else has changed the plan meanwhile");
  assert.equal(await activePlan(), changed);
});

test("the first rate adds two lines to the plan", async () => {
  const first = await activePlan();
  await openForm("web");
  await box("Tokens").waitFor();
  await admin.inspects("rate wide");
  await admin.page.setViewportSize({ width: 390, height: 844 });
  await admin.inspects("rate phone");
  await save("6000", "100", /^The rate of web is set\.$/);
  await admin.sees("of 6,000 tokens");
  await admin.inspects("rate set phone");
  const added = /^ {2}team-(tokens|requests)-per-minute: .*wait_max: 30s.*\n/gm;
  const plan = await activePlan();
  assert.equal(plan.match(added).length, 2);
  assert.equal(plan.replace(added, ""), first);
});

test("the team's requests wait for its rate, and other teams have none", async () => {
  assert.equal(await statusOf("web", 5900, NO_WAIT), 200);
  assert.equal(await statusOf("web", 5900, NO_WAIT), 429);
  assert.equal(await statusOf("web", 300), 200);
  for (let sent = 0; sent < 3; sent++) assert.equal(await statusOf("data", 5900, NO_WAIT), 200);
});

test("a rate is changed and removed without a new plan", async () => {
  const plan = await activePlan();
  await openForm("web");
  assert.equal(await box("Tokens").inputValue(), "6000");
  assert.equal(await box("Requests").inputValue(), "100");
  await save("7000", "", "The rate of web is set.");
  await admin.sees("of 7,000 tokens");
  await openForm("web");
  assert.equal(await box("Requests").inputValue(), "");
  await save("", "", "The rate of web is removed.");
  for (let sent = 0; sent < 3; sent++) assert.equal(await statusOf("web", 5900, NO_WAIT), 200);
  assert.equal(await activePlan(), plan);
});

test("a limit of the same name with another interval is left alone", async () => {
  await applyPlan((await activePlan()).replace("per: 1m", "per: 1h"));
  await openForm("web");
  await admin.sees("does not count a tenant’s tokens per minute");
  await admin.leaves();
});
