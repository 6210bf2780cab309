// The rates of a team and of a person, on the first plan of `holdfast up`. Each test goes on from the one before.
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { after, before, test } from "node:test";
import { chat, eventually, startUp } from "./cluster.mjs";
import { Person, startBrowser } from "./person.mjs";

const WIDE = { width: 1440, height: 900 };

/** While this is pending, the mock provider holds its answers back. */
let stall;
let endStall;

/** The mock provider uses all the tokens that a request allows. The model gpt-5-nano uses 10. */
const provider = createServer(async (request, response) => {
  const { model, max_completion_tokens: allowed } = request.method === "POST" ? await json(request) : {};
  const tokens = model === "gpt-5-nano" ? 10 : allowed;
  await stall;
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
  for (const user of ["mallory", "ada"]) keys[user] = (await up.holdfast("key", "create", user, "--tenant", "data", "--user", user)).secret;
  browser = await startBrowser();
  admin = await Person.at(browser, up.gateway, { viewport: WIDE });
  await admin.page.goto(up.link);
  await admin.arrives("Get started");
});
after(async () => {
  endStall?.();
  await browser?.close();
  await up?.stop();
  provider.close();
});

const activePlan = async () => (await up.holdfast("plan", "get")).document;
const box = (unit) => admin.find("textbox", `${unit} per minute`);
const NO_WAIT = { "x-holdfast-wait-ms": "0" };
const region = (name) => admin.find("region", name);
const statusOf = async (caller, tokens, headers) => (await chat(up.gateway, keys[caller], tokens, { model: "gpt-5-mini", headers })).status;

async function applyPlan(document) {
  const file = join(process.env.WORK, "rates.yaml");
  writeFileSync(file, document);
  await up.holdfast("plan", "apply", file, "--force", "--overwrite");
}

