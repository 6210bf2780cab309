// An operator finds out why a request failed and what it cost, and corrects what is booked.
import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { chat, eventually, startClosedCluster } from "./cluster.mjs";
import { Person, startBrowser } from "./person.mjs";

/** Neither its hours nor its minutes are those of UTC. */
const ZONE = "Asia/Kathmandu";

let cluster, browser, olga;

before(async () => {
  cluster = await startClosedCluster({ failingModel: "broken" });
  browser = await startBrowser();
  const newKey = async (name, user) => (await cluster.holdfast("key", "create", name, "--tenant", "web", "--user", user)).secret;
  const ada = await newKey("laptop", "ada");
  const other = await newKey("desktop", "maximiliane.mustermann@example.com");
  assert.equal((await chat(cluster.gateway, ada, 100)).status, 200);
  assert.equal((await chat(cluster.gateway, ada, 100, { model: "broken" })).status, 502);
  for (const status of ["400", "504", "401"]) await chat(cluster.gateway, other, 100, { orders: { stand_in_status: status } });
  olga = await Person.at(browser, cluster.gateway, { timezoneId: ZONE, viewport: { width: 1440, height: 900 } });
  await olga.knocks();
  await olga.signsInAs("olga");
  await olga.arrives("Overview");
  await olga.awaits("requests", "Requests", "The provider rejected the gateway’s API key");
});
after(async () => {
  await browser?.close();
  await cluster?.stop();
});

const rows = () => olga.find("table", "Requests").locator("tbody tr");

async function chooseMinute(ms) {
  const [day, clock] = new Date(ms).toLocaleString("sv-SE", { timeZone: ZONE }).split(" ");
  await olga.press("Time of day");
  await olga.page.getByLabel("Day", { exact: true }).fill(day);
  await olga.page.getByLabel("From", { exact: true }).fill(clock.slice(0, 5));
  await olga.press("Filter");
  await olga.sees(`${clock.slice(0, 5)} (Asia/`);
  await olga.arrives("Requests");
}

async function openOnlyRow() {
  assert.equal(await rows().count(), 1);
  await rows().getByRole("link").first().click();
  await olga.arrives("Request");
}

test("a failed request is found by its user and minute, and says why it failed", async () => {
  await olga.inspects("requests with failures");
  const failedMs = Date.parse(await rows().filter({ hasText: "broken" }).locator("time").getAttribute("datetime"));
  await olga.press("Add filter");
  await olga.find("combobox", "Column").selectOption("user");
  await olga.find("textbox", "Value").fill("ada");
  await olga.press("Filter");
  await olga.sees("user: ada");
  await olga.find("combobox", "Outcome").selectOption("failed");
  await olga.find("region", /^Requests by /).waitFor({ state: "detached" });
  for (const offsetMs of [-60_000, 60_000]) {
    await chooseMinute(failedMs + offsetMs);
    await olga.sees("No requests at this time");
  }
  await chooseMinute(failedMs);
  await olga.sees("The provider had an error", rows());
  await openOnlyRow();
  await olga.sees("The provider had an error", olga.find("table", "Attempts"));
  await olga.sees("The request failed, and the provider reported no usage.");
  await olga.sees(`the log of the gateway gateway-0, under the id ${olga.page.url().split("id=")[1]}`);
  assert.doesNotMatch(await olga.page.getByRole("main").innerText(), /no price/i);
  await olga.inspects("a failed request");
});

test("a failed request that counts says why", async () => {
  for (const [status, reason] of [[504, "the provider may have run it"], [400, "It counts as a request, without tokens"]]) {
    await olga.open(`requests?status=${status}`, "Requests");
    await openOnlyRow();
    await olga.sees(reason);
  }
});

test("a search for an unknown id leads to the refusals", async () => {
  await olga.open("requests?search=01MB507G97H5H3JGBQNNGTCD9V", "Requests");
  await olga.find("link", "Refusals", olga.page.getByRole("main")).click();
  await olga.arrives("Refusals");
});

