import type { Amount } from "./amounts.js";
import type { QuotaLine } from "./receipt.js";
/** A tenant's balance of one limit. */
export interface LimitBalance {
    id: string;
    /** As the plan names it, such as `credits`. */
    unit: string;
    /** Null for a rate. */
    used: Amount | null;
    /** Only for a rate: what it lacks to be full. That is not always usage, since a raised rate also has to refill. */
    refilling: Amount | null;
    held: Amount;
    /** Null if unlimited. */
    limit: Amount | null;
    remaining: Amount | null;
    /** RFC 3339. */
    resetAt: string | null;
    /** The credits within `remaining` that never expire. */
    lasting: Amount;
    /** RFC 3339. Null for a rate and for slots. */
    periodStart: string | null;
}
/** A tenant's tier, its main allowance and all its limits. Without a limited allowance, its unit and figures are null. */
export interface Balance {
    /** The tier of the plan, such as `pro`. */
    tier: string | null;
    /** As the plan names it, such as `credits`. */
    unit: string | null;
    used: Amount | null;
    held: Amount | null;
    limit: Amount | null;
    remaining: Amount | null;
    /** RFC 3339. */
    resetAt: string | null;
    /** The credits within `remaining` that never expire. */
    lasting: Amount | null;
    /** RFC 3339. */
    periodStart: string | null;
    limits: LimitBalance[];
}
export interface TierChange {
    changed: boolean;
    /** Why the change may not do what was meant. */
    warning?: string;
}
/** The answer of `GET /api/quota/{tenant}`. */
interface QuotaDocument {
    plan_tier?: string;
    limits: QuotaLine[];
}
export declare function decodeBalance(quota: QuotaDocument, hasUser: boolean): Balance;
export interface GrantOptions {
    /** Such as the id of the payment. For a week, a grant with the same key counts only once. */
    key: string;
    /** For the audit log. `payment` for a grant and `chargeback` for a take, unless set. */
    reason?: string;
    /** Whether the credits never expire. Unless set, they are lasting if the limit accepts that. */
    lasting?: boolean;
}
/** The figures of the limit around a grant or a take. */
export interface Grant {
    id: string;
    before: Grant["after"];
    after: Pick<LimitBalance, "held" | "limit" | "remaining"> & {
        lasting?: Amount;
    };
    /** Why a grant has given less than its amount. */
    warning?: string;
}
/** Of a tenant or a user. A number stands for its digits. */
export type Name = string | number | bigint;
export declare function encodeName(field: string, name: unknown): string | undefined;
/** Refuses names that would lead to another path. */
export declare function encodeTenant(tenant: Name): string;
export {};
