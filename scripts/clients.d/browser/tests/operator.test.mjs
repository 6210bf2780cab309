// An operator looks after people who never sign in, their keys, and the upstreams. Each test goes on from the one before.
import assert from "node:assert/strict";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";
import { after, before, test } from "node:test";
import { chat, eventually, startClosedCluster } from "./cluster.mjs";
import { Person, startBrowser } from "./person.mjs";

/** An answer of so many tokens costs 1 USD. */
const DOLLAR = 40_000;

const keys = {};
let cluster, browser, olga;

before(async () => {
  cluster = await startClosedCluster({ failingModel: "broken" });
  browser = await startBrowser();
  for (const [user, tenant] of [["bo", "web"], ["cy", "web"], ["di", "accounts"]]) {
    keys[user] = (await cluster.holdfast("key", "create", `${user}-laptop`, "--tenant", tenant, "--user", user)).secret;
    assert.equal(await statusOf(user, DOLLAR, { headers: { "x-run-id": user } }), 200);
  }
  // Refusals take some seconds to reach the record, so they come first.
  await cluster.holdfast("limit", "set", "run-cap", "1.50 USD", "--tenant", "web", "--label", "run=cy");
  await cluster.holdfast("limit", "set", "team-month", "1.01 USD", "--tenant", "accounts");
  assert.equal(await statusOf("cy", 100, { headers: { "x-run-id": "later" } }), 200);
  for (const user of ["cy", "di"]) assert.equal(await statusOf(user, DOLLAR, { headers: { "x-run-id": user } }), 429);
  olga = await Person.at(browser, cluster.gateway, { viewport: { width: 1440, height: 900 } });
  await olga.knocks();
  await olga.signsInAs("olga");
  await olga.arrives("Overview");
});
after(async () => {
  await browser?.close();
  await cluster?.stop();
});

const statusOf = async (user, tokens = 100, options = {}) => (await chat(cluster.gateway, keys[user], tokens, options)).status;
const awaitStatus = (user, status) => eventually(async () => assert.equal(await statusOf(user), status));
const dialog = () => olga.page.getByRole("dialog");

async function inspect(what) {
  for (const width of [390, 1440]) {
    await olga.page.setViewportSize({ width, height: 900 });
    await olga.inspects(`${what} ${width}`);
  }
}

async function confirm(button, notice) {
  await olga.find("textbox", "Reason").fill("asked by <b>HR</b>");
  await olga.press(button);
  await olga.sees(notice);
}

async function raiseTo(amount) {
  await olga.find("textbox", "New amount (USD)").fill(amount);
  await olga.press("Set amount");
  await olga.sees(`is now ${amount} USD`);
}

async function checkFile(text) {
  await olga.page.getByLabel("CSV file").setInputFiles({ name: "people.csv", mimeType: "text/csv", buffer: Buffer.from(text) });
  await olga.press("Check file");
}

async function downloadSecrets() {
  const [download] = await Promise.all([olga.page.waitForEvent("download"), olga.press("Download the secrets")]);
  const [head, ...rows] = readFileSync(await download.path(), "utf8").trimEnd().split("\r\n");
  assert.equal(head, "\uFEFFuser,tenant,id,secret");
  await olga.press("Done");
  return rows.map((row) => row.split(","));
}

test("a budget that refuses requests with a little left is named on the overview and in the list", async () => {
  await olga.awaits("overview", "Overview", "A budget of accounts refuses requests.");
  await olga.open("tenants", "Tenants");
  await olga.find("row", /^accounts at a limit .* refuses requests/).waitFor();
});

test("what the record or a failed read cannot tell is unknown", async () => {
  for (const filter of ["route=all", "gateway=gateway-0"]) {
    await olga.open(`overview?range=1h&${filter}`, "Overview");
    await olga.sees("Refusals are not recorded by these filters");
    await olga.sees("refusals unknown");
  }

  await cluster.holdfast("key", "create", "idle", "--tenant", "web");
  await olga.open("keys", "Keys");
  const lastUse = (key) => olga.find("row", new RegExp(`^${key} `)).getByRole("cell").nth(2);
  assert.equal(await lastUse("idle").innerText(), "never");
  assert.equal(await lastUse("bo-laptop").locator("time").count(), 1);
  await olga.page.route("**/api/admin/keys?*", async (route) => {
    const { keys: listed } = await (await route.fetch()).json();
    await route.fulfill({ json: { keys: listed.map((key) => ({ ...key, last_use_unknown: !key.last_used })), next: null } });
  });
  await olga.open("keys", "Keys");
  assert.equal(await lastUse("idle").innerText(), "unknown");

  await olga.page.route(/api\/admin\/(balances\?most=200|standing)/, (route) => route.abort());
  olga.expects(/ERR_FAILED/);
  await olga.open("tenants", "Tenants");
  await olga.sees("marks may be missing");
  await olga.open("subject?tenant=web", "web");
  await olga.sees("Whether requests are refused now could not be checked.");
  await olga.sees("Whether they are blocked is unknown.");
  await olga.open("overview", "Overview");
  await olga.sees("Some of the status could not be read.");
  olga.expects(undefined);
  await olga.page.unrouteAll({ behavior: "wait" });
});

