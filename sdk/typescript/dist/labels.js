import { Invalid } from "./errors.js";
/** Refuses values that are not text. Undefined without labels. */
export function labelsDocument(field, labels) {
    if (labels === undefined || labels === null)
        return undefined;
    // A Map has no entries of an object, so its labels would be lost.
    if (Object.prototype.toString.call(labels) !== "[object Object]") {
        throw new Invalid(`${field} must be an object such as { run: "r1" }`, { reason: "INVALID" });
    }
    const given = [];
    for (const [name, value] of Object.entries(labels)) {
        if (value === undefined || value === null)
            continue;
        if (typeof value !== "string") {
            throw new Invalid(`${field}: the value of the label ${JSON.stringify(name)} must be text`, { reason: "INVALID" });
        }
        given.push([name, value]);
    }
    return given.length > 0 ? Object.fromEntries(given) : undefined;
}
