// The client against a gateway that answers as a test says.
import assert from "node:assert/strict";
import { createServer } from "node:net";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import { Client, Invalid, Rejected, Unavailable, Unknown, ulid } from "holdfast";
import { busy, gateway, lost, patient, problem, receipt, rejected, silent, timedOut } from "./gateway.mjs";

/** A gateway, and a client for it. */
async function world(t, answer, options) {
  const found = await gateway(t, answer);
  const warnings = [];
  const client = new Client(found.url, { fetch: patient, warn: (message) => warnings.push(message), ...options });
  return { ...found, client, warnings };
}

const reserve = (client, options) => client.reserve("acme", "chat.generate", { tokens: 600 }, options ?? {});
const nothing = { requests: 0, tokens: 0, micros: 0 };
const wrongState = (state) => problem(409, "WRONG_STATE", { state });

/** Answers the requests of one step with these, one after the other, and all others as usual. */
function at(step, ...answers) {
  return (request) => (request.step === step ? answers.shift() : undefined);
}

test("work is reserved, started and settled with two requests", async (t) => {
  const { client, requests, warnings } = await world(t);
  const options = { user: "ada", model: "large", minimum: { tokens: 200 }, usageDeadlineMs: 5_000 };
  const answer = await client.reserve("acme", "chat.generate", { tokens: 600 }, options, async (r) => {
    assert.equal(r.state, "STARTED");
    await r.settle({ tokens: 212 });
    return "hello";
  });
  assert.equal(answer, "hello");
  const [first, second] = requests;
  assert.equal(requests.length, 2);
  assert.match(first.path, /^\/v1\/reservations\/[0-9A-Z]{26}$/);
  assert.deepEqual(first.body, {
    route: "chat.generate",
    amounts: { tokens: 600 },
    tenant: "acme",
    user: "ada",
    model: "large",
    minimum: { tokens: 200 },
    start: { usage_deadline_ms: 5_000 },
  });
  assert.deepEqual([second.path, second.body], [`${first.path}/settle`, { used: { tokens: 212 } }]);
  assert.deepEqual(warnings, []);
});

test("the key and own headers are sent, and the address may have OpenAI's path", async (t) => {
  const { url, requests } = await world(t);
  const client = new Client(`${url}/v1/`, { key: "hf_acme_secret", headers: { "X-Team": "blue" } });
  await client.reserve(null, "chat.generate", {}, { quota: true }, () => {});
  const { headers, path, body } = requests[0];
  assert.deepEqual([headers.authorization, headers["x-team"]], ["Bearer hf_acme_secret", "blue"]);
  assert.match(path, /^\/v1\/reservations\/\w+\?quota=true$/);
  assert.deepEqual(body, { route: "chat.generate", amounts: {}, start: {} });
});

test("work that breaks off or does not settle counts as the held amounts", async (t) => {
  const { client, requests } = await world(t);
  const broken = new Error("the model is gone");
  await assert.rejects(client.reserve("acme", "chat.generate", { tokens: 600 }, () => Promise.reject(broken)), broken);
  assert.deepEqual([requests[1].step, requests[1].body], ["settle", { used: {}, estimated: true }]);
  await client.reserve("acme", "chat.generate", { tokens: 600 }, () => "done");
  assert.deepEqual([requests[3].step, requests[3].body], ["settle", { used: {}, estimated: true }]);
});

test("what was not started is released, and what another program ends is left alone", async (t) => {
  const { client, steps } = await world(t);
  await client.reserve("acme", "chat.generate", {}, { start: false }, (r) => assert.equal(r.state, "RESERVED"));
  assert.deepEqual(steps(), ["reserve", "release"]);
  await client.reserve("acme", "chat.generate", {}, { start: false }, (r) => r.detach());
  await client.reserve("acme", "chat.generate", {}, { start: false }, (r) => r.start());
  assert.deepEqual(steps().slice(2), ["reserve", "reserve", "start", "settle"]);
});

test("`await using` ends a reservation, and a second end does nothing", async (t) => {
  const { client, steps } = await world(t);
  const reservation = await reserve(client);
  {
    await using held = reservation;
    assert.equal(held.state, "STARTED");
  }
  assert.equal(reservation.state, "SETTLED");
  await reservation.end();
  assert.deepEqual(steps(), ["reserve", "settle"]);
});