test("a check with a key does not ignore the tenant and the user beside it", async () => {
  await olga.open("refusals?try=1&try.key=bo-laptop&try.tenant=web&try.user=bo&try.model=small", "Refusals");
  await olga.sees("It would pass.");
  for (const [field, other, own, problem] of [["Tenant", "accounts", "web", "belongs to somebody else"], ["User", "cy", "bo", "belongs to the user"]]) {
    await olga.find("textbox", field).fill(other);
    await olga.press("Check");
    await olga.sees(problem);
    await olga.wasAnswered(400, "/api/admin/explain");
    await olga.find("textbox", field).fill(own);
  }
});

test("a frozen user needs a person, and a removed one does not", async () => {
  await olga.open("people", "People");
  await olga.press("Freeze bo", olga.find("table", "Users with the most usage"));
  await confirm("Freeze person", "bo is frozen.");
  await olga.open("overview", "Overview");
  await olga.press("Unfreeze bo");
  await confirm("Unfreeze person", "bo is no longer frozen.");
  await olga.open("people", "People");
  await olga.press("Remove bo", olga.find("table", "Users of keys"));
  await olga.sees(/only stopped.*bo-laptop in web/);
  await inspect("removing a person");
  await confirm("Remove person", "bo is removed.");
  await awaitStatus("bo", 401);
  await olga.open("overview", "Overview");
  await olga.sees("Nothing to fix or decide");
});

test("every way to reinstate a person names the keys that would work again", async () => {
  for (const [view, title] of [["people", "People"], ["cluster", "Cluster"], ["subject?tenant=web&user=bo", "bo"]]) {
    await olga.open(view, title);
    if (view === "people") await inspect("people");
    assert.equal(await olga.find("button", /^Unfreeze/).count(), 0);
    await olga.find("button", "Reinstate bo").first().click();
    await olga.sees("bo-laptop in web", dialog());
  }
  await inspect("reinstating a person");
  await confirm("Reinstate person", "bo is reinstated in web.");
  await awaitStatus("bo", 200);
});

test("a removal can delete the keys too", async () => {
  await olga.open("people", "People");
  await olga.sees("removed earlier, not stopped now");
  await olga.press("Remove bo", olga.find("table", "People"));
  await olga.find("checkbox", "Delete these keys for good").check();
  await confirm("Remove person", "bo is removed.");
  await olga.press("Reinstate bo", olga.find("table", "People"));
  await olga.sees("No key would work again.");
  await confirm("Reinstate person", "bo is reinstated everywhere.");
  await awaitStatus("bo", 401);
});

test("a gateway's key stands apart, and warns before it is changed", async () => {
  await olga.open("keys", "Keys");
  assert.doesNotMatch(await olga.find("table", "Keys").innerText(), /gateway/);
  await inspect("keys");
  for (const verb of ["Rotate", "Remove"]) {
    await olga.press(`${verb} key gateway`, olga.find("table", "Holdfast’s own keys"));
    await olga.sees("loses the ledger", dialog());
    await olga.press("Cancel");
  }
});

