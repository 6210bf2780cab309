// What an operator decides about disputed, unknown and wrongly booked usage.

import { refresh } from "../app/address.js";
import { Problem, get, send } from "../app/api.js";
import { me, now } from "../app/session.js";
import { soft, stack } from "../parts/blocks.js";
import { button, field, input } from "../parts/controls.js";
import { ask, openDialog } from "../parts/dialog.js";
import { h, replace } from "../parts/dom.js";
import { problemBox } from "../parts/loading.js";
import { table } from "../parts/table.js";
import { tell } from "../plan/publish.js";
import { name, sentence, whoText } from "../text/names.js";
import { pastDay } from "../text/times.js";
import { fromTyped, listAmounts, parseAmount, toTyped, unitTitle } from "../text/units.js";
import { newUlid, reasonField } from "./common.js";

/** @import { Dispute, RefundPreview, Unknown } from "../../generated/answers.js" */
/** @import { Amount } from "../app/types.js" */

const REFUND_TITLE = "Refund this request";

/** @param {Dispute} dispute */
export function confirmDispute(dispute) {
  const reason = reasonField();
  const act = async () => {
    await send("POST", `disputes/${dispute.id}/confirm`, { bookings: dispute.bookings, reason: reason.read() });
    return "The usage is confirmed.";
  };
  const about = h("p", {}, "The usage was real. The limits that others share book it, and may then refuse everybody.");
  ask({
    title: `Confirm the usage of ${whoText(dispute)}`,
    content: [about, reason.element],
    confirm: "Confirm usage",
    isGrave: true,
    act,
  });
}

/** @param {Dispute} dispute */
export function voidDispute(dispute) {
  const reason = reasonField();
  const act = async () => {
    await send("POST", `disputes/${dispute.id}/void`, { reason: reason.read() });
    return "The usage is void.";
  };
  const about = h(
    "p",
    {},
    "The number was wrong, and shared limits never book its disputed part. Then refund the booking on its request’s page.",
  );
  ask({ title: `Void the usage of ${whoText(dispute)}`, content: [about, reason.element], confirm: "Void usage", act });
}

/** @param {Unknown} unknown */
export function resolveUnknown(unknown) {
  const units = /** @type {const} */ (["micros", "tokens"]).filter((unit) => unit in unknown.reserved);
  const boxes = units.map((unit) => ({ unit, box: input(toTyped(unknown.reserved[unit] ?? 0, unit), { required: true }) }));
  const reason = reasonField();
  const act = async () => {
    const actual = Object.fromEntries(boxes.map(({ unit, box }) => [unit, fromTyped(box.value, unit)]));
    await send("POST", `unknown/${unknown.id}/resolve`, { actual, reason: reason.read() });
    return "The usage is booked.";
  };
  const source = me.has_models ? "the provider’s bill" : "your service’s log";
  const about = h("p", {}, `Say what the request used, for example from ${source}. The fields begin with what it has reserved.`);
  const fields = h(
    "div",
    { class: "fields" },
    boxes.map(({ unit, box }) => field(unitTitle(unit), box)),
  );
  ask({ title: `Resolve a request of ${whoText(unknown)}`, content: [about, fields, reason.element], confirm: "Book usage", act });
}

/**
 * @param {string} booking
 * @returns {Promise<RefundPreview>}
 */
export const previewRefund = (booking) => get(`usage/requests/${encodeURIComponent(booking)}/reverse`);

/**
 * A request that has cost nothing may still have used a budget.
 * @param {RefundPreview} preview
 */
export const isRefundable = ({ left, budgets }) => Object.values(left).some((amount) => BigInt(amount) > 0n) || budgets.length > 0;

/**
 * Which day's bill and which periods get the amounts.
 * @param {RefundPreview} preview
 * @param {Record<string, Amount>} [part] Without it, all that is left.
 */
