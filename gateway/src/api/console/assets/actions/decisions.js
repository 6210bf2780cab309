// What an operator decides about disputed, unknown and wrongly booked usage.

import { refresh } from "../app/address.js";
import { send } from "../app/api.js";
import { me } from "../app/session.js";
import { button, field, input } from "../parts/controls.js";
import { ask, openDialog } from "../parts/dialog.js";
import { h } from "../parts/dom.js";
import { whoText } from "../text/names.js";
import { fromTyped, toTyped, unitTitle } from "../text/units.js";
import { newUlid, reasonField } from "./common.js";

/** @import { Dispute, Unknown } from "../../generated/answers.js" */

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
 * @param {boolean} hasCost
 */
export function reverseRequest(booking, hasCost) {
  const boxes = (hasCost ? ["micros", "tokens"] : ["tokens"]).map((unit) => ({ unit, box: input("") }));
  const reason = reasonField();
  // If an answer is lost, the same id keeps a second click from booking again.
  const id = newUlid(Date.now());
  const act = async () => {
    const parts = boxes.filter(({ box }) => box.value.trim()).map(({ unit, box }) => [unit, fromTyped(box.value, unit)]);
    const amounts = parts.length > 0 ? Object.fromEntries(parts) : undefined;
    /** @type {{ stays: { text: string, command: string | null }[] }} */
    const { stays } = await send("POST", `usage/requests/${encodeURIComponent(booking)}/reverse`, { id, amounts, reason: reason.read() });
    if (stays.length === 0) return "The usage is refunded.";
    return () => {
      refresh();
      const notes = stays.map(({ text, command }) => h("p", {}, text, " ", command && h("code", {}, command)));
      openDialog("The usage is refunded", (close) => [notes, h("div", { class: "row end" }, button("Close", close))]);
    };
  };
  const about = h("p", {}, "It comes off all its limits and off the bill. Leave the amounts empty to refund all that is left.");
  const fields = h(
    "div",
    { class: "fields" },
    boxes.map(({ unit, box }) => field(unitTitle(unit), box)),
  );
  ask({ title: "Refund this request", content: [about, fields, reason.element], confirm: "Refund usage", isGrave: true, act });
}
