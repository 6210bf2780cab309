// Whoever is blocked is told, and the right person finds the right button. Each test goes on from the one before.
import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { chat, eventually, startClosedCluster } from "./cluster.mjs";
import { Person, startBrowser } from "./person.mjs";

/** An answer of so many tokens costs 1 USD. */
const DOLLAR = 40_000;

let cluster, browser, ada, lena, key;

async function signedIn(account, view, title) {
  const person = await Person.at(browser, cluster.gateway);
  await person.knocks(view);
  await person.signsInAs(account);
  await person.arrives(title);
  return person;
}

before(async () => {
  cluster = await startClosedCluster();
  browser = await startBrowser();
  const plan = readFileSync(process.env.PLAN, "utf8")
    .replace("{ from: tenant }", "{ from: tenant, required: true }")
    .replace(/unknown: .*/, "unknown: refuse")
    .replace("limit: 2.50 USD", "limit: 68 USD")
    .replace("limits:", "limits:\n  key-month: { scope: tenant+key, unit: micros, period: { limit: 50 USD, every: month } }");
  const file = join(process.env.WORK, "blocked.yaml");
  writeFileSync(file, plan);
  await cluster.holdfast("plan", "apply", file);
  key = (await cluster.holdfast("key", "create", "laptop", "--tenant", "web", "--user", "ada")).secret;
  assert.equal((await chat(cluster.gateway, key, 2 * DOLLAR, { headers: { "x-run-id": "night" } })).status, 200);
  [ada, lena] = [await signedIn("ada", "", "Mine"), await signedIn("lena", "subject?tenant=web", "web")];
});
after(async () => {
  await browser?.close();
  await cluster?.stop();
});

const setLimit = (limit, amount, ...subject) => cluster.holdfast("limit", "set", limit, amount, ...subject);

test("she sees first that her key is blocked, and her lead's button unblocks her", async () => {
  await setLimit("key-month", "2.003 USD", "--tenant", "web", "--label", "key=laptop");
  assert.equal((await chat(cluster.gateway, key, DOLLAR)).status, 429);
  await ada.awaits("mine", "Mine", "Your requests are refused now");
  await ada.sees(/The limit key-month is used up\. This ends .* A lead of the tenant or an operator can raise/);
  assert.equal(await ada.page.getByText("At this pace").count(), 0);
  await ada.inspects("blocked by her key");

  await lena.awaits("subject?tenant=web", "web", /Blocked\. The limit key-month/);
  await lena.inspects("a blocked member");
  await lena.press("Raise key-month of key laptop", lena.find("table", "Members"));
  await lena.find("textbox", "New amount (USD)").fill("60");
  await lena.press("Set amount");
  await lena.sees("is now 60 USD");
  assert.equal((await chat(cluster.gateway, key, 100)).status, 200);
  await ada.awaits("mine", "Mine", /Refused in the last hour: 1 request \(key-month\)/);
  await ada.inspects("no longer blocked");
});

test("her department's limit is named without its amounts, and her lead gets no button", async () => {
  await setLimit("department-month", "1.77 USD", "--label", "department=engineering");
  await ada.awaits("mine", "Mine", /department-month is .* Only an operator can raise/);
  assert.equal(await ada.page.getByText("1.77").count(), 0);
  await lena.awaits("subject?tenant=web", "web", "Requests of web are refused now");
  assert.equal(await lena.find("button", /^Raise/, lena.find("table", "Members")).count(), 0);
  await lena.inspects("a blocked team");
  await setLimit("department-month", "900 USD", "--label", "department=engineering");
});

test("the check beside a refused run asks about that run", async () => {
  await setLimit("run-cap", "2.003 USD", "--tenant", "web", "--label", "run=night");
  assert.equal((await chat(cluster.gateway, key, 100, { headers: { "x-run-id": "later" } })).status, 200);
  assert.equal((await chat(cluster.gateway, key, DOLLAR, { headers: { "x-run-id": "night" } })).status, 429);
  await ada.awaits("refusals?limit=run-cap", "Refusals", "it never resets");
  await ada.press("Check now for ada");
  await ada.sees("It would be refused by run-cap.");
  await ada.sees("The limit never resets.");
  await ada.inspects("a refused run");
});

