// What the console shows while requests wait in line. Each test goes on from the one before.
import assert from "node:assert/strict";
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { after, before, test } from "node:test";
import { chat, eventually, startUp } from "./cluster.mjs";
import { Person, startBrowser } from "./person.mjs";

const SUPPORT = "customer-support-automation-emea";
const MODEL = "meta-llama/Llama-4-Maverick-17B-128E-Instruct-FP8";
const PLAN = `schema: admissionBudget.v1
currency: USD
routes: [{ name: all, match: { route: "*" } }]
prices: { models: { small: { input: 1 USD, output: 5 USD }, "${MODEL}": { input: 5 USD, output: 25 USD } } }
limits:
  month: { scope: tenant, unit: micros, period: { limit: 100 USD, every: month } }
  parallel: { scope: tenant, unit: slots, concurrency: 10 }
  all-tokens: { scope: global, unit: tokens, bucket: { amount: 100000, per: 1h } }
  gpu-slots: { scope: global, match: { upstream: gpus }, unit: slots, concurrency: 2, wait_max: 10m }
`;
const WIDE = { width: 1440, height: 900 };
const PAUSE_MS = 5000;

/** The answers that the mock provider holds back. */
const held = [];
const provider = createServer(async (request, response) => {
  if (request.url.endsWith("/input_tokens")) return response.writeHead(501).end();
  const { model, metadata = {} } = request.method === "POST" ? await json(request) : {};
  if (metadata.hold) await new Promise((release) => held.push(release));
  const choices = [{ index: 0, message: { role: "assistant", content: "Hello" }, finish_reason: "stop" }];
  const usage = { prompt_tokens: 10, completion_tokens: 90, total_tokens: 100 };
  response.writeHead(metadata.fail ? 400 : 200, { "Content-Type": "application/json" });
  response.end(JSON.stringify(metadata.fail ? { error: { message: "a bad request" } } : { model, choices, usage }));
});
const keys = {};
const chats = [];
let browser, up, admin;

const send = async (tenant, options) => (await chat(up.gateway, keys[tenant], 100, { model: MODEL, ...options })).status;
const region = (name, person = admin) => person.find("region", name);
const rates = (person) => region("Rates, quotas and lines", person);

function writeFile(name, text) {
  const file = join(process.env.WORK, name);
  writeFileSync(file, text);
  return file;
}

/** Skips the pauses between updates until a part of the page shows the text. */
async function updatesTo(text, within = admin.page) {
  await eventually(async () => {
    await admin.page.clock.fastForward(PAUSE_MS);
    await within.getByText(text).first().waitFor({ timeout: 2000 });
  });
}

/** The long form looks at both themes and both widths. */
async function inspect(person, what) {
  const isLong = process.env.CLIENTS_SLOW === "yes";
  for (const colorScheme of isLong ? ["dark", "light"] : ["light"]) {
    for (const width of isLong ? [390, WIDE.width] : [390]) {
      await person.page.emulateMedia({ colorScheme });
      await person.page.setViewportSize({ ...WIDE, width });
      await eventually(() => person.inspects(`now ${what} ${colorScheme} ${width}`));
    }
  }
  await person.page.setViewportSize(WIDE);
}

before(async () => {
  await once(provider.listen(0, "127.0.0.1"), "listening");
  const url = `http://127.0.0.1:${provider.address().port}`;
  const upstreams = `upstreams = [{ name = "gpus", url = "${url}", models = ["${MODEL}"] }, { name = "cloud", url = "${url}", other_models = true }]`;
  up = await startUp({}, "--config", writeFile("now.toml", upstreams));
  await up.holdfast("plan", "apply", writeFile("now.yaml", PLAN), "--force");
  for (const tenant of ["batch", "web", SUPPORT]) keys[tenant] = (await up.holdfast("key", "create", tenant, "--tenant", tenant)).secret;
  assert.equal(await send("web"), 200);
  assert.equal(await send("web", { orders: { fail: "yes" } }), 400);
  assert.equal(await send("web", { model: "small" }), 200);
  browser = await startBrowser();
  admin = await Person.at(browser, up.gateway, { viewport: WIDE, timezoneId: "Asia/Kathmandu" });
  await admin.page.clock.install();
  await admin.page.goto(up.link);
  await admin.arrives("Get started");
});
after(async () => {
  for (const release of held) release();
  await browser?.close();
  await up?.stop();
  provider.close();
});

