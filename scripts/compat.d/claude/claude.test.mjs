// Claude Code gets the gateway's address and a key. Nothing tells it of runs: it names its session in a header by itself.
import assert from "node:assert/strict";
import { execFileSync, spawnSync } from "node:child_process";
import { mkdtempSync, readdirSync, rmSync } from "node:fs";
import { networkInterfaces, tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { after, test } from "node:test";
import { fileURLToPath } from "node:url";

assert.deepEqual(Object.keys(networkInterfaces()), ["lo"], "Claude Code is run only in a network namespace with nothing but loopback");

const { GATEWAY, UPSTREAM, HOLDFAST_BIN } = process.env;
// npm has installed the program in a package for this platform.
const PACKAGES = fileURLToPath(new URL("node_modules/@anthropic-ai", import.meta.url));
const CLAUDE = join(PACKAGES, readdirSync(PACKAGES).find((name) => name.startsWith("claude-code-linux-")), "claude");
// It does not even try to send telemetry or to look for updates.
const SETTINGS = JSON.stringify({ env: { CLAUDE_CODE_DISABLE_NONESSENTIAL_TRAFFIC: "1" } });
// A request holds more than 3 USD for its longest answer, and then uses about 0.50 USD. So this is enough for a few.
const CAP_USD = 4;
const TURNS_MAX = 8;

const holdfast = (...words) => execFileSync(HOLDFAST_BIN, words, { encoding: "utf8" });
const key = holdfast("key", "create", "claude", "--tenant", "agents", "--user", "grace").trim();
// Outside of the repository, since Claude Code reads files in the folders above its own.
const home = mkdtempSync(join(tmpdir(), "holdfast-claude-"));
after(() => rmSync(home, { recursive: true }));

/** One turn, in a new session or in this one. Returns the exit status, the result, and how often a request was repeated. */
function turn(session) {
  const options = ["--settings", SETTINGS, "--output-format", "stream-json", "--verbose", ...(session ? ["--resume", session] : [])];
  const { status, stdout, stderr } = spawnSync(CLAUDE, [...options, "--print", "Go on."], {
    cwd: home,
    env: { HOME: home, PATH: "/usr/bin:/bin", ANTHROPIC_BASE_URL: GATEWAY, ANTHROPIC_AUTH_TOKEN: key },
    stdio: ["ignore", "pipe", "pipe"],
    encoding: "utf8",
    maxBuffer: 1 << 26,
    timeout: 120_000,
  });
  const events = stdout.split("\n").filter(Boolean).map((line) => JSON.parse(line));
  const result = events.find((event) => event.type === "result");
  assert.ok(result, `Claude Code gave no result: ${stderr}${stdout.slice(-2_000)}`);
  // Only those after a refusal: on a busy machine, the ledger may be too slow for a request.
  const retries = events.filter((event) => event.subtype === "api_retry" && event.error_status === 429).length;
  return { status, retries, text: result.result, session: result.session_id };
}

function assertAnswered({ status, text }) {
  assert.equal(status, 0, text);
  assert.match(text, /counts tokens/);
}

const forwarded = async () => (await (await fetch(`${UPSTREAM}/stand-in/requests`)).json()).by_path["/v1/messages"];

/** What the run has used, in USD, once nothing is held. */
function usedBy(session) {
  for (const until = Date.now() + 60_000; Date.now() < until; ) {
    const quota = JSON.parse(holdfast("quota", "agents", "--label", `run=${session}`, "--json"));
    const line = quota.limits.find(({ id }) => id === "run-cap");
    if (line.held === 0) return line.used / 1e6;
  }
  return assert.fail("the run's last request is never settled");
}

test("a session stops at the cap of its run, and goes on after the raise that the refusal names", async (t) => {
  holdfast("limit", "set", "run-cap", `${CAP_USD} USD`, "--tenant", "agents");
  let last = turn();
  assertAnswered(last);
  const { session } = last;
  let answered = 0;
  for (; last.status === 0; last = turn(session)) assert.ok(++answered <= TURNS_MAX, "the run is never stopped");

  t.diagnostic(`after ${answered} answers: ${last.text}`);
  const raise = `holdfast limit set run-cap AMOUNT --tenant agents --label run=${session}`;
  assert.ok(last.text.includes(`\`${raise}\``), last.text);
  assert.equal(last.retries, 0, "it stops at once");
  assert.equal(await forwarded(), answered, "the refused request does not reach the provider");
  const used = usedBy(session);
  assert.ok(used >= answered * 0.5 && used <= CAP_USD, `${used} USD for ${answered} answers`);

  const other = turn();
  assertAnswered(other);
  assert.notEqual(other.session, session);
  assert.equal(usedBy(session), used);

  const env = { ...process.env, PATH: `${dirname(HOLDFAST_BIN)}:${process.env.PATH}` };
  execFileSync("sh", ["-c", raise.replace("AMOUNT", "'20 USD'")], { env });
  const resumed = turn(session);
  assertAnswered(resumed);
  assert.equal(resumed.session, session);
  assert.ok(usedBy(session) >= used + 0.5, "it is still the same run");
});
