// The middleware in a server of Express.
import assert from "node:assert/strict";
import { EventEmitter, once } from "node:events";
import { get } from "node:http";
import { PassThrough } from "node:stream";
import { pipeline } from "node:stream/promises";
import { test } from "node:test";
import express from "express";
import { Client } from "holdfast";
import { budget, reservationOf } from "holdfast/express";
import { busy, gateway, inLine, late, lost, patient, problem, receipt, rejected } from "./gateway.mjs";

/** A server whose handler is behind the middleware, in front of a gateway that answers as a test says. */
async function world(t, { answer, options, handler = (_req, res) => res.json({ text: "hello" }) }) {
  const { url, requests } = await gateway(t, answer);
  const warnings = [];
  const client = new Client(url, { deadlineMs: 200, fetch: patient, warn: (message) => warnings.push(message) });
  const app = express().set("env", "test");
  const tenant = (req) => req.get("x-tenant") ?? "acme";
  app.use(budget(client, { tenant, route: (req) => req.path.slice(1), ...options }), handler);
  const errors = [];
  app.use((error, _req, res, next) => {
    errors.push(error);
    if (res.headersSent) return next(error);
    res.status(500).end();
  });
  const server = app.listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close());
  return { address: `http://127.0.0.1:${server.address().port}/chat.generate`, client, requests, warnings, errors };
}

/** The settlements that came to the gateway, after the client has done all. */
async function settled({ client, requests }) {
  await client.close();
  return requests.filter(({ step }) => step === "settle").map(({ body }) => body);
}

test("a request is reserved before the handler and settled after the response", async (t) => {
  const options = { user: () => "ada", amounts: async () => ({ tokens: 600 }), used: (_req, res) => ({ tokens: res.locals.tokens }) };
  const handler = (_req, res) => {
    res.locals.tokens = 212;
    res.json({ text: "hello" });
  };
  const found = await world(t, { options, handler });
  const response = await fetch(found.address, { headers: { "x-tenant": "beta" } });
  assert.deepEqual(await response.json(), { text: "hello" });
  assert.deepEqual(await settled(found), [{ used: { tokens: 212 } }]);
  assert.deepEqual(found.requests[0].body, { route: "chat.generate", amounts: { tokens: 600 }, tenant: "beta", user: "ada", start: {} });
  assert.deepEqual(found.warnings, []);
});

test("the response gets the quota headers", async (t) => {
  const answer = ({ id, path }) => path.endsWith("?quota=true") ? [200, receipt(id, "STARTED", { headers: { "x-quota-used": "600" } })] : undefined;
  const found = await world(t, { answer });
  const { headers } = await fetch(found.address);
  assert.deepEqual([headers.get("x-quota-used"), headers.get("x-quota-tier")], ["600", "NORMAL"]);
  await settled(found);
});

test("labels come from the request", async (t) => {
  const found = await world(t, { options: { labels: async (req) => ({ run: req.get("x-run-id") }) } });
  await (await fetch(found.address, { headers: { "x-run-id": "r1" } })).text();
  await (await fetch(found.address)).text();
  await found.client.close();
  const reserves = found.requests.filter(({ step }) => step === "reserve");
  assert.deepEqual(reserves.map(({ body }) => body.labels), [{ run: "r1" }, undefined]);
});

test("ever new labels do not pass an open middleware", async (t) => {
  for (const [ceiling, status] of [["label_values", 503], ["accounts", 200]]) {
    const answer = () => problem(503, "OVERLOADED", { effect: "none", ceiling });
    const found = await world(t, { answer, options: { open: true } });
    assert.equal((await fetch(found.address)).status, status);
  }
});

test("usage that nobody reports counts as the held amounts", async (t) => {
  for (const used of [undefined, () => undefined, () => Promise.reject(new Error("no usage"))]) {
    const found = await world(t, { options: { used } });
    await (await fetch(found.address)).text();
    assert.deepEqual(await settled(found), [{ used: {}, estimated: true }]);
  }
});

test("a handler can settle by itself", async (t) => {
  const handler = async (req, res) => {
    res.json({});
    await reservationOf(req).settle({ tokens: 5 });
  };
  const found = await world(t, { handler, options: { used: () => assert.fail("the handler knows it") } });
  await (await fetch(found.address)).text();
  assert.deepEqual(new Set((await settled(found)).map(({ used }) => used.tokens)), new Set([5]));
  assert.deepEqual(found.warnings, []);
});