test("a start without an answer is given up", async (t) => {
  const answers = { start: timedOut, release: wrongState("STARTED") };
  const { client, steps, requests } = await world(t, ({ step }) => answers[step], { deadlineMs: 100 });
  const held = await reserve(client, { start: false });
  await assert.rejects(held.start(), Unknown);
  await held.end();
  assert.deepEqual(steps().slice(-2), ["release", "settle"]);
  assert.deepEqual(requests.at(-1).body, { used: nothing });
});

test("a reservation that another program has started is left to it", async (t) => {
  const { client, steps, warnings } = await world(t, at("release", wrongState("STARTED")));
  await client.reserve("acme", "chat.generate", {}, { start: false }, () => {});
  assert.deepEqual(steps(), ["reserve", "release"]);
  assert.deepEqual(warnings, []);
});

test("usage that could not be reported is reported in the background", async (t) => {
  let isUp = false;
  const { client, requests, warnings } = await world(t, ({ step }) => (step === "settle" && !isUp ? busy : undefined), { deadlineMs: 100 });
  const work = (r) => r.settle({ tokens: 212 });
  await assert.rejects(client.reserve("acme", "chat.generate", { tokens: 600 }, work), Unavailable);
  isUp = true;
  await client.close();
  assert.deepEqual(requests.at(-1).body, { used: { tokens: 212 } });
  assert.deepEqual(warnings, []);
});

test("a reserve without an outcome is given up in the background, unless the caller knows its id", async (t) => {
  const { client, requests, steps, warnings } = await world(t, at("reserve", ...Array(100).fill(lost)), { deadlineMs: 100 });
  const id = ulid(Date.now());
  assert.equal((await reserve(client, { id }).catch((error) => error)).id, id);
  await client.close();
  assert.deepEqual(new Set(steps()), new Set(["reserve"]));
  const error = await reserve(client).catch((error) => error);
  assert.ok(error instanceof Unknown);
  await client.close();
  assert.deepEqual([requests.at(-1).step, requests.at(-1).id], ["release", error.id]);
  assert.deepEqual(warnings, []);
});

test("a reservation that cannot be ended is a warning, and the result is kept", async (t) => {
  const { client, warnings } = await world(t, at("settle", problem(403, "DENIED"), ...Array(100).fill(busy)), { deadlineMs: 100 });
  assert.equal(await client.reserve("acme", "chat.generate", {}, () => "hello"), "hello");
  assert.match(warnings.join(), /^the reservation \w{26} could not be ended$/);
  assert.equal(await client.reserve("acme", "chat.generate", {}, () => "hello"), "hello");
  await client.close();
  assert.match(warnings[1], /^the client gives up the reservation \w{26}, which may still hold its amounts$/);
});

test("a refusal has its facts", async (t) => {
  const refusal = rejected[1];
  const no = [429, { ...refusal, retry_after_ms: 1_500, reset_at: "2026-12-31T16:00:00Z" }, { "retry-after": "2", ratelimit: '"m";r=5' }];
  const { client, steps } = await world(t, at("reserve", no));
  const error = await reserve(client).catch((error) => error);
  assert.ok(error instanceof Rejected);
  const { name, limit, level, unit, remaining, retryAfterMs, resetAt, reason } = error;
  assert.deepEqual(
    { name, limit, level, unit, remaining, retryAfterMs, resetAt, reason },
    {
      name: "Rejected",
      limit: "tokens-month",
      level: "tenant",
      unit: "tokens",
      remaining: 5,
      retryAfterMs: 1_500,
      resetAt: "2026-12-31T16:00:00Z",
      reason: "REJECTED",
    },
  );
  assert.equal(error.headers.get("ratelimit"), '"m";r=5');
  assert.deepEqual(steps(), ["reserve"]);
});

test("errors of the request, the credential and the address come at once", async (t) => {
  const reasons = { 400: "INVALID", 403: "DENIED", 404: "NOT_FOUND", 409: "CONFLICT", 422: "INVALID" };
  for (const status of [307, 400, 401, 403, 404, 409, 413, 422]) {
    const reason = reasons[status];
    const { client, steps } = await world(t, at("reserve", [status, reason ? { reason } : "<html>"]));
    const error = await reserve(client).catch((error) => error);
    assert.ok(error instanceof Invalid, `${status}: ${error}`);
    assert.deepEqual([error.httpStatus, error.reason, steps().length], [status, reason, 1]);
  }
});

test("a gateway that says nothing may have done something", async (t) => {
  const { client } = await world(t, () => silent, { deadlineMs: 100, fetch });
  const id = ulid(Date.now());
  await assert.rejects(reserve(client, { id }), Unknown);
  await assert.rejects(client.get(id), Unavailable);
});

