// What several dialogs need.

import { field, input } from "../parts/controls.js";

export function reasonField() {
  const box = input("", { required: true, spellcheck: "true" });
  return { element: field("Reason", box, "It is recorded with your name."), read: () => box.value.trim() };
}

/**
 * An id for an adjustment: the time and 80 random bits.
 * @param {number} nowMs
 */
export function newUlid(nowMs) {
  const DIGITS = "0123456789ABCDEFGHJKMNPQRSTVWXYZ";
  const time = Array.from(Math.floor(nowMs).toString(32).padStart(10, "0"), (digit) => parseInt(digit, 32));
  return [...time, ...crypto.getRandomValues(new Uint8Array(16))].map((value) => DIGITS[value % 32]).join("");
}
