// Claude Code gets the gateway's address and a key. Nothing tells it of runs: it names its session in a header by itself.
import assert from "node:assert/strict";
import { spawnSync } from "node:child_process";
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";

import { assertEndAndRaise, createNearlySpentKey, holdfast, home, key, run, startProvider } from "./agents.mjs";

// npm has installed the program in a package for this platform.
const PACKAGES = fileURLToPath(new URL("node_modules/@anthropic-ai", import.meta.url));
const CLAUDE = join(PACKAGES, readdirSync(PACKAGES).find((name) => name.startsWith("claude-code-linux-")), "claude");
// It does not even try to send telemetry or to look for updates.
const SETTINGS = JSON.stringify({ env: { CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC: "1" } });
const NOTE = join(home, "note.txt");
const SUMMARY = "The note was read, and it was about a kingfisher.";
// The test runs in scripts/clients.d.
const GUIDE = "../../docs/guides/capacity.md";
const CLIENTS_GUIDE = "../../docs/guides/clients.md";
const SESSIONS = 4;

// The quota is for a model that only the last test uses. By then, the gateway has long known it.
const [quota] = readFileSync(GUIDE, "utf8").match(/^ {2}anthropic-tokens:.*\n(?: {4}.*\n)*/m);
const plan = join(home, "plan.yaml");
writeFileSync(plan, holdfast("plan", "get").replace(/^limits:\n/m, (line) => line + quota));
holdfast("plan", "apply", plan);

/** The model reads the note if it is told to, repeats what a tool returns, and summarizes if it is asked to. */
function answer({ model, messages }, usage) {
  const last = JSON.stringify(messages.findLast(({ role }) => role === "user").content);
  const isSummary = last.includes("<summary>");
  const isCall = !isSummary && last.includes("Read the note.");
  const text = isSummary ? `<summary>${SUMMARY}</summary>` : last.includes('"tool_result"') ? last : "Done.";
  const [block, delta] = isCall
    ? [{ type: "tool_use", id: "toolu_1", name: "Read", input: {} }, { type: "input_json_delta", partial_json: JSON.stringify({ file_path: NOTE }) }]
    : [{ type: "text", text: "" }, { type: "text_delta", text }];
  const id = `msg_${crypto.randomUUID()}`;
  return [
    { type: "message_start", message: { id, type: "message", role: "assistant", model, content: [], usage: { ...usage, output_tokens: 1 } } },
    { type: "content_block_start", index: 0, content_block: block },
    { type: "content_block_delta", index: 0, delta },
    { type: "content_block_stop", index: 0 },
    { type: "message_delta", delta: { stop_reason: isCall ? "tool_use" : "end_turn" }, usage },
    { type: "message_stop" },
  ];
}

/** One turn, in a new session or in this one. Returns the exit status, the result, and how often a request was repeated. */
async function turn(session, prompt = "Go on.", gateway = process.env.GATEWAY, more = {}) {
  const options = ["--settings", SETTINGS, "--output-format", "stream-json", "--verbose", ...(session ? ["--resume", session] : [])];
  const variables = { ANTHROPIC_BASE_URL: gateway, ANTHROPIC_AUTH_TOKEN: key, ...more };
  const { status, events, output } = await run(CLAUDE, [...options, "--print", prompt], variables);
  const result = events.find((event) => event.type === "result");
  assert.ok(result, `Claude Code gave no result: ${output}`);
  // Only those after a refusal: on a busy machine, the ledger may be too slow for a request.
  const retries = events.filter((event) => event.subtype === "api_retry" && event.error_status === 429).length;
  return { status, retries, text: result.result, session: result.session_id };
}

test("a session uses a tool, compacts, spends the end of its budget, and goes on after a raise", async () => {
  const provider = await startProvider(answer);
  writeFileSync(NOTE, "kingfisher");
  const { status, text, session } = await turn(undefined, "Read the note.");
  assert.equal(status, 0, text);
  assert.match(text, /kingfisher/);

  assert.equal((await turn(session, "/compact")).status, 0);
  const compacted = provider.requests.length;
  await assertEndAndRaise(provider, session, turn);
  assert.ok(JSON.stringify(provider.requests[compacted].body.messages).includes(SUMMARY));
});