test("nothing that a proxy says proves that a request had no effect", async (t) => {
  for (const answer of [[502, "<html>"], [503, {}], [429, {}], [408, ""], [500, "{"], [200, "<html>"], [200, '{"id": "01']]) {
    const { client } = await world(t, ({ step }) => (step === "reserve" ? answer : undefined), { deadlineMs: 60 });
    const error = await reserve(client).catch((error) => error);
    assert.ok(error instanceof Unknown, `${answer}: ${error}`);
    assert.match(error.id, /^\w{26}$/);
  }
});

test("a wait that the gateway asks for is kept, or ends the call if it is too long", async (t) => {
  const wait = (headers, more) => [503, { effect: "none", reason: "OVERLOADED", ...more }, headers];
  const { client } = await world(t, at("reserve", wait({}, { retry_after_ms: 150 }), wait({ "retry-after": "3600" })));
  const began = performance.now();
  const error = await reserve(client).catch((error) => error);
  assert.ok(error instanceof Unavailable);
  assert.equal(error.retryAfterMs, 3_600_000);
  const tookMs = performance.now() - began;
  assert.ok(tookMs >= 149 && tookMs < 10_000, `${tookMs} ms`);
});

test("a gateway that does not listen has certainly done nothing", async () => {
  const server = createServer().listen(0, "127.0.0.1");
  await new Promise((listening) => server.once("listening", listening));
  const { port } = server.address();
  await new Promise((closed) => server.close(closed));
  const error = await reserve(new Client(`http://127.0.0.1:${port}`, { deadlineMs: 100, fetch: patient })).catch((error) => error);
  assert.ok(error instanceof Unavailable, String(error));
  assert.match(error.message, /no answer from http:\/\/127.0.0.1:\d+: .*ECONNREFUSED/);
  assert.equal(error.reason, "UNREACHABLE");
});

test("ids follow the ledger's clock", async (t) => {
  const digits = "0123456789ABCDEFGHJKMNPQRSTVWXYZ";
  const timeOf = (id) => [...id.slice(0, 10)].reduce((ms, digit) => ms * 32 + digits.indexOf(digit), 0);
  for (const aheadMs of [-30_000, 7_200_000]) {
    const answer = ({ id }) => {
      const nowMs = Date.now() + aheadMs;
      if (timeOf(id) > nowMs + 5_000) return problem(422, "ID_IN_FUTURE", { latest_ms: nowMs + 5_000 });
      if (timeOf(id) < nowMs - 900_000) return problem(422, "ID_TOO_OLD", { floor_ms: nowMs - 900_000 });
      return [200, receipt(id, "STARTED", { reserved_at_ms: nowMs })];
    };
    await (await world(t, answer)).client.report("acme", "chat.generate", { tokens: 1 });
    const { client } = await world(t, answer);
    (await reserve(client)).detach();
    const { id } = (await reserve(client)).detach();
    assert.ok(Math.abs(timeOf(id) - Date.now() - aheadMs) < 20_000);
  }
});

test("an answer for another request is not accepted", async (t) => {
  const other = ulid(Date.now());
  const { client, requests } = await world(t, at("reserve", [200, receipt(other, "STARTED")]));
  assert.equal((await reserve(client)).detach().id, requests[0].id);
  const keyed = await world(t, at("reserve", ...["other", "own"].map((key) => [200, receipt(other, "STARTED", { idempotency_key: key })])));
  assert.equal((await reserve(keyed.client, { key: "own" })).receipt.idempotency_key, "own");
  const balances = await world(t, (_request, number) => [200, { tenant: String(9 - number), limits: [], plan_tier: `t${9 - number}` }]);
  assert.equal((await balances.client.balance(7)).tier, "t7");
});

test("usage without a hold is in the settlement, and in its correction", async (t) => {
  const { client, requests } = await world(t);
  const reservation = await client.reserve(7, "http", { units: 599.5 }, { user: 8n });
  await reservation.settle({ units: 5, micros: 9 }, { estimated: true });
  await reservation.correct({ units: 6, micros: 12 });
  assert.deepEqual(requests.map(({ body }) => body.amounts ?? body.used), [{ tokens: 600 }, { tokens: 5, micros: 9 }, { tokens: 6, micros: 12 }]);
});