test("a phone shows status and cost without scrolling", async () => {
  await olga.page.setViewportSize({ width: 390, height: 800 });
  await olga.open("requests", "Requests");
  await olga.inspects("requests with failures on a phone");
  for (const text of [/^504$/, /^\$0\.002/, "no charge"]) await olga.sees(text, rows());
  assert.ok(await olga.find("group", "Requests").evaluate((table) => table.scrollWidth <= table.clientWidth), "the table is cut off");
  await olga.open("requests?status=504", "Requests");
  await openOnlyRow();
  await olga.inspects("a failed request on a phone");
});

test("the list has durations, and an outcome leaves out the other requests", async () => {
  await olga.open("requests?where=duration_ms>=0", "Requests");
  assert.match(await rows().first().innerText(), /\d m?s/);
  for (const outcome of ["slow", "fallback", "shortened", "caller-left"]) {
    await olga.open(`requests?outcome=${outcome}&where=duration_ms<=9999`, "Requests");
    await olga.sees("No requests in the last hour");
  }
});

const dialog = () => olga.page.getByRole("dialog");

async function confirm(button) {
  await olga.find("textbox", "Reason").fill("checked with the provider");
  await olga.press(button, dialog());
}

async function readBalance(limit, ...subject) {
  return (await cluster.holdfast("quota", ...subject)).limits.find(({ id }) => id === limit);
}

/** Reserves a cent as a service does, and gives the id and a way to settle. */
async function reserve(tenant, route = "chat.generate") {
  const { secret } = await cluster.holdfast("key", "create", `${tenant}-service`, "--tenant", tenant);
  const id = newUlid(Date.now());
  const call = async (method, path, body) => {
    const headers = { Authorization: `Bearer ${secret}`, "Content-Type": "application/json" };
    const response = await fetch(`${cluster.gateway}/v1/reservations/${id}${path}`, { method, headers, body: JSON.stringify(body) });
    assert.ok(response.ok, await response.text());
  };
  await eventually(() => call("PUT", "", { route, amounts: { micros: 10_000 }, start: {} }));
  return { id, settle: (micros) => call("POST", "/settle", { used: { micros } }) };
}

function newUlid(ms) {
  const time = Array.from(ms.toString(32).padStart(10, "0"), (digit) => "0123456789ABCDEFGHJKMNPQRSTVWXYZ"[parseInt(digit, 32)]);
  return time.join("") + randomBytes(8).toString("hex").toUpperCase();
}

test("a refund says beforehand where it goes, and marks its request", async () => {
  await olga.page.setViewportSize({ width: 1440, height: 900 });
  const { id, settle } = await reserve("shop");
  await settle(3_000_000);
  await olga.awaits("requests?tenant=shop", "Requests", "$3.000000");
  await openOnlyRow();
  await olga.press("Refund");
  await olga.sees(/This takes \$3\.00 .*off the bill of today/);
  await olga.find("textbox", "USD").fill("4");
  await olga.sees("At most $3.00 can be refunded.");
  await olga.find("textbox", "USD").fill("$1.25");
  await olga.find("row", "team-month shop running $1.25").waitFor();
  await olga.inspects("a refund");
  await confirm("Refund usage");
  await olga.sees("The usage is refunded");
  assert.equal((await readBalance("team-month", "shop")).used, 1_750_000);
  await olga.awaits(`request?id=${id}`, "Request", /: \$1\.25$/);

  // The ledger's clock cannot be moved to the next month.
  await olga.page.route("**/reverse", async (route) => {
    const preview = await (await route.fetch()).json();
    const budgets = preview.budgets.map((budget) => ({ ...budget, is_running: false, returned: 0 }));
    await route.fulfill({ json: { ...preview, budgets, booked_at: "2026-02-10T23:00:00Z" } });
  }, { times: 1 });
  await olga.press("Refund");
  await olga.sees(/This takes \$1\.75 .*The request’s own day, Feb 10.*keeps its figures/);
  await olga.find("row", /^team-month shop ended nothing/).waitFor();
  await confirm("Refund usage");
  await olga.sees("The usage is refunded");
  await olga.awaits(`request?id=${id}`, "Request", /: \$1\.75/);
  assert.equal(await olga.find("button", "Refund").count(), 0);
  await olga.open("requests", "Requests");
  assert.match(await rows().filter({ hasText: "refunded" }).innerText(), /shop.*\$3\.000000/s);
});

