// The overview's sentence of status: the worst that the viewer may know of. It is green only while all its sources are current.

import { addressOf } from "../app/address.js";
import { may, me, now } from "../app/session.js";
import { h, patch } from "../parts/dom.js";
import { icon } from "../parts/icons.js";
import { follow } from "../parts/live.js";
import { counted } from "../text/amounts.js";
import { name, queryOf, whoText } from "../text/names.js";
import { DAY_MS, distance, time } from "../text/times.js";
import { isExhausted } from "../text/units.js";
import { OUTAGE_REPORTED_MS } from "./events.js";
import { RECENT_MS, clusterFeed, findNodeProblems, findRestarts, lastOutage, pulseFeed } from "./health.js";

/** @import { Cluster, SharedRate } from "../../generated/answers.js" */
/** @import { Line } from "../app/types.js" */
/** @import { Tone } from "../parts/blocks.js" */
/** @import { Child } from "../parts/dom.js" */
/** @import { Feed } from "../parts/live.js" */
/** @import { Attention } from "./attention.js" */
/** @import { Happening } from "./events.js" */
/** @import { Silence } from "./health.js" */
/** @import { NamedRates } from "./rates.js" */

/** @typedef {[Tone, Child]} Verdict */

/** @type {(href: string, ...text: Child[]) => Node} */
const link = (href, ...text) => h("a", { href }, text);

/** @param {string} text */
const inCluster = (text) => (may("getCluster") ? link(addressOf("cluster"), text) : text);

/**
 * The person who has most of a line, or else the tenant.
 * @param {SharedRate} rate
 * @param {NamedRates["names"]} names
 */
function mostOfLine({ users, tenants, waiting }, names) {
  const total = Number(waiting);
  /** @param {{ waiting: SharedRate["waiting"] }} part */
  const hasMost = (part) => 2 * Number(part.waiting) > total;
  const person = users.find(hasMost);
  const most = person ?? tenants.find(hasMost);
  if (!most) return null;
  const address = addressOf("subject", { tenant: most.tenant, user: person?.user });
  const share = Number(most.waiting) === total ? ", all of them " : ", most of them ";
  if (!person) return [total === 1 ? ", " : share, "from the tenant ", link(address, name(most.tenant))];
  return [total === 1 ? ", and it is " : share, link(address, name(names.get(person.user) || person.user)), "’s"];
}

/**
 * @param {SharedRate} rate
 * @param {NamedRates["names"]} names
 */
function lineSentence(rate, names) {
  const { subject, upstreams } = rate;
  const total = Number(rate.waiting);
  const cause = upstreams.length > 0 && may("listModels") ? addressOf("models") : addressOf("subject", queryOf(subject));
  // A gateway's only upstream is called "default", which says less than the limit's name.
  const target = upstreams.some((upstream) => upstream !== "default") ? name(upstreams.join(", ")) : ["the limit ", name(subject.limit)];
  return [counted(total, "request"), total === 1 ? " waits for " : " wait for ", link(cause, target), mostOfLine(rate, names)];
}

/**
 * @param {Happening[]} reports
 * @returns {{ untilMs: number, text: Child } | undefined}
 */
function findOutage([report]) {
  const reportedMs = report ? Date.parse(report.at) : 0;
  // A gateway without requests reports nothing, and a lead sees no reports.
  const untilMs = Math.max(reportedMs, lastOutage?.untilMs ?? 0);
  if (untilMs < now() - DAY_MS) return undefined;
  return { untilMs, text: ["The ledger had ", inCluster("an outage"), " until about ", time(new Date(untilMs).toISOString())] };
}

/** @param {Cluster} cluster */
function describeNodeChange(cluster) {
  const { failover, leader, leader_since } = cluster;
  if (failover) return [inCluster(`Node ${leader} took over`), " after a failure of the leader", leader_since && ` ${distance(leader_since)}`];
  const [restart] = findRestarts(cluster);
  return restart && [inCluster(`Node ${restart.id} started`), ` ${distance(restart.at)}`];
}

/**
 * A source that is missing or old is `undefined`.
 * @param {{ silence?: Silence, cluster?: Cluster, lines?: NamedRates, attention?: Attention, outages?: Happening[], balances: Line[] }} facts
 * @returns {Verdict | undefined}
 */