test("after an outage has begun a reserve gets one attempt, but overload is no outage", async (t) => {
  let answer = problem(503, "OVERLOADED", { effect: "none" });
  const { client, requests, warnings } = await world(t, () => answer, { deadlineMs: 3_000 });
  await assert.rejects(reserve(client), Unavailable);
  assert.deepEqual(warnings, []);
  answer = busy;
  while (warnings.length === 0) await assert.rejects(reserve(client), Unavailable);
  const attempts = requests.length;
  await assert.rejects(reserve(client), Unavailable);
  assert.equal(requests.length, attempts + 1);
  answer = undefined;
  await (await reserve(client)).release();
  assert.deepEqual(warnings.map((message) => message.split(",")[0]), ["an outage has begun", "the outage has ended"]);
});

test("a reservation that has ended is not used again", async (t) => {
  const id = ulid(Date.now());
  const { client, steps } = await world(t, at("reserve", [200, receipt(id, "SETTLED")]));
  const error = await reserve(client, { id: id.toLowerCase() }).catch((error) => error);
  assert.ok(error instanceof Invalid);
  assert.deepEqual([error.reason, error.state, error.id, steps().length], ["WRONG_STATE", "SETTLED", id, 1]);
});

test("the reservation of an earlier request with the same key is started", async (t) => {
  const earlier = ulid(Date.now());
  const { client, requests } = await world(t, at("reserve", [200, receipt(earlier, "RESERVED")]));
  const reservation = await reserve(client, { key: "job-7" });
  assert.deepEqual([reservation.id, reservation.state, reservation.isRepeated], [earlier, "STARTED", false]);
  assert.equal(requests[1].path, `/v1/reservations/${earlier}/start`);
  assert.deepEqual(requests[1].body, { operation: requests[0].id });
  await reservation.end();
  assert.equal(requests.at(-1).path, `/v1/reservations/${earlier}/settle`);
});

test("such a start without an answer is given up, unless another request has made it", async (t) => {
  for (const isOwn of [true, false]) {
    const earlier = ulid(Date.now());
    let operation = "another";
    const answer = ({ step, id, body }) => {
      if (step === "reserve") return [200, receipt(earlier, "RESERVED")];
      if (step === "get") return [200, receipt(id, "STARTED", { operation })];
      if (step !== "start") return undefined;
      if (isOwn) operation = body.operation;
      return timedOut;
    };
    const { client, steps } = await world(t, answer, { deadlineMs: 200 });
    await assert.rejects(reserve(client, { key: "job-7" }), Unknown);
    await client.close();
    assert.equal(steps().at(-1), isOwn ? "settle" : "get");
  }
});

test("a proxy cannot refuse a settlement", async (t) => {
  const { client, requests } = await world(t, at("settle", [404, "<html>"], [401, "<html>"]));
  await assert.rejects(client.reserve("acme", "chat.generate", { tokens: 600 }, (r) => r.settle({ tokens: 212 })), Invalid);
  while (requests.length < 4) await pause(5);
  await client.close();
  assert.deepEqual(requests.slice(1).map(({ body }) => body), Array(3).fill({ used: { tokens: 212 } }));
});

test("a reservation is renewed until it ends, also after a failure", async (t) => {
  const short = ({ id, step, body }, number) => {
    const more = { expires_at_ms: Date.now() + 90, revision: number };
    if (step !== "renew") return [200, receipt(id, step === "settle" ? "SETTLED" : "STARTED", more)];
    assert.ok(body.hold_ttl_ms > 0 && body.hold_ttl_ms <= 1_000, `${body.hold_ttl_ms}`);
    return number === 2 ? timedOut : undefined;
  };
  const { client, requests, steps } = await world(t, short);
  const reservation = await reserve(client);
  const end = Date.now() + 30_000;
  while (requests.length < 5 && Date.now() < end) await pause(5);
  await reservation.settle({ tokens: 1 });
  assert.deepEqual(new Set(steps().slice(1, 5)), new Set(["renew"]));
  // One renewal may still be on its way.
  let count = 0;
  while (requests.length !== count && Date.now() < end) {
    count = requests.length;
    await pause(200);
  }
  assert.equal(requests.length, count);
});

test("amounts are exact or refused", async (t) => {
  const large = 2n ** 64n - 1n;
  const text = (id) => `{"id": "${id}", "state": "STARTED", "reserved": {"tokens": ${large}, "tokens_str": "${large}", "requests": 1}, "revision": 1}`;
  const { client, requests } = await world(t, ({ id }) => [200, text(id)]);
  const reservation = await client.reserve("acme", "chat.generate", { tokens: large, requests: 5n });
  assert.deepEqual(requests[0].body.amounts, { tokens: String(large), requests: 5 });
  assert.deepEqual(reservation.receipt.reserved, { tokens: large, requests: 1 });
  reservation.detach();
  for (const wrong of [-0.5, -1, -1n, NaN, Infinity, 2 ** 53, 2n ** 64n, "600", null, undefined, true]) {
    const error = await client.reserve("acme", "chat.generate", { tokens: wrong }).catch((error) => error);
    assert.ok(error instanceof Invalid && error.message.startsWith("amounts.tokens is "), `${wrong}: ${error}`);
  }
  await assert.rejects(client.reserve("acme", "chat.generate", 600), /amounts is not an object/);
  await assert.rejects(reservation.settle({ tokens: -0.1 }), /used.tokens is -0.1/);
  assert.equal(requests.length, 1);
});

