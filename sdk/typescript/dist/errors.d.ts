/** What an error knows beyond its message. */
export interface Facts {
    id?: string | undefined;
    reason?: string | undefined;
    httpStatus?: number | undefined;
    retryAfterMs?: number | undefined;
    problem?: Record<string, unknown> | undefined;
    headers?: Headers | undefined;
}
/** Why a call failed. The four kinds differ in what may have happened in the ledger, so handle each one. */
export declare abstract class HoldfastError extends Error {
    /** The id of the reservation or the report. */
    readonly id: string | undefined;
    /** The reason, as listed in docs/reference/errors.md. */
    readonly reason: string | undefined;
    /** The status of the gateway's answer. */
    readonly httpStatus: number | undefined;
    /** How long to wait, in ms. Undefined if waiting does not help, or the time is not known. */
    readonly retryAfterMs: number | undefined;
    /** The gateway's answer (`application/problem+json`). Empty if there was none. */
    readonly problem: Readonly<Record<string, unknown>>;
    /** The headers of the gateway's answer. */
    readonly headers: Headers;
    /** Whether a limit had told this reserve to wait. Then do not let its work pass, even in an outage. */
    hasWaited: boolean;
    constructor(message: string, facts?: Facts);
}
/** A limit refused. Nothing is held. */
export declare class Rejected extends HoldfastError {
    readonly name = "Rejected";
    /** The limit that refused. Undefined if an operator has frozen the tenant, the user or the route. */
    get limit(): string | undefined;
    /** `global`, `tenant` or `user`. */
    get level(): string | undefined;
    get unit(): string | undefined;
    /** The unit for people to read: the plan's name for it, such as `credits`, or else `unit`. */
    get unitName(): string | undefined;
    /** When the limit resets (RFC 3339). */
    get resetAt(): string | undefined;
    /** What is left of the limit. */
    get remaining(): number | bigint | undefined;
    /** The labels whose balance refused, such as `{ run: "r1" }`. Empty if the limit counts by no label. */
    get labels(): Record<string, string>;
    /** The command with which an operator raises the amount for these labels. */
    get raise(): string | undefined;
}
/** The call is wrong: a field, the credential, or the state of the reservation. The call changed nothing. */
export declare class Invalid extends HoldfastError {
    readonly name = "Invalid";
    /** The state of the reservation, if it is the reason. */
    get state(): string | undefined;
}
/** The gateway or the ledger could not do it in time. Nothing was done, and nothing will be. */
export declare class Unavailable extends HoldfastError {
    readonly name = "Unavailable";
}
/**
 * The call may have been done, or may still be. Repeat it with the same id, never under a new one. If the client made the id of a
 * `reserve`, it gives the id up by itself.
 */
export declare class Unknown extends HoldfastError {
    readonly name = "Unknown";
}
/**
 * Whether the end of a reservation must be tried again. The gateway's refusals have a reason, those of a proxy on the way have none.
 */
export declare function isUndecided(error: unknown): error is HoldfastError;
/** Whether `open` lets the request pass. One that has waited is over a limit, and a flood must not buy free requests. */
export declare function mayFailOpen(error: unknown): boolean;
/** Whether a service's caller should learn of it. Any other error is the service's own mistake. */
export declare function isForCaller(error: unknown): error is HoldfastError;
