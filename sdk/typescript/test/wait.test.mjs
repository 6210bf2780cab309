// Waiting for a limit.
import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { Client } from "holdfast";
import { PLACE, busy, gateway, inLine, lost, patient, problem, rejected } from "./gateway.mjs";

/** A client and its gateway. `answers` is a function, or a list of the first answers. */
async function world(t, answers, options) {
  const found = await gateway(t, Array.isArray(answers) ? (_request, number) => answers[number - 1] : answers);
  const client = new Client(found.url, { fetch: patient, ...options });
  return { ...found, client, reserve: (more) => client.reserve("acme", "chat", { tokens: 5 }, { waitMs: 60_000, ...more }) };
}

const usualBody = { route: "chat", tenant: "acme", amounts: { tokens: 5 }, start: {} };

test("each ask has a new id, the place and less time", async (t) => {
  const { reserve, requests } = await world(t, Array(4).fill(inLine({ retry_after_ms: 30 })));
  const { signal } = new AbortController();
  assert.equal((await reserve({ signal })).id, requests[4].id);
  assert.equal(new Set(requests.map(({ id }) => id)).size, 5);
  for (const [at, { body }] of requests.entries()) {
    assert.deepEqual(body, { ...usualBody, wait_ms: body.wait_ms, ...(at > 0 && { place: PLACE }) });
    assert.ok(body.wait_ms > 30_000 && body.wait_ms <= 60_000 - 25 * at);
  }
  assert.deepEqual(getEventListeners(signal, "abort"), []);
});

test("only a wait adds a field", async (t) => {
  const { reserve, requests } = await world(t, []);
  for (const waitMs of [undefined, 0, Infinity]) await reserve({ waitMs });
  assert.deepEqual(requests.map(({ body }) => body), [usualBody, usualBody, { ...usualBody, wait_ms: 600_000 }]);
});

test("the last ask has no time left, and its refusal is thrown", async (t) => {
  const { reserve, requests } = await world(t, [inLine({ retry_after_ms: 210 }), rejected]);
  await assert.rejects(reserve({ waitMs: 200 }), { name: "Rejected", limit: "tokens-month" });
  assert.deepEqual(requests.slice(1).map(({ body }) => body), [{ ...usualBody, wait_ms: 0, place: PLACE }]);
});

test("a wrong wait or an aborted signal sends nothing", async (t) => {
  const { reserve, requests } = await world(t, []);
  for (const wrong of [{ id: PLACE }, { waitMs: -1 }, { waitMs: NaN }, { waitMs: "3" }]) {
    await assert.rejects(reserve(wrong), { name: "Invalid", message: /waitMs/ });
  }
  await assert.rejects(reserve({ signal: AbortSignal.abort() }), { name: "AbortError" });
  assert.deepEqual(requests, []);
});

test("an id without an outcome is repeated and then released", async (t) => {
  const { reserve, requests, steps } = await world(t, [inLine(), lost, inLine()]);
  await reserve();
  assert.deepEqual(steps(), ["reserve", "reserve", "reserve", "release", "reserve"]);
  const ids = requests.map(({ id }) => id);
  assert.deepEqual(ids.map((id) => ids.indexOf(id)), [0, 1, 1, 1, 4]);
});

test("a wait outlasts an outage longer than the deadline", async (t) => {
  const { reserve, requests } = await world(t, [inLine(), busy, busy], { deadlineMs: 100 });
  assert.equal((await reserve()).id, requests[1].id);
});

test("an outage ends with the time that the limit allows", async (t) => {
  const { reserve, requests } = await world(t, (_request, number) => (number === 1 ? inLine({ waiting_ms: 300 }) : busy));
  const beganMs = performance.now();
  await assert.rejects(reserve(), { name: "Unavailable", hasWaited: true });
  assert.ok(performance.now() - beganMs >= 300);
  assert.ok(requests.length <= 6);
});

test("an abort ends the pause, and nothing more is sent", { timeout: 30_000 }, async (t) => {
  const { reserve, client, steps } = await world(t, [inLine({ retry_after_ms: 60_000 })]);
  await assert.rejects(reserve({ signal: AbortSignal.timeout(100) }), { name: "TimeoutError" });
  await client.close();
  assert.deepEqual(steps(), ["reserve"]);
});

for (const [outcome, answer] of Object.entries({ admitted: undefined, lost })) {
  test(`an ask that is ${outcome} after an abort is cancelled`, async (t) => {
    const abort = new AbortController();
    const { reserve, client, requests, steps } = await world(t, async ({ step }, number) => {
      if (number === 1) return inLine();
      if (step === "release") return problem(409, "WRONG_STATE", { state: "STARTED" });
      if (step === "settle") return undefined;
      abort.abort();
      await aborted;
      return answer;
    });
    const aborted = assert.rejects(reserve({ signal: abort.signal }), { name: "AbortError" });
    await aborted;
    await client.close();
    assert.deepEqual(steps(), ["reserve", "reserve", "release", "settle"]);
    assert.deepEqual([requests[3].id, requests[3].body.used.requests], [requests[1].id, 0]);
  });
}
