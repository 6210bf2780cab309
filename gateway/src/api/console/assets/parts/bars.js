// Horizontal bars.

import { percent } from "../text/amounts.js";
import { h } from "./dom.js";
import { alignMoney } from "./money.js";

/** @import { Child } from "./dom.js" */

/**
 * One bar. The text beside it has its figures, so screen readers skip it.
 * @param {string} colour A class: a series or a tone.
 * @param {{ used: number, held?: number, expected?: number }} parts Each from 0 to 1.
 */
export function meter(colour, parts) {
  const pieces = Object.entries(parts).map(([name, part]) => {
    const piece = h("i", { class: name });
    piece.style.width = part > 0 ? `max(2px, ${100 * Math.min(1, part)}%)` : "0";
    return piece;
  });
  return h("div", { class: `meter ${colour}`, "aria-hidden": "true" }, pieces);
}

/**
 * Who has how much of a whole.
 * @param {{ name: Child, value: bigint, shown: Child, colour: string }[]} entries
 * @param {bigint} whole
 */
export function ranking(entries, whole) {
  // The rest of many thousands would make all other bars too short to compare.
  const most = Math.max(1, ...entries.filter(({ colour }) => colour !== "series-rest").map(({ value }) => Number(value)));
  const lines = entries.map(({ name, value, shown, colour }) => {
    const share = h("small", { class: "share" }, whole > 0n && percent(Number(value) / Number(whole)));
    return h("li", {}, h("div", {}, h("span", {}, name), shown, share), meter(colour, { used: Number(value) / most }));
  });
  alignMoney(lines);
  return h("ol", { class: "ranking" }, lines);
}
