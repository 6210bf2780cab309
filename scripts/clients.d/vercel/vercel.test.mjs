import assert from "node:assert/strict";
import { test } from "node:test";
import { createAnthropic } from "@ai-sdk/anthropic";
import { createOpenAI } from "@ai-sdk/openai";
import { APICallError, embedMany, generateObject, generateText, stepCountIs, streamText, tool } from "ai";
import { z } from "zod";
import { tenantOf } from "./tenants.mjs";

const { GATEWAY, ECHO_GATEWAY } = process.env;
const hello = { prompt: "Hello", maxOutputTokens: 20 };
const settings = (tenant, gateway) => ({ baseURL: `${gateway}/v1`, apiKey: tenant.key, fetch: tenant.counting });
const providers = {
  // By default, the SDK uses OpenAI's Responses API.
  responses: (...where) => createOpenAI(settings(...where))("large"),
  chat: (...where) => createOpenAI(settings(...where)).chat("large"),
  anthropic: (...where) => createAnthropic(settings(...where))("large"),
};

for (const [name, model] of Object.entries(providers)) {
  test(`${name}: a text and a stream are charged with their usage`, async () => {
    const tenant = tenantOf(`vercel-${name}`);
    const whole = await generateText({ model: model(tenant, GATEWAY), ...hello });
    assert.match(whole.text, /^large counts tokens/);
    const stream = streamText({ model: model(tenant, GATEWAY), ...hello });
    assert.equal(await stream.text, whole.text);
    const { used, held } = await tenant.quota();
    assert.deepEqual({ used, held }, { used: whole.usage.totalTokens + (await stream.usage).totalTokens, held: 0 });
  });

  test(`${name}: a refusal says which limit`, async () => {
    const tenant = tenantOf(`vercel-${name}-spent`);
    await tenant.spendAll();
    await assert.rejects(generateText({ model: model(tenant, GATEWAY), ...hello, maxRetries: 0 }), (error) => {
      assert.ok(APICallError.isInstance(error));
      assert.equal(error.statusCode, 429);
      assert.match(error.message, /total/);
      return true;
    });
  });

  // The provider of echo.py has no Responses API.
  if (name === "responses") continue;

  test(`${name}: an object and a call of a tool`, async () => {
    const tenant = tenantOf(`vercel-${name}-object`);
    const prompt = '{"a": 1, "b": 2}';
    const schema = z.object({ a: z.number(), b: z.number() });
    const { object } = await generateObject({ model: model(tenant, ECHO_GATEWAY), schema, prompt });
    assert.deepEqual(object, { a: 1, b: 2 });
    const add = tool({ description: "Adds two numbers", inputSchema: schema, execute: ({ a, b }) => `${a + b}` });
    const last = await generateText({ model: model(tenant, ECHO_GATEWAY), tools: { add }, prompt, stopWhen: stepCountIs(2) });
    assert.equal(last.text, "3");
    assert.equal((await tenant.quota()).used, 3 * 15);
  });
}

test("over a rate it waits as long as it is told", async () => {
  const hurried = tenantOf("hurried");
  const model = providers.chat(hurried, GATEWAY);
  await generateText({ model, ...hello });
  await generateText({ model, ...hello });
  assert.deepEqual(hurried.statuses, [200, 429, 200]);
});

test("embeddings", async () => {
  const tenant = tenantOf("vercel-embeddings");
  const model = createOpenAI(settings(tenant, GATEWAY)).embedding("embedding");
  const { embeddings, usage } = await embedMany({ model, values: ["one", "two"] });
  assert.equal(embeddings.length, 2);
  assert.equal((await tenant.quota()).used, usage.tokens);
});
