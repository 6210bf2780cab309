// Clusters for the browser: a closed one with an identity provider, and that of `holdfast dev`.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { createHash, randomInt, randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, openSync, readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:net";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as pause } from "node:timers/promises";
import { promisify } from "node:util";
import { startProvider } from "./provider.mjs";

const { HOLDFAST_BIN, PLAN, WORK } = process.env;

/** Long enough for a busy machine. */
export const PATIENCE_MS = 60_000;

/** For commands. Their default deadline of 5 s is too short for a machine that stalls. */
const PATIENT = { HOLDFAST_DEADLINE: `${PATIENCE_MS}ms` };

/** Repeats a check until it throws nothing, and gives its result. */
export async function eventually(check) {
  for (const giveUp = Date.now() + PATIENCE_MS; ; await pause(100)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > giveUp) throw error;
    }
  }
}

const drawn = new Set();

/** A free address, below the ports that the kernel gives to connections. */
export async function freeAddress() {
  const port = randomInt(10_000, 20_000);
  if (drawn.has(port)) return freeAddress();
  drawn.add(port);
  const server = createServer().listen(port, "127.0.0.1");
  const isFree = await once(server, "listening").catch(() => false);
  await new Promise((closed) => server.close(closed));
  return isFree ? `127.0.0.1:${port}` : freeAddress();
}

/** Each process ends when its standard input closes, so none outlives the test. */
function start(options, log, environment = {}) {
  const stdio = ["pipe", "pipe", openSync(log, "a")];
  const child = spawn(HOLDFAST_BIN, [...options, "--stop-with-stdin"], { stdio, env: { ...process.env, ...environment } });
  const ended = once(child, "exit");
  const stop = () => (child.stdin.end(), ended);
  return { child, stop, said: () => readFileSync(log, "utf8") };
}

/**
 * Three nodes and a gateway that need a credential for every call, a stand-in for a model, and the provider.
 * `url` is the gateway's address behind a proxy, and `settings` are further lines of its configuration. `identity` is for the provider.
 * `failingModel` gets an upstream of its own, which always answers with 500.
 */
export async function startClosedCluster({ url, settings = "", identity, gatewayCount = 1, failingModel } = {}) {
  const folder = mkdtempSync(join(WORK, "closed-"));
  const [gateways, upstream, admin] = [[], await freeAddress(), randomUUID()];
  while (gateways.length < gatewayCount) gateways.push(`http://${await freeAddress()}`);
  const [gateway] = gateways;
  const provider = await startProvider(url ?? gateway, identity);
  const members = [];
  for (const id of [1, 2, 3]) members.push({ id, client: await freeAddress(), peer: await freeAddress(), http: await freeAddress() });
  const endpoints = members.map(({ client }) => client);

  const parts = [start(["stand-in", "--listen", upstream], join(folder, "upstream.log"))];
  let upstreams = `upstream = { url = "http://${upstream}", dialect = "both" }`;
  if (failingModel) {
    const failing = await freeAddress();
    parts.push(start(["stand-in", "--listen", failing, "--orders", '{"stand_in_status": 500}'], join(folder, "failing.log")));
    upstreams = `upstreams = [
      { name = "failing", url = "http://${failing}", models = ["${failingModel}"] },
      { name = "healthy", url = "http://${upstream}", other_models = true },
    ]`;
  }
  const configured = (name, command, text, environment) => {
    const file = join(folder, `${name}.toml`);
    writeFileSync(file, `data_dir = "${join(folder, name)}"\n${text}\n${provider.settings}`);
    parts.push(start([...command, "--config", file], join(folder, `${name}.log`), environment));
  };
  const stop = async () => {
    for (const part of parts.toReversed()) await part.stop();
    provider.stop();
  };
  /** Runs a command as the first admin, and gives its JSON. */
  const holdfast = async (...options) => {
    const env = { ...process.env, ...PATIENT, HOLDFAST_TOKEN: admin, HOLDFAST_ENDPOINTS: endpoints.join() };
    return JSON.parse((await promisify(execFile)(HOLDFAST_BIN, ["--json", ...options], { env })).stdout);
  };

  try {
    const listed = members.map(({ id, client, peer, http }) => `{ id = ${id}, client = "${client}", peer = "${peer}", http = "${http}" }`);
    const hash = createHash("sha256").update(admin).digest("hex");
    for (const { id, client, peer, http } of members) {
      const text = `node_id = ${id}
        client.listen = "${client}"
        peer.listen = "${peer}"
        http.listen = "${http}"
        members = [${listed.join()}]
        access = { mode = "closed", admin_hash = "${hash}" }`;
      configured(`node-${id}`, ["serve", "--bootstrap"], text);
    }
    await eventually(() => holdfast("plan", "apply", PLAN));
    const text = `endpoints = ${JSON.stringify(endpoints)}
      access.mode = "closed"
      ledger.token_env = "LEDGER_TOKEN"
      ${upstreams}
      ${settings}`;
    const { secret } = await holdfast("key", "create", "gateway", "--gateway");
    for (const [at, own] of gateways.entries()) {
      const environment = { LEDGER_TOKEN: secret, ...(url && { HOLDFAST_GATEWAY_OIDC_GATEWAY_URL: url }) };
      configured(`gateway-${at}`, ["gateway"], `name = "gateway-${at}"\nlisten = "${new URL(own).host}"\n${text}`, environment);
      await eventually(async () => assert.ok((await fetch(`${own}/readyz`)).ok));
    }
  } catch (error) {
    await stop();
    throw new Error(`the cluster did not start:\n${parts.map((part) => part.said().slice(-1000)).join("\n")}`, { cause: error });
  }
  return { gateway, gateways, holdfast, stop };
}

