// An operator finds out why a request failed, and what it cost.
import assert from "node:assert/strict";
import { after, before, test } from "node:test";
import { chat, startClosedCluster } from "./cluster.mjs";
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
  await olga.leaves();
});
