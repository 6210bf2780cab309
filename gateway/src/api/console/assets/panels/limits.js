// Limits as bars, each with what is left and until when.

import { MEANINGS, adjust, boost, endBoost, raise } from "../actions/amounts.js";
import { beganMs, isOperator, mayChange } from "../app/session.js";
import { meter } from "../parts/bars.js";
import { badge, hint, row, soft } from "../parts/blocks.js";
import { rowButton } from "../parts/controls.js";
import { h, joined } from "../parts/dom.js";
import { settled } from "../parts/loading.js";
import { percent } from "../text/amounts.js";
import { name, partsOf, whoLink, whoText } from "../text/names.js";
import { time } from "../text/times.js";
import { exact, figure, isBucket, isExhausted, leftText, shortFigure, withUnit } from "../text/units.js";
import { byLastUser } from "./last-user.js";

/** @import { Child } from "../parts/dom.js" */
/** @import { Amount, Line } from "../app/types.js" */

/** A limit is near its end from here on, also if the plan gives it no thresholds. */
export const NEAR = 0.8;

/** @param {Line} line */
export const isTotal = (line) => line.epoch !== "continuous";

/**
 * For figures only. Whether a limit refuses is for the ledger to say.
 * @param {Line} line
 */
const isEmpty = (line) => line.remaining !== null && BigInt(line.remaining) === 0n;

/**
 * A forecast has the pace of the whole period so far. That is far too low if all usage began in the middle of it.
 * @param {Line} line
 */
export function forecastOf({ forecast, epoch, reset_at }) {
  const [from, until] = [Date.parse(epoch), Date.parse(reset_at ?? "")];
  return beganMs > from + (until - from) / 10 ? null : forecast;
}

/** @param {Line} line */
export const toneOf = (line) => (line.refuses ? "bad" : toneOfAmount(line));

/**
 * A rate or slots recover by themselves, so they are only amber when they are full. `markLines` makes them red while requests wait.
 * @param {Line} line
 * @returns {import("../parts/blocks.js").Tone}
 */
export function toneOfAmount(line) {
  if (isExhausted(line)) return "bad";
  if (!isTotal(line)) return isEmpty(line) || line.ratio >= NEAR ? "warn" : "";
  if (line.tier === "DEGRADED_HEAVY" || line.ratio >= 0.95) return "bad";
  return line.ratio >= NEAR || line.tier === "DEGRADED_LIGHT" || forecastOf(line)?.runs_out_at ? "warn" : "";
}

/**
 * Makes the bars in a part of the page red while requests wait for their balance.
 * @param {HTMLElement} part
 * @param {ReturnType<typeof import("./rates.js").ratesFeed>} feed
 */
export function markLines(part, feed) {
  feed.watch("Lines", async ({ rates }) => {
    const waitedFor = new Set(rates.filter(({ waiting }) => Number(waiting) > 0).map(({ subject }) => JSON.stringify(subject)));
    await settled();
    for (const element of part.querySelectorAll("[data-balance]")) {
      element.classList.toggle("waited-for", waitedFor.has(element.getAttribute("data-balance") ?? ""));
    }
  });
  return part;
}

/** @param {Line} line */
export function limitMeter(line) {
  /** @param {Amount} amount */
  const part = (amount) => (line.limit === null ? 0 : Math.min(1, Number(amount) / Math.max(1, Number(line.limit))));
  if (isBucket(line) && !toneOf(line)) return meter("", { used: 0, held: part(line.held), expected: part(line.used) });
  const [used, held] = [isEmpty(line) ? 1 - part(line.held) : part(line.used), part(line.held)];
  return meter(toneOf(line), { used, held, expected: part(forecastOf(line)?.at_reset ?? 0) - used - held });
}

/**
 * What will happen to a limit, in a few words.
 * @param {Line} line
 * @param {boolean} [isShort] Says only the most urgent.
 */
export function outlook(line, isShort = false) {
  const resets = isTotal(line) && (line.reset_at ? ["resets ", time(line.reset_at)] : "never resets");
  /** @param {Child} text */
  const urgent = (text) => joined([h("b", { class: `toned ${toneOf(line)}` }, text), !isShort && resets]);
  // No reset ends these.
  if (line.refuses === "closed" || line.refuses === "frozen") return h("b", { class: "toned bad" }, line.refuses);
  if (BigInt(line.debt) > 0n) return urgent(`${withUnit(line.debt, line.unit)} in debt`);
  if (line.refuses === "spent") return urgent(isEmpty(line) ? "used up" : "refuses requests");
  if (line.refuses === "held") return urgent("the rest is held");
  if (isEmpty(line) && line.unit === "slots") return urgent("all in use");
  if (isEmpty(line) && isBucket(line)) return urgent(BigInt(line.held) > 0n ? "the rest is held" : "empty, and refilling");
  const { runs_out_at: runsOut, at_reset: expected } = forecastOf(line) ?? {};
  if (runsOut) return urgent(["runs out ", time(runsOut)]);
  if (expected && line.reset_at) return [`about ${shortFigure(expected, line.unit)} by `, time(line.reset_at)];
  return resets || (line.unit === "slots" ? "at the same time" : "refills all the time");
}

