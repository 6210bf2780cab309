import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { Client, Invalid, Rejected } from "holdfast";
import { cluster } from "./cluster.mjs";
import { folder, quickStart } from "./install.mjs";

const ADMITTED = 300;
const CALLERS = 50;

const plan = `
schema: admissionBudget.v1
routes:
  - name: all
    match: { route: "*" }
labels:
  run: { from: caller }
limits:
  run-cap: { scope: tenant+run, unit: tokens, period: { limit: 100, every: lifetime } }
  requests: { scope: tenant, unit: requests, period: { limit: ${ADMITTED}, every: lifetime } }
  tokens: { scope: tenant, unit: tokens, period: { limit: 1_000_000_000, every: lifetime } }
`;

test("with a real cluster", async (t) => {
  const found = await cluster(t, plan);
  if (!found) return;
  await t.test("the quick start runs as written", async () => {
    assert.equal(await quickStart(folder, found.url), "Hello\n");
    assert.deepEqual((await found.balances("acme")).tokens, { used: 212, held: 0 });
  });
  await t.test("a run stops at its cap", () => capRun(found));
  await t.test("details come back from the usage record", () => readRecord(found));
  await t.test("no reservation counts twice, and none is forgotten, when the leader is killed", () => killLeader(found));
});

async function readRecord(found) {
  const client = new Client(found.url, { deadlineMs: 600_000 });
  const details = { model: "large-2", providerId: "req 7&", tokens: { output: 5 } };
  await client.report("reader", "chat.generate", { tokens: 7 }, { details });
  const { rows } = await client.usageRows({ provider_id: "req 7&", where: ["tokens>=7", "tokens<=7"] });
  assert.deepEqual(rows.map((row) => row.answered_model), ["large-2"]);
  const { lines } = await client.usageReport(["tenant"], { tenant: "reader" });
  assert.deepEqual(lines.map((line) => [line.by, line.output_tokens]), [[{ tenant: "reader" }, 5]]);
  await assert.rejects(client.usageRows({ tenent: "reader" }), Invalid);
}

async function capRun(found) {
  const client = new Client(found.url, { deadlineMs: 600_000 });
  const labels = { run: "r1" };
  const reserve = (tokens, options) => client.reserve("agent", "chat.generate", { tokens }, options);
  assert.deepEqual((await client.report("agent", "chat.generate", { tokens: 30 }, { labels })).labels, labels);
  const held = await reserve(60, { optionalLabels: { ...labels, undeclared: "x" }, quota: true });
  const line = held.receipt.quota.find(({ id }) => id === "run-cap");
  assert.deepEqual([held.labels, line.labels, line.remaining], [labels, labels, 10]);
  await held.settle({ tokens: 60 });
  const refusal = await reserve(11, { labels }).catch((error) => error);
  assert.deepEqual([refusal.limit, refusal.labels], ["run-cap", labels]);
  assert.match(refusal.raise, /^holdfast limit set run-cap /);
  for (const wrong of [{ undeclared: "x" }, { run: 7 }, new Map([["run", "r2"]]), ["run"]]) {
    await assert.rejects(reserve(1, { labels: wrong }), Invalid);
  }
  await client.close();
}

async function killLeader(found) {
  const warnings = [];
  // Much longer than an election, since the machine may be busy.
  const client = new Client(found.url, { deadlineMs: 600_000, warn: (...warning) => warnings.push(warning) });
  let admitted = 0;
  let used = 0;
  const work = async (reservation) => {
    const number = ++admitted;
    if (number === ADMITTED / 3) found.killLeader();
    await pause(number % 5);
    if (number % 10 === 0) throw new Error("broken off");
    await reservation.settle({ tokens: number });
    used += number;
  };
  const call = async () => {
    for (;;) {
      const error = await client.reserve("beta", "chat.generate", { tokens: 600 }, work).catch((error) => error);
      if (error instanceof Rejected) return;
      // What has broken off counts as held.
      if (error?.message === "broken off") used += 600;
      else if (error) throw error;
    }
  };
  await Promise.all(Array.from({ length: CALLERS }, call));
  await client.close();
  assert.deepEqual(warnings, []);
  assert.equal(admitted, ADMITTED);
  assert.deepEqual(await found.balances("beta"), { requests: { used: ADMITTED, held: 0 }, tokens: { used, held: 0 } });
}

const waitPlan = `
schema: admissionBudget.v1
routes:
  - name: all
    match: { route: "*" }
limits:
  tokens: { scope: tenant, unit: tokens, period: { limit: 1_000_000, every: lifetime } }
  paced: { scope: tenant, match: { route: paced }, unit: tokens, bucket: { amount: 100, per: 1s, burst: 10 }, wait_max: 2m }
  single: { scope: tenant, match: { route: single }, unit: slots, concurrency: 1, wait_max: 2m }
`;

test("waiting at a real cluster", async (t) => {
  const found = await cluster(t, waitPlan);
  if (!found) return;
  const client = new Client(found.url, { deadlineMs: 600_000 });
  await t.test("workers that wait lose nothing", async () => {
    const work = () => client.reserve("acme", "paced", { tokens: 10 }, { waitMs: Infinity }, (held) => held.settle({ tokens: 10 }));
    await Promise.all(Array.from({ length: 12 }, work));
    assert.deepEqual((await found.balances("acme")).tokens, { used: 120, held: 0 });
  });
  await t.test("a wait that ends is an ordinary refusal", async () => {
    const second = () => client.reserve("late", "single", {}, { waitMs: 500 }).catch((error) => error);
    const refusal = await client.reserve("late", "single", {}, second);
    assert.deepEqual([refusal.name, refusal.limit, refusal.hasWaited, refusal.problem.place], ["Rejected", "single", true, undefined]);
    assert.ok(refusal.retryAfterMs >= 1_000);
  });
  await client.close();
});
