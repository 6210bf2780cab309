// Answers, refusals and retries with the SDK for Node.js. The tests for Python cover more.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setTimeout as pause } from "node:timers/promises";
import OpenAI from "openai";
import { tenantOf as named } from "./tenants.mjs";

const hello = { model: "large", messages: [{ role: "user", content: "Hello" }] };

function tenantOf(name) {
  const tenant = named(name);
  const options = { baseURL: `${process.env.GATEWAY}/v1`, apiKey: tenant.key, fetch: tenant.counting };
  return { ...tenant, client: (more) => new OpenAI({ ...options, ...more }) };
}

async function listOf(stream) {
  const items = [];
  for await (const item of stream) items.push(item);
  return items;
}

test("a chat completion is charged with what it used", async () => {
  const tenant = tenantOf("node-chat");
  const { data, response } = await tenant.client().chat.completions.create(hello).withResponse();
  assert.match(data.choices[0].message.content, /^large counts tokens/);
  assert.equal(response.headers.get("x-quota-used"), String(data.usage.total_tokens));
  const { used, held } = await tenant.quota();
  assert.deepEqual({ used, held }, { used: data.usage.total_tokens, held: 0 });
});

for (const asked of [true, false]) {
  test(`a stream ${asked ? "ends with its usage if asked" : "hides its usage if not asked"}`, async () => {
    const tenant = tenantOf(`node-stream-${asked}`);
    const options = asked ? { stream_options: { include_usage: true } } : {};
    const chunks = await listOf(await tenant.client().chat.completions.create({ ...hello, stream: true, ...options }));
    assert.match(chunks.map((chunk) => chunk.choices[0]?.delta.content ?? "").join(""), /^large counts tokens/);
    const { used } = await tenant.quota();
    assert.deepEqual(chunks.filter((chunk) => chunk.usage).map((chunk) => chunk.usage.total_tokens), asked ? [used] : []);
    assert.equal(chunks.filter((chunk) => chunk.choices.length === 0).length, asked ? 1 : 0);
  });
}

test("keep-alives change nothing of a stream", async () => {
  const client = tenantOf("node-keep-alives").client({ baseURL: `${process.env.HASTY_GATEWAY}/v1` });
  const metadata = { stand_in_delay_ms: "100", stand_in_tokens_per_s: "50" };
  const chunks = await listOf(await client.chat.completions.create({ ...hello, stream: true, metadata }));
  const whole = await client.chat.completions.create(hello);
  assert.equal(chunks.map((chunk) => chunk.choices[0]?.delta.content ?? "").join(""), whole.choices[0].message.content);
});

test("a Responses stream that is refused after keep-alives throws the reason", async () => {
  const tenant = tenantOf("node-refused-late");
  const { responses } = tenant.client({ baseURL: `${process.env.HASTY_GATEWAY}/v1` });
  const refused = { model: "large", input: "Hello", metadata: { stand_in_delay_ms: "500", stand_in_status: "400" } };
  await assert.rejects(listOf(await responses.create({ ...refused, stream: true })), /as ordered/);
  await assert.rejects(responses.stream(refused).finalResponse(), /as ordered/);
  assert.deepEqual(tenant.statuses, [200, 200]);
});

test("a stream that is cancelled pays for the whole answer", async () => {
  const tenant = tenantOf("node-cancelled");
  const pace = { stand_in_tokens: "100", stand_in_tokens_per_s: "50" };
  const stream = await tenant.client().chat.completions.create({ ...hello, stream: true, metadata: pace });
  let chunks = 0;
  for await (const chunk of stream) {
    assert.equal(chunk.choices.length, 1);
    if (++chunks === 10) break;
  }
  const end = Date.now() + 30_000;
  let quota = await tenant.quota();
  while (quota.held > 0 && Date.now() < end) {
    await pause(20);
    quota = await tenant.quota();
  }
  assert.equal(quota.held, 0);
  assert.ok(quota.used > 100 && quota.used < 120, `${quota.used} tokens`);
});

test("over a rate it waits as long as it is told", async () => {
  const hurried = tenantOf("hurried");
  const client = hurried.client({ maxRetries: 2 });
  await client.chat.completions.create(hello);
  await client.chat.completions.create(hello);
  assert.deepEqual(hurried.statuses, [200, 429, 200]);
  await assert.rejects(client.chat.completions.create(hello, { maxRetries: 0 }), (error) => {
    assert.ok(error instanceof OpenAI.RateLimitError);
    assert.deepEqual([error.code, error.error.level, error.error.limit], ["rate_limit_exceeded", "tenant", "rate"]);
    return true;
  });
});

test("a total that is spent is not asked for again", async () => {
  const tenant = tenantOf("node-spent");
  await tenant.spendAll();
  await assert.rejects(tenant.client({ maxRetries: 5 }).chat.completions.create(hello), { code: "insufficient_quota" });
  assert.deepEqual(tenant.statuses, [429]);
});

test("a provider's failure is tried again and costs nothing", async () => {
  const tenant = tenantOf("node-failed");
  const failing = { ...hello, metadata: { stand_in_status: "500" } };
  const failed = tenant.client({ maxRetries: 1 }).chat.completions.create(failing);
  await assert.rejects(failed, OpenAI.InternalServerError);
  assert.deepEqual(tenant.statuses, [502, 502]);
  assert.equal((await tenant.quota()).used, 0);
});

test("embeddings, responses and models", async () => {
  const client = tenantOf("node-others").client();
  const embeddings = await client.embeddings.create({ model: "embedding", input: ["one", "two"] });
  assert.equal(embeddings.data.length, 2);
  const response = await client.responses.create({ model: "large", input: "Hello" });
  assert.match(response.output_text, /^large counts tokens/);
  const events = await listOf(await client.responses.create({ model: "large", input: "Hello", stream: true }));
  assert.equal(events.at(-1).type, "response.completed");
  assert.ok((await listOf(client.models.list())).some((model) => model.id === "large"));
});