/**
 * A slot is never spent: it is in use while a request holds it.
 * @param {Line} line
 */
const inUse = (line) => (line.unit === "slots" ? BigInt(line.used) + BigInt(line.held) : line.used);

/** @param {Line} line */
export const usedOf = (line) => [
  h("b", {}, exact(isBucket(line) ? (line.remaining ?? 0) : inUse(line), line.unit)),
  soft(" of ", withUnit(line.limit, line.unit).replace(/\.00\b/, ""), isBucket(line) && " available"),
];

/**
 * What tells a line from the others on its page.
 * @param {Line} line
 */
export const lineText = (line) => `${line.id} of ${whoText(line.subject)}`;

const CHANGES = { Raise: raise, Boost: boost, Adjust: adjust };

/**
 * What the person may do to a limit.
 * @param {Line} line
 */
function changesOf(line) {
  /** @type {(keyof typeof CHANGES)[]} */
  const verbs = [];
  if (!mayChange(line.subject) || line.lane === "shadow") return verbs;
  verbs.push("Raise");
  if (line.limit !== null) verbs.push("Boost");
  if (isOperator() && isTotal(line)) verbs.push("Adjust");
  return verbs;
}

/** @param {Line} line */
function tools(line) {
  const buttons = changesOf(line).map((verb) => rowButton(verb, lineText(line), () => CHANGES[verb](line), MEANINGS[verb]));
  return buttons.length > 0 && h("div", { class: "row tools" }, buttons);
}

/**
 * Explains the buttons beside these limits.
 * @param {Line[]} lines
 */
export function changesHint(lines) {
  const verbs = [...new Set(lines.flatMap(changesOf))];
  const meanings = verbs.map((verb) => h("span", { class: "meaning" }, h("b", {}, verb), " ", MEANINGS[verb]));
  return verbs.length > 1 && hint("the buttons", meanings, `${verbs.slice(0, -1).join(", ")} or ${verbs.at(-1)}?`);
}

/** @param {Line} line */
function boosts(line) {
  return (line.boosts ?? []).map((one) => {
    const end = mayChange(line.subject) && rowButton("End", `the boost of ${lineText(line)}`, () => endBoost(line, one.id));
    return row(badge([`+ ${withUnit(one.amount, line.unit)} until `, time(one.until)], "good"), end);
  });
}

/**
 * @param {Line} line
 * @param {Child} title
 * @param {Child} about
 * @param {Child} beside What stands beside the figures.
 * @param {Child} [below]
 */
function bar(line, title, about, beside, below) {
  const { model, route, region } = line.subject;
  const named = h("h3", {}, title, " ", h("small", {}, joined([about, name(model), name(route), name(region)])));
  const share = line.limit !== null && !isBucket(line) && h("b", { class: `toned ${toneOf(line)}` }, percent(line.ratio));
  // The percentage counts what is held, so the figures beside it must too.
  const held = line.unit !== "slots" && BigInt(line.held) > 0n && soft(`, and ${figure(line.held, line.unit)} held`);
  return h(
    "li",
    { class: "limit", "data-balance": JSON.stringify(line.subject) },
    h("div", { class: "top" }, named, share),
    limitMeter(line),
    row(h("span", {}, usedOf(line), held), beside),
    below,
  );
}

/**
 * The limits that apply to one subject, with all that can be done to them.
 * @param {Line[]} lines
 */
export function limitBars(lines) {
  const bars = lines.map((line) => {
    const { unit, remaining } = line;
    const rest = [
      remaining !== null && !isEmpty(line) && !isBucket(line) && `${leftText(remaining, unit)} left`,
      line.lasting !== undefined && `${figure(line.lasting, unit)} never expire`,
      BigInt(line.disputed) > 0n && `${figure(line.disputed, unit)} disputed`,
      outlook(line),
    ];
    return bar(line, line.id, name(whoText(line.subject)), tools(line), [h("small", {}, joined(rest)), boosts(line)]);
  });
  return h("ul", { class: "limits" }, bars);
}

/**
 * Limits of many subjects, each with a link to its subject.
 * @param {Line[]} lines
 * @param {string} [tenant] The tenant of the page, which need not be named.
 */
export function subjectBars(lines, tenant) {
  /** @param {Line} line */
  const title = ({ subject }) => {
    if (!subject.tenant) return whoLink(subject, partsOf(subject)[0].text);
    const isInOther = partsOf(subject).length > 1 && subject.tenant !== tenant;
    return [whoLink(subject), byLastUser(subject), isInOther && [" in ", name(subject.tenant)]];
  };
  return h(
    "ul",
    { class: "limits" },
    lines.map((line) => bar(line, title(line), line.id, h("small", {}, outlook(line, true)))),
  );
}

/**
 * A limit in a cell of a table.
 * @param {Line | null | undefined} line
 */
export function limitCell(line) {
  if (!line) return soft("nothing used");
  const figures = row(h("span", {}, usedOf(line)), h("small", { class: "minor" }, line.id));
  return h("div", { class: "limit", "data-balance": JSON.stringify(line.subject) }, figures, limitMeter(line));
}
