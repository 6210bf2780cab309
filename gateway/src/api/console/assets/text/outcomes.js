// How a request ended, and why it was charged or not, in words.

import { me } from "../app/session.js";
import { badge, soft } from "../parts/blocks.js";
import { joined } from "../parts/dom.js";
import { capital, name } from "./names.js";
import { unitName } from "./units.js";

/** @import { Attempt, Row } from "../app/types.js" */

const OUTCOME_REASONS = new Map([
  ["unreachable", "The provider was unreachable"],
  ["lost", "The connection broke, or a proxy timed out"],
  ["late", "The provider did not answer in time"],
  ["no_answer", "The provider’s response had no answer"],
  ["broken_off", "The response broke off"],
  ["overloaded", "The provider was overloaded"],
  ["too_large", "The request was too large for the provider"],
  ["error", "The provider had an error"],
  ["given_up", "The caller left, or the gateway gave up"],
  ["busy", "The upstream had no free slot"],
  ["frozen", "A freeze refused the model"],
  ["not_admitted", "A rule refused the model"],
]);

const REJECTION_REASONS = new Map([
  [401, "The provider rejected the gateway’s API key"],
  [402, "The provider asked for payment"],
  [403, "The provider denied access"],
  [404, "The provider does not know the model or path"],
]);

const MARK_REASONS = new Map([
  ["failed", "The stream broke off, or ended in an error"],
  ["caller_left", "The caller left before the end"],
  ["fallback", "A fallback model took over"],
  ["shortened", "The maximum output was lowered to fit a limit"],
  ["degraded", "The plan degraded the request near a limit"],
]);

const NOT_SENT = ["busy", "frozen", "not_admitted"];

/** @param {Row} row */
const marksOf = ({ marks }) => marks?.split(" ") ?? [];

/**
 * Whether the request has gone on without this row's reservation.
 * @param {Row} row
 */
export const isPassedOn = (row) => marksOf(row).includes("passed_on");

/** @param {Row} row */
const hasCallerLeft = (row) => marksOf(row).includes("caller_left");

/** @param {Row} row */
export const isLost = (row) => row.kind === "resolution" || marksOf(row).includes("lost");

/**
 * Whether the end of a lost request was reported after all.
 * @param {Row[]} rows
 */
export const isReportedLate = (rows) => rows.some(isLost) && rows.some(({ kind }) => kind === "correction");

/**
 * The rows of one request as one. Later values win.
 * @template {Row} R
 * @param {R[]} rows The oldest first.
 * @returns {R}
 */
export function mergeRows(rows) {
  const whole = Object.assign({}, ...rows);
  if (!isReportedLate(rows)) return whole;
  const marks = marksOf(whole).filter((mark) => mark !== "lost");
  return { ...whole, marks: marks.join(" ") || undefined };
}

/**
 * The attempt that ended the request. A fallback that was never sent does not hide the failure before it.
 * @param {Row} row
 */
const finalAttempt = ({ attempts = [] }) => attempts.filter(({ outcome }) => !NOT_SENT.includes(outcome)).at(-1) ?? attempts.at(-1);

/** @param {Attempt | undefined} attempt */
const isFailure = (attempt) => attempt !== undefined && !["answered", "given_up"].includes(attempt.outcome);

/**
 * A response can fail after it has begun with status 200.
 * @param {Row} row
 */
export const hasFailed = (row) => Number(row.status) >= 400 || marksOf(row).includes("failed") || isLost(row) || isFailure(finalAttempt(row));

/** @param {Row} row */
export const hasFailedAttempt = (row) => (hasFailed(row) && !isLost(row)) || (row.attempts ?? []).some(isFailure);

/** @param {number} status */
function statusReason(status) {
  if (status >= 500) return "The request ended with a server error";
  return status >= 400 ? (me.has_models && REJECTION_REASONS.get(status)) || "The request was rejected" : undefined;
}

/** @param {Attempt} attempt */
export function attemptReason({ outcome, status }) {
  if (outcome === "answered") return statusReason(Number(status));
  if (outcome === "refused") return REJECTION_REASONS.get(Number(status)) ?? "The provider rejected the request or the account";
  return OUTCOME_REASONS.get(outcome) ?? capital(outcome.replaceAll("_", " "));
}

/**
 * The most important thing that happened to the request. An ordinary request has none.
 * @param {Row} row
 */
export function requestReason(row) {
  if (isLost(row)) return "Its gateway stopped while it ran, or did not report its end in time";
  // A row that was passed on can also list the later attempts of its request.
  const own = isPassedOn(row) ? row.attempts?.filter(({ model }) => model === row.answered_model).find(isFailure) : undefined;
  const attempt = own ?? finalAttempt(row);
  if (hasCallerLeft(row) && !isFailure(attempt)) return MARK_REASONS.get("caller_left");
  const failure = (attempt && attemptReason(attempt)) ?? statusReason(Number(row.status));
  const marked = [...MARK_REASONS].find(([mark]) => marksOf(row).includes(mark))?.[1];
  return failure ?? marked ?? (hasFailedAttempt(row) ? "Answered after a failed attempt" : undefined);
}

/** @param {Row} row */
export function statusBadges(row) {
  const { kind, status } = row;
  const other = kind !== "settlement" && badge(kind.replace("_", " "));
  const code = status !== undefined && (hasFailed(row) && !isPassedOn(row) ? badge(String(status), "bad") : soft(String(status)));
  return joined([code, other, ...marksOf(row).map((mark) => badge(name(mark.replaceAll("_", " "))))], " ");
}

/** @param {Row} row */
function estimateReason(row) {
  if (isLost(row)) return "The request may have run, and the gateway has not seen its usage. So it pays what it had reserved.";
  if (hasCallerLeft(row)) return "The caller left before the provider reported the usage, and the provider may still bill the request.";
  if (hasFailed(row)) return "The request was sent, so the provider may have run it. It reported no usage.";
  return "The provider reported no usage. If it does so later, a correction has the arithmetic.";
}

/**
 * Explains the charge of a request that has no arithmetic. Refunds do not change why it was charged.
 * @param {Row[]} rows The oldest first.
 * @returns {[title: string, reason: string]}
 */
export function chargeReason(rows) {
  const charges = rows.filter(({ kind }) => kind !== "reversal");
  const whole = mergeRows(charges);
  const has = (/** @type {"micros" | "tokens" | "requests"} */ unit) => charges.reduce((sum, row) => sum + BigInt(row[unit] ?? 0), 0n) !== 0n;
  if (whole.kind === "adjustment") return ["This is an adjustment", "It changes one limit, and has no price."];
  if (has("micros") || has("tokens")) {
    if (whole.source === "estimated") return ["This usage is an estimate", estimateReason(whole)];
    return ["No prices were recorded", "The usage was booked as amounts, without prices."];
  }
  const counted = has("requests") ? ` It counts as a request, without ${unitName("tokens")}.` : "";
  if (isPassedOn(whole)) return ["Nothing was charged", `The request went on without this reservation.${counted}`];
  if (hasFailed(whole) && !isLost(whole)) return ["Nothing was charged", `The request failed, and the provider reported no usage.${counted}`];
  return ["Nothing was charged", `The request ended without usage.${counted}`];
}