test("a stream that the caller leaves is settled with what it has sent", async (t) => {
  let sent = 0;
  const handler = (_req, res) => {
    const timer = setInterval(() => res.write(`data: ${++sent}\n\n`), 1);
    res.once("close", () => clearInterval(timer));
  };
  const found = await world(t, { handler, options: { amounts: () => ({ tokens: 600, micros: 1_800 }), used: () => ({ tokens: sent }) } });
  const request = get(found.address, (response) => response.once("data", () => request.destroy()));
  request.on("error", () => {});
  await once(request, "close");
  while (found.requests.length < 2) await new Promise((resume) => setTimeout(resume, 1));
  assert.deepEqual(await settled(found), [{ used: { tokens: sent, micros: 3 * sent }, estimated: true }]);
});

test("a caller who has gone before the reservation is not served", async (t) => {
  const answer = async ({ step }) => {
    if (step !== "reserve") return undefined;
    request.destroy();
    while (!isClosed) await new Promise((resume) => setTimeout(resume, 1));
    return undefined;
  };
  let isClosed = false;
  const options = {
    tenant: (req) => {
      req.res.once("close", () => (isClosed = true));
      return "acme";
    },
  };
  const found = await world(t, { answer, options, handler: () => assert.fail("nobody is there") });
  const request = get(found.address);
  request.on("error", () => {});
  while (found.requests.length < 2) await new Promise((resume) => setTimeout(resume, 1));
  await found.client.close();
  assert.deepEqual([found.requests[1].step, found.requests[1].id], ["release", found.requests[0].id]);
});

test("a refusal is told with the headers of the gateway", async (t) => {
  const headers = { "retry-after": "2", "x-quota-used": "595", ratelimit: '"m";r=5', server: "holdfast", "set-cookie": "a=b" };
  const found = await world(t, { answer: () => [...rejected, headers], handler: () => assert.fail("refused") });
  const response = await fetch(found.address);
  assert.equal(response.status, 429);
  const { limit, reason } = await response.json();
  assert.deepEqual([limit, reason], ["tokens-month", "REJECTED"]);
  const got = (name) => response.headers.get(name);
  assert.deepEqual(
    ["retry-after", "x-quota-used", "ratelimit", "content-type", "server", "set-cookie"].map(got),
    ["2", "595", '"m";r=5', "application/problem+json", null, null],
  );
});

test("without the ledger, requests are refused or pass uncounted", async (t) => {
  for (const answer of [busy, lost]) {
    const closed = await world(t, { answer: () => answer });
    const response = await fetch(closed.address);
    const { code, detail } = await response.json();
    assert.deepEqual([response.status, response.headers.get("retry-after"), code], [503, "1", "limiter_unavailable"]);
    assert.ok(!detail.includes("127.0.0.1"), detail);
    const open = await world(t, { answer: () => answer, options: { open: true } });
    assert.equal((await fetch(open.address)).status, 200);
  }
});

test("a wrong label is the caller's error, and other errors are the program's", async (t) => {
  const named = await world(t, { answer: () => problem(400, "INVALID", { wrong_input: true }), handler: () => assert.fail("refused") });
  const response = await fetch(named.address);
  assert.deepEqual([response.status, (await response.json()).reason], [400, "INVALID"]);
  const odd = await world(t, { options: { amounts: () => ({ tokens: -1 }) }, handler: () => assert.fail("refused") });
  assert.equal((await fetch(odd.address)).status, 500);
  assert.equal((await fetch((await world(t, { answer: () => problem(400, "INVALID") })).address)).status, 500);
  const found = await world(t, { answer: () => problem(401, "UNAUTHENTICATED") });
  assert.equal((await fetch(found.address)).status, 500);
  assert.equal(found.errors[0].name, "Invalid");
});

test("an open middleware passes nobody uncounted who has waited", async (t) => {
  for (const [first, later, status] of [[busy, busy, 200], [inLine(), undefined, 200], [inLine({ waiting_ms: 20 }), busy, 503]]) {
    const answer = (_request, number) => (number === 1 ? first : later);
    const found = await world(t, { answer, options: { waitMs: 60_000, open: true } });
    assert.equal((await fetch(found.address)).status, status);
    await found.client.close();
  }
});

