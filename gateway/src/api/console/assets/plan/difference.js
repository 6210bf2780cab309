// What a plan changes: in its text, in its meaning, and for those who have used something.

import { me } from "../app/session.js";
import { callout } from "../parts/blocks.js";
import { h } from "../parts/dom.js";
import { table } from "../parts/table.js";
import { counted } from "../text/amounts.js";
import { hunks } from "../text/lines.js";
import { name, whoText } from "../text/names.js";
import { inMoney, withUnit } from "../text/units.js";

/** @import { PlanDiff } from "../../generated/answers.js" */

const CONTEXT_LINES = 2;
const CHANGES_MAX = 100;

/** The gateway names at most so many balances. */
const EFFECTS_MAX = 20;

/**
 * @param {string} before
 * @param {string} after
 */
export function textDifference(before, after) {
  const lines = before.split("\n");
  const parts = hunks(lines, after.split("\n")).map(({ start, end, lines: added }, at, all) => {
    const passed = at > 0 ? Math.min(all[at - 1].end + CONTEXT_LINES, start) : 0;
    const from = Math.max(passed, start - CONTEXT_LINES);
    /** @type {(tag: "span" | "del" | "ins", sign: string, some: string[]) => Node[]} */
    const marked = (tag, sign, some) => some.map((line) => h(tag, {}, `${sign} ${line}`));
    return [
      from > passed && h("span", {}, `… line ${from + 1}`),
      marked("span", " ", lines.slice(from, start)),
      marked("del", "-", lines.slice(start, end)),
      marked("ins", "+", added),
      marked("span", " ", lines.slice(end, Math.min(end + CONTEXT_LINES, all[at + 1]?.start ?? Infinity))),
    ];
  });
  return h("pre", { class: "difference", tabindex: 0, role: "group", "aria-label": "Changed lines" }, parts);
}

/** @param {PlanDiff} difference */
export function effects({ same, changes, destructive, hidden, hidden_more, effect, late_periods = [] }) {
  if (same) return callout("", `The ${me.has_models ? "limits, routes and prices" : "limits and routes"} stay the same.`);
  const changed = table("Changes", changes.slice(0, CHANGES_MAX), [
    { title: "What", kind: "prose", cell: ({ path }) => h("code", {}, path) },
    { title: "Before", kind: "prose", cell: ({ before }) => before ?? "–" },
    { title: "After", kind: "prose", cell: ({ after }) => h("b", {}, after ?? "–") },
  ]);
  const refused = effect.map(({ subject, unit, used, after }) =>
    h("span", {}, name(whoText(subject)), ` has used ${withUnit(used, unit)} of ${subject.limit}, which becomes ${withUnit(after, unit)}.`),
  );
  const unchanged = hidden.map((one) => h("span", {}, name(whoText(one)), "limit" in one && `, ${one.limit}`, ": ", h("code", {}, one.remove)));
  return [
    changed,
    changes.length > CHANGES_MAX && h("small", {}, `And ${counted(changes.length - CHANGES_MAX, "more change")}.`),
    late_periods.map(({ limit, text }) => callout("warn", h("b", {}, `The new period of ${limit} does not begin now`), `It ${text}.`)),
    refused.length > 0 &&
      callout(
        "warn",
        h("b", {}, refused.length < EFFECTS_MAX ? "These would be refused at once" : "These, and perhaps more, would be refused at once"),
        refused,
      ),
    unchanged.length > 0 &&
      callout(
        "",
        h("b", {}, "These keep what somebody has set for them. The command lets the plan count again."),
        unchanged,
        hidden_more !== 0 && `And ${hidden_more} more.`,
      ),
    destructive.length > 0 &&
      callout(
        "bad",
        h("b", {}, "This removes limits that are in use"),
        destructive.map(({ limit, text }) => h("span", {}, `${limit} ${inMoney(text)}`)),
      ),
    refused.length + destructive.length === 0 && callout("good", "Nobody has used more than the new amounts allow."),
  ];
}
