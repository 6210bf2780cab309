// The health of the cluster, and the usage that waits for an operator.

import { confirmDispute, resolveUnknown, voidDispute } from "../actions/decisions.js";
import { addressOf, refresh } from "../app/address.js";
import { get, page, send } from "../app/api.js";
import { may, now } from "../app/session.js";
import { eventsCard } from "../panels/events.js";
import { freezeItems } from "../panels/freezes.js";
import { clusterFeed, findRestarts, pulseFeed } from "../panels/health.js";
import { coveredSince } from "../panels/range.js";
import { total } from "../panels/sums.js";
import { badge, callout, card, columns, empty, heading, items, soft, tiles } from "../parts/blocks.js";
import { button, rowButton } from "../parts/controls.js";
import { openDialog } from "../parts/dialog.js";
import { h, joined, patch } from "../parts/dom.js";
import { follow } from "../parts/live.js";
import { load, loaded, paged } from "../parts/loading.js";
import { table } from "../parts/table.js";
import { count, counted } from "../text/amounts.js";
import { name, sentence, whoInTenant, whoLink } from "../text/names.js";
import { DAY_MS, distance, time } from "../text/times.js";
import { withUnit } from "../text/units.js";

/** @import { Audit, Cluster, Dispute, Gateway, Shard, Unknown } from "../../generated/answers.js" */
/** @import { Amount, Freeze, Sums } from "../app/types.js" */

const PAGE = { most: 10 };

/** In rows of refusals, a gateway's name ends with a number that it draws at each start. */
const START_SUFFIX = /\/[\da-f]{16}$/;

/** @param {Record<string, Amount>} amounts */
const amountsText = (amounts) =>
  Object.entries(amounts)
    .filter(([unit], _, all) => unit !== "slots" || all.length === 1)
    .map(([unit, amount]) => withUnit(amount, unit))
    .join(", ");

/** @param {Cluster} cluster */
function upgradeReminder({ rules_version: active, rules_version_newest: newest }) {
  if (active == null || newest == null || newest <= active) return null;
  const advice = `Run “holdfast upgrade finish” to activate rules version ${newest}, when you no longer need to go back.`;
  return callout("warn", h("b", {}, "The upgrade is not finished."), h("span", {}, advice));
}

/** @param {Cluster} cluster */
function health(cluster) {
  const { leader, leader_since, failover, members, notes, rules_version } = cluster;
  const restarted = new Set(findRestarts(cluster).map(({ id }) => id));
  /** @param {Cluster["members"][number]} member */
  const runsSince = ({ id, started_at }) => {
    if (!started_at) return soft("unknown");
    return restarted.has(id) ? [badge(distance(started_at), "warn"), h("small", {}, time(started_at))] : time(started_at);
  };
  const answering = members.filter(({ reachable }) => reachable).length;
  const audits = members.flatMap(({ last_audit }) => last_audit ?? []).sort((one, other) => Date.parse(other.at) - Date.parse(one.at));
  const hasFailed = audits.some(({ ok }) => !ok);
  const lags = members.flatMap((member) => member.lag ?? []).map(Number);
  const rows = table("Nodes", members, [
    { title: "Node", cell: ({ id, client }) => [h("b", {}, String(id)), " ", soft(name(client))] },
    {
      title: "Role",
      cell: ({ reachable, role }) => (reachable ? badge(role, role === "leader" ? "good" : "") : badge("no answer", "bad")),
    },
    { title: "Running since", cell: runsSince },
    { title: "Version", kind: "minor", cell: ({ version }) => version },
    {
      title: "Last audit",
      kind: "minor",
      cell: ({ last_audit: audit }) => audit && (audit.ok ? time(audit.at) : badge(counted(audit.violations, "violation"), "bad")),
    },
    { title: "Clock", kind: "number minor", cell: ({ clock_off_ms: ms }) => ms != null && `${Number(ms) < 0 ? "" : "+"}${ms} ms` },
    { title: "Lag", kind: "number", cell: (member) => member.lag != null && count(member.lag) },
  ]);
  return [
    tiles([
      {
        title: "Leader",
        figure: leader === null ? "None" : `Node ${leader}`,
        tone: leader === null ? "bad" : failover ? "warn" : "",
        note: [leader_since && h("div", {}, "Since ", time(leader_since)), rules_version !== null && `Rules version ${rules_version}`],
      },
      {
        title: "Nodes that answer",
        figure: `${answering} of ${members.length}`,
        tone: answering < members.length ? "bad" : "",
        note: "More than half must answer",
      },
      { title: "Largest lag", figure: lags.length > 0 ? count(Math.max(...lags)) : "Unknown", note: "Entries behind the leader" },
      {
        title: "Last audit",
        figure: audits.length === 0 ? "None" : hasFailed ? "Failed" : "Passed",
        tone: hasFailed ? "bad" : "",
        note: audits.length > 0 ? distance(audits[0].at) : "Since the nodes started",
      },
    ]),
    failover && callout("warn", h("b", {}, `Node ${leader} took over`, leader_since && ` ${distance(leader_since)}`, "."), h("span", {}, sentence(failover))),
    upgradeReminder(cluster),
    notes.map((note) => callout("warn", note)),
    card("Nodes", rows),
  ];
}

