import { Invalid } from "./errors.js";
/** The main allowance is of the first of these units that has one. */
const MAIN_UNITS = ["tokens", "micros", "requests"];
/** The fullest limited budget of a level. */
function findMain(rows, level) {
    const budgets = rows.filter((row) => row.level === level && row["epoch"] !== "continuous" && row.limit !== null);
    budgets.sort((one, other) => Number(one["ratio"]) - Number(other["ratio"])).reverse();
    return MAIN_UNITS.flatMap((unit) => budgets.filter((row) => row.unit === unit))[0];
}
export function decodeBalance(quota, hasUser) {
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
        lasting: row.lasting ?? 0,
        periodStart: row["epoch"] === "continuous" ? null : String(row["epoch"]),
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
