import { Invalid, Rejected } from "./errors.js";
/** Short, since a new leader learns of a place only from its next ask. */
export declare const OUTAGE_PAUSE_MS = 250;
/** An option such as `waitMs`. 0 if it is not set. */
export declare function checkedWaitMs(waitMs?: unknown, name?: string): number;
/** The time and the place of a reserve that may wait in a limit's line, over all its asks. It begins when it is made. */
export declare class Wait {
    #private;
    /** Set from the moment when the request is told to wait. */
    place: string | undefined;
    readonly signal: AbortSignal | undefined;
    constructor(ms: number, signal?: AbortSignal);
    /** The time that the place has left. The limit may allow less than the caller. */
    get leftMs(): number;
    /** The body of an ask as of now. Unchanged without a wait. */
    addTo(body: string): string;
    /** Whether this is a refusal with a place in line. */
    continuesAfter(error: unknown): boolean;
    /** Keeps the place of a refusal, if it has one. */
    note(refusal: Rejected | Invalid): void;
}
