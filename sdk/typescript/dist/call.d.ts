import { type Answer, type Http, type Request } from "./http.js";
export interface Call extends Request {
    /** A `reserve` that is refused gives up its id first if an earlier attempt has no answer. A `read` has no effect. */
    kind: "reserve" | "change" | "read";
    /** The body without `details`, if it has some. A gateway of an earlier release gets this one. */
    plainBody?: string | undefined;
}
export declare function hasEnded(state: unknown): boolean;
/** How long a call may take. */
export declare class Deadline {
    #private;
    readonly attemptMs: number;
    constructor(ms: number);
    get leftMs(): number;
}
/**
 * Sends a call until the gateway decides it. An attempt without an answer may still take effect, so the answer to a later one
 * is not always the outcome of the call.
 */
export declare function submit(http: Http, call: Call, deadline: Deadline): Promise<Answer>;