/** `holdfast dev`, by default with the company's month. `keys` has the secrets by name. */
export async function startDemo(flags = ["--sample", "company", "--days", "35"]) {
  const log = join(mkdtempSync(join(WORK, "demo-")), "dev.log");
  const { child, stop, said } = start(["dev", "--json", "--no-traffic", ...flags], log);
  for await (const line of createInterface(child.stdout)) {
    const ready = JSON.parse(line);
    const keys = Object.fromEntries((ready.keys ?? []).map(({ id, secret }) => [id, secret]));
    const env = { ...process.env, ...PATIENT, HOLDFAST_ENDPOINTS: ready.nodes.map(({ client }) => client).join() };
    const holdfast = async (...options) => JSON.parse((await promisify(execFile)(HOLDFAST_BIN, ["--json", ...options], { env })).stdout);
    return { gateway: `http://${ready.gateway.addr}`, keys, holdfast, stop };
  }
  throw new Error(`holdfast dev did not become ready:\n${said()}`);
}

/** Node.js cannot open a pseudo-terminal. This runs a command with one as its standard output, and copies what it shows. */
const ON_TERMINAL = `
import contextlib, os, subprocess, sys
screen, terminal = os.openpty()
with subprocess.Popen(sys.argv[1:], stdout=terminal), contextlib.suppress(OSError):
    os.close(terminal)
    while shown := os.read(screen, 4096):
        os.write(1, shown)
`;

/** `holdfast up` on a terminal, in an empty home folder, with these environment variables and flags. */
export async function startUp(variables, ...flags) {
  const env = { PATH: process.env.PATH, HOME: mkdtempSync(join(WORK, "up-")), HOLDFAST_LOG_LEVEL: "debug", ...variables };
  for (const port of ["GATEWAY", "CLIENT", "PEER", "HTTP"]) env[`HOLDFAST_${port}_LISTEN`] = await freeAddress();
  const log = join(env.HOME, "up.log");
  const stdio = ["pipe", "pipe", openSync(log, "a")];
  const child = spawn("python3", ["-c", ON_TERMINAL, HOLDFAST_BIN, "up", "--stop-with-stdin", ...flags], { env, stdio });
  const ended = once(child, "exit");
  const stop = () => (child.stdin.end(), ended);
  const said = () => readFileSync(log, "utf8");
  const holdfast = async (...options) =>
    JSON.parse((await promisify(execFile)(HOLDFAST_BIN, ["--json", ...options], { env: { ...env, ...PATIENT } })).stdout);
  const newLink = async () => (await holdfast("console")).link;
  const giveUp = setTimeout(stop, PATIENCE_MS).unref();
  for await (const line of createInterface(child.stdout)) {
    const link = /http\S+\?link=\S+/.exec(line)?.[0];
    if (!link) continue;
    clearTimeout(giveUp);
    return { gateway: new URL(link).origin, link, newLink, holdfast, said, stop };
  }
  throw new Error(`holdfast up printed no link:\n${said().slice(-2000)}`);
}

/** Asks a model for an answer of so many tokens. Nearly all are reasoning, which the stand-in need not write. */
export async function chat(gateway, key, tokens, { model = "large", headers = {}, orders = {} } = {}) {
  const metadata = { stand_in_reasoning_tokens: String(tokens - 10), ...orders };
  const body = JSON.stringify({ model, max_completion_tokens: tokens, metadata, messages: [{ role: "user", content: "Hello" }] });
  const request = { method: "POST", body, headers: { Authorization: `Bearer ${key}`, "Content-Type": "application/json", ...headers } };
  const answer = await fetch(`${gateway}/v1/chat/completions`, request);
  return { status: answer.status, headers: answer.headers, ...(await answer.json()) };
}
