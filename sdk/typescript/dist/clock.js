import { HoldfastError } from "./errors.js";
import { ulid } from "./ulid.js";
/** How far the ledger lets an id be ahead of its clock. */
const ID_AHEAD_MS = 5_000;
/** The ledger's clock, as far as its answers tell. The ledger refuses an id whose time is too far from its own. */
export class Clock {
    #aheadMs = 0;
    nowMs() {
        return Date.now() + this.#aheadMs;
    }
    newId() {
        return ulid(this.nowMs());
    }
    /** The ledger has decided at `atMs`, which was between this machine's `sentMs` and now. */
    learnFromDecision(atMs, sentMs) {
        if (typeof atMs === "number")
            this.#aheadMs = Math.min(Math.max(this.#aheadMs, atMs - Date.now()), atMs - sentMs);
    }
    /** Returns whether the time of the id was the reason. Nothing was done under that id. */
    learnFromRefusal(error) {
        if (!(error instanceof HoldfastError))
            return false;
        const { latest_ms, floor_ms } = error.problem;
        if (typeof latest_ms === "number") {
            this.#aheadMs = latest_ms - ID_AHEAD_MS - Date.now();
        }
        else if (typeof floor_ms === "number") {
            // The ledger's time is later, by an unknown amount. It accepts this one, and its receipt then tells the rest.
            this.#aheadMs = Math.max(this.#aheadMs, floor_ms + ID_AHEAD_MS - Date.now());
        }
        return error.reason === "ID_IN_FUTURE" || error.reason === "ID_TOO_OLD";
    }
}
