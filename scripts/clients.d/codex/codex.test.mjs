// Codex gets the gateway's address and a key. Nothing tells it of runs: it names its session in a header by itself.
import assert from "node:assert/strict";
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { assertEndAndRaise, createNearlySpentKey, holdfast, home, key, run, startProvider } from "./agents.mjs";

const { GATEWAY, HASTY_GATEWAY } = process.env;
const CODEX = fileURLToPath(new URL("node_modules/@openai/codex/bin/codex.js", import.meta.url));
// More than the context of its model, so that it compacts before the next turn.
const FULL_CONTEXT_TOKENS = 990_000;
const QUIET = "[analytics]\nenabled = false\n[feedback]\nenabled = false\n";
const OWN_PROVIDER = `model_provider = "holdfast"
[model_providers.holdfast]
name = "Holdfast"
base_url = "${GATEWAY}/v1"
env_key = "CODEX_API_KEY"
`;

function configure(text) {
  mkdirSync(join(home, ".codex"), { recursive: true });
  writeFileSync(join(home, ".codex", "config.toml"), text + QUIET);
}

/** The model computes with a tool if it is told to, repeats what a tool returns, and compacts if it is asked to. */
function itemAfter(input) {
  const last = input.findLast(({ type }) => type !== "configuration_update");
  const mark = crypto.randomUUID();
  if (last.type === "compaction_trigger") return { type: "compaction", id: `cmp_${mark}`, encrypted_content: "gAAAAA" };
  if (JSON.stringify(last).includes("Compute it.")) {
    return { type: "custom_tool_call", id: `ctc_${mark}`, call_id: `call_${mark}`, namespace: "functions", name: "exec", input: "text(1234 * 5678)" };
  }
  const text = JSON.stringify(last.output ?? "Done.");
  return { type: "message", id: `msg_${mark}`, role: "assistant", content: [{ type: "output_text", text }] };
}

function answer({ model, input }, usage) {
  const id = `resp_${crypto.randomUUID()}`;
  const output = [{ type: "reasoning", id: `rs_${crypto.randomUUID()}`, summary: [], encrypted_content: "gAAAAA" }, itemAfter(input)];
  const total = { ...usage, total_tokens: usage.input_tokens + usage.output_tokens };
  return [
    { type: "response.created", response: { id, model, status: "in_progress" } },
    ...output.map((item, output_index) => ({ type: "response.output_item.done", output_index, item })),
    { type: "response.completed", response: { id, model, status: "completed", output, usage: total } },
  ];
}

/** One turn, in a new session or in this one. Returns the exit status, the last text, and how often a request was repeated. */
async function turn(session, prompt = "Go on.", secret = key) {
  const words = [CODEX, "exec", "--skip-git-repo-check", "--json", ...(session ? ["resume", session] : []), prompt];
  const { status, events, output } = await run(process.execPath, words, { CODEX_API_KEY: secret });
  const text = events.find(({ type }) => type === "turn.failed")?.error.message ?? events.findLast(({ item }) => item?.text)?.item.text;
  assert.ok(text, `Codex gave no result: ${output}`);
  // Not those after a 503: on a busy machine, the ledger may be too slow for a request.
  const retries = events.filter(({ message }) => message?.startsWith("Reconnecting") && !message.includes("503")).length;
  return { status, retries, text, session: events.find(({ type }) => type === "thread.started").thread_id };
}

test("a session uses a tool, compacts, spends the end of its budget, and goes on after a raise", async () => {
  const provider = await startProvider(answer);
  configure(`openai_base_url = "${GATEWAY}/v1"\n`);
  const { status, retries, text, session } = await turn(undefined, "Compute it.");
  assert.deepEqual([status, retries], [0, 0], text);
  assert.match(text, /7006652/);

  provider.promptTokens = FULL_CONTEXT_TOKENS;
  assert.equal((await turn(session)).status, 0);
  assert.equal((await turn(session)).status, 0);
  const { model, input } = provider.requests.at(-1).body;
  assert.equal(model, "large");
  assert.match(input.find(({ type }) => type === "compaction").id, /^cmp_[-0-9a-f]{36}$/, "the provider gets its own id back");
  await assertEndAndRaise(provider, session, turn);

  configure(OWN_PROVIDER);
  const own = await turn(undefined, "Compute it.");
  assert.match(own.text, /7006652/);
});

