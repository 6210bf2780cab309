import type { Reply } from "./http.js";
/** Which gateway gets the next attempt. */
export declare class Gateways {
    #private;
    constructor(first: string, ...others: string[]);
    get count(): number;
    /** The address for an attempt with this id. */
    choose(id: string): string;
    /** Learns from the reply to an attempt, and returns what the call should make of it. */
    note(id: string, url: string, reply: Reply): Reply;
}
