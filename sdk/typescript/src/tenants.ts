// What a billing page needs: a tenant's balance, changes of its tier and its limits, and credits.
import type { Amount } from "./amounts.js";
import { Invalid } from "./errors.js";
import type { QuotaLine } from "./receipt.js";

/** The main allowance is of the first of these units that has one. */
const MAIN_UNITS = ["tokens", "micros", "requests"];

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

/** The fullest limited budget of a level. */
function findMain(rows: QuotaLine[], level: QuotaLine["level"]): QuotaLine | undefined {
  const budgets = rows.filter((row) => row.level === level && row["epoch"] !== "continuous" && row.limit !== null);
  budgets.sort((one, other) => Number(one["ratio"]) - Number(other["ratio"])).reverse();
  return MAIN_UNITS.flatMap((unit) => budgets.filter((row) => row.unit === unit))[0];
}

export function decodeBalance(quota: QuotaDocument, hasUser: boolean): Balance {
  const row = (hasUser && findMain(quota.limits, "user")) || findMain(quota.limits, "tenant");
  const main = row && decodeLimit(row);
  return {
    tier: quota.plan_tier ?? null,
    unit: main?.unit ?? null,
    used: main?.used ?? null,
    held: main?.held ?? null,
    limit: main?.limit ?? null,
    remaining: main?.remaining ?? null,
    resetAt: main?.resetAt ?? null,
    lasting: main?.lasting ?? null,
    periodStart: main?.periodStart ?? null,
    limits: quota.limits.map(decodeLimit),
  };
}

function decodeLimit(row: QuotaLine): LimitBalance {
  return {
    id: row.id,
    unit: row.unit_name ?? row.unit,
    used: row.refilling === undefined ? row.used : null,
    refilling: row.refilling ?? null,
    held: row.held,
    limit: row.limit,
    remaining: row.remaining,
    resetAt: row.reset_at,
    lasting: row.lasting ?? 0,
    periodStart: row["epoch"] === "continuous" ? null : String(row["epoch"]),
  };
}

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
  after: Pick<LimitBalance, "held" | "limit" | "remaining"> & { lasting?: Amount };
  /** Why a grant has given less than its amount. */
  warning?: string;
}

/** Of a tenant or a user. A number stands for its digits. */
export type Name = string | number | bigint;

export function encodeName(field: string, name: unknown): string | undefined {
  if (name === undefined || name === null) return undefined;
  if (typeof name === "string" || typeof name === "bigint" || Number.isSafeInteger(name)) return String(name);
  throw new Invalid(`${field} must be text, a bigint, or a whole number below 2^53`, { reason: "INVALID" });
}

/** Refuses names that would lead to another path. */
export function encodeTenant(tenant: Name): string {
  const name = encodeName("tenant", tenant);
  if (name === undefined || ["", ".", ".."].includes(name)) {
    throw new Invalid(`the tenant ${JSON.stringify(name)} is not a name that a URL can have`, { reason: "INVALID" });
  }
  return encodeURIComponent(name);
}