test("an amount that would block somebody needs a second button", async () => {
  await lena.open("subject?tenant=web&user=ada", "ada");
  await lena.press("Raise person-month of ada");
  await lena.find("textbox", "New amount (USD)").fill("5");
  await lena.press("Set amount");
  await lena.sees("This lowers the amount from $68.00 to $5.00.");
  await lena.find("textbox", "New amount (USD)").fill("1");
  for (const _ of [1, 2]) await lena.page.keyboard.press("Enter");
  await lena.sees(/This blocks ada: \$2\.0\d would be used of \$1\.00/);
  await lena.inspects("a change that blocks");
  assert.equal((await chat(cluster.gateway, key, 100)).status, 200);
  await lena.press("Change anyway");
  await lena.sees("Requests of ada are refused now");
  await setLimit("person-month", "68 USD", "--tenant", "web", "--user", "ada");
});

test("a lead sees the users of her tenant's keys, and cannot remove them", async () => {
  await lena.open("people", "People");
  await lena.sees("ada", lena.find("table", "Users of keys"));
  assert.equal(await lena.find("button", /^Remove/).count(), 0);
});

test("a lead has her own view and a live status, and a member has neither people nor an overview", async () => {
  await lena.open("mine", "Mine");
  await lena.sees("person-month", lena.find("region", "What I have left"));
  await lena.sees("You have no key yet");
  await lena.open("people", "People");
  for (const user of ["ada", "lena"]) await lena.sees(user, lena.find("table", "People"));
  await lena.inspects("the people of a lead");
  await lena.open("overview", "Overview");
  await lena.sees(/All is well\.|refuses requests\./, lena.find("region", "Status"));

  await ada.open("mine", "Mine");
  await ada.sees("Your lead: lena");
  assert.equal(await ada.find("link", /^(People|Overview)$/).count(), 0);
  await ada.open("people", "People");
  await ada.sees("This view is not for the role member");
});

test("she sees her lead's freeze on her view and on her key, until it is lifted", async () => {
  const act = async (verb) => {
    await lena.press(`${verb} ada`);
    await lena.find("textbox", "Reason").fill("a lost laptop");
    await lena.press(verb, lena.page.getByRole("dialog"));
  };
  await lena.open("subject?tenant=web&user=ada", "ada");
  await act("Freeze");
  await ada.awaits("mine", "Mine", "a lost laptop");
  await ada.find("cell", "laptop frozen").waitFor();
  assert.equal(await ada.find("button", /^Unfreeze/).count(), 0);
  await act("Unfreeze");
  await eventually(async () => assert.equal((await chat(cluster.gateway, key, 100)).status, 200));
});

test("the overview has a team without a department, a model without a price, and a provider that fails", async () => {
  const { secret } = await cluster.holdfast("key", "create", "first", "--tenant", "newcomers");
  assert.equal((await chat(cluster.gateway, secret, 100)).status, 400);
  assert.equal((await chat(cluster.gateway, key, 100, { model: "brand-new" })).status, 400);
  await eventually(async () => assert.equal((await chat(cluster.gateway, key, 100, { orders: { stand_in_status: "401" } })).status, 502));
  const olga = await signedIn("olga", "", "Overview");
  for (const text of ["newcomers has no department", "brand-new lacks a price", /ended with 401\. Check the provider’s key/]) {
    await olga.awaits("overview", "Overview", text);
  }
  await olga.inspects("what needs a person");
  await olga.page.setViewportSize({ width: 390, height: 800 });
  await olga.open("refusals?reason=no+price", "Refusals");
  await olga.sees("no price · brand-new");
  assert.ok(await olga.find("group", "Refusals").evaluate((table) => table.scrollWidth <= table.clientWidth), "the table is cut off");
  await olga.find("button", /^Check now/).click();
  await olga.sees("It would be refused");
  assert.equal(await olga.find("combobox", "Model").inputValue(), "brand-new");
  for (const person of [olga, ada, lena]) await person.leaves();
});

