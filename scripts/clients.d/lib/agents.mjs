// What the tests of coding agents share: an empty home, a provider that keeps its own bill, and the end of a budget.
import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:http";
import { networkInterfaces, tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { json, text } from "node:stream/consumers";
import { after } from "node:test";

assert.deepEqual(Object.keys(networkInterfaces()), ["lo"], "agents are run only in a network namespace with nothing but loopback");

const { UPSTREAM = "", HOLDFAST_BIN = "" } = process.env;
// The prices of the agents' models in the sample plan, in millionths of a USD for a token.
const [INPUT_MICROS, OUTPUT_MICROS] = [5, 25];
const [PROMPT_TOKENS, ANSWER_TOKENS] = [1_000, 4_000];
// Enough for an agent's prompt and a short answer, but not for the longest answer that it asks for.
const LAST_MICROS = 160_000;
const TURNS_MAX = 4;

/**
 * @typedef {{ max_tokens?: number, max_output_tokens?: number }} Body
 * @typedef {{ input_tokens: number, output_tokens: number }} Usage
 * @typedef {{ requests: { body: Body, usage: Usage }[], micros: number, promptTokens: number, refuse?: (response: import("node:http").ServerResponse) => boolean, pause?: () => Promise<void> }} Provider
 * @typedef {{ status: number, text: string, session: string, retries: number }} Turn
 */

/** @param {string[]} words */
export const holdfast = (...words) => execFileSync(HOLDFAST_BIN, words, { encoding: "utf8" });
export const key = holdfast("key", "create", "agent", "--tenant", "agents", "--user", "grace").trim();
// Outside of the repository, since agents read files in the folders above their own.
export const home = mkdtempSync(join(tmpdir(), "holdfast-agent-"));
after(() => rmSync(home, { recursive: true }));
/** @type {import("node:http").Server | undefined} */
let earlier;
after(() => earlier?.close().closeAllConnections());

/**
 * Runs an agent at home, with only these variables. Returns its exit status and the JSON lines that it has printed.
 * @param {string} program
 * @param {string[]} words
 * @param {Record<string, string>} variables
 */
export async function run(program, words, variables) {
  const env = { HOME: home, PATH: "/usr/bin:/bin", ...variables };
  const child = spawn(program, words, { cwd: home, env, stdio: ["ignore", "pipe", "pipe"], timeout: 120_000 });
  const [stdout, stderr, [status]] = await Promise.all([text(child.stdout), text(child.stderr), once(child, "exit")]);
  const events = stdout.split("\n").filter(Boolean).map((line) => JSON.parse(line));
  return { status, events, output: stderr + stdout.slice(-2_000) };
}

/**
 * Starts the provider. `eventsOf(body, usage)` gives the events of an answer. `promptTokens` counts for the next request only.
 * `refuse` may answer first, and says whether it has. An answer waits for `pause`.
 * @param {(body: Body, usage: Usage) => { type: string }[]} eventsOf
 */
export async function startProvider(eventsOf) {
  /** @type {Provider} */
  const provider = { requests: [], micros: 0, promptTokens: PROMPT_TOKENS };
  const server = createServer(async (request, response) => {
    const body = /** @type {Body} */ (await json(request));
    if (provider.refuse?.(response)) return;
    const limit = body.max_tokens ?? body.max_output_tokens ?? Infinity;
    const usage = { input_tokens: provider.promptTokens, output_tokens: Math.min(limit, ANSWER_TOKENS) };
    provider.requests.push({ body, usage });
    provider.micros += usage.input_tokens * INPUT_MICROS + usage.output_tokens * OUTPUT_MICROS;
    provider.promptTokens = PROMPT_TOKENS;
    await provider.pause?.();
    response.writeHead(200, { "content-type": "text/event-stream" });
    response.end(eventsOf(body, usage).map((event) => `event: ${event.type}\ndata: ${JSON.stringify(event)}\n\n`).join(""));
  });
  earlier?.close().closeAllConnections();
  earlier = server;
  await once(server.listen(Number(new URL(UPSTREAM).port), "127.0.0.1"), "listening");
  return provider;
}

/**
 * Makes a forward-only key for a person in a new team. The person has used 92 of their 100 USD. Returns the key and the time of the reset.
 * @param {string} team
 */
export function createNearlySpentKey(team) {
  holdfast("tenant", "label", team, "department=research");
  const secret = holdfast("key", "create", team, "--tenant", team, "--user", "ada", "--forward-only").trim();
  holdfast("limit", "set", "person-month", "100 USD", "--tenant", team, "--user", "ada");
  holdfast("adjust", "person-month", "--tenant", team, "--user", "ada", "--charge", "92 USD", "--reason", "a test");
  const now = new Date();
  return { secret, resetAt: new Date(Date.UTC(now.getUTCFullYear(), now.getUTCMonth() + 1)) };
}

/**
 * What the run has used, in millionths, once nothing is held.
 * @param {string} session
 */
export function usedBy(session) {
  for (const until = Date.now() + 60_000; Date.now() < until; ) {
    /** @type {{ limits: { id: string, held: number, used: number }[] }} */
    const quota = JSON.parse(holdfast("quota", "agents", "--label", `run=${session}`, "--json"));
    const line = quota.limits.find(({ id }) => id === "run-cap");
    if (line?.held === 0) return line.used;
  }
  return assert.fail("the run's last request is never settled");
}

/**
 * The only session so far uses up its run's budget, stops, and goes on after the raise that it shows. `turn` gives `status` and `text`.
 * @param {Provider} provider
 * @param {string} session
 * @param {(session?: string) => Promise<Turn>} turn
 */
export async function assertEndAndRaise(provider, session, turn) {
  assert.equal(usedBy(session), provider.micros, "the run has paid what the provider bills");
  const cap = provider.micros + LAST_MICROS;
  holdfast("limit", "set", "run-cap", `${(cap / 1e6).toFixed(6)} USD`, "--tenant", "agents");
  const before = provider.requests.length;
  let [last, answered] = [await turn(session), 0];
  for (; last.status === 0; last = await turn(session)) assert.ok(++answered <= TURNS_MAX, "the run is never stopped");

  assert.ok(answered > 0, `the end of the budget is stranded: ${last.text}`);
  assert.ok(provider.requests[before].usage.output_tokens < ANSWER_TOKENS, "the answer was shortened");
  assert.equal(provider.requests.length, before + answered, "the refused request does not reach the provider");
  assert.ok(usedBy(session) <= cap);
  assert.equal(last.retries, 0, "it stops at once");
  const raise = `holdfast limit set run-cap AMOUNT --tenant agents --label run=${session}`;
  assert.ok(last.text.includes(`\`${raise}\``) && last.text.includes("USD are left"), last.text);

  const env = { ...process.env, PATH: `${dirname(HOLDFAST_BIN)}:${process.env.PATH}` };
  execFileSync("sh", ["-c", raise.replace("AMOUNT", "'20 USD'")], { env });
  const resumed = await turn(session);
  assert.deepEqual([resumed.status, resumed.session], [0, session], resumed.text);
  assert.equal(usedBy(session), provider.micros);

  const paid = provider.micros;
  const other = await turn();
  assert.equal(other.status, 0, other.text);
  assert.deepEqual([usedBy(session), usedBy(other.session)], [paid, provider.micros - paid], "another session is another run");
}
