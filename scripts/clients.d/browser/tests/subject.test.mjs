// The views of a tenant, a person and a run. Each test goes on from the one before.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { chat, eventually, startDemo, startUp } from "./cluster.mjs";
import { Person, startBrowser } from "./person.mjs";

const PLAN = `schema: admissionBudget.v1
currency: USD
labels: { run: { from: caller, header: [x-run-id], idle: 7d } }
routes: [{ name: all, match: { route: "*" } }]
prices: { models: { large: { input: 5 USD, output: 25 USD } } }
limits:
  month: { scope: tenant, unit: micros, period: { limit: 100 USD, every: month } }
  run-cap: { scope: tenant+run, unit: micros, period: { limit: 20 USD, every: lifetime } }
  pace: { scope: tenant+user, unit: requests, bucket: { amount: 1, per: 9m }, wait_max: 10m }
`;
const RUN = "0199c3e2-7b1a-7c55-9d20-5e8f60b241af";
const WIDE = { width: 1440, height: 900 };
let browser, demo, admin, key;

const region = (name) => admin.find("region", name);
const cards = () => admin.page.getByRole("main").getByRole("heading", { level: 2 }).allInnerTexts();

before(async () => {
  const file = join(process.env.WORK, "subject.yaml");
  writeFileSync(file, PLAN);
  [browser, demo] = await Promise.all([startBrowser(), startDemo(["--nodes", "1", "--plan", file])]);
  key = (await demo.holdfast("key", "create", "laptop", "--tenant", "web", "--user", "ada")).secret;
  await eventually(async () => assert.equal((await chat(demo.gateway, key, 40_001, { headers: { "x-run-id": RUN } })).status, 200));
  admin = await Person.at(browser, demo.gateway, { viewport: WIDE });
});
after(async () => {
  await browser?.close();
  await demo?.stop();
});

test("a tenant has tabs, and the address names the open one", async () => {
  await admin.open("subject?tenant=web&tab=unknown", "web");
  assert.deepEqual(await cards(), ["Limits", "Members", "Fullest by run"]);
  for (const [tab, title] of [["Usage", "By model"], ["Keys", "Keys"], ["Events", "Latest events"]]) {
    const link = admin.find("link", tab, admin.find("navigation", "Parts of the tenant"));
    await link.press("Enter");
    await region(title).waitFor();
    assert.ok(await link.evaluate((element) => element === document.activeElement && element.ariaCurrent === "page"));
    await admin.page.reload();
    await region(title).waitFor();
    assert.equal(await region("Limits").count(), 0);
  }
});

test("Raise, Boost and Adjust are explained beside the buttons and in their dialogs", async () => {
  await admin.open("subject?tenant=web", "web");
  const question = region("Limits").getByText("Raise, Boost or Adjust?");
  await question.click();
  await admin.sees("Adds to the amount for a while", region("Limits"));
  await admin.inspects("the changes of a limit");
  await question.click();
  await admin.press("Adjust month of web");
  await admin.sees("Corrects what this period gives", admin.page.getByRole("dialog"));
});

test("a run has a short name and its person", async () => {
  await admin.awaits("subject?tenant=web", "web", "run 0199c3e2…41af by ada");
  await region("Fullest by run").getByTitle(RUN).click();
  await admin.arrives(RUN);
  await admin.sees("Run by ada in web");
});

test("money in a message is rounded, unless that hides a difference", async () => {
  const messages = ["1965198552 micros remain, and 1234 micros are asked", "1000001 micros remain, and 1000002 micros are asked"];
  const shown = await admin.page.evaluate(async (all) => all.map((await import("/console/assets/text/units.js")).inMoney), messages);
  assert.deepEqual(shown, ["$1,965.20 remain, and $0.001234 are asked", "$1.000001 remain, and $1.000002 are asked"]);
});

test("an empty rate is amber, and red with a line, which then leads the person's view", async (context) => {
  const fill = (within) => within.locator(".limit", { hasText: "pace" }).locator(".used").evaluate((bar) => getComputedStyle(bar).backgroundColor);
  await admin.open("subject?tenant=web&user=ada", "ada");
  assert.equal(await fill(region("Limits")), "rgb(227, 154, 31)");
  assert.equal((await cards())[0], "Limits");
  await admin.find("button", "Set rate").waitFor();

  const caller = new AbortController();
  context.after(() => caller.abort());
  const body = JSON.stringify({ model: "large", max_completion_tokens: 10, messages: [{ role: "user", content: "Hello" }] });
  const headers = { Authorization: `Bearer ${key}`, "Content-Type": "application/json" };
  fetch(`${demo.gateway}/v1/chat/completions`, { method: "POST", body, headers, signal: caller.signal }).catch(() => {});
  await admin.sees("1 request of this person in line");
  assert.deepEqual((await cards()).slice(0, 2), ["Rates, quotas and lines", "Limits"]);
  for (const title of ["Limits", "Rates, quotas and lines"]) {
    await eventually(async () => assert.equal(await fill(region(title)), "rgb(220, 74, 65)"));
  }
  await admin.inspects("a person who waits");
});

test("on a phone the menu is one line, and shows the open view", async () => {
  await admin.page.setViewportSize({ width: 360, height: 740 });
  await admin.open("cluster", "Cluster");
  const menu = admin.find("navigation", "Views");
  assert.equal(new Set(await menu.getByRole("link").evaluateAll((links) => links.map((link) => link.offsetTop))).size, 1);
  const { x, width } = await admin.find("link", "Cluster", menu).boundingBox();
  assert.ok(x >= 0 && x + width <= 360);
  await admin.leaves();
});

test("a one-time link does not show the random name of its key", async (context) => {
  const up = await startUp({});
  context.after(up.stop);
  const owner = await Person.at(browser, up.gateway, { viewport: WIDE });
  await owner.page.goto(up.link);
  await owner.arrives("Get started");
  await owner.sees("Signed in by link", owner.page.getByRole("banner"));
  await owner.leaves();
});
