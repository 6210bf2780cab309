import type { Breaker } from "./breaker.js";
import type { Gateways } from "./gateways.js";
import type { Sender } from "./joining.js";
import type { Answer } from "./transport.js";
/** Where and how requests are sent. */
export interface Http {
    gateways: Gateways;
    breaker: Breaker;
    send: Sender;
}
export interface Request {
    /** A `reserve` that is refused gives up its id first if an earlier attempt has no answer. A `read` or `probe` has no effect. */
    kind: "reserve" | "change" | "read" | "probe";
    /** The id of the reservation or the report. */
    id: string;
    method: "GET" | "PUT" | "POST" | "DELETE";
    path: string;
    /** The same text for every attempt, so that the ledger recognizes a repeated one. */
    body?: string;
    /** A member by which the gateway's answer differs from the page of a proxy: a list, object or boolean of this name, or else the text `id`. */
    answerHas?: string;
    /** Members by which an answer belongs to this request, if it does not have its `id`. */
    subject?: Record<string, string | undefined> | undefined;
}
/** What one attempt came to. */
export type Reply = {
    kind: "done";
    answer: Answer;
}
/** The gateway refused. This attempt has no effect. */
 | {
    kind: "refused";
    answer: Answer;
    why: string;
}
/** This attempt has no effect, and another one may succeed. */
 | {
    kind: "none";
    answer?: Answer;
    why: string;
}
/** This attempt may have an effect, now or later. */
 | {
    kind: "lost";
    answer?: Answer;
    why: string;
};
/** Sends a request once. */
export declare function attempt(http: Http, request: Request, timeoutMs: number): Promise<Reply>;
/** How long to wait before the next attempt, as the gateway or a proxy says. */
export declare function retryAfterMs({ document, headers }: Answer): number | undefined;
export declare function reasonOf({ document }: Answer): string | undefined;
export declare function isRejection(answer: Answer): boolean;