const lacksJq = spawnSync("jq", ["--version"]).status !== 0 && "jq is missing";
test("the guide's status line shows the fullest budget, and nothing after an error", { skip: lacksJq }, () => {
  const guide = readFileSync(CLIENTS_GUIDE, "utf8");
  const [, script] = guide.match(/budget\.sh`:\n\n```sh\n(.*?)```/s);
  const { command } = JSON.parse(guide.match(/^\{ "statusLine".*/m)[0]).statusLine;
  mkdirSync(join(home, ".claude"), { recursive: true });
  writeFileSync(join(home, ".claude", "budget.sh"), script);
  const show = (token, gateway = process.env.GATEWAY) => {
    const env = { HOME: home, PATH: process.env.PATH, ANTHROPIC_BASE_URL: gateway, ANTHROPIC_AUTH_TOKEN: token };
    const { stdout, stderr } = spawnSync("sh", ["-c", command], { env, input: "{}", encoding: "utf8" });
    return stdout + stderr;
  };

  const { secret, resetAt } = createNearlySpentKey("status");
  const reset = `resets ${resetAt.toISOString().slice(0, 10)} 00:00 UTC\n`;
  assert.equal(show(secret), `person-month: 8 of 100 USD left, ${reset}`);
  holdfast("adjust", "team-month", "--tenant", "status", "--charge", "2970.50 USD", "--reason", "a test");
  assert.equal(show(secret), `team-month: 29.5 of 3000 USD left, ${reset}`);
  holdfast("route", "freeze", "*", "--tenant", "status", "--reason", "a test");
  assert.match(show(secret), /^refused: .*fr(ozen|eeze)/);
  assert.equal(show("hf_wrong"), "");
  assert.equal(show(secret, "http://127.0.0.1:1"), "");
});

test("a spent budget says when it resets", async () => {
  const { secret, resetAt } = createNearlySpentKey("spent");
  holdfast("adjust", "person-month", "--tenant", "spent", "--user", "ada", "--charge", "8 USD", "--reason", "a test");
  const { text } = await turn(undefined, "Say hi.", process.env.GATEWAY, { ANTHROPIC_AUTH_TOKEN: secret });
  assert.ok(text.includes(`the budget resets on ${resetAt.toISOString().slice(0, 10)} at 00:00 UTC`), text);
});

test("the mock provider ends its answer early", async () => {
  const { status, text } = await turn(undefined, "Say hi.", process.env.MOCK_GATEWAY);
  assert.equal(status, 0, text);
  assert.match(text, / 19 20$/);
});

test("a turn outlasts four rate limits of the provider", async () => {
  const provider = await startProvider(answer);
  let left = 4;
  const limited = JSON.stringify({ type: "error", error: { type: "rate_limit_error", message: "Slow down." } });
  provider.refuse = (response) => left-- > 0 && !!response.writeHead(429, { "retry-after": "0" }).end(limited);
  const { status, text } = await turn();
  assert.deepEqual([status, text, provider.requests.length], [0, "Done.", 1]);
});

test("sessions run at once under the guide's quota for Anthropic, and none holds its maximum there", async () => {
  // The first test has left too little for a whole maximum.
  holdfast("limit", "set", "run-cap", "20 USD", "--tenant", "agents");
  // The provider answers when it has a request of each session. If a session ends before that, it has failed.
  const provider = await startProvider(answer);
  let open;
  let release;
  const released = new Promise((resolve) => (release = resolve));
  provider.pause = () => {
    if (provider.requests.length === SESSIONS) {
      open = JSON.parse(holdfast("reservations", "--json")).reservations;
      release();
    }
    return released;
  };
  const model = { ANTHROPIC_MODEL: "claude-sonnet-4-6", CLAUDE_CODE_MAX_OUTPUT_TOKENS: "128000" };
  const start = () => turn(undefined, "Say hi.", process.env.GATEWAY, model).finally(release);
  const turns = await Promise.all(Array.from({ length: SESSIONS }, start));

  for (const { status, text, retries } of turns) assert.deepEqual([status, text, retries], [0, "Done.", 0]);
  assert.ok(open, "the sessions did not run at once");
  const holds = open.flatMap(({ legs }) => legs).filter(({ limit }) => limit === "anthropic-tokens");
  assert.equal(holds.length, SESSIONS);
  const maximum = provider.requests[0].body.max_tokens;
  for (const { amount } of holds) assert.ok(amount < maximum, `${amount} tokens are held for a maximum of ${maximum}`);
});
