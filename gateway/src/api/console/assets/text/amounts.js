// Amounts as text. Money is counted in whole millionths, and never passes through a float on its way to a figure.

/** @import { Amount } from "../app/types.js" */

/** The console is in English, so its numbers and dates are too: in the browser's kind of English, if it has one. */
export const LOCALE = globalThis.navigator?.languages?.find((language) => /^en(-[A-Z]{2})?$/.test(language)) ?? "en-GB";

const MILLION = 1_000_000n;
const CENT = 10_000n;
/** Below this, a cent is too coarse: a request often costs less than one. */
const SMALL = 10n * CENT;
/** A point always begins the fraction here, so it must not also part the thousands. */
const WHOLE = new Intl.NumberFormat((1e6).toLocaleString(LOCALE).includes(".") ? "en-GB" : LOCALE);
const SHORT = new Intl.NumberFormat("en-US", { notation: "compact", maximumSignificantDigits: 3 });

/** @param {Amount} amount */
export const count = (amount) => WHOLE.format(BigInt(amount));

/**
 * Such as `1.25M`.
 * @param {Amount} amount
 */
export const shortCount = (amount) => SHORT.format(Number(amount));

/**
 * @param {Amount} amount
 * @param {string} noun Its plural has an s.
 */
export const counted = (amount, noun) => `${count(amount)} ${noun}${BigInt(amount) === 1n ? "" : "s"}`;

/**
 * Millionths as a decimal number with all its digits, and at least two after the point: `1234.50`.
 * @param {Amount} micros
 */
export function decimal(micros) {
  const value = BigInt(micros);
  const size = value < 0n ? -value : value;
  const fraction = String(size % MILLION)
    .padStart(6, "0")
    .replace(/0{1,4}$/, "");
  return `${value < 0n ? "-" : ""}${size / MILLION}.${fraction}`;
}

/** @type {Map<string, string>} */
const signs = new Map();

/**
 * Such as `$`. A currency without a sign has its name.
 * @param {string} currency
 */
export function currencySign(currency) {
  if (!signs.has(currency)) {
    const parts = /^[A-Z]{3}$/.test(currency) ? new Intl.NumberFormat("en-US", { style: "currency", currency }).formatToParts(0) : [];
    signs.set(currency, parts.find(({ type }) => type === "currency")?.value ?? currency);
  }
  return signs.get(currency) ?? currency;
}

/**
 * @param {string} figure
 * @param {string | null | undefined} currency
 */
function inCurrency(figure, currency) {
  if (!currency) return figure;
  const sign = currencySign(currency);
  return sign === currency ? `${figure}\u00a0${currency}` : figure.replace(/^-?/, (minus) => minus + sign);
}

/**
 * A decimal number of any length as money, with all its digits.
 * @param {string} digits
 * @param {string | null | undefined} currency
 * @param {number} [placesMin] In a column, the same number of places puts the points below each other.
 */
export function price(digits, currency, placesMin = 2) {
  const [, minus, whole, fraction] = /^(-?)(\d+)\.?(\d*?)0*$/.exec(digits) ?? [];
  return whole ? inCurrency(`${minus}${count(whole)}.${fraction.padEnd(placesMin, "0")}`, currency) : digits;
}

/**
 * @param {Amount} micros
 * @param {string | null | undefined} currency
 */
export const exactMoney = (micros, currency) => price(decimal(micros), currency);

/** @param {bigint} micros */
const isSmall = (micros) => micros > -SMALL && micros < SMALL;

/** @param {bigint} micros */
const roundToCent = (micros) => ((micros + (micros < 0n ? -CENT : CENT) / 2n) / CENT) * CENT;

/**
 * Money to the cent. A small amount has all its digits.
 * @param {Amount} micros
 * @param {string | null | undefined} currency
 */
export function money(micros, currency) {
  const value = BigInt(micros);
  return exactMoney(isSmall(value) ? value : roundToCent(value), currency);
}

/**
 * A column of decimal numbers, each with as many places as the longest needs.
 * @param {{ value: string, currency?: string }[]} prices
 */
export function formatPrices(prices) {
  const places = Math.max(2, ...prices.map(({ value }) => /\.(\d*?)0*$/.exec(value)?.[1].length ?? 0));
  return prices.map(({ value, currency }) => price(value, currency, places));
}

/**
 * A column of millionths: to the cent, unless all are small. Only nothing is shown as zero.
 * @param {{ value: Amount, currency?: string }[]} sums
 */
export function formatSums(sums) {
  if (sums.every(({ value }) => isSmall(BigInt(value)))) return formatPrices(sums.map((sum) => ({ ...sum, value: decimal(sum.value) })));
  return sums.map(({ value, currency }) => {
    const micros = BigInt(value);
    const rounded = roundToCent(micros);
    if (rounded !== 0n || micros === 0n) return exactMoney(rounded, currency);
    return micros > 0n ? `<${exactMoney(CENT, currency)}` : `>${exactMoney(-CENT, currency)}`;
  });
}

