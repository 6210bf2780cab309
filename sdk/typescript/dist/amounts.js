import { Invalid } from "./errors.js";
const AMOUNT_MAX = 2n ** 64n - 1n;
const FLOAT_NOISE = 1e-9;
const UNITS = ["units", "tokens", "requests", "slots", "micros"];
/** Amounts to hold, as the API reads them. A fraction is rounded up. A hold of 0 tokens is no hold, and the ledger would refuse it. */
export function amountsDocument(field, amounts) {
    const document = renameUnits(field, numbersDocument(field, amounts, { roundsUp: true }));
    if (document["tokens"] === 0)
        delete document["tokens"];
    return document;
}
/** Amounts that were used, as the API reads them. A fraction is rounded up. */
export function usageDocument(used) {
    return renameUnits("used", numbersDocument("used", used, { roundsUp: true }));
}
function renameUnits(field, document) {
    const unknown = Object.keys(document).find((unit) => !UNITS.includes(unit));
    if (unknown !== undefined) {
        const advice = "write units for the plan's own unit, or requests, slots or micros";
        throw new Invalid(`${field}.${unknown} is an unknown unit; ${advice}`, { reason: "INVALID" });
    }
    const { units, ...others } = document;
    if (units === undefined)
        return document;
    if ("tokens" in others)
        throw new Invalid(`${field} has both units and tokens, which are the same; keep one`, { reason: "INVALID" });
    return { tokens: units, ...others };
}
/** Numbers by name, as the API reads them: large ones are text. */
export function numbersDocument(field, amounts, { roundsUp = false } = {}) {
    if (typeof amounts !== "object" || amounts === null || Array.isArray(amounts)) {
        throw new Invalid(`${field} is not an object with a number for each name`, { reason: "INVALID" });
    }
    const document = {};
    for (const [unit, amount] of Object.entries(amounts)) {
        if (typeof amount === "number" && amount >= 0 && Number.isSafeInteger(roundsUp ? Math.ceil(amount) : amount)) {
            document[unit] = Math.max(0, Math.ceil(amount - FLOAT_NOISE));
        }
        else if (typeof amount === "bigint" && amount >= 0n && amount <= AMOUNT_MAX) {
            document[unit] = amount <= Number.MAX_SAFE_INTEGER ? Number(amount) : amount.toString();
        }
        else {
            const shown = typeof amount === "string" ? JSON.stringify(amount) : String(amount);
            const rule = `an amount is a ${roundsUp ? "" : "whole "}number from 0 to 2^53 - 1, or a bigint below 2^64`;
            throw new Invalid(`${field}.${unit} is ${shown}; ${rule}`, { reason: "INVALID" });
        }
    }
    return document;
}
/** Parses an answer. A large number has its exact text beside it, under `NAME_str`; it becomes a bigint. */
export function parseExact(text) {
    if (!text.includes('_str"'))
        return JSON.parse(text);
    return JSON.parse(text, (_name, value) => {
        if (typeof value !== "object" || value === null || Array.isArray(value))
            return value;
        const object = value;
        for (const [name, exact] of Object.entries(object)) {
            const bare = name.slice(0, -4);
            if (name.endsWith("_str") && typeof object[bare] === "number" && typeof exact === "string" && /^-?\d+$/.test(exact)) {
                object[bare] = BigInt(exact);
                delete object[name];
            }
        }
        return object;
    });
}