function audit() {
  const result = loaded(async () => {
    /** @type {Audit} */
    const { ok, problems, nodes } = await send("POST", "audit");
    const verdict = ok
      ? callout("good", h("b", {}, "Every account adds up, and the nodes agree."))
      : callout(
          "bad",
          h("b", {}, "The audit has found problems."),
          problems.map((problem) => h("span", {}, problem)),
        );
    return [
      verdict,
      items(
        nodes.map((node) => ({
          tone: node.ok ? "good" : "bad",
          text: `Node ${node.node}`,
          detail: node.problem ?? counted(node.accounts ?? 0, "account"),
        })),
      ),
    ];
  });
  const dialog = openDialog("Audit", (close) => [
    h("div", { role: "status" }, result),
    h("div", { class: "row end" }, button("Close", close)),
  ]);
  dialog.addEventListener("close", refresh);
}

/** @param {Dispute["amounts"][number] & { amount_str?: string }} one A sum beyond 64 bits comes only as text. */
const disputed = (one) => `${withUnit(one.amount ?? one.amount_str ?? null, one.unit)} of ${one.limit}`;

/** @param {Dispute[]} all */
function disputes(all) {
  if (all.length === 0) return empty("Nothing is disputed", "Usage far past the plan’s maximums waits here for your decision.");
  /** @param {Dispute} one */
  const item = (one) => ({
    text: whoInTenant(one),
    detail: joined([time(one.at), ...one.amounts.map(disputed)]),
    tools: may("voidDispute") && [
      rowButton("Confirm", one.id, () => confirmDispute(one)),
      rowButton("Void", one.id, () => voidDispute(one)),
    ],
  });
  return items(all.map(item));
}

/** @param {Unknown[]} all */
function unknown(all) {
  if (all.length === 0) return empty("All usage is known", "A request that started and was never settled waits here.");
  /** @param {Unknown} one */
  const item = (one) => ({
    text: whoInTenant({ tenant: one.tenant, user: one.user }),
    detail: joined([["Since ", time(one.since)], `holds ${amountsText(one.reserved)}`, h("code", {}, one.id)]),
    tools: may("resolveUnknown") && rowButton("Resolve", one.id, () => resolveUnknown(one)),
  });
  return items(all.map(item));
}