test("a key that expires soon is announced, and works on with its secret", async () => {
  const expiry = async () => (await cluster.holdfast("key", "list")).keys.find(({ id }) => id === "cy-laptop").expires_at;
  await cluster.holdfast("key", "expiry", "cy-laptop", "--expires-in", "7d");
  await olga.awaits("cluster", "Cluster", "A key expires soon");
  await olga.sees(/cy-laptop expires on \w+ \d+, \d\d:\d\d/, olga.find("region", "Latest events"));
  await inspect("an announced expiry");
  await olga.open("keys", "Keys");
  await olga.sees("in 7 days", olga.find("table", "Keys"));
  await inspect("keys with one that expires soon");

  await olga.press("Change expiry of key cy-laptop");
  await olga.page.getByLabel("Last day").fill("2099-06-15");
  await inspect("an operator changes an expiry");
  await olga.press("Change expiry");
  await olga.sees("The key expires on Jun 15, 2099.");
  assert.match(await expiry(), /^2099-06-1[56]/);
  await olga.open("keys", "Keys");
  await olga.press("Change expiry of key cy-laptop");
  await olga.find("checkbox", "It never expires").check();
  await olga.press("Change expiry");
  await olga.sees("The key never expires.");
  assert.equal(await expiry(), null);
  await awaitStatus("cy", 200);
});

test("a gateway that has refused requests is listed once", async () => {
  await olga.awaits("refusals?limit=run-cap", "Refusals", "Check now");
  await olga.open("cluster", "Cluster");
  assert.deepEqual(await olga.find("table", "Gateways").getByRole("link").allInnerTexts(), ["gateway-0"]);
});

test("the check beside a refusal raises the limit that refused, although a small request fits", async () => {
  await olga.awaits("refusals?limit=run-cap", "Refusals", "Check now");
  await olga.press("Check now for cy");
  await olga.sees(/It has \$0\.\d+ left for run cy/);
  assert.equal(await olga.page.getByText("It would pass").count(), 0);
  assert.equal(await olga.find("combobox", "Model").inputValue(), "large");
  await inspect("a checked refusal");
  await olga.press("Raise run-cap of run cy");
  await raiseTo("5");
  assert.equal(await statusOf("cy", DOLLAR, { headers: { "x-run-id": "cy" } }), 200);
});

test("the button beside a refused member raises her tenant's limit", async () => {
  await olga.awaits("subject?tenant=accounts", "accounts", "The limit team-month refused requests");
  await inspect("a refused member");
  await olga.press("Raise team-month of accounts", olga.find("table", "Members"));
  await raiseTo("50");
  assert.equal(await statusOf("di", DOLLAR), 200);
});

test("a stream that breaks off is found by its outcome", async () => {
  const messages = [{ role: "user", content: "Hello" }];
  const body = JSON.stringify({ model: "small", stream: true, max_completion_tokens: 50, metadata: { stand_in_error_after: "5" }, messages });
  const headers = { Authorization: `Bearer ${keys.cy}`, "Content-Type": "application/json" };
  const response = await fetch(`${cluster.gateway}/v1/chat/completions`, { method: "POST", headers, body });
  assert.equal(response.status, 200);
  await response.text();
  await olga.awaits("requests?outcome=failed", "Requests", /broke off/);
  await olga.awaits("requests?outcome=failed-stream", "Requests", /broke off/);
  assert.equal(await olga.find("table", "Requests").locator("tbody tr").count(), 1);
  await inspect("a failed stream");
});

test("upstreams show errors and latency, and one that is down is on the overview once", async () => {
  assert.equal(await statusOf("cy", 100, { model: "broken" }), 502);
  await olga.open("models", "Models");
  const [failing, healthy] = await olga.find("table", "Upstreams").locator("tbody tr").allInnerTexts();
  assert.match(failing, /100%/);
  assert.doesNotMatch(failing, /no known fault/);
  assert.match(healthy, /p95 \d/);
  await inspect("upstreams");
  await olga.awaits("overview", "Overview", "The provider failing fails");
  // A real outage is reported only after a minute.
  await olga.page.route("**/api/admin/upstreams", async (route) => {
    const answer = await (await route.fetch()).json();
    answer.upstreams[0].down_since = new Date().toISOString();
    await route.fulfill({ json: answer });
  });
  await olga.open("overview", "Overview");
  await olga.sees("The upstream failing is down");
  assert.equal(await olga.find("link", /failing/).count(), 1);
  await inspect("an outage");
});

test("a webhook can get plain text", async (context) => {
  const messages = [];
  const receiver = createServer(async (request, response) => {
    messages.push(await json(request));
    response.end();
  });
  context.after(() => receiver.close());
  await once(receiver.listen(0, "127.0.0.1"), "listening");
  await olga.open("alerts", "Alerts");
  await olga.press("Set webhook");
  await olga.find("textbox", "URL").fill(`http://127.0.0.1:${receiver.address().port}/`);
  await olga.find("combobox", "Format").selectOption("text");
  await olga.press("Save");
  await olga.press("Send a test message");
  await olga.sees("Plain text");
  await eventually(() => assert.deepEqual(Object.keys(messages[0]), ["text"]));
});

