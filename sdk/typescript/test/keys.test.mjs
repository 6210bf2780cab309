// A parent key makes and removes its children.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, Invalid } from "holdfast";
import { cluster } from "./cluster.mjs";

const PLAN = `
schema: admissionBudget.v1
routes: [{ name: all, match: { route: "*" } }]
labels:
  task: { from: credential, idle: 1d }
limits:
  task-cap: { scope: tenant+task, unit: tokens, period: { limit: 500, every: lifetime } }
`;

test("a child has its amount until it is removed", async (t) => {
  const running = await cluster(t, PLAN);
  if (!running) return;
  const body = JSON.stringify({ id: "boss", tenant: "acme", forward_only: true, makes_keys: "task" });
  const parent = await fetch(`${running.url}/api/admin/keys`, { method: "POST", headers: { "content-type": "application/json" }, body });
  const client = new Client(running.url, { key: (await parent.json()).secret, deadlineMs: 60_000 });
  const child = await client.createKey("t7", { amounts: { "task-cap": 20 }, expiresInMs: 600_000 });
  const readQuota = () => fetch(`${running.url}/api/quota/acme`, { headers: { authorization: `Bearer ${child.secret}` } });
  assert.deepEqual([child.id, (await (await readQuota()).json()).limits[0].limit], ["boss.t7", 20]);
  assert.ok(Math.abs(Date.parse(child.expires_at) - Date.now() - 600_000) < 120_000, child.expires_at);
  for (const changed of [true, false]) assert.equal((await client.removeKey(child.id)).changed, changed);
  assert.equal((await readQuota()).status, 401);
  for (const expiresInMs of [0, NaN, Infinity, "600"]) await assert.rejects(client.createKey("t7", { expiresInMs }), Invalid);
  await assert.rejects(client.removeKey(".."), Invalid);
});