test("the wait ends when the caller leaves", { timeout: 30_000 }, async (t) => {
  const res = new EventEmitter();
  const { url, steps } = await gateway(t, () => {
    res.emit("close");
    return inLine({ retry_after_ms: 60_000 });
  });
  const client = new Client(url);
  await budget(client, { tenant: () => "acme", route: () => "chat", waitMs: 60_000, open: true })({}, res, assert.fail);
  await client.close();
  assert.deepEqual(steps(), ["reserve"]);
});

const HELD = { used: {}, estimated: true };

test("a free response costs one request, unless a usage is stated", async (t) => {
  const waived = { used: { requests: 1 } };
  const cases = [
    // The status, `used`, the settlement, and the number of warnings.
    [200, undefined, HELD, 0],
    [404, undefined, waived, 0],
    [404, () => ({ units: 2.5 }), { used: { tokens: 3 } }, 0],
    [404, (_req, res) => ({ units: res.locals.units }), waived, 0],
    [200, (_req, res) => ({ units: res.locals.units }), HELD, 1],
    [500, (_req, res) => ({ units: res.locals.job.seconds }), waived, 1],
  ];
  for (const [status, used, settlement, warnings] of cases) {
    const found = await world(t, { options: { used }, handler: (_req, res) => res.status(status).end() });
    await (await fetch(found.address)).text();
    assert.deepEqual([await settled(found), found.warnings.length], [[settlement], warnings], `${status} ${used}`);
  }
});

test("after a hang-up, a refusal is free, but an error that it may have caused is not", async (t) => {
  for (const [status, cost] of [[404, { used: { requests: 1 } }], [499, HELD], [500, HELD]]) {
    const events = new EventEmitter();
    const found = await world(t, { handler: (_req, res) => events.emit("handled", res) });
    const request = get(found.address).on("error", () => {});
    const [res] = await once(events, "handled");
    res.once("close", () => res.status(status).end());
    request.destroy();
    await once(res, "close");
    assert.deepEqual(await settled(found), [cost]);
  }
});

test("float noise is not rounded up", async (t) => {
  const found = await world(t, { options: { amounts: () => ({ micros: 9 }), used: () => ({ units: 3.0000000000000004, micros: 3.000001 }) } });
  await (await fetch(found.address)).text();
  assert.deepEqual(await settled(found), [{ used: { tokens: 3, micros: 4 } }]);
});

/** A world whose caller has hung up before the response. */
async function abandon(t, options, beforeHangUp = () => {}) {
  const events = new EventEmitter();
  const found = await world(t, { options, handler: (_req, res) => events.emit("handled", res) });
  const request = get(found.address).on("error", () => {});
  const [res] = await once(events, "handled");
  beforeHangUp();
  request.destroy();
  await once(res, "close");
  await new Promise(setImmediate);
  return { ...found, res };
}

test("a handler states its usage after a hang-up", { timeout: 30_000 }, async (t) => {
  const found = await abandon(t, { used: (_req, res) => res.locals.usage });
  found.res.locals.usage = { units: 200 };
  found.res.json({});
  assert.deepEqual(await settled(found), [{ used: { tokens: 200 } }]);
});

test("a response that never ends is settled after ten minutes", { timeout: 30_000 }, async (t) => {
  const found = await abandon(t, {}, () => t.mock.method(globalThis, "setTimeout"));
  const [expire] = setTimeout.mock.calls.map((call) => call.arguments).find(([, ms]) => ms === 600_000);
  expire();
  assert.deepEqual(await settled(found), [HELD]);
});

test("a correction that gets no answer is repeated", { timeout: 120_000 }, async (t) => {
  const events = new EventEmitter();
  const answer = ({ step }) => (step === "correct" && events.emit("correction") ? lost : undefined);
  const handler = (_req, res) => events.emit("handled", res);
  const found = await world(t, { answer, handler, options: { handlerWaitMs: 0, used: (_req, res) => res.locals.usage } });
  const request = get(found.address).on("error", () => {});
  const [res] = await once(events, "handled");
  request.destroy();
  await once(res, "close");
  assert.deepEqual(await settled(found), [HELD]);
  res.locals.usage = { units: 200 };
  res.end();
  await once(events, "correction");
  await found.client.close();
  assert.deepEqual(found.requests.filter(({ step }) => step === "correct").map(({ body }) => body.used.tokens), [200, 200]);
  assert.throws(() => budget(found.client, { handlerWaitMs: -1 }), /handlerWaitMs is -1/);
});

