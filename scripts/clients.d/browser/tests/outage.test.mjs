// What the console shows after an outage of the ledger. Each test goes on from the one before.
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

let browser, demo, admin, key;

before(async () => {
  const plan = join(process.env.WORK, "outage.yaml");
  writeFileSync(plan, PLAN);
  demo = await startDemo(["--plan", plan]);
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

test("a chart that stays open during an outage explains its spike", async () => {
  await admin.open("overview?range=1h", "Overview");
  assert.equal(await admin.page.getByText("The ledger was unreachable").count(), 0);
  admin.expects(/api\/.*status of 50/);
  const outage = demo.holdfast("dev", "outage", "15s");
  const hasEnded = () => Promise.race([outage.then(() => true), pause(500, false)]);
  while (!(await hasEnded())) await chat(demo.gateway, key, 100);
  await admin.sees(CHART_NOTE, admin.find("region", "Traffic by minute"));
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

test("a tenant that is closed on several routes has one notice", async () => {
  await demo.holdfast("tenant", "close", "web", "--reason", "moved");
  await admin.open("subject?tenant=web", "web");
  assert.equal(await admin.find("region", "Limits").getByText("web is closed").count(), 1);
  assert.equal(await admin.find("button", /^(Close tenant|Unfreeze)/).count(), 0);
  await admin.leaves();
});
