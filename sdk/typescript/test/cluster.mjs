// A cluster of this test's own: `holdfast dev`, from the program that HOLDFAST_BIN names.
import { execFileSync, spawn } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";

const program = process.env.HOLDFAST_BIN;

/** Starts a cluster with this plan. Skips the test, and returns undefined, if the program is missing. */
export async function cluster(t, plan) {
  if (!program) return t.skip("HOLDFAST_BIN does not name the holdfast program");
  const folder = mkdtempSync(join(tmpdir(), "holdfast-node-"));
  writeFileSync(join(folder, "plan.yaml"), plan);
  const options = ["dev", "--json", "--no-traffic", "--stop-with-stdin", "--plan", join(folder, "plan.yaml")];
  // It stops when its standard input closes, so it always ends with this process.
  const dev = spawn(program, [...options, "--data", join(folder, "data")], { stdio: ["pipe", "pipe", "inherit"] });
  const ended = new Promise((resume) => dev.once("exit", resume));
  t.after(async () => {
    dev.stdin.end();
    await ended;
    rmSync(folder, { recursive: true });
  });
  const lines = createInterface({ input: dev.stdout })[Symbol.asyncIterator]();
  const { value, done } = await lines.next();
  if (done) throw new Error("holdfast dev did not become ready; its reason stands above");
  const ready = JSON.parse(value);
  const url = `http://${ready.gateway.addr}`;

  const endpoints = ready.nodes.map(({ client }) => client).join();
  const killLeader = () => {
    const status = execFileSync(program, ["status", "--json", "--endpoints", endpoints], { encoding: "utf8" });
    const leader = JSON.parse(status).members.find(({ role }) => role === "leader");
    process.kill(ready.nodes.find(({ id }) => id === leader.id).pid, "SIGKILL");
  };
  /** The balance of each limit of a tenant. */
  const balances = async (tenant) => {
    const { limits } = await (await fetch(`${url}/api/quota/${tenant}`)).json();
    return Object.fromEntries(limits.map(({ id, used, held }) => [id, { used, held }]));
  };
  return { url, killLeader, balances };
}
