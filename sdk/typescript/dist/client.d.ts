import { type StatedAmounts } from "./amounts.js";
import { type ChildKey, type ChildKeyOptions } from "./keys.js";
import { type Labels } from "./labels.js";
import type { Receipt } from "./receipt.js";
import { Reservation } from "./reservation.js";
import { type Balance, type Grant, type GrantOptions, type Name, type TierChange } from "./tenants.js";
import { type Details, type UsageQuery, type UsageReport, type UsageRows } from "./usage.js";
export interface ClientOptions {
    /** From `holdfast key create`. The variable HOLDFAST_API_KEY unless set. */
    key?: string | undefined;
    /** Headers for every request. */
    headers?: Record<string, string>;
    /** How long a call may take, retries included: 15 000 ms unless set. One attempt takes at most 40 % of it. */
    deadlineMs?: number;
    /** Sends each request. Without it, Node.js uses `node:http` and joins calls, and other runtimes use their `fetch`. */
    fetch?: typeof fetch;
    /** Gets problems that no call can report, such as a reservation that could not be ended, or an outage. `console.warn` unless set. */
    warn?: (message: string, error: unknown) => void;
}
/** What a request is about. The limits of the plan depend on it. */
export interface Subject {
    user?: Name | undefined;
    model?: string | undefined;
    region?: string | undefined;
    /** Labels that the plan declares, such as `{ run: "r1" }`. */
    labels?: Labels | undefined;
    /** For code that does not know the plan: those that the plan does not take from you have no effect. */
    optionalLabels?: Labels | undefined;
}
export interface StartOptions {
    /** The name of the work. The ledger refuses to start the reservation for another one. */
    operation?: string;
    /** How long the work may take until its usage is reported. The client renews it meanwhile. */
    usageDeadlineMs?: number;
}
export interface ReserveOptions extends Subject, StartOptions {
    /** Accept less than the amounts, but at least this. `reservation.receipt.reserved` says how much was granted. */
    minimum?: StatedAmounts;
    /** False: only hold the amounts. Call `reservation.start()` before the work begins. */
    start?: boolean;
    /** How long the amounts are held for work that was not started. The client renews it meanwhile. */
    holdTtlMs?: number;
    /** The tenant's idempotency key: the same request with the same key gets the reservation of the first one. */
    key?: string;
    /**
     * A ULID, for callers that remember it and repeat the request after a crash. Otherwise the client makes one, and gives it up by
     * itself if the outcome stays unknown.
     */
    id?: string;
    /** Adds to `reservation.receipt.quota` what the tenant, the user and the labels have left. */
    quota?: boolean;
    /** How long the request may wait for a limit with `wait_max`. It cannot be used with `id`. */
    waitMs?: number | undefined;
    /** Ends the reserve and its wait at once, with the signal's reason. It has no effect on work that has begun. */
    signal?: AbortSignal | undefined;
}
type Work<T> = (reservation: Reservation) => Promise<T> | T;
/** Reserves, starts and settles capacity at a gateway. */
export declare class Client {
    #private;
    /** `url` is the gateway's address, or a list of several. The variable HOLDFAST_URL, or else `http://127.0.0.1:8080`, unless set. */
    constructor(url?: string | readonly string[], options?: ClientOptions);
    /**
     * Reserves the amounts on every limit that applies, or on none, and does the work. While it lasts, the client renews the
     * reservation. If the work breaks off or does not settle, the held amounts count as used, as an estimate.
     *
     * `tenant` may be null if the key belongs to a tenant.
     */
    reserve<T>(tenant: Name | null, route: string, amounts: StatedAmounts, work: Work<T>): Promise<T>;
    reserve<T>(tenant: Name | null, route: string, amounts: StatedAmounts, options: ReserveOptions, work: Work<T>): Promise<T>;
    /** Without `work`, the caller ends the reservation: with `await using`, or with `finally { await reservation.end() }`. */
    reserve(tenant: Name | null, route: string, amounts: StatedAmounts, options?: ReserveOptions): Promise<Reservation>;
    /** The reservation with this id, for example to settle the work of another process. The client does not renew it. */
    get(id: string): Promise<Reservation>;
    /** Ends a reservation whose work did not run, whether it was started or not. */
    cancel(id: string): Promise<Receipt>;
    /** Reports what was used already. It counts whatever the limits say, and once for each `id` (a ULID). */
    report(tenant: Name | null, route: string, used: StatedAmounts, options?: Subject & {
        id?: string;
        details?: Details;
    }): Promise<Receipt>;
    /** A page of the usage record. A key of a tenant or a user reads only its own rows. */
    usageRows(query?: UsageQuery): Promise<UsageRows>;
    /** Sums of the usage record, by columns and labels. */
    usageReport(by?: readonly string[], query?: UsageQuery): Promise<UsageReport>;
    /** The tenant's tier, and what it has used and has left. With `user`, the figures are of that user's budget, if there is one. */
    balance(tenant: Name, options?: {
        user?: Name;
    }): Promise<Balance>;
    /**
     * Moves the tenant to a tier of the plan, or with null to the default tier. With `anchor`, its billing periods begin on that day
     * and time. It needs an operator's key, and is safe to repeat.
     */
    setTier(tenant: Name, tier: string | null, options?: {
        anchor?: Date | string;
    }): Promise<TierChange>;
    /** Sets the amount of a limit for the tenant or one of its users. Null removes that amount. Otherwise as `setTier`. */
    setLimit(tenant: Name, limit: string, amount: number | string | null, options?: {
        user?: Name;
    }): Promise<TierChange>;
    /** Makes a child of this client's key. The same name again gets a new secret, and keeps its usage. */
    createKey(name: Name, options?: ChildKeyOptions): Promise<ChildKey>;
    /** Removes a child of this client's key. If it is gone already, `changed` is false. */
    removeKey(id: string): Promise<{
        changed: boolean;
    }>;
    /**
     * Adds credits that never expire, if the limit accepts them. Otherwise, or with `lasting: false`, they end with the period.
     * Money is text, such as `"5 USD"`. It needs an operator's key.
     */
    grant(tenant: Name, limit: string, amount: number | string, options: GrantOptions): Promise<Grant>;
    /** The opposite of `grant`. It takes at most the unused lasting credits, and makes no debt. */
    take(tenant: Name, limit: string, amount: number | string, options: GrantOptions): Promise<Grant>;
    /** Waits for reservations that the client still ends in the background. Call this before the program ends. */
    close(): Promise<void>;
}
export {};
