import { Invalid } from "./errors.js";
/** The gateway's answer has the figures of the main allowance, but not its unit. It tries the units in this order. */
const MAIN_UNITS = ["tokens", "micros", "requests"];
export function decodeBalance(quota) {
    const allowances = quota.limits.filter((row) => row.level === "tenant" && row["epoch"] !== "continuous" && row.limit !== null);
    const [main] = MAIN_UNITS.flatMap((unit) => allowances.filter((row) => row.unit === unit));
    return {
        tier: quota.plan_tier ?? null,
        unit: main ? decodeLimit(main).unit : null,
        used: quota.used ?? null,
        held: quota.held ?? null,
        limit: quota.limit ?? null,
        remaining: quota.remaining ?? null,
        resetAt: quota.resetAt ?? null,
        limits: quota.limits.map(decodeLimit),
    };
}
function decodeLimit(row) {
    return {
        id: row.id,
        unit: row.unit_name ?? row.unit,
        used: row.refilling === undefined ? row.used : null,
        refilling: row.refilling ?? null,
        held: row.held,
        limit: row.limit,
        remaining: row.remaining,
        resetAt: row.reset_at,
    };
}
export function encodeName(field, name) {
    if (name === undefined || name === null)
        return undefined;
    if (typeof name === "string" || typeof name === "bigint" || Number.isSafeInteger(name))
        return String(name);
    throw new Invalid(`${field} must be text, a bigint, or a whole number below 2^53`, { reason: "INVALID" });
}
/** Refuses names that would lead to another path. */
export function encodeTenant(tenant) {
    const name = encodeName("tenant", tenant);
    if (name === undefined || ["", ".", ".."].includes(name)) {
        throw new Invalid(`the tenant ${JSON.stringify(name)} is not a name that a URL can have`, { reason: "INVALID" });
    }
    return encodeURIComponent(name);
}
