// From `holdfast up` to the first request on a budget, with each provider alone. Then a restore.
import assert from "node:assert/strict";
import { once } from "node:events";
import { copyFileSync, mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import { join } from "node:path";
import { json } from "node:stream/consumers";
import { after, before, test } from "node:test";
import OpenAI from "openai";
import { chat, eventually, startUp } from "./cluster.mjs";
import { Person, startBrowser } from "./person.mjs";

const PROVIDER_KEY = "sk-of-the-provider";
const HELLO = "Hello from the <b>provider</b>!";
const COMPLETION = {
  choices: [{ index: 0, message: { role: "assistant", content: HELLO }, finish_reason: "stop" }],
  usage: { prompt_tokens: 10, completion_tokens: 20, total_tokens: 30 },
};
const list = (...ids) => ({ data: ids.map((id) => ({ id })) });
const RESPONSES = {
  "/openai/v1/models": list("text-embedding-3-small", "gpt-next-mini", "gpt-5", "gpt-5-mini"),
  "/openai/v1/chat/completions": COMPLETION,
  "/anthropic/v1/models": list("claude-opus-5", "claude-haiku-5-5"),
  "/anthropic/v1/messages": {
    type: "message",
    content: [{ type: "text", text: HELLO }],
    stop_reason: "end_turn",
    usage: { input_tokens: 10, output_tokens: 20 },
  },
  "/gemini/v1beta/openai/models": list("models/gemini-2.5-pro", "models/gemini-2.5-flash"),
  "/gemini/v1beta/openai/chat/completions": COMPLETION,
};

let browser;
before(async () => void (browser = await startBrowser()));
after(() => browser?.close());

async function startMockProvider(context) {
  const provider = { key: PROVIDER_KEY };
  const server = createServer(async (request, response) => {
    const { model } = request.method === "POST" ? await json(request) : {};
    const { origin, "anthropic-version": isAnthropic, "anthropic-dangerous-direct-browser-access": allowsBrowser } = request.headers;
    if (isAnthropic && origin && !allowsBrowser) return void response.writeHead(401).end();
    const body = RESPONSES[request.url.split("?")[0]];
    const isKnown = (request.headers["x-api-key"] ?? request.headers.authorization).endsWith(provider.key);
    response.writeHead(isKnown ? (body ? 200 : 404) : 401, { "Content-Type": "application/json" });
    response.end(JSON.stringify(isKnown && body ? { model, ...body } : { error: { message: "no" } }));
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  context.after(() => void server.close());
  return Object.assign(provider, { url: `http://127.0.0.1:${server.address().port}` });
}

/** Starts a mock provider and `up`, and opens the printed link. */
async function begin(context, keyVariable, urlVariable, path, screen) {
  const provider = await startMockProvider(context);
  const up = await startUp({ [keyVariable]: PROVIDER_KEY, [urlVariable]: provider.url + path });
  context.after(up.stop);
  const admin = await Person.at(browser, up.gateway, screen);
  await admin.page.goto(up.link);
  await admin.arrives("Get started");
  return { up, admin, provider };
}

/** A file with the active plan, in which a colleague has changed an amount. */
async function changedPlan(up) {
  const file = join(mkdtempSync(join(process.env.WORK, "plan-")), "plan.yaml");
  writeFileSync(file, (await up.holdfast("plan", "get")).document.replace("limit: 2000 USD", "limit: 3000 USD"));
  return file;
}

/** Gives the settings for the SDK. */
async function createsKey(admin, { hasBothApis = false } = {}) {
  await admin.press("Create key");
  const settings = await admin.find("group", "Settings").getByRole("code").innerText();
  // The page asks for the models of both APIs.
  if (!hasBothApis) await admin.wasAnswered(404, "/v1/models");
  return Object.fromEntries(Array.from(settings.matchAll(/export (\w+)=(.*)/g), (found) => found.slice(1)));
}

async function sendsRequest(admin, model, cost) {
  assert.equal(await admin.find("combobox", "Model").inputValue(), model);
  await admin.press("Send request");
  await admin.sees(HELLO);
  await admin.sees(cost);
  await admin.page.evaluate(() => scrollTo(0, 0));
}

test("the link works once, and leads to a budget and a key that OpenAI's SDK can use", async (context) => {
  const { up, admin, provider } = await begin(context, "OPENAI_API_KEY", "OPENAI_BASE_URL", "/openai/v1");
  const addresses = () => admin.page.evaluate(() => window.navigation.entries().map(({ url }) => url));
  assert.deepEqual(await addresses(), [`${up.gateway}/console/#/start`]);
  await admin.find("link", "Overview").click();
  await admin.find("link", "get started").click();
  await admin.find("textbox", "Budget (USD)").fill("$75");
  await admin.press("Set budget");
  await admin.find("textbox", "Key name").fill("up-gateway");
  await admin.press("Create key");
  await admin.wasAnswered(409, "/api/admin/keys");
  await admin.sees("choose another name");
  await admin.find("textbox", "Key name").fill("laptop");
  const { OPENAI_BASE_URL: baseURL, OPENAI_API_KEY: apiKey } = await createsKey(admin);
  await sendsRequest(admin, "gpt-5-mini", "0.000043 USD");
  await admin.inspects("start wide");
  const booked = await admin.find("link", "See the request").getAttribute("href");

  assert.equal(baseURL, `${up.gateway}/v1`);
  const asked = new OpenAI({ baseURL, apiKey }).chat.completions.create({ model: "gpt-5", messages: [{ role: "user", content: "Hi" }] });
  const { data, response } = await asked.withResponse();
  assert.equal(data.choices[0].message.content, HELLO);
  assert.equal(response.headers.get("x-quota-limit"), "75000000");
  const listed = await admin.page.evaluate(async (headers) => (await fetch("../api/admin/keys", { headers })).json(), await admin.sessionHeader());
  assert.equal(listed.keys.find(({ id }) => id === "laptop").forward_only, true, "the key's holder cannot state usage");

  await admin.find("combobox", "Model").fill("gpt-next-mini");
  await admin.press("Send request");
  await admin.sees("This price is a guess");
  const guessed = await admin.find("link", "See the request").getAttribute("href");
  provider.key = "another";
  await admin.press("Send request");
  await admin.wasAnswered(502, "/v1/chat/completions");
  await admin.sees("The provider refuses its API key");
  await admin.awaits("requests", "Requests", /^gpt-5$/);
  await admin.page.goto(`${up.gateway}/console/${booked}`);
  await admin.arrives("Request");
  await admin.sees("$0.000043");
  await admin.page.goto(`${up.gateway}/console/${guessed}`);
  await admin.sees("This price is a guess");
  await admin.find("link", "Overview").click();
  await admin.sees("has a guessed price");

  // A browser that is signed in does not need the link.
  await admin.page.goto(up.link);
  await admin.wasAnswered(401, "/console/session");
  await admin.arrives("Get started");
  const kept = await admin.page.evaluate(() => JSON.stringify([document.body.innerHTML, localStorage, sessionStorage]));
  assert.doesNotMatch(kept + (await addresses()), /hf_/);
  const cookies = await admin.page.context().cookies();
  await admin.leaves();

  const second = await Person.at(browser, up.gateway);
  await second.page.goto(up.link);
  await second.sees(/already used.*holdfast console/);
  await second.wasAnswered(401, "/console/session");
  await second.wasAnswered(401, "/api/me");
  const link = await up.newLink();
  await second.page.goto(link);
  await second.arrives("Get started");
  await second.leaves();

  await up.stop();
  assert.ok(up.said().includes("gpt-next-mini"), "the log lacks the refused request");
  const secrets = [PROVIDER_KEY, apiKey, ...[up.link, link].map((one) => one.split("link=")[1]), ...cookies.map(({ value }) => value)];
  for (const secret of secrets) assert.ok(!up.said().includes(secret), `the log has ${secret}`);
});

test("the first week needs no YAML: a team and a key with budgets, a price, and an alert", async (context) => {
  const wide = { viewport: { width: 1440, height: 900 }, timezoneId: "Europe/Berlin" };
  const { up, admin, provider } = await begin(context, "OPENAI_API_KEY", "OPENAI_BASE_URL", "/openai/v1", wide);
  const messages = [];
  const slack = createServer(async (request, response) => (messages.push((await json(request)).text), response.end("ok")));
  await once(slack.listen(0, "127.0.0.1"), "listening");
  context.after(() => (slack.close(), slack.closeAllConnections()));
  const menu = admin.find("navigation", "Views");
  const first = ["Overview", "Tenants", "Keys", "Models", "Requests", "Alerts"];
  assert.deepEqual((await menu.getByRole("link").allInnerTexts()).slice(0, 6), first);
  const goes = async (view) => (await admin.find("link", view, menu).click(), admin.arrives(view));
  const fills = async (opener, values, ...buttons) => {
    await admin.press(opener);
    const dialog = admin.page.getByRole("dialog");
    for (const [label, value] of Object.entries(values)) await dialog.getByLabel(label, { exact: true }).fill(value);
    for (const button of buttons) await admin.press(button, dialog);
  };

  await goes("Tenants");
  await fills("New tenant", { Name: "web", "Budget (USD)": "40", Department: "research" }, "Create tenant");
  await admin.sees("department: research");
  await fills("New tenant", { Name: "web" }, "Create tenant");
  await admin.sees("exists already");
  await admin.press("Cancel");
  await fills("New tenant", { Name: "lab", "Budget (USD)": "2.500", Department: "research" }, "Create tenant");
  await admin.sees("write 2500 or 2.50");
  await admin.find("textbox", "Budget (USD)").fill("$2,500.00");
  await admin.press("Create tenant", admin.page.getByRole("dialog"));
  await admin.sees("2500.00 USD cannot be used up: company-month");

  await admin.open("start", "Get started");
  await admin.find("textbox", "Tenant").fill("web");
  await admin.page.keyboard.press("Enter");
  await admin.sees("of web stays $40.00");

  await goes("Keys");
  await admin.press("Keys from a file");
  const year = new Date().getFullYear() + 2;
  const buffer = Buffer.from(`user,tenant,id,expires\nbo,lab,guest,${year}-06-30\n`);
  await admin.page.getByLabel("CSV file").setInputFiles({ name: "guests.csv", mimeType: "text/csv", buffer });
  await admin.press("Check file");
  await admin.sees(`Jun 30, ${year}`, admin.find("table", "New keys"));
  await admin.press(/^Create 1\skey/);
  await admin.press("Download the secrets");
  await admin.press("Done");
  await admin.sees(`Jun 30, ${year}`, admin.find("table", "Keys"));
  await admin.press("Change expiry of key guest");
  assert.equal(await admin.page.getByLabel("Last day").inputValue(), `${year}-06-30`);
  await admin.press("Cancel");
  await fills("New key", { Name: "ci", Tenant: "web", User: "ada", "Budget (USD)": "2" }, "Create key");
  await admin.find("group", "Secret").waitFor();
  for (const _ of [1, 2, 3]) await admin.page.keyboard.press("Escape");
  const secret = await admin.find("group", "Secret").getByRole("code").innerText();
  await admin.press("Done");
  await admin.sees("of $2");
  assert.match(JSON.stringify(await up.holdfast("key", "list")), /"forward_only":true/);
  const asks = () => chat(up.gateway, secret, 20, { model: "gpt-next-mini" });
  assert.ok((await asks()).headers.has("x-holdfast-price"));

  await admin.awaits("overview", "Overview", "gpt-next-mini has a guessed price");
  assert.doesNotMatch(await admin.page.getByRole("main").innerText(), /a day|about \$/);
  await goes("Models");
  await admin.press("Test openai");
  await admin.sees("lists 4 models");
  await admin.press("Close");
  provider.key = "another";
  await admin.press("Test openai");
  await admin.sees("check its API key");
  await admin.press("Close");
  await admin.sees("last call failed", admin.find("table", "Upstreams"));
  provider.key = PROVIDER_KEY;
  const price = { Input: "20000", Output: "20000" };
  await fills("Set price of gpt-next-mini", price);
  await admin.sees("The new price has none of these");
  await up.holdfast("plan", "apply", await changedPlan(up));
  await admin.press("Review changes");
  await admin.sees("Somebody else has changed the plan");
  await fills("Set price of gpt-next-mini", price, "Review changes");
  await admin.sees("gpt-next-mini: { input: 20000 USD, output: 20000 USD }");
  await admin.press("Apply plan");
  await admin.sees(/^\$20,000.00$/);
  await fills("Price a model", { Model: "gpt-4o-2024-08-06" }, "Go on");
  await admin.sees("has the price of gpt-4o. A change applies to both names.");
  await admin.find("textbox", "Input").fill("3");
  await admin.press("Review changes");
  await admin.sees(/does not apply to responses that name "gpt-4o-2024-05-13"/);
  await admin.press("Cancel");
  await admin.press("Add an upstream");
  await admin.sees(/The file must list all upstreams/);
  await admin.press("Close");

  await goes("Alerts");
  await fills("Set webhook", { URL: `http://127.0.0.1:${slack.address().port}/hook` }, "Save");
  await admin.press("Send a test message");
  await admin.sees("The test message has arrived");
  assert.match(messages.at(-1), /Webhook tested/);
  await admin.sees("the event of");
  await fills("Set alerts of key-month", { "Further alerts (%)": "25" }, "Review changes", "Apply plan");
  await admin.sees("25%, 80%, 95%");
  await eventually(async () => assert.equal((await asks()).headers.get("x-holdfast-price"), null));
  await eventually(() => assert.match(messages.join("\n"), /25.% used.*key-month/));
  assert.match((await up.holdfast("plan", "get")).document, /# To give one team another amount/);

  const program = `http://127.0.0.1:${slack.address().port}/events`;
  await fills("Change", { URL: program });
  await admin.find("combobox", "Format").selectOption("standard");
  await admin.press("Save");
  await admin.press("Done");
  await admin.sees(/^JSON$/);
  await admin.press("Change");
  assert.equal(await admin.find("combobox", "Format").inputValue(), "standard");
  assert.equal(await admin.find("textbox", "URL").inputValue(), program);
  await admin.press("Save");
  await admin.sees("Nothing was changed.");

  await goes("Overview");
  await admin.sees("Nothing to fix or decide");
  await admin.awaits("people", "People", /^ada$/);
  await goes("Tenants");
  await admin.press("Download report");
  await admin.find("combobox", "Month").selectOption("month");
  const [file] = await Promise.all([admin.page.waitForEvent("download"), admin.press("Download as CSV")]);
  assert.match(readFileSync(await file.path(), "utf8"), /^web,research,/m);
  for (const width of [1440, 390]) {
    await admin.page.setViewportSize({ width, height: 900 });
    for (const view of ["Tenants", "Keys", "Models", "Alerts", "Plan"]) {
      await goes(view);
      await admin.inspects(`week ${view} ${width}`);
      const isCut = (all) => all.some((one) => one.scrollWidth > one.clientWidth || one.scrollHeight > one.clientHeight + 1);
      assert.ok(!(await admin.page.locator(".scroll, textarea").evaluateAll(isCut)), `${view} is cut off at ${width} px`);
    }
  }
  await admin.leaves();
});

test("the prefilled values work with only Anthropic, on a phone", async (context) => {
  const phone = { viewport: { width: 360, height: 740 } };
  const { up, admin } = await begin(context, "ANTHROPIC_API_KEY", "ANTHROPIC_BASE_URL", "/anthropic", phone);
  await admin.press("Set budget");
  assert.equal((await createsKey(admin, { hasBothApis: true })).ANTHROPIC_BASE_URL, up.gateway);
  await sendsRequest(admin, "claude-haiku-5-5", "0.000011 USD");
  await admin.inspects("start narrow");
  await admin.leaves();
});

test("the prefilled values work with only Gemini, in the dark theme", async (context) => {
  const { admin } = await begin(context, "GEMINI_API_KEY", "GOOGLE_GEMINI_BASE_URL", "/gemini", { colorScheme: "dark" });
  await admin.press("Set budget");
  await createsKey(admin);
  // The gateway leaves names with Gemini's prefix out of its list, so the page asks for one model of each maker.
  await sendsRequest(admin, "gemini-2.5-flash", "0.000053 USD");
  await admin.inspects("start dark");
  await admin.leaves();
});

test("after a restore without rows, one banner says what the figures cover", async (context) => {
  const folder = mkdtempSync(join(process.env.WORK, "restored-"));
  const [node, saved, alone] = ["up/node", "up/backups", "alone.backup"].map((name) => join(folder, name));
  const { key, url } = await startMockProvider(context);
  const variables = { HOLDFAST_DIR: join(folder, "up"), OPENAI_API_KEY: key, OPENAI_BASE_URL: `${url}/openai/v1` };
  const lost = await startUp({ ...variables, HOLDFAST_BACKUP_EVERY_MS: "1000", HOLDFAST_BACKUP_KEEP: "200" });
  context.after(lost.stop);
  const uses = async (up, tenant) => {
    const { secret } = await up.holdfast("key", "create", tenant, "--tenant", tenant);
    await eventually(async () => assert.equal((await chat(up.gateway, secret, 20, { model: "gpt-5" })).status, 200));
  };
  await uses(lost, "earlier");
  const backups = () => readdirSync(saved).filter((name) => name.endsWith(".backup"));
  const known = (await eventually(backups)).length;
  await eventually(() => assert.ok(backups().length > known));
  await lost.stop();
  copyFileSync(join(saved, backups().sort().at(-1)), alone);
  for (const gone of [node, saved]) rmSync(gone, { recursive: true });
  await lost.holdfast("snapshot", "restore", alone, "--set", `data_dir=${node}`, "--set", "cluster_id=restored");
  const up = await startUp(variables);
  context.after(up.stop);
  await uses(up, "later");

  const admin = await Person.at(browser, up.gateway);
  const { page } = admin;
  const banner = () => page.locator(".callout").innerText();
  admin.expects(/\/api\/admin\/usage\/.*status of (410|503)/);
  await page.goto(up.link);
  await admin.arrives("Get started");
  await admin.awaits("overview", "Overview", /^later$/);
  assert.match(await banner(), /only the time since.*restored from a backup/s);
  assert.doesNotMatch(await page.locator(".tiles").innerText(), /a day/);
  await admin.inspects("coverage");

  await admin.find("link", "Requests").click();
  await admin.sees(/^gpt-5$/);
  await admin.press("Export");
  const [file] = await Promise.all([page.waitForEvent("download"), admin.press("Download")]);
  assert.match(readFileSync(await file.path(), "utf8"), /,"later",/);

  const chooses = (day) => page.goto(`${up.gateway}/console/#/overview?from=${day}&to=${day}`);
  await chooses("2020-01-01");
  await admin.sees("No figures");
  assert.match(await banner(), /record begins.*restored from a backup/s);
  assert.equal(await page.locator(".tiles").count(), 0);
  await chooses("2999-01-01");
  await admin.sees("Nothing was used on these days");
  assert.equal(await page.locator(".callout").count(), 0);

  const [from, until] = ["2020-02-01T00:00:00Z", "2020-02-02T00:00:00Z"];
  for (const [day, status, body, cause] of [
    ["2020-02-01", 503, { code: "rows_missing", gap_from: from, gap_until: until }, /has a gap from .* until /],
    ["2020-01-01", 200, { lines: [], coverage: { from, until: from, cause: "beginning" } }, /before its upgrade/],
  ]) {
    await page.route(/usage\/report/, (route) => route.fulfill({ status, json: body }));
    await chooses(day);
    await admin.sees(cause);
    assert.match(await banner(), cause);
    assert.equal(await page.locator(".tiles").count(), 0);
  }
  const accepted = { lines: [], coverage: { from, until, cause: null, rows_in_gaps: 3 } };
  await page.route(/usage\/report/, (route) => route.fulfill({ json: accepted }));
  await chooses("2020-02-01");
  await admin.sees(/An admin has accepted the gap/);
  await admin.leaves();
});
