/** A request on the wire. */
export interface Outgoing {
    method: string;
    /** The gateway's address. */
    base: string;
    path: string;
    body?: string | undefined;
    timeoutMs: number;
}
/** An answer of the gateway. */
export interface Answer {
    status: number;
    document: Record<string, unknown>;
    /** By their names in lower case. */
    headers: Record<string, string>;
}
export interface NoAnswer {
    why: string;
    /** False if the request certainly has no effect. */
    wasSent: boolean;
}
/** The head of an answer whose body has arrived whole. */
export type Head = Omit<Answer, "document">;
/** Sends a request once. `onText` gets each part of the answer's body as it arrives. */
export type Transport = (request: Outgoing, onText: (text: string, head: Head) => void) => Promise<Head | NoAnswer>;
/** Undefined in other runtimes, even if they imitate the module. */
export declare function makeNodeTransport(headers: Record<string, string>): Transport | undefined;
export declare function makeFetchTransport(headers: Record<string, string>, send: typeof fetch): Transport;
