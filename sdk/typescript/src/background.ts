import { Invalid, isUndecided, type HoldfastError } from "./errors.js";

/** How long the client tries to end a reservation. After that, only an operator can end one that was started. */
const INSIST_MS = 15 * 60_000;
const INSIST_PAUSE_MS = 2_000;

/** A longer timer would fire at once. */
export const TIMER_MAX_MS = 2 ** 31 - 1;

/** Work that goes on after the call that began it. */
export class Background {
  readonly #running = new Set<Promise<void>>();
  readonly #warn: (message: string, error: unknown) => void;
  /** Calls of `close` that wait. */
  #closing = 0;

  constructor(warn: (message: string, error: unknown) => void) {
    this.#warn = warn;
  }

  run(work: Promise<void>): void {
    this.#running.add(work);
    void work.finally(() => this.#running.delete(work));
  }

  /** Ends a reservation. If the outcome is not known after one call, goes on in the background. */
  async end(id: string, end: () => Promise<unknown>): Promise<void> {
    if (await this.#failure(id, end)) this.endLater(id, end);
  }

  /** Repeats the end of a reservation until its outcome is known. */
  endLater(id: string, end: () => Promise<unknown>): void {
    const insist = async (): Promise<void> => {
      const untilMs = performance.now() + INSIST_MS;
      let error = await this.#failure(id, end);
      while (error && this.#closing === 0 && performance.now() < untilMs) {
        await new Promise<void>((resume) => unref(setTimeout(resume, INSIST_PAUSE_MS)));
        error = await this.#failure(id, end);
      }
      if (error) this.#warn(`the client gives up the reservation ${id}, which may still hold its amounts`, error);
    };
    this.run(insist());
  }

  /** Waits for everything that runs. What has no outcome after its next call is given up. */
  async close(): Promise<void> {
    this.#closing++;
    // Keeps a process of Node.js running meanwhile.
    const timer = setInterval(() => {}, INSIST_PAUSE_MS);
    while (this.#running.size > 0) await Promise.all(this.#running);
    clearInterval(timer);
    this.#closing--;
  }

  /** Tries to end a reservation. Returns the error if the outcome is not known. */
  async #failure(id: string, end: () => Promise<unknown>): Promise<HoldfastError | undefined> {
    try {
      await end();
    } catch (error) {
      if (isUndecided(error)) return error;
      const isAboutState = error instanceof Invalid && ["CONFLICT", "WRONG_STATE"].includes(error.reason ?? "");
      // Otherwise another program has started or ended it.
      if (!isAboutState || error.state === "USAGE_UNKNOWN") this.#warn(`the reservation ${id} could not be ended`, error);
    }
    return undefined;
  }
}

/** Lets a process of Node.js end although the timer runs. */
export function unref(timer: ReturnType<typeof setTimeout>): ReturnType<typeof setTimeout> {
  (timer as { unref?: () => void }).unref?.();
  return timer;
}
