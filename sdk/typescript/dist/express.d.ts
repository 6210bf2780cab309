import type { StatedAmounts } from "./amounts.js";
import type { Client } from "./client.js";
import { type HoldfastError } from "./errors.js";
import { type ServerResponse } from "./middleware/hang-ups.js";
import type { Labels } from "./labels.js";
import type { Reservation } from "./reservation.js";
import type { Name } from "./tenants.js";
export type { ServerResponse };
type Maybe<T> = T | Promise<T>;
export interface BudgetOptions<Req, Res> {
    /** Who pays. Null if the client's key belongs to a tenant. */
    tenant: (req: Req) => Maybe<Name | null>;
    /** The plan's route, for example `chat.generate`. */
    route: (req: Req) => Maybe<string>;
    user?: (req: Req) => Maybe<Name | undefined>;
    /** Labels that the plan declares. One without a value is left out. */
    labels?: (req: Req) => Maybe<Labels | undefined>;
    /** What to reserve. One request unless set. */
    amounts?: (req: Req) => Maybe<StatedAmounts>;
    /**
     * What was used. Called when the response has ended or has broken off. Without it, or if it returns undefined, the held amounts
     * count, as an estimate. Not called if the handler has settled the reservation.
     */
    used?: (req: Req, res: Res) => Maybe<StatedAmounts | undefined>;
    /**
     * Which responses cost only one request, unless a usage is stated. By default those with a status from 400. The status that was
     * sent decides, also if the response breaks off. If the caller has left before, only a status from 400 to 498 can be free.
     */
    free?: (status: number) => boolean;
    /**
     * How long a handler keeps its slot at most if its caller hangs up: 10 minutes unless set. Then an estimate is booked. If the
     * handler ends the response later, `used` is called again to correct it.
     */
    handlerWaitMs?: number | undefined;
    /** True: requests pass uncounted while the ledger cannot be reached. Otherwise they are refused with 503. */
    open?: boolean;
    /** How long a request may wait for a limit with `wait_max`. Once it waits, `open` does not apply to it. */
    waitMs?: number | undefined;
    /** Returns your own response to a refused request, or undefined for the usual one. It gets `Retry-After` and the quota headers. */
    refusal?: (error: HoldfastError, req: Req) => Maybe<Response | undefined>;
}
/** The reservation of a request, for handlers that settle it by themselves. Undefined if the request passed uncounted. */
export declare function reservationOf(req: object): Reservation | undefined;
/**
 * Middleware for Express: reserves before the next handler, and settles after the response. The response gets the quota
 * headers. If a limit refuses, the caller gets 429 with the headers of the gateway.
 */
export declare function budget<Req extends object, Res extends ServerResponse>(client: Client, options: BudgetOptions<Req, Res>): (req: Req, res: Res, next: (error?: unknown) => void) => Promise<void>;