/** Only a gateway that may have emergency shards registers. The others are known by the requests that they have booked. */
async function gateways() {
  /** @type {[import("../app/api.js").Page<Gateway>, { lines: Sums[] }]} */
  const [registered, { lines }] = await Promise.all([
    page("gateways", { most: 1000 }),
    get("usage/report", { from: new Date(now() - DAY_MS).toISOString(), by: "gateway", most: 100 }),
  ]);
  const started = new Map(registered.entries.map((gateway) => [gateway.name, gateway.registered_at]));
  const nameOf = (/** @type {Sums} */ { by }) => by.gateway?.replace(START_SUFFIX, "");
  const names = new Set([...started.keys(), ...lines.flatMap((line) => nameOf(line) ?? [])]);
  if (names.size === 0)
    return empty(`No gateway has booked a request ${coveredSince() ?? "today"}`, "A gateway appears here with its first request.");
  /** @param {string} gateway */
  const requests = (gateway) =>
    count(
      total(
        lines.filter((line) => nameOf(line) === gateway),
        "requests",
      ),
    );
  return table("Gateways", [...names].sort(), [
    { title: "Gateway", cell: (gateway) => h("a", { href: addressOf("requests", { gateway }) }, name(gateway)) },
    started.size > 0 && { title: "Registered", cell: (gateway) => started.has(gateway) && time(started.get(gateway) ?? "") },
    { title: `Requests ${coveredSince() ?? "in 24 hours"}`, kind: "number", cell: requests },
  ]);
}

/** @param {Shard[]} all */
function shards(all) {
  if (all.length === 0)
    return empty("No shard is out", "With “emergency” on a route of the plan, gateways get capacity for a time without the ledger.");
  return table("Emergency shards", all, [
    { title: "Tenant", cell: ({ tenant, holder }) => [whoLink({ tenant }), h("small", {}, "at ", name(holder))] },
    { title: "Holds", kind: "prose", cell: ({ amounts }) => amountsText(amounts) },
    { title: "State", kind: "minor", cell: ({ state }) => badge(state.toLowerCase()) },
    { title: "Ends", cell: ({ expires_at }) => time(expires_at) },
  ]);
}

/** @param {Freeze[]} all */
const freezes = async (all) =>
  all.length > 0 ? items(await freezeItems(all)) : empty("Nobody is frozen", "The view of a tenant, user, key or run can freeze it.");

const lists = () => [
  columns(card("Disputed usage", paged("disputes", PAGE, disputes)), card("Unknown usage", paged("unknown", PAGE, unknown))),
  columns(card("Gateways", loaded(gateways)), card("Emergency shards that are out", paged("shards", PAGE, shards))),
  columns(card("Freezes", paged("freezes", PAGE, freezes)), eventsCard()),
];

/** @param {import("../panels/health.js").Silence} silence */
function silenceNote({ of, fromMs }) {
  const advice = of === "ledger" ? "“holdfast status” shows which nodes are missing." : "Check your connection, and that the gateway runs.";
  const title = h("b", {}, `The ${of} has not answered since `, time(new Date(fromMs).toISOString(), "second"), ".");
  return callout("bad", title, h("span", {}, advice, " The console keeps trying."));
}

/** The lists wait until the ledger answers, so that an outage is one message. Its nodes may still tell of themselves. */
function content() {
  const pulse = pulseFeed();
  const nodes = clusterFeed();
  const failure = nodes.watch("The nodes", () => {});
  const top = h("div", { class: "stack late" });
  const below = h("div", { class: "stack late" });
  follow([pulse, nodes], () => {
    const silence = pulse.current?.silence;
    const isChecked = Boolean(pulse.current) || pulse.hasFailed;
    const known = nodes.readAtMs > (silence?.fromMs ?? 0) && nodes.current;
    patch(top, silence && silenceNote(silence), known && health(known));
    failure.hidden = Boolean(silence) || !isChecked;
    if (!silence && isChecked && !below.hasChildNodes()) below.append(...lists());
  });
  const waiting = load(h("div", { class: "late" }, h("div", { class: "waiting" })), () => pulse.first.then(() => null, () => null));
  return [failure, top, waiting, below];
}

export function cluster() {
  return [heading("Cluster", "The nodes of the ledger, and what waits for an operator.", may("audit") && button("Run audit", audit)), content()];
}