test("a turn waits as long as a failed stream says", async () => {
  const provider = await startProvider(answer);
  configure(OWN_PROVIDER);
  const failed = { type: "response.failed", response: { error: { code: "rate_limit_exceeded", message: "Please try again in 4s." } } };
  let [until, refused] = [0, 0];
  provider.refuse = (response) => {
    until ||= Date.now() + 4_000;
    if (Date.now() >= until) return false;
    refused += 1;
    return !!response.writeHead(200, { "content-type": "text/event-stream" }).end(`event: response.failed\ndata: ${JSON.stringify(failed)}\n\n`);
  };
  const { status, text } = await turn();
  assert.deepEqual([status, refused, provider.requests.length], [0, 1, 1], text);
});

test("Codex learns how full the budget is, and a refusal says when it resets", async () => {
  await startProvider(answer);
  configure(OWN_PROVIDER);
  const { secret, resetAt } = createNearlySpentKey("warned");
  const { status, text, session } = await turn(undefined, "Say hi.", secret);
  assert.equal(status, 0, text);

  // Only the interactive Codex shows a warning, but the session's file has what it has read from the headers.
  const sessions = join(home, ".codex", "sessions");
  const file = readdirSync(sessions, { recursive: true }).find((name) => name.endsWith(`${session}.jsonl`));
  const records = readFileSync(join(sessions, file), "utf8").trim().split("\n").map((line) => JSON.parse(line));
  const { primary } = records.findLast(({ payload }) => payload?.rate_limits).payload.rate_limits;
  const days = new Date(resetAt - 1).getUTCDate();
  assert.deepEqual([primary.used_percent, primary.window_minutes, primary.resets_at], [92, days * 1_440, resetAt / 1_000]);

  holdfast("adjust", "person-month", "--tenant", "warned", "--user", "ada", "--charge", "8 USD", "--reason", "a test");
  const refused = await turn(session, "Go on.", secret);
  assert.ok(refused.text.includes(`the budget resets on ${resetAt.toISOString().slice(0, 10)} at 00:00 UTC`), refused.text);
});

// This test is the last one, since its limit stays in the plan.
test("a turn that is refused after it has waited with keep-alives shows the reason", async (context) => {
  const provider = await startProvider(answer);
  const plan = join(home, "plan.yaml");
  const limit = "  one-at-once: { scope: tenant, unit: slots, concurrency: 1, wait_max: 1s }\n";
  writeFileSync(plan, holdfast("plan", "get").replace("\nlimits:\n", `\nlimits:\n${limit}`));
  holdfast("plan", "apply", plan);

  // Another request keeps the only slot until the test ends.
  const leave = new AbortController();
  context.after(() => leave.abort());
  const arrived = new Promise((resolve) => {
    provider.pause = () => new Promise(() => resolve());
  });
  const body = JSON.stringify({ model: "large", input: [{ role: "user", content: "Hello" }] });
  const headers = { Authorization: `Bearer ${key}`, "Content-Type": "application/json" };
  const other = fetch(`${HASTY_GATEWAY}/v1/responses`, { method: "POST", headers, body, signal: leave.signal });
  await Promise.race([arrived, other.then(async (early) => assert.fail(await early.text()))]);

  configure(`model = "large"\nweb_search = "disabled"\n${OWN_PROVIDER.replace(GATEWAY, HASTY_GATEWAY)}stream_max_retries = 1\n`);
  const { status, retries, text } = await turn();
  // Only the event of a stream has the last sentence.
  assert.match(text, /the limit one-at-once .* Please try again in \d+s/);
  assert.deepEqual([status, retries, provider.requests.length], [1, 1, 1], text);
});