test("a broken stream costs the hold, whoever broke it", { timeout: 120_000 }, async (t) => {
  const cases = [
    ({ next }) => next(new Error("the disk is full")),
    ({ res }) => res.destroy(new Error("the disk is full")),
    ({ res }) => res.setTimeout(1),
    ({ request }) => request.destroy(),
    ({ request }) => request.socket.resetAndDestroy(),
  ];
  for (const breakOff of cases) {
    const exchange = {};
    const handler = (_req, res, next) => Object.assign(exchange, { res, next }).res.write("word");
    const found = await world(t, { handler });
    exchange.request = get(found.address).on("error", () => {});
    await once(exchange.request, "response");
    breakOff(exchange);
    await once(exchange.res, "close");
    assert.deepEqual(await settled(found), [HELD], String(breakOff));
  }
});

test("a handler that streams on after a hang-up keeps its slot", { timeout: 30_000 }, async (t) => {
  const exchange = {};
  const handler = (_req, res) => Object.assign(exchange, { res }).res.write("word");
  const found = await world(t, { options: { used: (_req, res) => res.locals.usage }, handler });
  const request = get(found.address).on("error", () => {});
  await once(request, "response");
  t.mock.timers.enable({ apis: ["setTimeout"] });
  request.destroy();
  await once(exchange.res, "close");
  for (let words = 1; words <= 10; words++) {
    await new Promise(setImmediate);
    t.mock.timers.tick(1_000);
    exchange.res.write("word");
    exchange.res.locals.usage = { units: words };
  }
  t.mock.timers.reset();
  exchange.res.end();
  assert.deepEqual(await settled(found), [{ used: { tokens: 10 } }]);
});

test("usage is booked that a handler states after its pipeline has broken", { timeout: 30_000 }, async (t) => {
  const handler = async (_req, res) => {
    const source = new PassThrough();
    source.write("word");
    await pipeline(source, res).catch(() => new Promise(setImmediate));
    res.locals.usage = { units: 7 };
  };
  const closed = new EventEmitter();
  const used = (_req, res) => closed.emit("used") && res.locals.usage;
  const found = await world(t, { options: { used }, handler });
  const request = get(found.address).on("error", () => {});
  await once(request, "response");
  request.destroy();
  await once(closed, "used");
  assert.deepEqual((await settled(found)).map((body) => body.used.tokens), [7]);
});

test("a timeout is no outage while other requests get answers", async (t) => {
  const events = new EventEmitter();
  const served = once(events, "served");
  const answer = async ({ body }) => {
    if (body?.tenant !== "flood") return undefined;
    events.emit("asked");
    await served;
    return late;
  };
  const found = await world(t, { answer, options: { open: true } });
  const stalled = fetch(found.address, { headers: { "x-tenant": "flood" } });
  await once(events, "asked");
  assert.equal((await fetch(found.address)).status, 200);
  events.emit("served");
  assert.equal((await stalled).status, 503);
  await found.client.close();
});

test("an async handler keeps its slot until it returns, however silent it is", { timeout: 30_000 }, async (t) => {
  const [entered, work] = [Promise.withResolvers(), Promise.withResolvers()];
  const handler = express.Router().get("/chat.generate", async (_req, res) => {
    res.write("word");
    entered.resolve(res);
    res.locals.usage = await work.promise;
  });
  const found = await world(t, { options: { used: (_req, res) => res.locals.usage }, handler });
  const request = get(found.address).on("error", () => {});
  const res = await entered.promise;
  t.mock.timers.enable({ apis: ["setTimeout"] });
  request.destroy();
  await once(res, "close");
  for (let seconds = 0; seconds < 100; seconds++) {
    await new Promise(setImmediate);
    t.mock.timers.tick(1_000);
  }
  t.mock.timers.reset();
  work.resolve({ units: 5 });
  assert.deepEqual((await settled(found)).map((body) => body.used.tokens), [5]);
});

test("a request that passes the middleware twice has one reservation", async (t) => {
  const inner = budget(new Client("http://127.0.0.1:1"), { tenant: () => "acme", route: () => "chat.generate", used: () => ({ units: 8 }) });
  const found = await world(t, { handler: express.Router().get("/chat.generate", inner, (_req, res) => res.end()) });
  assert.equal((await fetch(found.address)).status, 200);
  assert.deepEqual([await settled(found), found.requests.length], [[{ used: { tokens: 8 } }], 2]);
});
