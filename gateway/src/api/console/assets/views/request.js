// One request: who sent it, how it ended, the arithmetic of its price, and the limits that booked it.

import { isRefundable, previewRefund, reverseRequest } from "../actions/decisions.js";
import { addressOf } from "../app/address.js";
import { absent, get } from "../app/api.js";
import { may, me } from "../app/session.js";
import { callout, card, columns, empty, heading, stack, tiles } from "../parts/blocks.js";
import { guessedPrice } from "../panels/prices.js";
import { button } from "../parts/controls.js";
import { h, joined } from "../parts/dom.js";
import { loaded } from "../parts/loading.js";
import { priceFigure, unroundedFigure } from "../parts/money.js";
import { sum } from "../parts/plot.js";
import { facts, table } from "../parts/table.js";
import { count, exactMoney } from "../text/amounts.js";
import { capital, name, pairs, whoInTenant, whoLink, whoText } from "../text/names.js";
import { attemptReason, chargeReason, hasFailed, hasFailedAttempt, isLost, isPassedOn, isReportedLate, mergeRows, requestReason, statusBadges } from "../text/outcomes.js";
import { duration, splitTime, time } from "../text/times.js";
import { listAmounts, unitName, unitTitle } from "../text/units.js";
import { recentError, unknownIdAdvice } from "./requests.js";

/** @import { Calculation } from "../../generated/answers.js" */
/** @import { Amount, Attempt, Row, Subject } from "../app/types.js" */

/** @typedef {Row & { arithmetic?: Calculation, legs?: (Subject & { unit: string, change: Amount })[] }} WholeRow */

/** The item by which a gateway marks a price that is a guess. */
const GUESSED = "price=guessed";

/** @param {string | undefined} id */
const code = (id) => id && h("code", {}, id);

/**
 * @param {Calculation} arithmetic
 * @param {string | undefined} currency
 */
function priceTable({ lines, sum: all, factors, cost }, currency) {
  const money = (/** @type {string | null} */ digits) => (digits === null ? "no price" : priceFigure(digits, currency));
  const rows = [
    ...lines.filter((line) => line.name !== GUESSED).map((line) => [
      name(capital(line.name.replaceAll("_", " "))),
      count(line.quantity),
      ["× ", money(line.per_million)],
      money(line.amount),
    ]),
    ...(factors.length > 0 ? [["Sum", "", "", money(all)]] : []),
    ...factors.map((factor) => [name(capital(factor.name)), "", "", `× ${factor.percent}%`]),
  ];
  return table("Price", rows, [
    { title: "Item", cell: ([item]) => item, sum: "Cost" },
    { title: "Quantity", kind: "number", cell: (cells) => cells[1] },
    { title: "Price of a million", kind: "number", cell: (cells) => cells[2] },
    { title: "Amount", kind: "number", cell: (cells) => cells[3], sum: money(cost) },
  ]);
}

/** @param {Attempt[]} attempts */
function attemptTable(attempts) {
  return table("Attempts", attempts, [
    { title: "Model", cell: ({ model }) => name(model) },
    { title: "Upstream", cell: ({ upstream }) => name(upstream) },
    { title: "Outcome", cell: (attempt) => name(attemptReason(attempt) ?? "Answered") },
    { title: "Status", kind: "number", cell: ({ status }) => Number(status) > 0 && String(status) },
    { title: "Took", kind: "number minor", cell: ({ duration_ms }) => duration(Number(duration_ms)) },
  ]);
}

/** @param {Row} row */
function logAdvice({ gateway, id, marks }) {
  const log = gateway ? ["the log of the gateway ", name(gateway)] : "the gateway’s log";
  const earlier = marks?.includes("fallback") && " A line there names the id that the request had before its fallback.";
  return h("span", {}, "If the provider sent a message, it is in ", log, ", under the id ", code(id), ".", earlier);
}

/** @param {Row} row */
function reasonCallout(row) {
  const reason = requestReason(row);
  const tone = hasFailed(row) && !isPassedOn(row) ? "bad" : "";
  return reason && callout(tone, h("b", {}, name(reason)), me.has_models && hasFailedAttempt(row) && logAdvice(row));
}

/** @param {WholeRow} row */
function details(row) {
  const { tenant, user, key } = row;
  return facts([
    ["Who", tenant && whoInTenant({ tenant, user })],
    ["Key", key && whoLink({ tenant, labels: { key } }, key)],
    ["Labels", pairs(row.labels).length > 0 && joined(pairs(row.labels).map(name))],
    [isLost(row) ? "Model reserved for" : "Model asked for", name(row.asked_model ?? row.model)],
    ["Counted as", row.asked_model && name(row.model)],
    [isPassedOn(row) || hasFailed(row) ? "Model tried" : "Model that answered", name(row.answered_model)],
    ["Route", name(row.route)],
    ["Region", name(row.region)],
    ["Upstream", name(row.upstream)],
    ["Gateway", name(row.gateway)],
    ["Started", row.started_at && time(row.started_at, "whole")],
    ["Waited for", name(row.waited_for)],
    ["Provider’s id", code(row.provider_id)],
    ["Trace id", code(row.trace_id)],
    ["Lane", row.lane === "shadow" && "shadow"],
    [row.kind === "reversal" ? "Refunded by" : "Booked by", name(row.actor)],
    ["Reason", row.reason],
  ]);
}

