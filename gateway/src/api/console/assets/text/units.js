// Amounts in the unit of a limit, with money in the plan's currency.

import { Problem } from "../app/api.js";
import { me } from "../app/session.js";
import { h } from "../parts/dom.js";
import { sumFigure } from "../parts/money.js";
import { count, counted, currencySign, decimal, exactMoney, money, parseNumber, shortCount, shortMoney, spendable, unambiguous } from "./amounts.js";
import { capital } from "./names.js";

/** @import { Amount } from "../app/types.js" */

/**
 * @param {Amount | null} amount
 * @param {string} unit
 */
export function figure(amount, unit) {
  if (amount === null) return "unlimited";
  return unit === "micros" ? money(amount, me.currency) : count(amount);
}

/**
 * @param {Amount} amount
 * @param {string} unit
 */
export const shortFigure = (amount, unit) => (unit === "micros" ? shortMoney(amount, me.currency) : shortCount(amount));

/**
 * @param {Amount | null} amount
 * @param {string} unit
 */
export function withUnit(amount, unit) {
  if (unit === "micros" || amount === null) return figure(amount, unit);
  // The singular of the plan's own word is not known.
  return unit === "tokens" && me.unit_name ? `${count(amount)} ${me.unit_name}` : counted(amount, unitName(unit).replace(/s$/, ""));
}

/**
 * What is left of a limit.
 * @param {Amount | null} amount
 * @param {string} unit
 */
export const leftText = (amount, unit) => withUnit(amount !== null && unit === "micros" ? spendable(amount) : amount, unit);

/**
 * A figure that shows all its digits under the pointer.
 * @param {Amount} amount
 * @param {string} unit
 * @param {string} [text]
 */
export function exact(amount, unit, text) {
  if (unit === "micros" && text === undefined) return sumFigure(amount, me.currency);
  return h("span", { title: unit === "micros" ? exactMoney(amount, me.currency) : count(amount) }, text ?? count(amount));
}

/**
 * The ledger's messages count money in millionths. They are rounded, unless two different amounts would then read the same.
 * @param {string} message
 */
export function inMoney(message) {
  if (!me?.currency) return message;
  const pattern = /\b(\d+) micros\b/g;
  const amounts = new Set(Array.from(message.matchAll(pattern), ([, micros]) => micros));
  const rounded = new Set(Array.from(amounts, (micros) => money(micros, me.currency)));
  const format = rounded.size === amounts.size ? money : exactMoney;
  return message.replace(pattern, (_, micros) => format(micros, me.currency));
}

/** @param {string} unit */
export function unitName(unit) {
  if (unit === "micros") return me.currency ?? "millionths";
  return unit === "tokens" ? (me.unit_name ?? unit) : unit;
}

/** @param {string} unit */
export const unitTitle = (unit) => capital(unitName(unit));

/**
 * An amount as a person would type it.
 * @param {Amount | null} amount
 * @param {string} unit
 */
export function toTyped(amount, unit) {
  if (amount === null) return "unlimited";
  return unit === "micros" && me.currency ? unambiguous(decimal(amount).replace(/\.00$/, "")) : String(amount);
}

/**
 * @param {string} text
 * @param {string} unit
 * @throws {Problem} If the text is not clearly one amount.
 */
function readDigits(text, unit) {
  const name = unitName(unit);
  const isMoney = unit === "micros" && Boolean(me.currency);
  const parsed = parseNumber(text, { names: [name, isMoney ? currencySign(name) : name.replace(/(?<=.)s$/, "")], isMoney });
  if (parsed.problem !== undefined) throw new Problem(400, { detail: parsed.problem });
  return parsed.digits;
}

/**
 * What a person has typed, as the API takes it. An empty text stays empty.
 * @param {string} text
 * @param {string} unit
 * @throws {Problem} If the text is not clearly one amount.
 */
export function fromTyped(text, unit) {
  if (/^\s*(unlimited)?\s*$/i.test(text)) return text.trim().toLowerCase();
  const digits = readDigits(text, unit);
  return unit === "micros" && me.currency ? `${digits} ${me.currency}` : digits;
}

/**
 * What a person has typed, in the unit's smallest parts.
 * @param {string} text
 * @param {string} unit
 * @throws {Problem} If the text is not clearly one amount.
 */
export function parseAmount(text, unit) {
  const [whole, fraction = ""] = readDigits(text, unit).split(".");
  return BigInt(unit === "micros" && me.currency ? whole + fraction.padEnd(6, "0") : whole);
}

/**
 * Such as `$1.25 and 300 tokens`. Money has all its digits.
 * @param {Partial<Record<string, Amount>>} amounts By unit.
 * @param {string | null} [currency]
 */
export function listAmounts(amounts, currency = me.currency) {
  const texts = ["micros", "tokens", "requests"].flatMap((unit) => {
    const amount = BigInt(amounts[unit] ?? 0);
    if (amount === 0n) return [];
    return unit === "micros" ? exactMoney(amount, currency) : withUnit(amount, unit);
  });
  return new Intl.ListFormat("en-GB").format(texts);
}

/**
 * What a bucket lacks is not always usage: it also has to refill after a raise.
 * @param {import("../app/types.js").Line} line
 */
export const isBucket = (line) => line.refilling !== undefined;

/**
 * Whether the limit refuses requests because of its amount, and not because of a freeze.
 * @param {import("../app/types.js").Line} line
 */
export const isExhausted = ({ refuses }) => refuses === "spent" || refuses === "held" || refuses === "debt";
