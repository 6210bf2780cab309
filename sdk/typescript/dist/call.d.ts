import { type Http, type Request } from "./http.js";
import type { Answer } from "./transport.js";
import { type Wait } from "./wait.js";
export declare function hasEnded(state: unknown): boolean;
/** How long a call may take. */
export declare class Deadline {
    #private;
    attemptMs: number;
    allowsRetries: () => boolean;
    constructor(ms: number);
    /** Gives the next ask of a wait the whole time. */
    restart(): void;
    get leftMs(): number;
}
/**
 * Sends a call until the gateway decides it. An attempt without an answer may still take effect, so the answer to a later one
 * is not always the outcome of the call. Once `wait` has a place, the attempts go on for the time of that place.
 */
export declare function submit(http: Http, call: Request, deadline: Deadline, wait?: Wait): Promise<Answer>;
