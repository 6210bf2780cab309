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
/** For a source that needs a scan. */
const SLOW_PAUSE_MS = 60_000;
/** An answer is old if the next one is overdue by its pause, and by at least this time. */
const OVERDUE_MS = 7000;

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
  #choosePauseMs;
  #firstRead;
  /** @type {{ value: T, at: string, oldFromMs: number } | undefined} */
  #latest;
  /** @type {string | undefined} */
  #failure;
  /** @type {(() => void)[]} */
  #listeners = [];
  /** @type {{ timer: number, dueMs: number } | undefined} The pause that runs now. */
  #pause;
  #nextPauseMsMax = Infinity;

  /**
   * @param {() => Promise<T>} read
   * @param {(value: T | undefined) => number | undefined} [choosePauseMs] It gets `undefined` after a failure.
   */
  constructor(read, choosePauseMs = () => PAUSE_MS) {
    this.#read = read;
    this.#choosePauseMs = choosePauseMs;
    /** The first answer, for the parts that do not update themselves. */
    this.first = read();
    this.#firstRead = this.#update(this.first);
  }

  /** The latest answer, unless it is old or a later read has failed. */
  get current() {
    return this.#latest && !this.#failure && now() < this.#latest.oldFromMs ? this.#latest.value : undefined;
  }

  get hasFailed() {
    return this.#failure !== undefined;
  }

  /** When the latest answer came. 0 before the first. */
  get readAtMs() {
    return this.#latest ? Date.parse(this.#latest.at) : 0;
  }

  /**
   * Shortens the pause that runs now, or else the next one.
   * @param {number} ms
   */
  readWithin(ms) {
    if (!this.#pause) {
      this.#nextPauseMsMax = Math.min(this.#nextPauseMsMax, ms);
    } else if (now() + ms < this.#pause.dueMs) {
      clearTimeout(this.#pause.timer);
      this.#startPause(ms);
    }
  }

  /** @param {() => void} listener Hears of each answer and each failure. */
  subscribe(listener) {
    this.#listeners.push(listener);
  }

  /** @param {Promise<T>} reading */
  async #update(reading) {
    let pauseMs;
    try {
      const value = await reading;
      pauseMs = this.#choosePauseMs(value) ?? PAUSE_MS;
      this.#latest = { value, at: new Date(now()).toISOString(), oldFromMs: now() + pauseMs + Math.max(pauseMs, OVERDUE_MS) };
      this.#failure = undefined;
    } catch (error) {
      if (!(error instanceof Problem)) reportError(error);
      pauseMs = this.#choosePauseMs(undefined) ?? PAUSE_MS;
      this.#failure = error instanceof Problem ? error.message : "the console cannot read the answer";
    }
    this.#startPause(Math.min(pauseMs, this.#nextPauseMsMax));
    this.#nextPauseMsMax = Infinity;
    for (const listener of this.#listeners) listener();
  }

  /** @param {number} ms */
  #startPause(ms) {
    this.#pause = { timer: window.setTimeout(() => this.#updateWhenVisible(), ms), dueMs: now() + ms };
  }

  #updateWhenVisible() {
    this.#pause = undefined;
    if (this.#signal.aborted) return;
    if (document.hidden) document.addEventListener("visibilitychange", () => this.#updateWhenVisible(), { once: true, signal: this.#signal });
    else void this.#update(this.#read());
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
      this.subscribe(listener);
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

/**
 * A feed of a source that is too costly to read every few seconds.
 * @template T
 * @param {() => Promise<T>} read
 */
export const slowFeed = (read) => new Feed(read, () => SLOW_PAUSE_MS);

/**
 * Calls `show` now, after each read of a feed, and when the tab comes back, since the answers may be old by then.
 * @param {Pick<Feed<unknown>, "subscribe">[]} feeds
 * @param {() => void} show
 */
export function follow(feeds, show) {
  for (const feed of feeds) feed.subscribe(show);
  document.addEventListener("visibilitychange", show, { signal: currentView.signal });
  show();
}