function describeRefund({ at, booked_at, left, currency, budgets }, part) {
  const today = at.slice(0, 10);
  const bookedDay = booked_at.slice(0, 10);
  const total = listAmounts(part ?? left, currency);
  const bill = total && ["This takes ", h("b", {}, total), ` off the ${currency ? "bill" : "usage"} of today, `, pastDay(today), " (UTC)."];
  const earlier = bookedDay !== today && [" The request’s own day, ", pastDay(bookedDay), ", keeps its figures, so today’s may become negative."];
  /** @param {RefundPreview["budgets"][number]} budget */
  const returnedCell = ({ unit, is_running, returned }) => {
    if (!is_running) return ["nothing", h("small", { class: "wraps" }, "Only debt is repaid")];
    const amount = part && BigInt(part[unit]) < BigInt(returned) ? part[unit] : returned;
    return listAmounts({ [unit]: amount }, currency) || "nothing";
  };
  const affected = budgets.filter(({ unit }) => !part || unit in part);
  const periods = table("Budgets", affected, [
    { title: "Budget", cell: ({ subject }) => [name(subject.limit), h("small", {}, name(whoText(subject)))] },
    { title: "Period", cell: ({ is_running }) => (is_running ? "running" : "ended") },
    { title: "Gets back", kind: "number", cell: returnedCell },
  ]);
  return [h("p", {}, bill, earlier), affected.length > 0 ? periods : soft("No budget gets anything back.")];
}

/**
 * @param {string} booking
 * @param {RefundPreview} preview
 */
function askForRefund(booking, preview) {
  const { left, currency } = preview;
  const units = /** @type {const} */ (["micros", "tokens"]).filter((unit) => BigInt(left[unit] ?? 0) > 0n);
  const boxes = units.map((unit) => ({ unit, box: input("", { placeholder: toTyped(left[unit] ?? 0, unit) }) }));
  const readPart = () => {
    const typed = boxes.filter(({ box }) => box.value.trim()).map(({ unit, box }) => ({ unit, amount: parseAmount(box.value, unit) }));
    for (const { unit, amount } of typed) {
      if (amount === 0n) throw new Problem(400, { detail: "an amount must be above 0; to refund none of it, leave its field empty" });
      if (amount > BigInt(left[unit] ?? 0)) throw new Problem(400, { detail: `at most ${listAmounts({ [unit]: left[unit] }, currency)} can be refunded` });
    }
    return typed.length > 0 ? Object.fromEntries(typed.map(({ unit, amount }) => [unit, String(amount)])) : undefined;
  };
  const effect = stack(describeRefund(preview));
  const showEffect = () => {
    try {
      replace(effect, describeRefund(preview, readPart()));
    } catch (error) {
      if (!(error instanceof Problem)) throw error;
      replace(effect, h("p", {}, sentence(error.message)));
    }
  };
  for (const { box } of boxes) box.addEventListener("input", showEffect);
  const reason = reasonField();
  // If an answer is lost, the same id keeps a second click from booking again.
  const id = newUlid(now());
  const act = async () => {
    const amounts = readPart();
    /** @type {{ stays: { text: string, command: string | null }[] }} */
    const { stays } = await send("POST", `usage/requests/${encodeURIComponent(booking)}/reverse`, { id, amounts, reason: reason.read() });
    if (stays.length === 0) return "The usage is refunded.";
    return () => {
      refresh();
      const notes = stays.map(({ text, command }) => h("p", {}, text, " ", command && h("code", {}, command)));
      openDialog("The usage is refunded", (close) => [notes, h("div", { class: "row end" }, button("Close", close))]);
    };
  };
  const about = boxes.length > 0 && h("p", { class: "soft" }, "Leave the amounts empty to refund all that is left.");
  const fields = h(
    "div",
    { class: "fields" },
    boxes.map(({ unit, box }) => field(unitTitle(unit), box)),
  );
  ask({ title: REFUND_TITLE, content: [about, fields, reason.element, effect], confirm: "Refund usage", isGrave: true, act });
}

/** @param {string} booking */
export async function reverseRequest(booking) {
  try {
    const preview = await previewRefund(booking);
    if (isRefundable(preview)) askForRefund(booking, preview);
    else tell(REFUND_TITLE, h("p", {}, "Nothing is left to refund."));
  } catch (error) {
    tell(REFUND_TITLE, problemBox(error));
  }
}