test("a child key stands under its parent, leads to its own requests, and can only be removed", async (context) => {
  const own = await startClosedCluster();
  context.after(own.stop);
  const file = join(process.env.WORK, "children.yaml");
  writeFileSync(file, readFileSync(process.env.PLAN, "utf8").replace("\nlabels:\n", "\nlabels:\n  task: { from: credential, idle: 1d }\n"));
  await own.holdfast("plan", "apply", file);
  const { secret } = await own.holdfast("key", "create", "boss", "--tenant", "web", "--makes-keys", "task");
  const headers = { Authorization: `Bearer ${secret}`, "Content-Type": "application/json" };
  assert.equal((await fetch(`${own.gateway}/api/admin/keys`, { method: "POST", headers, body: '{"name": "t7"}' })).status, 201);
  const olga = await Person.at(browser, own.gateway);
  await olga.knocks("keys");
  await olga.signsInAs("olga");
  await olga.arrives("Keys");
  await olga.sees("child of boss");
  await olga.inspects("a parent and its child");
  assert.match(await olga.find("link", "boss.t7").getAttribute("href"), /task/);
  assert.equal(await olga.find("button", /^Rotate.*boss\.t7/).count(), 0);
  await olga.press(/^Remove key boss$/);
  await olga.sees("The keys that it has made are removed.");
  await olga.press("Remove key", olga.page.getByRole("dialog"));
  await olga.find("link", "boss.t7").waitFor({ state: "detached" });
  await olga.leaves();
});

test("a request that falls back is listed once, with both models and its attempts", async (context) => {
  const model = "<b>large</b>";
  const own = await startClosedCluster({ failingModel: model, settings: `fallbacks = { "${model}" = ["small"] }` });
  context.after(own.stop);
  const { secret } = await own.holdfast("key", "create", "app", "--tenant", "web");
  assert.equal((await chat(own.gateway, secret, 100, { model })).status, 200);
  const olga = await Person.at(browser, own.gateway);
  await olga.knocks();
  await olga.signsInAs("olga");
  await olga.arrives("Overview");
  const rowsOf = (title) => olga.find("table", title).locator("tbody tr");
  const opensOnlyRow = async () => {
    assert.equal(await rowsOf("Requests").count(), 1);
    await rowsOf("Requests").getByRole("link").first().click();
    await olga.arrives("Request");
  };

  await olga.awaits("requests", "Requests", `${model} → small`);
  await olga.sees("fallback", rowsOf("Requests"));
  await olga.awaits("requests?outcome=fallback", "Requests", "A fallback model took over");
  await opensOnlyRow();
  const attempts = (await rowsOf("Attempts").allInnerTexts()).map((row) => row.trim().split(/\s*\t\s*/).slice(0, 4));
  assert.deepEqual(attempts, [[model, "failing", "The provider had an error", "500"], ["small", "healthy", "Answered", "200"]]);
  await olga.inspects("a request with attempts");

  await olga.awaits("overview", "Overview", /1\sattempt in the last hour ended with 500/);
  await olga.awaits("overview?range=24h", "Overview", "1 other failed attempt");
  for (const filter of ["upstream=failing", "status=500"]) {
    await olga.awaits(`requests?${filter}`, "Requests", "passed on");
    assert.equal(await rowsOf("Requests").locator(".bad").count(), 0);
  }
  await opensOnlyRow();
  await olga.sees("This attempt was passed on");
  await olga.awaits(`requests?search=${olga.page.url().split("id=")[1]}`, "Requests", "passed on");
  await olga.leaves();
});