/**
 * What is left of a budget, cut to the cent: it never seems more than it is.
 * @param {Amount} micros
 */
export const spendable = (micros) => (BigInt(micros) < SMALL ? BigInt(micros) : (BigInt(micros) / CENT) * CENT);

/**
 * For an axis or a forecast: `$1.5K`.
 * @param {Amount} micros
 * @param {string | null | undefined} currency
 */
export function shortMoney(micros, currency) {
  const value = Number(micros) / 1e6;
  const short = SHORT.format(value >= 10 ? Math.round(value) : value);
  return inCurrency(/\.\d$/.test(short) ? `${short}0` : short, currency);
}

/**
 * It says 100% only for the whole, and 0% only for nothing.
 * @param {number} part
 */
export function percent(part) {
  if (part > 0 && part < 0.01) return "<1%";
  return `${part < 1 ? Math.min(99, Math.round(100 * part)) : Math.round(100 * part)}%`;
}

/** Whether the person may be used to `1.000,50`. */
const KNOWS_DECIMAL_COMMA = globalThis.navigator?.languages?.some(hasDecimalComma) ?? false;

/** @param {string} language */
function hasDecimalComma(language) {
  try {
    return (0.5).toLocaleString(language).includes(",");
  } catch {
    // A browser may name a language that is not well-formed, such as `en-US@posix`.
    return false;
  }
}

/** Digits, or groups of them. The English of India has groups of two before the last one. */
const TYPED_NUMBER = /^(\d*|[1-9]\d{0,2}([,_'’\s])(?:\d{3}\2)*\d{3}|[1-9]\d?,(?:\d\d,)+\d{3})(?:\.(\d+))?\s?([kKMB]?)$/;
/** A thousand times more in one country than in another. */
const ONE_SEPARATOR = /^([1-9]\d{0,2})([.,])(\d{3})$/;
/** @type {Record<string, number>} */
const SUFFIX_ZEROS = { "": 0, k: 3, K: 3, M: 6, B: 9 };

/**
 * @param {string} text
 * @param {string[]} names
 */
function withoutUnit(text, names) {
  for (const name of names) {
    if (text.slice(0, name.length).toLowerCase() === name.toLowerCase()) return text.slice(name.length).trim();
    if (text.slice(-name.length).toLowerCase() === name.toLowerCase()) return text.slice(0, -name.length).trim();
  }
  return text;
}

/**
 * Reads a number as a person types it or the console prints it. What could mean two amounts is refused.
 * @param {string} text
 * @param {{ names: string[], isMoney: boolean }} unit One of its names may stand before or after the number. Only money has a fraction.
 * @returns {{ digits: string, problem?: undefined } | { problem: string }} `digits` are plain, such as `1500.25`.
 */
export function parseNumber(text, { names, isMoney }, knowsDecimalComma = KNOWS_DECIMAL_COMMA) {
  const typed = text.trim();
  const number = withoutUnit(typed, names);
  const [, before, separator, after] = ONE_SEPARATOR.exec(number) ?? [];
  // The console prints `$1,250`, which no country with a decimal comma does. And a fraction needs no third place that is zero.
  const isUnclear = separator === "," ? knowsDecimalComma && !names.some((name) => typed === name + number) : knowsDecimalComma || after?.endsWith("0");
  if (isMoney && separator && isUnclear) {
    const fraction = after.endsWith("0") ? after.slice(0, 2) : `${after}0`;
    return { problem: `“${typed}” can mean two amounts; write ${before}${after} or ${before}.${fraction}` };
  }
  const [, grouped = "", , places = "", suffix = ""] = TYPED_NUMBER.exec(number) ?? [];
  const zeros = SUFFIX_ZEROS[suffix];
  const whole = grouped.replace(/\D/g, "") + places.slice(0, zeros).padEnd(zeros, "0");
  const fraction = places.slice(zeros);
  if (!(grouped || places) || (fraction && !isMoney)) {
    return { problem: `“${typed}” is not ${isMoney ? `an amount in ${names[0]}, such as 1500 or 2.50` : "a whole number, such as 1500"}` };
  }
  if (fraction.length > 6) return { problem: `“${typed}” has more than 6 digits after the point` };
  return { digits: `${BigInt(whole)}${fraction && `.${fraction}`}` };
}

/**
 * A decimal number for a field. A fourth place keeps its point from looking like one between thousands.
 * @param {string} digits
 */
export const unambiguous = (digits) => (ONE_SEPARATOR.test(digits) ? `${digits}0` : digits);
