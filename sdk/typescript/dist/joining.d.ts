import type { Answer, NoAnswer, Outgoing, Transport } from "./transport.js";
/** Makes one attempt of a call. */
export type Sender = (request: Outgoing) => Promise<Answer | NoAnswer>;
export declare function sendAlone(transport: Transport): Sender;
export declare function sendJoined(transport: Transport): Sender;