test("ids and addresses that make no sense are refused without a request", async (t) => {
  const { client, requests } = await world(t);
  for (const id of ["", "..", "01J", "01J0000000000000000000000U", "01J000000000000000000000/A", undefined]) {
    await assert.rejects(async () => client.get(id), Invalid);
    await assert.rejects(async () => client.report("acme", "chat.generate", {}, { id: id ?? "" }), Invalid);
  }
  for (const url of ["", "127.0.0.1:8080", "localhost:8080", "ftp://a", "http://a:", "http://a:99999", "http://user:secret@a"]) {
    assert.throws(() => new Client(url), (error) => error instanceof Invalid && !/secret/.test(error.message), url);
  }
  for (const deadlineMs of [0, -1, NaN, Infinity]) assert.throws(() => new Client("http://a", { deadlineMs }), Invalid);
  assert.throws(() => new Client("http://a", { key: "hf_ä" }), (error) => error instanceof Invalid && !/ä/.test(error.message));
  assert.equal(requests.length, 0);
});

test("calls of another process, and reports", async (t) => {
  const { client, requests } = await world(t, ({ path, body }) => (path === "/v1/usage" ? [200, receipt(body.id, "SETTLED")] : undefined));
  const id = ulid(Date.now());
  const reservation = await client.get(id);
  await reservation.start({ operation: "op-7" });
  await reservation.renew(5_000);
  await reservation.settle({ tokens: 1 }, { estimated: true });
  await reservation.correct({ tokens: 2 }, "the receipt came later");
  await client.report("acme", "chat.generate", { tokens: 3 }, { user: "ada", id });
  const at = `/v1/reservations/${id}`;
  assert.deepEqual(
    requests.map(({ method, path, body }) => [method, path, body]),
    [
      ["GET", at, undefined],
      ["POST", `${at}/start`, { operation: "op-7" }],
      ["POST", `${at}/renew`, { hold_ttl_ms: 5_000 }],
      ["POST", `${at}/settle`, { used: { tokens: 1 }, estimated: true }],
      ["POST", `${at}/correct`, { used: { tokens: 2 }, reason: "the receipt came later" }],
      ["POST", "/v1/usage", { id, route: "chat.generate", used: { tokens: 3 }, tenant: "acme", user: "ada" }],
    ],
  );
});

test("what did not run is given up, whether it was started or not", async (t) => {
  const { client, requests, steps } = await world(t, at("release", undefined, wrongState("STARTED"), wrongState("SETTLED")));
  const id = ulid(Date.now());
  await client.cancel(id);
  await client.cancel(id);
  assert.deepEqual(steps(), ["release", "release", "settle"]);
  assert.deepEqual(requests[2].body, { used: nothing });
  await assert.rejects(client.cancel(id), Invalid);
  await client.reserve("acme", "chat.generate", {}, (r) => r.release());
  assert.deepEqual([requests.at(-1).step, requests.at(-1).body], ["settle", { used: nothing }]);
});

test("ids are ULIDs", () => {
  assert.equal(ulid(1469918176385).slice(0, 10), "01ARYZ6S41");
  assert.equal(ulid(2 ** 48 - 1).slice(0, 10), "7ZZZZZZZZZ");
  assert.equal(new Set(Array.from({ length: 1_000 }, () => ulid(0))).size, 1_000);
});

test("details go with each booking", async (t) => {
  const { client, requests } = await world(t);
  const details = { model: "large", providerId: "req_7", tokens: { input: 2, output: 5n } };
  const reservation = await reserve(client);
  await reservation.settle({ tokens: 7 }, { details });
  await reservation.correct({ tokens: 7 }, undefined, details);
  await client.report("acme", "chat.generate", { tokens: 7 }, { details });
  const sent = { model: "large", provider_id: "req_7", tokens: { input: 2, output: 5 } };
  assert.deepEqual(requests.slice(1).map(({ body }) => body.details), [sent, sent, sent]);
});
