// Changes of one subject's limit: its amount, a boost, an adjustment. The ledger says beforehand what each makes of the balance.

import { toQuery } from "../app/address.js";
import { Problem, send } from "../app/api.js";
import { isOperator, me, now } from "../app/session.js";
import { field, input, select } from "../parts/controls.js";
import { ask, showWarning } from "../parts/dialog.js";
import { h, replace } from "../parts/dom.js";
import { queryOf, sentence, whoText } from "../text/names.js";
import { DAY_MS, HOUR_MS } from "../text/times.js";
import { fromTyped, inMoney, isBucket, isExhausted, leftText, toTyped, unitName, withUnit } from "../text/units.js";
import { newUlid, reasonField } from "./common.js";

/** @import { Line, Subject } from "../app/types.js" */

const TYPING_PAUSE_MS = 250;

/** What tells the three changes apart. */
export const MEANINGS = {
  Raise: "Sets a new amount, which stays.",
  Boost: "Adds to the amount for a while, and ends by itself.",
  Adjust: "Corrects what this period gives or has used, once.",
};

/**
 * @param {Line} line
 * @param {string} meaning
 */
function standing(line, meaning) {
  const [amount, state] = isBucket(line) ? [line.remaining, "available"] : [line.used, "used"];
  return h("p", { class: "soft" }, `${meaning} ${withUnit(amount, line.unit)} of ${withUnit(line.limit, line.unit)} are ${state}.`);
}

/** @param {Line} line */
const titleOf = (line) => `${line.id} of ${whoText(line.subject)}`;

/**
 * @param {Line} line
 * @param {string} label
 * @param {string} [value]
 * @param {string} [hint]
 */
function amountField(line, label, value = "", hint = "") {
  const box = input(value, { required: true });
  box.addEventListener("focus", () => box.select());
  return { element: field(`${label} (${unitName(line.unit)})`, box, hint), read: () => fromTyped(box.value, line.unit), box };
}

/**
 * Whether a balance has too little for any request. A freeze is no effect of an amount.
 * @param {Line} line
 */
const isBlocked = (line) => isExhausted(line) || (line.limit !== null && BigInt(line.limit) === 0n);

/**
 * @param {Line} before
 * @param {Line} after
 */
function warnOfBlock(before, after) {
  if (!isBlocked(after)) return false;
  const { unit, limit, used, debt, refuses } = after;
  const effect = isBlocked(before) ? `This leaves ${whoText(before.subject)} blocked` : `This blocks ${whoText(before.subject)}`;
  if (refuses === "held") return `${effect}: running requests hold all that would be left of ${withUnit(limit, unit)}.`;
  if (after.epoch !== "continuous") return `${effect}: ${withUnit(used, unit)} would be used of ${withUnit(limit, unit)}.`;
  return refuses === "debt" ? `${effect} until a debt of ${withUnit(debt, unit)} is repaid.` : `${effect}: the limit would be ${withUnit(limit, unit)}.`;
}

/**
 * The warning about a change, from its preview.
 * @param {Promise<Line>} preview
 * @param {(after: Line) => string | false} warn
 */
async function checkPreview(preview, warn) {
  try {
    return warn(await preview);
  } catch (error) {
    if (!(error instanceof Problem)) throw error;
    // The change itself will say what is wrong with it.
    if (error.status >= 400 && error.status < 500) return false;
    return `The effect of this change is unknown: ${error.message}.`;
  }
}

/**
 * What a period gives and has left.
 * @param {Line} after
 */
function describePeriod({ limit, amount, remaining, unit }) {
  if (limit === null) return "This period will have no limit.";
  const cause = amount === undefined ? "" : " That includes its boosts, adjustments and what was carried over.";
  return `This period will have ${withUnit(limit, unit)}, with ${leftText(remaining, unit)} left.${cause}`;
}

/**
 * A sentence about the typed amount, which follows the typing.
 * @param {HTMLInputElement} box
 * @param {() => Promise<Line>} preview
 */
function periodNote(box, preview) {
  const note = h("p", { role: "status" });
  let timer = 0;
  const update = async () => {
    const typed = box.value;
    if (!typed.trim()) return replace(note);
    const text = await preview().then(describePeriod, (error) => sentence(inMoney(error.message)));
    if (box.value === typed) replace(note, text);
  };
  box.addEventListener("input", () => {
    replace(note, "…");
    clearTimeout(timer);
    timer = window.setTimeout(() => box.isConnected && update(), TYPING_PAUSE_MS);
  });
  void update();
  return note;
}

/** @type {(text: string, answer: { warning?: string }) => string} */
export const withWarning = (text, { warning }) => (warning ? `${text} But ${warning}.` : text);

