import { Invalid } from "./errors.js";

/** Labels with their values, such as `{ run: "r1" }`. A label without a value is left out. */
export type Labels = Readonly<Record<string, string | null | undefined>>;

/** Refuses values that are not text. Undefined without labels. */
export function labelsDocument(field: string, labels: Labels | null | undefined): Record<string, string> | undefined {
  if (labels === undefined || labels === null) return undefined;
  // A Map has no entries of an object, so its labels would be lost.
  if (Object.prototype.toString.call(labels) !== "[object Object]") {
    throw new Invalid(`${field} must be an object such as { run: "r1" }`, { reason: "INVALID" });
  }
  const given: [string, string][] = [];
  for (const [name, value] of Object.entries(labels)) {
    if (value === undefined || value === null) continue;
    if (typeof value !== "string") {
      throw new Invalid(`${field}: the value of the label ${JSON.stringify(name)} must be text`, { reason: "INVALID" });
    }
    given.push([name, value]);
  }
  return given.length > 0 ? Object.fromEntries(given) : undefined;
}
