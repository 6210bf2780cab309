// CSV for spreadsheets.

/** @typedef {string | { digits: string } | null | undefined} Cell A text or a decimal number. */

/** @param {Cell} value */
function cell(value) {
  if (value && typeof value === "object") return value.digits;
  // A spreadsheet would run such a text as a formula.
  const text = (value ?? "").replace(/^(?=\s*[=+\-@]|[\t\r])/, "'");
  return /[",;\t\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text;
}

/** @param {Cell[][]} rows */
export const toCsv = (rows) => rows.map((row) => `${row.map(cell).join(",")}\r\n`).join("");