/** @param {Row} row */
const isRefund = ({ kind }) => kind === "reversal";

/** @param {Row[]} refunds */
function refundCallout(refunds) {
  const lines = refunds.map(({ at, micros = 0, tokens = 0, requests = 0, currency }) => {
    const amounts = listAmounts({ micros: -BigInt(micros), tokens: -BigInt(tokens), requests: -BigInt(requests) }, currency);
    return h("span", {}, time(at, "minute"), amounts && `: ${amounts}`);
  });
  return refunds.length > 0 && callout("", h("b", {}, "Refunded"), lines);
}

/**
 * Whether earlier refunds have taken back everything. If that is unknown, the dialog of the refund says why.
 * @param {string} id
 * @param {Row[]} rows
 */
async function isWhollyRefunded(id, rows) {
  if (!rows.some(isRefund) || !may("previewReversal")) return false;
  return previewRefund(id).then((preview) => !isRefundable(preview), () => false);
}

/**
 * @param {WholeRow[]} rows The oldest first. A correction has the details of the whole request, and the difference in its amounts.
 * @param {boolean} isNothingLeft
 */
function show(rows, isNothingLeft) {
  const whole = mergeRows(rows);
  const { currency } = whole;
  const added = (/** @type {"micros" | "tokens"} */ unit) => sum(rows.map((row) => BigInt(row[unit] ?? 0)));
  const took = splitTime(whole);
  const isEstimate = rows.filter((row) => row.kind !== "reversal").at(-1)?.source === "estimated";
  const noPrice = empty(...chargeReason(rows));
  const basis = isEstimate ? chargeReason(rows)[1] : requestReason(whole) && "The charge is for the usage that the provider reported.";
  const rounding = h("small", {}, "The prices are those of the plan that admitted the request. The cost is rounded up to a millionth.");
  const isGuess = whole.arithmetic?.lines.some((line) => line.name === GUESSED);
  const priced =
    whole.arithmetic &&
    stack(basis && h("p", {}, basis), isGuess && guessedPrice(whole.model), priceTable(whole.arithmetic, currency), rounding);
  const legs = rows.flatMap((row) => (row.legs ?? []).map((leg) => ({ row, leg })));
  const booked = table("Bookings", legs, [
    { title: "Time", kind: "minor", cell: ({ row }) => time(row.at, "second") },
    { title: "Row", kind: "minor", cell: ({ row }) => row.kind.replace("_", " ") },
    { title: "Limit", cell: ({ leg }) => name(leg.limit) },
    { title: "Of", cell: ({ leg }) => (leg.tenant ? whoLink(leg) : name(whoText(leg))) },
    {
      title: "Booked",
      kind: "number",
      cell: ({ leg }) => (leg.unit === "micros" ? unroundedFigure(leg.change, currency) : `${count(leg.change)} ${unitName(leg.unit)}`),
    },
  ]);
  const isBooked = whole.kind !== "adjustment" && whole.kind !== "shard" && whole.source !== undefined;
  const hasUsage = rows.some((row) => row.requests || row.tokens || row.micros);
  const reverse = isBooked && hasUsage && !isNothingLeft && may("reverseRequest") && button("Refund", () => reverseRequest(whole.id ?? ""));
  const about = card("Details", details(whole), reverse);
  return [
    reasonCallout(whole),
    refundCallout(rows.filter(isRefund)),
    isReportedLate(rows) && h("p", { class: "soft" }, "Its end was reported too late, so it counts as lost. The charge is corrected."),
    isPassedOn(whole) && h("p", { class: "soft" }, "This attempt was passed on. If another model ran the request, that has its own row."),
    tiles([
      currency !== undefined && { title: "Cost", figure: exactMoney(added("micros"), currency), note: isEstimate ? "estimated" : isGuess && "guessed" },
      { title: unitTitle("tokens"), figure: count(added("tokens")), note: currency === undefined && isEstimate && "estimated" },
      took && { title: "Took", figure: took.total, note: took.parts.map((part) => h("div", {}, part)) },
      { title: "Booked", figure: time(rows[0].at, "minute"), note: [whole.status !== undefined && "Status ", statusBadges(whole)] },
    ]),
    whole.attempts && card("Attempts", attemptTable(whole.attempts)),
    me.has_models || priced ? columns(card("How the price comes about", priced ?? noPrice), about) : about,
    legs.length > 0 && card("Booked on these limits", booked),
  ];
}

/** @param {URLSearchParams} parameters */
export function request(parameters) {
  const id = parameters.get("id") ?? "";
  const content = loaded(async () => {
    /** @type {{ rows: WholeRow[] } | undefined} */
    const found = await get(`usage/requests/${encodeURIComponent(id)}`).catch(absent);
    if (found) return show(found.rows, await isWhollyRefunded(id, found.rows));
    return (await recentError(id)) ?? empty("The record has no such request for you", unknownIdAdvice());
  });
  return [heading("Request", code(id), h("a", { class: "button", href: addressOf("requests") }, "All requests")), content];
}
