// Figures that update themselves while their view is visible.

import { Problem } from "../app/api.js";
import { now } from "../app/session.js";
import { sentence } from "../text/names.js";
import { time } from "../text/times.js";
import { callout } from "./blocks.js";
import { h, patch } from "./dom.js";
import { load } from "./loading.js";

/** A pause begins after the answer, so a slow cluster is asked less often. */
const PAUSE_MS = 5000;
const CATCH_UP_PAUSE_MS = 200;

let currentView = new AbortController();

/** Ends all feeds. Call it before the next view is made. */
export function stopFeeds() {
  currentView.abort();
  currentView = new AbortController();
}

/**
 * Reads one source again and again, for all parts of a view that show it.
 * @template T
 */
export class Feed {
  #signal = currentView.signal;
  #read;
  #isPartial;
  #firstRead;
  /** @type {{ value: T, at: string } | undefined} */
  #latest;
  /** @type {string | undefined} */
  #failure;
  /** @type {(() => void)[]} */
  #listeners = [];

  /**
   * @param {() => Promise<T>} read
   * @param {(value: T) => boolean} [isPartial] Whether more can be read at once.
   */
  constructor(read, isPartial = () => false) {
    this.#read = read;
    this.#isPartial = isPartial;
    this.#firstRead = this.#update();
  }

  async #update() {
    let pauseMs = PAUSE_MS;
    try {
      this.#latest = { value: await this.#read(), at: new Date(now()).toISOString() };
      this.#failure = undefined;
      if (this.#isPartial(this.#latest.value)) pauseMs = CATCH_UP_PAUSE_MS;
    } catch (error) {
      if (!(error instanceof Problem)) reportError(error);
      this.#failure = error instanceof Problem ? error.message : "the console cannot read the answer";
    }
    setTimeout(() => this.#updateWhenVisible(), pauseMs);
    for (const listener of this.#listeners) listener();
  }

  #updateWhenVisible() {
    if (this.#signal.aborted) return;
    if (document.hidden) document.addEventListener("visibilitychange", () => this.#updateWhenVisible(), { once: true, signal: this.#signal });
    else void this.#update();
  }

  /**
   * Calls `show` with each answer. Returns the element that tells of a failure: it belongs above the figures.
   * @param {string} what The figures, as the subject of a sentence.
   * @param {(value: T) => void} show
   */
  watch(what, show) {
    const status = h("div", { class: "late", role: "status" });
    const listener = () => {
      if (this.#latest && !this.#failure) show(this.#latest.value);
      patch(status, this.#describeFailure(what));
    };
    return load(status, async () => {
      await this.#firstRead;
      this.#listeners.push(listener);
      if (this.#latest) show(this.#latest.value);
      return this.#describeFailure(what);
    });
  }

  /** @param {string} what */
  #describeFailure(what) {
    if (!this.#failure) return null;
    const title = this.#latest ? [`${what} could not be updated since `, time(this.#latest.at, "second"), "."] : `${what} could not be read.`;
    return callout("warn", h("b", {}, title), h("span", {}, sentence(this.#failure), " The console keeps trying."));
  }
}