test("a new amount says what this period will have, and the period gets that", async () => {
  const adjust = async (kind, amount) => {
    await olga.open("subject?tenant=shop", "shop");
    await olga.press("Adjust team-month of shop");
    await olga.find("combobox", "What").selectOption(kind);
    await olga.find("textbox", "Amount (USD)").fill(amount);
    await confirm("Book");
  };
  const amount = olga.find("textbox", "New amount (USD)");
  await adjust("take", "30");
  await olga.sees("is adjusted");
  await adjust("take", "80");
  await olga.sees("in this period, which is $70.00");
  for (const path of ["adjustments/preview", "adjustments"]) await olga.wasAnswered(400, `/api/admin/${path}`);
  await olga.find("textbox", "Amount (USD)").fill("70");
  await olga.press("Book");
  await olga.sees("This blocks shop: $0.00 would be used of $0.00.");
  await olga.press("Cancel");

  await olga.press("Raise team-month of shop");
  assert.equal(await amount.inputValue(), "100");
  await amount.fill("$1,200");
  await olga.sees("This period will have $1,170.00");
  await olga.press("Set amount");
  await olga.sees("only $1,170.00 of the $1,200.00");
  await olga.inspects("a raise after an adjustment");
  await olga.press("Change anyway");
  await olga.sees("is now 1200 USD");
  assert.equal((await readBalance("team-month", "shop")).limit, 1_170_000_000);

  await adjust("grant", "45");
  await olga.sees("of $1,215");
  await olga.press("Raise team-month of shop");
  await olga.sees("This period will have $1,215.00");
  await olga.press("Set amount");
  await olga.sees("is now 1200 USD");
  assert.equal((await readBalance("team-month", "shop")).limit, 1_215_000_000);

  await cluster.holdfast("limit", "set", "team-month", "0 USD", "--tenant", "trial");
  await olga.open("subject?tenant=trial", "trial");
  await olga.press("Boost team-month of trial");
  await olga.find("textbox", "More (USD)").fill("5");
  await confirm("Boost");
  await olga.press("End the boost of team-month of trial");
  await confirm("End boost");
  await olga.sees("This blocks trial");
  await olga.press("Change anyway");
  await olga.sees("The boost has ended.");
});

test("disputed usage is confirmed or voided, and unknown usage is resolved", async () => {
  const plan = join(process.env.WORK, "brief.yaml");
  const route = "  - { name: brief, match: { route: brief }, usage_deadline: 1s }\n";
  writeFileSync(plan, readFileSync(process.env.PLAN, "utf8").replace("routes:\n", `$&${route}`));
  await cluster.holdfast("plan", "apply", plan);
  const lost = await reserve("lost", "brief");
  for (const [tenant, action, notice, used] of [
    ["real", "Confirm", "The usage is confirmed.", 700_000_000],
    ["wrong", "Void", "The usage is void.", 200_000_000],
  ]) {
    await cluster.holdfast("tenant", "label", tenant, `department=${tenant}`);
    await (await reserve(tenant)).settle(700_000_000);
    await olga.awaits("cluster", "Cluster", "$500.00 of department-month");
    await olga.press(new RegExp(`^${action} `));
    await confirm(`${action} usage`);
    await olga.sees(notice);
    await olga.sees("Nothing is disputed");
    assert.equal((await readBalance("department-month", "--global", "--label", `department=${tenant}`)).used, used);
  }
  await olga.awaits("cluster", "Cluster", lost.id);
  await olga.press(`Resolve ${lost.id}`);
  assert.equal(await olga.find("textbox", "USD").inputValue(), "0.01");
  await olga.find("textbox", "USD").fill("$0.004");
  await confirm("Book usage");
  await olga.sees("All usage is known");
  const { used, held } = await readBalance("team-month", "lost");
  assert.deepEqual([used, held], [4000, 0]);
  await olga.leaves();
});