test("a new installation opens with the last hour, and a line appears by itself", async () => {
  await admin.open("overview", "Overview");
  await updatesTo("3 requests · 1 error · 0 refusals", region("Traffic by minute"));
  await updatesTo("Nobody is near a limit");
  chats.push(...["batch", "batch"].map((tenant) => send(tenant, { orders: { hold: "yes" } })));
  await eventually(() => assert.equal(held.length, 2));
  chats.push(...[SUPPORT, SUPPORT, "web"].map((tenant) => send(tenant)));
  assert.equal(await send("web", { headers: { "x-holdfast-wait-ms": "0" } }), 503);

  await updatesTo(/3 requests in line, the oldest for \d/, rates());
  assert.equal(await admin.page.getByText("3 requests in line").count(), 1);
  await admin.sees("2 of 2 slots", rates());
  await admin.find("row", "batch 0 2 0", admin.find("table", "Tenants of gpu-slots")).waitFor();
  await inspect(admin, "overview");
});

test("the overview leads with one sentence that names the line and who fills it", async () => {
  await admin.sees(`3 requests wait for gpus, most of them from the tenant ${SUPPORT}.`, region("Status"));
  await admin.find("link", "gpus", region("Status")).click();
  await admin.arrives("Models");
});

test("Models shows the line, and each model's errors by hour", async () => {
  await admin.open("models?range=24h", "Models");
  await admin.sees("3 requests in line", rates());
  await admin.sees("3 requests · 1 error", region("Traffic by hour"));
  await admin.find("row", /FP8 2 1 /, region("By model")).waitFor();
  await inspect(admin, "models");
});

test("a tenant's figures agree with their percentage", async () => {
  await admin.open("subject?tenant=batch", "batch");
  await admin.sees(/20%\s*2 of 10 slots/, region("Limits"));
  await admin.sees(/of \$100, and \$[\d.]+ held/, region("Limits"));
  await admin.sees("No request of this tenant in line", rates());
  await inspect(admin, "tenant");
});

test("the overview of one tenant has its part of the line, and a count of errors leads to their rows", async () => {
  await admin.open("overview?tenant=web", "Overview");
  await admin.sees("1 request of this tenant in line", rates());
  await region("Near a limit").getByLabel("About the filters").press("Enter");
  await admin.sees("The filters do not apply", region("Near a limit"));
  await admin.open("overview", "Overview");
  await admin.sees("Booked requests");
  assert.equal(await admin.page.getByText("The filters do not apply").count(), 0);
  await admin.find("link", "1 error").click();
  await admin.find("table", "Requests").waitFor();
  assert.equal(await admin.find("table", "Requests").locator("tbody tr").count(), 1);
});

test("a tenant sees only its own part of the line", async () => {
  const member = await Person.at(browser, up.gateway);
  await member.knocks();
  await member.signsInWith(keys[SUPPORT]);
  await member.arrives("Mine");
  await member.sees("2 requests of yours in line", rates(member));
  assert.doesNotMatch(await rates(member).innerText(), /batch|web|%|of 2 slots/);
  await inspect(member, "mine");
  await member.leaves();
});

test("Check now finds the quota and its line, although the caller's latest model has none", async () => {
  await admin.awaits("refusals", "Refusals", "Check now");
  await admin.press("Check now for web");
  await admin.sees("It would wait for the quota gpu-slots of the upstream gpus.");
  await admin.sees("3 requests in line");
  await admin.sees("It can wait for at most 10 min.");
  await inspect(admin, "check");
});

test("an update reads only new activity and what is cheap, and keeps focus, scroll position and open tables", async () => {
  await admin.open("overview", "Overview");
  const calls = [];
  admin.page.on("request", (request) => calls.push(new URL(request.url())));
  await region("Traffic by minute").getByText("Show as a table").click();
  await admin.find("row", "Total 2 1 1").waitFor();
  const link = admin.find("link", SUPPORT, admin.find("table", "Tenants of gpu-slots"));
  await link.focus();
  await admin.page.evaluate(() => scrollTo(0, 100));
  const scrolled = await admin.page.evaluate(() => scrollY);
  assert.ok(scrolled > 0);

  // These move the focused row to the top of its table.
  chats.push(...[SUPPORT, SUPPORT, SUPPORT].map((tenant) => send(tenant)));
  assert.equal(await send("web", { model: "small" }), 200);
  await updatesTo("6 requests in line", rates());
  await updatesTo("4 requests · 1 error · 1 refusal");
  await admin.find("row", "Total 3 1 1").waitFor();
  assert.ok(await link.evaluate((element) => element === document.activeElement));
  assert.equal(await admin.page.evaluate(() => scrollY), scrolled);
  const cheap = ["rates", "usage/activity", "quota", "cluster"].map((path) => `/api/admin/${path}`);
  assert.deepEqual(new Set(calls.map(({ pathname }) => pathname)).difference(new Set([...cheap, "/console/config"])), new Set());
  assert.ok(calls.every(({ pathname, searchParams }) => !pathname.endsWith("activity") || searchParams.get("after") > 0));
});