async function warningsOfCounts() {
  const file = join(process.env.WORK, "checked.yaml");
  writeFileSync(file, await activePlan());
  const { warnings = [] } = await up.holdfast("plan", "check", file);
  return warnings.filter(({ problem }) => problem.includes("`counts`"));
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
  await save("6,000", "100", /^The rate of web is set\.$/);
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

/** The requests of a job, how many of them have been answered, and the status of a colleague's request. */
const job = { requests: [], answered: 0, colleague: undefined };

test("the first screen says whose job fills a provider's quota", async () => {
  const quota = "  openai-slots: { scope: global, match: { upstream: openai }, unit: slots, concurrency: 2, wait_max: 5m }\n";
  await applyPlan((await activePlan()).replace(/^limits:\n/m, `$&${quota}`));
  assert.equal(await statusOf("mallory", 100), 200);
  stall = new Promise((end) => (endStall = end));
  job.requests = Array.from({ length: 8 }, () => chat(up.gateway, keys.mallory, 100, { model: "gpt-5-mini" }).finally(() => job.answered++));
  await admin.page.setViewportSize(WIDE);
  await admin.awaits("overview", "Overview", "6 requests wait for openai, all of them mallory’s.");
  job.colleague = statusOf("ada", 100);
  await admin.sees("7 requests wait for openai, most of them mallory’s.", region("Status"));
  await admin.find("row", /^mallory in data 6 /, admin.find("table", "People of openai-slots")).waitFor();
  await admin.inspects("line overview");
  await admin.page.emulateMedia({ colorScheme: "dark" });
  await admin.page.setViewportSize({ width: 390, height: 844 });
  await admin.inspects("line overview phone dark");
});

test("the list of tenants marks those that wait or are near a limit", async () => {
  await up.holdfast("limit", "set", "team-month", "0.05 USD", "--tenant", "web");
  await admin.open("tenants", "Tenants");
  await admin.find("cell", "data requests wait").waitFor();
  await admin.find("cell", "web near a limit").waitFor();
  await admin.inspects("line tenants phone dark");
  await admin.page.emulateMedia({ colorScheme: "light" });
  await admin.page.setViewportSize(WIDE);
});

test("the check of a request begins with the person's last model", async () => {
  await admin.open("subject?tenant=data&user=mallory", "mallory");
  await admin.find("link", "Check a request").click();
  await admin.sees("It would wait for the quota openai-slots of the upstream openai.");
  assert.equal(await admin.find("combobox", "Model").inputValue(), "gpt-5-mini");
  await admin.open("refusals?try=1&try.tenant=data&try.user=newcomer", "Refusals");
  assert.match(await admin.find("combobox", "Model").inputValue(), /^(?!gpt-5-mini$)./);
});

test("two clicks from the first screen slow that person, also in the line, and nobody else", async () => {
  await admin.open("overview", "Overview");
  await admin.find("link", "mallory", region("Status")).click();
  await admin.arrives("mallory");
  await admin.sees(/^6 requests .*in line/, region("Rates, quotas and lines"));
  await admin.inspects("line person");
  await admin.press("Set rate");
  await admin.find("spinbutton", "Longest wait (seconds)").fill("600");
  await admin.sees("such as 300 seconds for openai-slots. If a provider’s quota is still full then, it gets 503.");
  await admin.inspects("line rate");
  await save("", "1", /^The rate of mallory is set\.$/);
  assert.match(await activePlan(), /^ {2}person-tokens-per-minute: .*counts: \{ cached: "?0"? \}/m);
  assert.deepEqual(await warningsOfCounts(), []);

  endStall();
  assert.equal(await job.colleague, 200);
  // Two were running, and the rate has room for one more.
  await admin.awaits("overview", "Overview", "5 requests wait for the limit person-requests-per-minute, all of them mallory’s.");
  await eventually(() => assert.equal(job.answered, 3));
  // Her requests leave the quota's line when they next ask. Her rate would hold a colleague back for a minute.
  const briefWait = { "x-holdfast-wait-ms": "20000" };
  for (const caller of ["ada", "ada", "ada", "data", "data", "data"]) assert.equal(await statusOf(caller, 5900, briefWait), 200);
  assert.equal(await statusOf("mallory", 100, NO_WAIT), 429);
});

test("without her rate the job ends, and a request's page names the limit that it waited for", async () => {
  await admin.open("subject?tenant=data&user=mallory", "mallory");
  await admin.press("Set rate");
  assert.equal(await box("Requests").inputValue(), "1");
  await save("", "", "The rate of mallory is removed.");
  for (const { status } of await Promise.all(job.requests)) assert.equal(status, 200);
  await admin.open("requests?user=ada&where=waited_ms%3E%3D1", "Requests");
  await admin.find("table", "Requests").getByRole("link").first().click();
  await admin.arrives("Request");
  await admin.sees(/Waited for\s*openai-slots/, region("Details"));
});

test("a rate of tokens slows a job that fills a quota with max_tokens", async () => {
  const quota = "scope: global, match: { upstream: openai }, unit: tokens, bucket: { amount: 1000000, per: 60s }, counts: { output: max_tokens }";
  await applyPlan((await activePlan()).replace(/^limits:\n/m, `$&  openai-tokens: { ${quota} }\n`));
  const { secret } = await up.holdfast("key", "create", "bob", "--tenant", "data", "--user", "bob");
  const send = async (key) => (await chat(up.gateway, key, 4000, { model: "gpt-5-nano", headers: NO_WAIT })).status;
  assert.equal(await send(secret), 200);
  await eventually(async () => assert.match(JSON.stringify(await up.holdfast("top", "rates")), /"user":"bob"/));
  await admin.open("subject?tenant=data&user=bob", "bob");
  await admin.press("Set rate");
  await admin.sees(/openai-tokens counts about 4,0\d\d tokens for each/);
  await box("Tokens").fill("10000");
  assert.equal(await box("Requests").inputValue(), "2");
  await admin.inspects("rate max_tokens");
  await admin.press("Save rate");
  await admin.sees("The rate of bob is set.");
  assert.deepEqual([await send(secret), await send(secret), await send(secret)], [200, 200, 429]);
  for (let sent = 0; sent < 3; sent++) assert.equal(await send(keys.ada), 200);
});

test("a new rate counts cached tokens if the plan's other rate does", async () => {
  const plain = (await activePlan()).replace(/, counts: \{ cached: "?0"? \}/g, "");
  await applyPlan(plain.replace(/^ {2}team-tokens-per-minute: .*\n/m, ""));
  await openForm("web");
  await save("9000", "", /^The rate of web is set\.$/);
  assert.doesNotMatch(await activePlan(), /counts: \{ cached/);
  assert.deepEqual(await warningsOfCounts(), []);
});

test("a limit of the same name with another interval is left alone", async () => {
  await applyPlan((await activePlan()).replace(/(team-tokens-per-minute: .*)per: 1m/, "$1per: 1h"));
  await openForm("web");
  await admin.sees("does not count a tenant’s tokens per minute");
  await admin.leaves();
});
