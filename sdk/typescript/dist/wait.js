import { Invalid, Rejected } from "./errors.js";
/** The largest `wait_max` of a plan. Asking for more would change nothing. */
const WAIT_MAX_MS = 600_000;
/** Short, since a new leader learns of a place only from its next ask. */
export const OUTAGE_PAUSE_MS = 250;
/** An option such as `waitMs`. 0 if it is not set. */
export function checkedWaitMs(waitMs = 0, name = "waitMs") {
    if (typeof waitMs === "number" && waitMs >= 0)
        return waitMs;
    throw new Invalid(`${name} is ${String(waitMs)}; it must be a number, 0 or more`, { reason: "INVALID" });
}
/** The time and the place of a reserve that may wait in a limit's line, over all its asks. It begins when it is made. */
export class Wait {
    /** Set from the moment when the request is told to wait. */
    place;
    signal;
    #isWanted;
    #callerEndsAt;
    #placeEndsAt = 0;
    constructor(ms, signal) {
        this.signal = signal;
        this.#isWanted = ms > 0;
        this.#callerEndsAt = performance.now() + ms;
    }
    /** The time that the place has left. The limit may allow less than the caller. */
    get leftMs() {
        return this.#placeEndsAt - performance.now();
    }
    /** The body of an ask as of now. Unchanged without a wait. */
    addTo(body) {
        const ms = Math.min(Math.max(this.#callerEndsAt - performance.now(), 0), WAIT_MAX_MS);
        if (ms === 0 && this.place === undefined)
            return body;
        return JSON.stringify({ ...JSON.parse(body), wait_ms: Math.ceil(ms), place: this.place });
    }
    /** Whether this is a refusal with a place in line. */
    continuesAfter(error) {
        return this.#isWanted && error instanceof Rejected && typeof error.problem["place"] === "string";
    }
    /** Keeps the place of a refusal, if it has one. */
    note(refusal) {
        if (!this.continuesAfter(refusal))
            return;
        this.place = refusal.problem["place"];
        this.#placeEndsAt = performance.now() + (Number(refusal.problem["waiting_ms"]) || 0);
    }
}