function findWorst({ silence, cluster, lines, attention, outages = [], balances }) {
  if (silence?.of === "gateway") return ["bad", "The gateway does not answer, so the status is unknown"];
  if (silence) return ["bad", [inCluster("The ledger"), " has not answered since ", time(new Date(silence.fromMs).toISOString(), "second")]];
  const nodes = cluster ? findNodeProblems(cluster) : [];
  if (nodes.length > 0) return ["bad", ["The cluster has a problem with ", inCluster(counted(nodes.length, "node"))]];
  if (me.plan === null) return ["bad", "No request is admitted"];
  if (attention?.providers.length) return ["bad", ["Requests fail at ", link(addressOf("models"), counted(attention.providers.length, "upstream"))]];
  const [longest] = lines?.rates.toSorted((one, other) => Number(other.waiting) - Number(one.waiting)) ?? [];
  if (lines && Number(longest?.waiting) > 0) return ["bad", lineSentence(longest, lines.names)];

  // An outage explains the elections and starts around it, but must not hide later ones.
  const outage = findOutage(outages);
  if (outage && outage.untilMs > now() - RECENT_MS) return ["warn", outage.text];
  const change = cluster && describeNodeChange(cluster);
  if (change) return ["warn", change];
  const spent = balances.find((line) => line.reset_at && isExhausted(line))?.subject;
  if (spent) return ["warn", [link(addressOf("subject", queryOf(spent)), "A budget of ", name(whoText(spent))), " refuses requests"]];
  if (outage) return ["warn", outage.text];
  return attention?.all.length ? ["warn", link(location.hash, "Something needs a person")] : undefined;
}

/**
 * @param {object} feeds The cards of the view show them too.
 * @param {Feed<NamedRates>} feeds.rates
 * @param {Feed<Attention>} feeds.attention
 * @param {Feed<Happening[]>} feeds.outages
 * @param {Feed<Line[]>[]} feeds.balances
 * @param {HTMLElement} todo The card of what needs a person.
 */
export function statusSentence({ rates, attention, outages, balances }, todo) {
  const pulse = pulseFeed();
  const cluster = may("getCluster") ? clusterFeed() : undefined;
  const slow = [attention, outages, ...balances];
  const all = [pulse, rates, ...slow, ...(cluster ? [cluster] : [])];

  /** @type {Silence | undefined} */
  let caughtUpWith;
  const catchUp = () => {
    const ended = pulse.current?.ended;
    if (!ended || ended === caughtUpWith) return;
    caughtUpWith = ended;
    for (const feed of slow) feed.readWithin(0);
  };

  /** @returns {Verdict} */
  const judge = () => {
    const reportDueMs = caughtUpWith?.of === "ledger" ? caughtUpWith.untilMs + OUTAGE_REPORTED_MS : 0;
    const awaitsReport = outages.readAtMs < reportDueMs;
    if (awaitsReport) outages.readWithin(OUTAGE_REPORTED_MS / 3);
    const worst = findWorst({
      silence: pulse.current?.silence,
      cluster: cluster?.current,
      lines: rates.current,
      attention: attention.current,
      outages: outages.current,
      balances: balances.flatMap((feed) => feed.current ?? []),
    });
    if (worst) return worst;
    if (attention.current?.failed || all.some((feed) => feed.hasFailed)) return ["warn", "Some of the status could not be read"];
    if (!pulse.current) return ["", "Checking the status"];
    return awaitsReport || all.some((feed) => !feed.current) ? ["", "The ledger answers. Checking the rest"] : ["good", "All is well"];
  };

  const element = h("section", { "aria-label": "Status" });
  element.addEventListener("click", ({ target }) => {
    if (!(target instanceof HTMLAnchorElement) || target.hash !== location.hash) return;
    todo.tabIndex = -1;
    todo.focus();
  });
  follow(all, () => {
    catchUp();
    const [tone, text] = judge();
    patch(element, h("p", { class: `verdict ${tone}` }, icon(tone || "note"), h("span", {}, text, tone ? "." : "…")));
  });
  return element;
}