test("a closed tenant shows as closed, and reopening it leaves its other freezes", async () => {
  const { secret } = await cluster.holdfast("key", "create", "lab-service", "--tenant", "lab", "--user", "ed");
  await eventually(async () => assert.equal((await chat(cluster.gateway, secret, 100)).status, 200));
  await olga.open("subject?tenant=lab&user=ed", "ed");
  await olga.press(/^Freeze /);
  await confirm("Freeze", "is frozen.");
  await olga.open("subject?tenant=lab", "lab");
  await olga.press("Close tenant");
  await olga.find("textbox", "Reason").fill("the <b>project</b> has ended");
  await olga.press("Close tenant", dialog());
  await olga.find("button", "Reopen").waitFor();
  await olga.arrives("lab");
  await olga.sees("the <b>project</b> has ended", olga.find("region", "Limits"));
  assert.equal(await olga.find("button", /^(Close tenant|Unfreeze lab)$/).count(), 0);
  assert.equal(await olga.find("region", "Limits").getByText("resets").count(), 0);
  await olga.sees("Blocked. The tenant is closed.", olga.find("table", "Members"));
  await inspect("a closed tenant");
  await olga.open("tenants", "Tenants");
  assert.doesNotMatch(await olga.find("row", /^lab closed/).innerText(), /frozen|resets/);
  await olga.open("overview", "Overview");
  assert.equal(await olga.find("region", "Needs a person").getByText("is closed").count(), 0);
  await olga.open("cluster", "Cluster");
  await olga.sees("lab is closed", olga.find("region", "Freezes"));

  await olga.open("subject?tenant=lab", "lab");
  await olga.press("Reopen");
  await confirm("Reopen tenant", /lab is open again\. It still has 1\sfreeze\./);
  await olga.find("button", "Close tenant").waitFor();
  assert.equal(await olga.find("button", /^Reopen/).count(), 0);
});

test("users of two tenants with the same name stay apart", async () => {
  const { secret } = await cluster.holdfast("key", "create", "namesake", "--tenant", "shop", "--user", "di");
  await eventually(async () => assert.equal((await chat(cluster.gateway, secret, 100)).status, 200));
  await olga.awaits("overview?by=user", "Overview", "di in shop");
  const ranking = olga.find("region", "By user");
  assert.match(await olga.find("link", "di in accounts", ranking).getAttribute("href"), /tenant=accounts&user=di/);
  await olga.press("Show all", ranking);
  for (const tenant of ["accounts", "shop"]) await olga.find("cell", `di in ${tenant}`, dialog()).waitFor();
  await olga.page.keyboard.press("Escape");
});

test("keys from a file: problems name their row, and neither a failure nor Escape loses a secret", async () => {
  const file = "email,tenant,id\r\nzoe@example.com,web,first\r\nyan@example.com,web,second\r\nxi@example.com,web,third\r\n";
  await olga.open("keys", "Keys");
  await olga.press("Keys from a file");
  await checkFile(file.replace("web,second", ",second"));
  await olga.sees(/row 3/i, dialog());
  await inspect("a key file with a problem");
  await checkFile(file);
  await olga.sees("Every row is valid.");
  await inspect("a key file's preview");
  await cluster.holdfast("key", "create", "second", "--tenant", "web", "--user", "yan@example.com");
  olga.expects(/api\/admin\/keys: .*status of 4/);
  await olga.press(/^Create 3\skeys/);
  await olga.sees("Row 3 failed.");
  for (const _ of [1, 2, 3]) await olga.page.keyboard.press("Escape");
  await inspect("a key file that failed midway");
  const made = await downloadSecrets();

  await olga.press("Keys from a file");
  await olga.find("checkbox", "Skip existing keys").check();
  await checkFile(file);
  await olga.press(/^Create 1\skey/);
  made.push(...(await downloadSecrets()));
  assert.deepEqual(made.map((row) => row.slice(0, 3)), [["zoe@example.com", "web", "first"], ["xi@example.com", "web", "third"]]);
  for (const row of made) assert.equal((await chat(cluster.gateway, row[3], 100)).status, 200);
  await olga.leaves();
});