test("a failed update says so, and the next one catches up", async () => {
  await admin.open("overview", "Overview");
  admin.expects(/ERR_INTERNET_DISCONNECTED/);
  await admin.page.context().setOffline(true);
  await updatesTo("Traffic and times could not be updated since");
  await updatesTo("Lines could not be updated since");
  await updatesTo("The gateway does not answer, so the status is unknown.", region("Status"));
  await admin.sees("6 requests in line", rates());
  await inspect(admin, "offline");

  for (const release of held) release();
  assert.deepEqual(new Set(await Promise.all(chats)), new Set([200]));
  await admin.page.context().setOffline(false);
  await updatesTo("12 requests · 1 error · 1 refusal");
  await admin.sees(/^6 waited · mean \d/, region("Time waited"));
  await updatesTo("All is well.", region("Status"));
  await admin.page.getByText("could not be updated").first().waitFor({ state: "detached" });
});

test("a record that takes several answers shows the progress, and counts no row twice", async () => {
  let rowsLeft = 70_000;
  await admin.page.route("**/usage/activity?*", async (route) => {
    const answer = await (await route.fetch()).json();
    await route.fulfill({ json: { ...answer, rows_left: rowsLeft } });
  });
  await admin.press("Update sums");
  await admin.sees("70,000 rows left to read");
  rowsLeft = 0;
  await admin.page.getByText("left to read").waitFor({ state: "detached" });
  await admin.page.unrouteAll({ behavior: "wait" });
  await admin.find("combobox", "Split by").selectOption("user");
  await region("By user").waitFor();
  await admin.sees("12 requests · 1 error · 1 refusal");
});

test("a hidden tab and a view that was left ask for nothing", async () => {
  // A headless browser hides no tab.
  const setHidden = (value) => {
    Object.defineProperty(document, "hidden", { value, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  };
  const countCalls = async () => {
    await admin.page.evaluate(() => {
      window.realFetch ??= window.fetch;
      window.calls = 0;
      window.fetch = (...call) => (window.calls++, window.realFetch(...call));
    });
    await admin.page.clock.runFor(3 * PAUSE_MS);
    return admin.page.evaluate(() => window.calls);
  };
  await admin.open("overview", "Overview");
  await admin.page.evaluate(setHidden, true);
  assert.equal(await send("web"), 200);
  assert.equal(await countCalls(), 0);
  await admin.page.evaluate(setHidden, false);
  await updatesTo("13 requests");
  await admin.find("link", "Keys").click();
  await admin.arrives("Keys");
  assert.equal(await countCalls(), 0);
});

test("Check now shows what a quota has left after its line has gone", async () => {
  await admin.open("refusals", "Refusals");
  await admin.find("combobox", "Dates").selectOption("Last 30 days");
  await region("Refusals by day").waitFor();
  await admin.press("Check now for web");
  await admin.sees("The limit gpu-slots has refused requests.");
  await admin.sees(/It has \d slots? left/);
});

test("token counts that fail raise no alarm about the provider", async () => {
  const count = { method: "POST", headers: { authorization: `Bearer ${keys.web}` }, body: JSON.stringify({ model: "small", input: "Hello" }) };
  assert.equal((await fetch(`${up.gateway}/v1/responses/input_tokens`, count)).status, 502);
  await admin.awaits("requests?status=501", "Requests", "The provider had an error");
  await admin.open("overview", "Overview");
  await admin.sees(/Nothing to fix or decide|price/, region("Needs a person"));
  assert.equal(await region("Needs a person").getByText(/ fails$/).count(), 0);
  await admin.leaves();
});
