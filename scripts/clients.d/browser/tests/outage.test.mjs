// What the console shows during and after a failover and an outage of the ledger. Each test goes on from the one before.
import assert from "node:assert/strict";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { after, before, test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { chat, eventually, startDemo } from "./cluster.mjs";
import { Person, startBrowser } from "./person.mjs";

const PLAN = `schema: admissionBudget.v1
currency: USD
routes:
  - name: chat
    match: { route: "chat.*" }
    on_unavailable: shard
    emergency:
      per_gateway_max: { requests: 500, tokens: 400_000 }
      total_max: { requests: 5_000, tokens: 4_000_000 }
      per_user_max: { requests: 3 }
      ttl: 5m
      share: 25%
  - { name: others, match: { route: "*" } }
prices: { models: { large: { input: 5 USD, output: 25 USD } } }
limits:
  month: { scope: tenant, unit: micros, period: { limit: 100 USD, every: month } }
`;
const REPORT = /was without the ledger for .* refused: [1-9]\d*\./;
const CHART_NOTE = "The requests of an outage appear at its end";

/** A node that starts sooner after the others counts as started with them. */
const SAME_START_MS = 10_000;

let browser, demo, admin, key, startedMs;

before(async () => {
  const plan = join(process.env.WORK, "outage.yaml");
  writeFileSync(plan, PLAN);
  demo = await startDemo(["--plan", plan]);
  startedMs = Date.now();
  key = (await demo.holdfast("key", "create", "bo-laptop", "--tenant", "web", "--user", "bo")).secret;
  await eventually(async () => {
    assert.equal((await chat(demo.gateway, key, 100)).status, 200);
    assert.notEqual((await demo.holdfast("shard", "list")).shards.length, 0);
  });
  browser = await startBrowser();
  admin = await Person.at(browser, demo.gateway, { viewport: { width: 1440, height: 900 } });
});
after(async () => {
  await browser?.close();
  await demo?.stop();
});

async function inspect(what) {
  for (const width of [390, 1440]) {
    await admin.page.setViewportSize({ width, height: 900 });
    await eventually(() => admin.inspects(`${what} ${width}`));
  }
}

const status = () => admin.find("region", "Status");

test("the status comes before the slow checks, and is green only with all of them", async () => {
  const slow = Promise.withResolvers();
  await admin.page.route("**/api/admin/balances?*", (route) => slow.promise.then(() => route.continue()));
  await admin.page.goto(`${demo.gateway}/console/#/overview`);
  await admin.sees("The ledger answers. Checking the rest", status());
  slow.resolve();
  await admin.sees("All is well.", status());
  await admin.page.unrouteAll({ behavior: "wait" });
});

test("a failover and the restarted node show on the open overview, and under Cluster", async () => {
  admin.expects(/api\/.*status of 50/);
  await pause(Math.max(0, startedMs + SAME_START_MS - Date.now()));
  await demo.holdfast("dev", "kill-leader");
  await admin.sees(/Node \d took over after a failure of the leader/, status());
  await admin.find("link", /took over/, status()).click();
  await admin.arrives("Cluster");
  await admin.sees(/Node \d took over (just now|.* ago)/);
  await admin.sees(/^Since \w+ \d/, admin.page.locator(".tile", { hasText: /^Leader/ }));
  const marks = admin.find("table", "Nodes").locator(".badge.warn");
  await marks.waitFor();
  assert.match(await marks.innerText(), /just now|ago/);
  await inspect("a failover");
});

test("an overview that stays open turns red in an outage and tells of it afterwards, and Cluster has one error", async () => {
  await admin.open("overview?range=1h", "Overview");
  assert.equal(await admin.page.getByText("The ledger was unreachable").count(), 0);
  const colleague = await Person.at(browser, demo.gateway);
  colleague.expects(/api\/.*status of 50/);
  await colleague.open("tenants", "Tenants");

  const outage = demo.holdfast("dev", "outage", "18s");
  const hasEnded = () => Promise.race([outage.then(() => true), pause(500, false)]);
  const sendRequests = async () => {
    while (!(await hasEnded())) await chat(demo.gateway, key, 100);
  };
  const watch = async () => {
    await status().locator(".bad").getByText("has not answered since").waitFor({ timeout: 10_000 });
    await colleague.find("link", "Cluster").click();
    await colleague.sees("The ledger has not answered since");
    assert.equal(await colleague.page.locator(".callout:visible").count(), 1);
    await colleague.seesAllOf("the cluster in an outage");
  };
  await Promise.all([sendRequests(), watch()]);
  await admin.sees("The ledger had an outage until about", status());
  await admin.sees(REPORT, admin.find("region", "Recent outages"));
  await admin.sees(CHART_NOTE, admin.find("region", "Traffic by minute"));
  await colleague.sees("All usage is known");
  await colleague.leaves();
});

test("the overview tells of the outage, and its refusals have no limit", async () => {
  await admin.open("overview?range=1h", "Overview");
  await admin.sees(REPORT);
  await admin.sees(CHART_NOTE);
  await inspect("the overview after an outage");
  await admin.find("link", "See who was refused").click();
  await admin.arrives("Refusals");
  await admin.sees("an outage (no limit)", admin.find("region", "By limit"));
  const refused = admin.find("region", "Who was refused");
  await admin.sees("The gateway could not reach the ledger", refused);
  assert.equal(await admin.find("cell", "outage", refused).count(), 0);
  await inspect("the refusals of an outage");
  await admin.press(/^Check now/);
  await admin.arrives("Refusals");
  assert.doesNotMatch(admin.page.url(), /try\.limit/);
});

test("the list of events names the outage", async () => {
  await admin.open("cluster", "Cluster");
  await admin.sees("Outage of the ledger", admin.find("region", "Latest events"));
  await inspect("the event of an outage");
});

test("a freeze of all routes is one freeze, and marks the key", async () => {
  await admin.open("subject?tenant=web&user=bo", "bo");
  await admin.press("Freeze bo");
  await admin.find("textbox", "Reason").fill("closed: only words");
  await admin.press("Freeze", admin.page.getByRole("dialog"));
  await admin.find("cell", "bo-laptop frozen").waitFor();
  const { freezes } = await (await fetch(`${demo.gateway}/api/admin/freezes`)).json();
  assert.deepEqual(freezes.map(({ route }) => route), ["*"]);
  await admin.press("Unfreeze bo");
  await admin.find("textbox", "Reason").fill("an error");
  await admin.press("Unfreeze", admin.page.getByRole("dialog"));
  await admin.find("cell", "bo-laptop").waitFor();
});

test("a tenant that is closed on several routes has one notice", async () => {
  await demo.holdfast("tenant", "close", "web", "--reason", "moved");
  await admin.open("subject?tenant=web", "web");
  assert.equal(await admin.find("region", "Limits").getByText("web is closed").count(), 1);
  assert.equal(await admin.find("button", /^(Close tenant|Unfreeze)/).count(), 0);
  await admin.leaves();
});
