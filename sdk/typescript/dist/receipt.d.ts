import type { Amount, Amounts, Unit } from "./amounts.js";
export type State = "RESERVED" | "STARTED" | "USAGE_UNKNOWN" | "EXPIRING" | "EXPIRED" | "RELEASED" | "SETTLED" | "SETTLED_WITH_DEBT";
/** How near the caller is to a limit. In a degraded tier, serve the request more cheaply. */
export type Tier = "NORMAL" | "DEGRADED_LIGHT" | "DEGRADED_HEAVY";
/** What the ledger knows about a reservation, with the names of the API. Amounts above 2^53 are bigints. */
export interface Receipt {
    id: string;
    state: State;
    tenant: string;
    user: string | null;
    route: string;
    /** The labels that count for it: the caller's, and those of its key and its tenant. Absent if there is none. */
    labels?: Record<string, string>;
    tier: Tier;
    operation: string | null;
    reserved: Amounts;
    /** What was used. Null until the reservation is settled. */
    actual: Amounts | null;
    debt: Amounts;
    /** What was asked for, only of units of which less was granted. */
    asked: Amounts;
    estimated: boolean;
    idempotency_key: string | null;
    lane: "enforced" | "shadow";
    legs: Leg[];
    revision: Amount;
    generation: Amount;
    reserved_at_ms: number;
    /** The end of the hold. After the start, the time until which the usage must be reported. */
    expires_at_ms: number;
    started_at_ms: number | null;
    ended_at_ms: number | null;
    /** The ledger is down. The gateway has stored the settlement and sends it later, so the other fields do not show it. */
    journaled?: boolean;
    /** What the tenant, the user and the labels have left, if `quota` was asked for. */
    quota?: QuotaLine[];
    /** The quota headers for the response to the work, if the reserve has asked for `quota`. */
    headers?: Record<string, string>;
    /** How the plan makes a request to a model cheaper, if the reserve has asked for `quota` and the tier is degraded. */
    degrade?: {
        model: string | null;
        max_tokens: number | null;
        without: string[];
    };
    [more: string]: unknown;
}
/** What a reservation holds on one limit. */
export interface Leg {
    limit: string;
    level: "global" | "tenant" | "user";
    unit: Unit;
    amount: Amount;
    reset_at: string | null;
    [more: string]: unknown;
}
/** The balance of one limit. */
export interface QuotaLine {
    id: string;
    level: "global" | "tenant" | "user";
    unit: Unit;
    /** The plan's name for the unit, such as `credits`. */
    unit_name?: string;
    /** Only for a rate: what it lacks to be full. */
    refilling?: Amount;
    /** The labels that this balance is for. Absent if the limit counts by no label. */
    labels?: Record<string, string>;
    used: Amount;
    held: Amount;
    /** Null if unlimited. */
    limit: Amount | null;
    remaining: Amount | null;
    /** The credits within `remaining` that never expire. Absent if there are none. */
    lasting?: Amount;
    reset_at: string | null;
    tier: Tier;
    [more: string]: unknown;
}
