// Whether the ledger answers now, and what has lately happened to its nodes.

import { Problem, call, isUnavailable, poll } from "../app/api.js";
import { beganMs, may, me, now } from "../app/session.js";
import { Feed } from "../parts/live.js";
import { MINUTE_MS } from "../text/times.js";

/** @import { Cluster } from "../../generated/answers.js" */

/**
 * A time in which the ledger, or the way to it, has not answered this page.
 * @typedef {{ of: "ledger" | "gateway", fromMs: number, untilMs: number, checks: number }} Silence
 */

/** The three add up to less than 10 seconds, so an outage shows within that time. An election takes less than the deadline. */
const PULSE_PAUSE_MS = 3000;
const LEDGER_DEADLINE_MS = 4000;
const GATEWAY_DEADLINE_MS = 2000;

/** As long as the nodes remember an election. */
export const RECENT_MS = 10 * MINUTE_MS;
/** Nodes that start within this time have started together. */
const SAME_START_MS = 10_000;

/** @type {Silence | undefined} The latest that more than one check has met. It outlives its view. */
export let lastOutage;

/** One balance that the person may see. The read needs a quorum, and no search. */
function cheapQuery() {
  if (may("getCluster")) return { most: 1 };
  const tenant = me.leads.tenants.at(0) ?? me.tenant;
  return tenant ? { tenant, most: 1 } : { label: me.leads.groups.slice(0, 1).map(({ label, value }) => `${label}=${value}`), most: 1 };
}

/** @returns {Promise<Silence["of"] | undefined>} */
async function findSilentPart() {
  try {
    await poll("quota", cheapQuery(), LEDGER_DEADLINE_MS);
    return undefined;
  } catch (error) {
    if (!isUnavailable(error) || (error instanceof Problem && error.status === 429)) throw error;
  }
  // The gateway answers this without the ledger.
  return call("GET", "config", undefined, {}, AbortSignal.timeout(GATEWAY_DEADLINE_MS)).then(
    () => "ledger",
    () => "gateway",
  );
}

/**
 * `silence` lasts now. `ended` is the latest one before.
 * @returns {Feed<{ silence?: Silence, ended?: Silence }>}
 */
export function pulseFeed() {
  /** @type {{ silence?: Silence, ended?: Silence }} */
  let pulse = {};
  const read = async () => {
    const askedMs = now();
    const of = await findSilentPart();
    const before = pulse.silence;
    if (of) {
      const { fromMs, checks } = before?.of === of ? before : { fromMs: askedMs, checks: 0 };
      pulse = { ended: pulse.ended, silence: { of, fromMs, untilMs: now(), checks: checks + 1 } };
    } else if (before) {
      pulse = { ended: { ...before, untilMs: now() } };
    }
    // A single check also fails if the computer sleeps meanwhile.
    if (pulse.silence?.of === "ledger" && pulse.silence.checks > 1) lastOutage = pulse.silence;
    return pulse;
  };
  return new Feed(read, () => PULSE_PAUSE_MS);
}

/** @returns {Feed<Cluster>} */
export const clusterFeed = () => new Feed(() => poll("cluster", {}));

/** @param {Cluster} cluster */
export function findNodeProblems({ members }) {
  return members.flatMap(({ id, reachable, last_audit }) => {
    const problem = !reachable ? "does not answer" : last_audit?.ok === false && "failed its last audit";
    return problem ? [`Node ${id} ${problem}`] : [];
  });
}

/**
 * The nodes that have lately started into a cluster that ran before, the latest first.
 * @param {Cluster} cluster
 */
export function findRestarts(cluster) {
  const starts = cluster.members.flatMap(({ id, started_at: at }) => (at ? [{ id, at, atMs: Date.parse(at) }] : []));
  // A single node has no others to compare with, but its usage record.
  const isAlone = cluster.members.length === 1 && me.plan !== null;
  const firstMs = isAlone ? beganMs : Math.min(...starts.map(({ atMs }) => atMs));
  const recent = starts.filter(({ atMs }) => atMs > firstMs + SAME_START_MS && atMs > Date.parse(cluster.now) - RECENT_MS);
  return recent.sort((one, other) => other.atMs - one.atMs);
}
