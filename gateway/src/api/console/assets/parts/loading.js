// Content that has to be read first, and what stands in its place if that fails.

import { Problem, page } from "../app/api.js";
import { sentence } from "../text/names.js";
import { inMoney } from "../text/units.js";
import { callout, row, soft, stack } from "./blocks.js";
import { button } from "./controls.js";
import { h, replace } from "./dom.js";

/** @import { Child } from "./dom.js" */

/** @type {Set<Promise<unknown>>} */
const running = new Set();

/** Waits until nothing is loading. */
export async function settled() {
  while (running.size > 0) await Promise.allSettled(running);
}

/** @param {Problem} problem */
function adviceFor({ status, code }) {
  if (code === "outcome_unknown") return "The change may have been made. Refresh the view and look, before you try again.";
  if (code === "no_answer") return "Check your connection, and that the gateway runs.";
  if (status === 403) return "An operator can do this for you, or give you the right.";
  if (status === 501) return "An operator finishes the upgrade with “holdfast upgrade finish”.";
  return status >= 500 ? "Try again in a moment. If it lasts, an operator finds the cause with “holdfast status”." : "";
}

/**
 * @param {unknown} error
 * @param {() => void} [again]
 */
export function problemBox(error, again) {
  if (!(error instanceof Problem)) {
    reportError(error);
    return callout(
      "bad",
      "The console cannot show this. Load the page again. If that does not help, please report it.",
      h("small", {}, String(error)),
    );
  }
  const lines = error.problems.map(({ line, problem }) => h("small", {}, line ? `Line ${line}: ` : "", problem));
  const advice = adviceFor(error);
  const mayHelp = error.status === 0 || error.status >= 500;
  return callout(
    "bad",
    h("b", {}, sentence(inMoney(error.message))),
    lines,
    advice && h("span", {}, advice),
    mayHelp && again && button("Try again", again),
  );
}

/**
 * Fills an element with content as soon as it is there. Of several calls for one element, the last counts.
 * @param {HTMLElement} element
 * @param {() => Promise<Child>} make
 */
export function load(element, make) {
  const own = (element.dataset.turn = String(Number(element.dataset.turn ?? 0) + 1));
  element.ariaBusy = "true";
  const work = make()
    // The view's banner says why a time is not covered.
    .catch((error) => (error?.code === "not_covered" ? soft("No figures") : problemBox(error, () => load(element, make))))
    .then((content) => {
      running.delete(work);
      if (element.dataset.turn !== own) return;
      replace(element, content);
      element.ariaBusy = null;
    });
  running.add(work);
  return element;
}

/** @param {() => Promise<Child>} make */
export const loaded = (make) => load(stack(h("div", { class: "waiting" })), make);

/**
 * A list of the API, a page at a time.
 * @template T
 * @param {string} path
 * @param {import("../app/address.js").Query} query
 * @param {(entries: T[], total?: number) => Child | Promise<Child>} show All entries so far. It gets none only if the list has none.
 */
export function paged(path, query, show) {
  const element = stack(h("div", { class: "waiting" }));
  /**
   * @param {T[]} earlier
   * @param {string | null} after
   * @returns {Promise<Child>}
   */
  const read = async (earlier, after) => {
    /** @type {import("../app/api.js").Page<T>} */
    const { entries, next, total } = await page(path, { most: 50, ...query, after });
    const all = [...earlier, ...entries];
    const more = async () => {
      load(element, () => read(all, next));
      await settled();
      /** @type {HTMLElement | null} */ (element.querySelector(".more") ?? element.querySelector(".scroll"))?.focus({
        preventScroll: true,
      });
    };
    if (!next) return show(all, total);
    if (all.length === 0) return row("Nothing found so far.", button("Search further", more, { class: "more" }));
    return [await show(all, total), row(button("Show more", more, { class: "more" }))];
  };
  return load(element, () => read([], null));
}

/**
 * A field for a search, and its results. They follow as the person types.
 * @param {string} label
 * @param {string} text
 * @param {(text: string) => Child} find
 */
export function searched(label, text, find) {
  const box = h("input", { type: "search", value: text, placeholder: label, "aria-label": label, spellcheck: "false" });
  const results = stack(find(text));
  let timer = 0;
  const search = async () => {
    const asked = box.value;
    const found = find(asked.trim());
    await settled();
    if (box.value === asked) replace(results, found);
  };
  box.addEventListener("input", () => {
    clearTimeout(timer);
    timer = window.setTimeout(() => box.isConnected && search(), 200);
  });
  return { box, results };
}
