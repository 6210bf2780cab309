// Outages of the ledger, and several gateways.
import assert from "node:assert/strict";
import { test } from "node:test";
import { Client, Rejected } from "holdfast";
import { busy, gateway, lost, patient, problem, rejected, usual } from "./gateway.mjs";

const options = { fetch: patient, deadlineMs: 60_000 };
const reserve = (client, tenant = "acme") => client.reserve(tenant, "chat", { tokens: 600 });

test("a settlement that the gateway has stored is done", async (t) => {
  const journaled = problem(504, "OUTCOME_UNKNOWN", { effect: "unknown", journaled: true });
  const { url, steps } = await gateway(t, ({ step }) => (step === "settle" ? journaled : undefined));
  const client = new Client(url, options);
  const receipt = await client.reserve("acme", "chat", { tokens: 600 }, (reservation) => reservation.settle({ tokens: 200 }));
  await client.close();
  assert.deepEqual([receipt.journaled, receipt.state, steps()], [true, "STARTED", ["reserve", "settle"]]);
});

test("the client moves on, and stays with the gateway that answers", async (t) => {
  const [first, other] = [await gateway(t, () => busy), await gateway(t)];
  const client = new Client(`${first.url}/v1, ${other.url},`, options);
  for (const _ of [1, 2]) await (await reserve(client)).settle({ tokens: 200 });
  assert.deepEqual([first.steps(), other.steps()], [["reserve"], ["reserve", "settle", "reserve", "settle"]]);
});

test("an attempt without an answer is closed if the next gateway refuses", async (t) => {
  const [first, other] = [await gateway(t, () => lost), await gateway(t, ({ step }) => (step === "reserve" ? rejected : undefined))];
  await assert.rejects(reserve(new Client([first.url, other.url], options)), Rejected);
  assert.deepEqual(other.steps(), ["reserve", "release"]);
});

test("a reservation on a shard stays with its gateway", async (t) => {
  const home = await gateway(t, (request, number) => [[...usual(request), { "x-holdfast-shard": "1" }], busy, lost][number - 1]);
  const other = await gateway(t, ({ body }) => (body.used?.tokens === 200 ? problem(404, "NOT_FOUND") : undefined));
  const client = new Client([home.url, other.url], options);
  const onShard = await reserve(client);
  await (await reserve(client, "beta")).release();
  assert.equal((await onShard.settle({ tokens: 200 })).state, "SETTLED");
  assert.deepEqual([home.steps(), other.steps()], [["reserve", "reserve", "settle", "settle"], ["reserve", "settle", "settle"]]);
});
