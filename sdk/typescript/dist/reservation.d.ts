/// <reference lib="esnext.disposable" preserve="true" />
import { type Amount, type StatedAmounts } from "./amounts.js";
import type { StartOptions } from "./client.js";
import type { Receipt, State, Tier } from "./receipt.js";
import { type Details } from "./usage.js";
/** A reservation. Each call may be repeated after an error: the same content gets the same receipt. */
export declare class Reservation implements AsyncDisposable {
    #private;
    /** Whether an earlier request with the same idempotency key made the reservation. Then the client does not end it by itself. */
    readonly isRepeated: boolean;
    get id(): string;
    /** The latest receipt. */
    get receipt(): Receipt;
    get state(): State;
    /** The labels that count for it: the caller's, and those of its key and its tenant. */
    get labels(): Record<string, string>;
    /** In a degraded tier, serve the request more cheaply. */
    get tier(): Tier;
    /** How much of the plan's own unit was granted. */
    get reservedUnits(): Amount;
    /** How much of the plan's own unit was booked. Null until the reservation is settled. */
    get usedUnits(): Amount | null;
    /** Starts a reservation that was made with `start: false`. Call this before the work begins. */
    start(options?: StartOptions): Promise<Receipt>;
    /**
     * Ends the reservation with what was used. Unused amounts are given back, and an overrun is booked in full. If `estimated`, units
     * that are not named count as held, and `correct` can correct them once. `details` are for the usage record.
     */
    settle(used: StatedAmounts, { estimated, details }?: {
        estimated?: boolean;
        details?: Details;
    }): Promise<Receipt>;
    /** Ends the reservation, since its work did not run. Nothing is used. */
    release(): Promise<Receipt>;
    /** Sets the end of the hold, or of the time to report the usage, to so many ms from now. */
    renew(ms?: number): Promise<Receipt>;
    /** Corrects an estimated settlement, once, to what was really used. */
    correct(used: StatedAmounts, reason?: string, details?: Details): Promise<Receipt>;
    /** Leaves the reservation to another program, which ends it by its id. */
    detach(): Receipt;
    /**
     * Ends the reservation as its work has left it. If it was not started, it is released. If it was not settled, the held amounts
     * count as used, as an estimate. Never throws: if the gateway does not answer, the client goes on in the background.
     */
    end(): Promise<void>;
    /** Calls `end` when the scope of `await using` is left. */
    [Symbol.asyncDispose](): Promise<void>;
}
/** What a start says. */
export declare function startOf({ operation, usageDeadlineMs }: StartOptions): Record<string, unknown>;
