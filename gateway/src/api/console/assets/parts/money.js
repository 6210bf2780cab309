// Money that stands in a column. All figures of a column get the same number of places.

import { decimal, exactMoney, formatPrices, formatSums, money, price } from "../text/amounts.js";
import { h } from "./dom.js";

/**
 * A sum, which may be rounded. It shows all its digits under the pointer.
 * @param {import("../app/types.js").Amount} micros
 * @param {string | null | undefined} currency
 */
export function sumFigure(micros, currency) {
  const attributes = { class: "sum", value: String(micros), "data-currency": currency, title: exactMoney(micros, currency) };
  return h("data", attributes, money(micros, currency));
}

/**
 * A price, which is never rounded.
 * @param {string} digits A decimal number.
 * @param {string | null | undefined} currency
 */
export const priceFigure = (digits, currency) => h("data", { class: "price", value: digits, "data-currency": currency }, price(digits, currency));

/**
 * Millionths that are never rounded.
 * @param {import("../app/types.js").Amount} micros
 * @param {string | null | undefined} currency
 */
export const unroundedFigure = (micros, currency) => priceFigure(decimal(micros), currency);

/** @param {Element[]} cells Those of one column. */
export function alignMoney(cells) {
  const all = cells.flatMap((cell) => [...cell.querySelectorAll("data")]);
  for (const [kind, format] of Object.entries({ sum: formatSums, price: formatPrices })) {
    const figures = all.filter(({ className }) => className === kind);
    const texts = format(figures.map(({ value, dataset }) => ({ value, currency: dataset.currency })));
    for (const [at, figure] of figures.entries()) figure.textContent = texts[at];
  }
}
