// The client without a `fetch` of its own: it uses `node:http`, and joins calls.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { createServer } from "node:https";
import { test } from "node:test";
import { Client } from "holdfast";
import { sendJoined } from "../dist/joining.js";
import { gateway, lost, rejected, silent } from "./gateway.mjs";

test("calls that are ready together travel together, and each has its own outcome", async (t) => {
  let losses = 1;
  const answers = { slow: () => silent, poor: () => [...rejected, { "retry-after": "7" }], unlucky: () => (losses-- > 0 ? lost : undefined) };
  const { url, lists, requests } = await gateway(t, ({ body }) => answers[body?.tenant]?.());
  const client = new Client(url, { deadlineMs: 5_000, warn: () => {} });
  const reserve = (tenant) => client.reserve(tenant, "http", {}).then((reservation) => reservation.detach().state, (error) => error);
  let hasSlowEnded = false;
  const slow = reserve("slow").finally(() => (hasSlowEnded = true));
  const [usual, poor, unlucky] = ["usual", "poor", "unlucky"].map(reserve);
  assert.deepEqual([await usual, (await poor).name, (await poor).retryAfterMs, hasSlowEnded], ["STARTED", "Rejected", 7_000, false]);
  assert.deepEqual([await unlucky, (await slow).name, lists[0].length], ["STARTED", "Unknown", 4]);
  assert.equal(new Set(requests.filter(({ body }) => body?.tenant === "unlucky").map(({ id }) => id)).size, 1);
  await client.close();
});

test("a call that is alone is no list", async (t) => {
  const { url, lists, steps } = await gateway(t);
  await new Client(url).reserve("acme", "http", {}, (reservation) => reservation.settle({}));
  assert.deepEqual([lists, steps()], [[], ["reserve", "settle"]]);
});

test("with a certificate that is refused, nothing was sent", async (t) => {
  const words = "req -x509 -newkey ed25519 -nodes -subj /CN=gateway -keyout -";
  const pem = execFileSync("openssl", words.split(" "), { encoding: "utf8", stdio: ["ignore", "pipe", "ignore"] });
  const server = createServer({ key: pem, cert: pem }, () => assert.fail("nothing may arrive")).listen(0, "127.0.0.1");
  await once(server, "listening");
  t.after(() => server.close());
  for (const options of [{}, { fetch }]) {
    const client = new Client(`https://127.0.0.1:${server.address().port}`, { deadlineMs: 10_000, warn: () => {}, ...options });
    await assert.rejects(client.reserve("acme", "http", {}), { name: "Unavailable", message: /certificate/ });
  }
});

test("a call without its line in a list has no answer", async () => {
  const send = sendJoined(async () => ({ status: 200, headers: {} }));
  const call = { method: "PUT", base: "http://gateway.internal", path: "/v1/reservations/id", body: "{}", timeoutMs: 1_000 };
  for (const outcome of await Promise.all([send(call), send(call)])) assert.equal(outcome.wasSent, true);
});
