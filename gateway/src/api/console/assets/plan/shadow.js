// What the shadow lane would have decided, and what is still open of a roll-back.

import { get } from "../app/api.js";
import { ranking } from "../parts/bars.js";
import { callout, card, columns, empty, stack } from "../parts/blocks.js";
import { h } from "../parts/dom.js";
import { loaded } from "../parts/loading.js";
import { sum } from "../parts/plot.js";
import { count, counted, percent } from "../text/amounts.js";
import { name, whoLink } from "../text/names.js";
import { time } from "../text/times.js";

/** @import { PlanStatus, RouteRollout } from "../../generated/answers.js" */
/** @import { Amount } from "../app/types.js" */

const NAMES_MAX = 6;

/** @param {Record<string, Amount>} byLimit */
const added = (byLimit) => sum(Object.values(byLimit).map(BigInt));

/** @param {RouteRollout} rollout */
function results({ route, rollout, since, normal, degraded_light, degraded_heavy, undecided, rejected, rejected_by_tenant }) {
  const refused = added(rejected);
  const all = refused + sum([normal, degraded_light, degraded_heavy, undecided].map(BigInt));
  /** @type {(title: string, entries: [import("../parts/dom.js").Child, bigint][]) => Node} */
  const ranked = (title, entries) => {
    const largest = entries.sort(([, one], [, other]) => Number(other - one)).slice(0, NAMES_MAX);
    return stack(
      h("small", {}, title),
      ranking(
        largest.map(([who, value]) => ({ name: who, value, shown: count(value), colour: "warn" })),
        refused,
      ),
    );
  };
  const verdict =
    refused > 0n
      ? `${count(refused)} of them (${percent(Number(refused) / Number(all))}) would have been refused.`
      : "None would have been refused.";
  const byLimit = ranked(
    "By limit",
    Object.entries(rejected).map(([limit, value]) => [limit, BigInt(value)]),
  );
  const byTenant = ranked(
    "By tenant",
    Object.entries(rejected_by_tenant).map(([tenant, own]) => [tenant === "(others)" ? "all others" : whoLink({ tenant }), added(own)]),
  );
  return [
    h("h3", {}, "Route ", name(route), " ", h("small", {}, rollout)),
    h("p", {}, counted(all, "request"), since && [" since ", time(since)], `. ${verdict}`),
    refused > 0n && columns(byLimit, byTenant),
  ];
}

export function shadowCard() {
  const content = loaded(async () => {
    /** @type {PlanStatus} */
    const { rollouts, rollbacks } = await get("plan/status");
    const open = rollbacks
      .filter(({ drained }) => !drained)
      .map(({ restored, reserved, started, usage_unknown }) => {
        const running = counted(sum([reserved, started, usage_unknown].map(BigInt)), "reservation");
        return callout(
          "",
          `The roll-back to generation ${restored} is not drained: ${running} and perhaps debts are left. They end by themselves.`,
        );
      });
    const advice = [
      "Put ",
      h("code", {}, "rollout: shadow"),
      " on a route. Its limits then refuse nobody, and this card shows whom they would have refused.",
    ];
    return [open, rollouts.length > 0 ? rollouts.map(results) : empty("No route is in the shadow lane", advice)];
  });
  return card("Shadow lane", content);
}
