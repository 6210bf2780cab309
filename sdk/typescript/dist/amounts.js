import { Invalid } from "./errors.js";
const AMOUNT_MAX = 2n ** 64n - 1n;
/** The amounts as the API reads them: large ones are text. */
export function amountsDocument(field, amounts) {
    if (typeof amounts !== "object" || amounts === null || Array.isArray(amounts)) {
        throw new Invalid(`${field} is not an object such as { tokens: 600 }`, { reason: "INVALID" });
    }
    const document = {};
    for (const [unit, amount] of Object.entries(amounts)) {
        if (Number.isSafeInteger(amount) && amount >= 0) {
            document[unit] = amount;
        }
        else if (typeof amount === "bigint" && amount >= 0n && amount <= AMOUNT_MAX) {
            document[unit] = amount <= Number.MAX_SAFE_INTEGER ? Number(amount) : amount.toString();
        }
        else {
            const shown = typeof amount === "string" ? JSON.stringify(amount) : String(amount);
            const rule = "an amount is a whole number from 0 to 2^53 - 1, or a bigint below 2^64";
            throw new Invalid(`${field}.${unit} is ${shown}; ${rule}`, { reason: "INVALID" });
        }
    }
    return document;
}
/** Parses an answer. A large number has its exact text beside it, under `NAME_str`; it becomes a bigint. */
export function parseExact(text) {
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