/** @param {Line} line */
export function raise(line) {
  // The line of a rate has its burst, and not what it gains in each interval.
  const isRate = line.epoch === "continuous" && line.unit !== "slots";
  const what = isRate
    ? "For each interval that the plan names for this rate."
    : "It may also be lower.";
  const bound = isOperator() ? "Write “unlimited” for no limit." : "It can be at most the tenant’s own amount.";
  const present = line.amount ?? line.limit;
  const amount = amountField(line, "New amount", isRate ? "" : toTyped(present, line.unit), `${what} ${bound}`);
  const burst = input();
  const read = () => ({ subject: line.subject, amount: amount.read(), burst: fromTyped(burst.value, line.unit) || undefined });
  /** @type {() => Promise<Line>} */
  const preview = async () => send("POST", "amounts/preview", read());
  const act = async () => {
    const body = read();
    return withWarning(`${titleOf(line)} is now ${body.amount}.`, await send("PUT", "amounts", body));
  };
  const content = [
    standing(line, MEANINGS.Raise),
    amount.element,
    isRate && field("Burst", burst, "The most that can be used at once. If it is empty, that is the amount."),
    line.epoch !== "continuous" && periodNote(amount.box, preview),
  ];
  /** @param {Line} after */
  const warnOfLess = ({ amount: own, limit, unit }) => {
    if (isRate || limit === null) return false;
    if (own !== undefined && BigInt(limit) < BigInt(own)) {
      return `This period will have only ${withUnit(limit, unit)} of the ${withUnit(own, unit)}, because adjustments have taken from it.`;
    }
    const next = own ?? limit;
    return present !== null && BigInt(next) < BigInt(present) && `This lowers the amount from ${withUnit(present, unit)} to ${withUnit(next, unit)}.`;
  };
  const doubt = () => checkPreview(preview(), (after) => warnOfBlock(line, after) || warnOfLess(after));
  ask({ title: `Raise ${titleOf(line)}`, content, confirm: "Set amount", doubt, act });
}

/** @param {Subject} subject */
export function removeAmount(subject) {
  const { limit, route, model, region } = subject;
  const act = async () => {
    const answer = await send("DELETE", `amounts${toQuery({ ...queryOf(subject), limit, route, model, region })}`);
    const done = withWarning("The amount is removed.", answer);
    return answer.warning ? () => showWarning(done, "Keys get more") : done;
  };
  const content = h("p", {}, "The amount of the plan counts again, or one that was set for a wider subject.");
  const warning = h("p", {}, "What is used stays used. If that is more than the new amount, requests are refused.");
  ask({ title: `Remove the amount of ${limit} for ${whoText(subject)}`, content: [content, warning], confirm: "Remove amount", act });
}

/**
 * Books an adjustment. Its id stays the same while its content does, so a second try after a lost answer books nothing twice.
 * @param {Line} line
 */
function booking(line) {
  let [id, last] = ["", ""];
  /** @param {Record<string, string | boolean>} what */
  return (what) => {
    if (JSON.stringify(what) !== last) [id, last] = [newUlid(now()), JSON.stringify(what)];
    return send("POST", "adjustments", { id, subject: line.subject, ...what });
  };
}

/**
 * @param {Line} line
 * @param {Record<string, string | boolean>} what
 */
function checkAdjustment(line, what) {
  return checkPreview(send("POST", "adjustments/preview", { subject: line.subject, reason: "", ...what }), (after) => warnOfBlock(line, after));
}

/** @param {Line} line */
export function boost(line) {
  const amount = amountField(line, "More");
  /** @type {[number, string][]} */
  const spans = [
    [HOUR_MS, "for an hour"],
    [DAY_MS, "for a day"],
    [7 * DAY_MS, "for a week"],
  ];
  /** @type {[string, string][]} */
  const ends = spans.map(([ms, text]) => [new Date(now() + ms).toISOString(), text]);
  if (line.reset_at && line.epoch !== "continuous") ends.push([line.reset_at, "until the limit resets"]);
  const until = select(ends, ends[1][0]);
  const reason = reasonField();
  const book = booking(line);
  const act = async () => {
    await book({ boost: amount.read(), until: until.value, reason: reason.read() });
    return `${titleOf(line)} is boosted by ${amount.read()}.`;
  };
  const fields = h("div", { class: "fields" }, amount.element, field("How long", until));
  ask({ title: `Boost ${titleOf(line)}`, content: [standing(line, MEANINGS.Boost), fields, reason.element], confirm: "Boost", act });
}

/**
 * @param {Line} line
 * @param {string} id
 */
export function endBoost(line, id) {
  const reason = reasonField();
  const book = booking(line);
  const act = async () => {
    await book({ end_boost: id, reason: reason.read() });
    return "The boost has ended.";
  };
  const content = [h("p", {}, "What is left of the boost goes. What was used of it stays used."), reason.element];
  const doubt = () => checkAdjustment(line, { end_boost: id });
  ask({ title: `End the boost of ${titleOf(line)}`, content, confirm: "End boost", doubt, act });
}

function adjustmentHint() {
  const total = me.currency ? "cost" : "usage";
  return `This changes only this limit, and no report’s ${total}. To lower the ${total} too, refund the request. For usage that happened elsewhere, use holdfast report.`;
}

/** @param {Line} line */
export function adjust(line) {
  /** @type {[string, string][]} */
  const lasting = [
    ["grant lasting", "Add credits that never expire"],
    ["take lasting", "Take credits that never expire"],
  ];
  const kind = select([
    ["grant", "Grant more for this period"],
    ["take", "Take from what this period gives"],
    ...(me.plan?.limits.some((limit) => limit.id === line.id && limit.takes_credits) ? lasting : []),
    ["charge", "Charge usage"],
    ["correct", "Refund usage to this limit"],
    ["set_used", "Set the usage to"],
  ]);
  const amount = amountField(line, "Amount");
  const reason = reasonField();
  const book = booking(line);
  const read = () => {
    const [verb, isLasting] = kind.value.split(" ");
    return { [verb]: amount.read(), lasting: Boolean(isLasting) };
  };
  const act = async () => withWarning(`${titleOf(line)} is adjusted.`, await book({ ...read(), reason: reason.read() }));
  const doubt = () => checkAdjustment(line, read());
  ask({
    title: `Adjust ${titleOf(line)}`,
    content: [standing(line, MEANINGS.Adjust), field("What", kind, adjustmentHint()), amount.element, reason.element],
    confirm: "Book",
    doubt,
    act,
  });
}
