// Makes a key for each row of a CSV file: check, preview, create, download.

import { refresh } from "../app/address.js";
import { Problem, saveFile, send } from "../app/api.js";
import { callout, soft, stack } from "../parts/blocks.js";
import { button, field, inline, input } from "../parts/controls.js";
import { ask, keepOpen, openDialog } from "../parts/dialog.js";
import { h, joined, replace } from "../parts/dom.js";
import { priceFigure } from "../parts/money.js";
import { table } from "../parts/table.js";
import { count, counted } from "../text/amounts.js";
import { toCsv } from "../text/csv.js";
import { name, sentence } from "../text/names.js";
import { expiryTime } from "../text/times.js";

/** @import { Key, KeyFileCheck } from "../../generated/answers.js" */

const TITLE = "Keys from a file";
const SKIP = "Skip existing keys";
const PREVIEW_ROWS_MAX = 10;
/** Far more than 1000 rows need. */
const FILE_BYTES_MAX = 1 << 20;

/**
 * The gateway gets the bytes, since it finds out the encoding.
 * @param {File | undefined} file
 */
async function readBase64(file) {
  if (file && file.size > FILE_BYTES_MAX) throw new Problem(413, { detail: "the file is larger than 1 MiB" });
  const bytes = await file?.arrayBuffer().catch(() => undefined);
  if (!bytes) throw new Problem(400, { detail: "the file has changed or cannot be read; choose it again" });
  return btoa(Array.from(new Uint8Array(bytes), (byte) => String.fromCharCode(byte)).join(""));
}

/** @param {string[]} warnings */
function warningNote(warnings) {
  if (warnings.length === 0) return null;
  const lines = warnings.map((text) => h("li", {}, sentence(text)));
  const list = h("ul", { class: "warnings", "aria-label": "Warnings" }, lines);
  return callout("warn", h("b", {}, counted(warnings.length, "warning")), list);
}

/**
 * @param {KeyFileCheck["keys"][number]} entry
 * @param {unknown} error
 */
function failureNote({ row, key }, error) {
  const isRefusal = error instanceof Problem && error.status >= 400 && error.status < 500;
  return callout(
    "bad",
    h("b", {}, `Row ${row} failed. ${sentence(error instanceof Error ? error.message : String(error))}`),
    h("span", {}, `To make the remaining keys, repeat with the same file and “${SKIP}”.`),
    !isRefusal && h("span", {}, "The key ", name(key.id), " may have been made. If it is under Keys, rotate it to get a secret."),
  );
}

/**
 * The secrets are only in this dialog, so it stays until they are saved.
 * @param {KeyFileCheck["keys"]} entries
 */
async function createAll(entries) {
  const status = h("p", { role: "status" }, "Making the keys…");
  const progress = h("progress", { max: entries.length, value: 0, "aria-label": "Keys made" });
  const body = stack(progress);
  const dialog = openDialog(TITLE, () => [status, body]);
  const release = keepOpen(dialog);
  /** @type {Key[]} */
  const made = [];
  let failure;
  for (const entry of entries) {
    try {
      made.push(await send("POST", "keys", entry.key));
    } catch (error) {
      failure = failureNote(entry, error);
      break;
    } finally {
      progress.value = made.length;
      replace(status, `Made ${count(made.length)} of ${counted(entries.length, "key")}.`);
    }
  }
  const finish = () => {
    release();
    dialog.close();
    refresh();
  };
  const done = button("Done", finish, { disabled: made.length > 0 });
  const save = () => {
    const rows = made.map(({ user, tenant, id, secret }) => [user, tenant, id, secret]);
    saveFile("new-keys.csv", new Blob([toCsv([["user", "tenant", "id", "secret"], ...rows])], { type: "text/csv" }));
    done.disabled = false;
  };
  const download = made.length > 0 && button("Download the secrets", save, { class: "primary" });
  replace(
    body,
    failure,
    warningNote([...new Set(made.flatMap(({ warning }) => warning ?? []))]),
    download && callout("warn", "Download the secrets now. Nobody can show them to you again."),
    h("div", { class: "row end" }, done, download),
  );
  (download || done).focus();
}

/** @param {KeyFileCheck["keys"][number]} entry */
function budgetCell({ key }) {
  const amounts = Object.entries(key.amounts).map(([limit, amount]) => {
    const [digits, currency] = amount.split(" ");
    return [currency ? priceFigure(digits, currency) : amount, h("small", {}, limit)];
  });
  return amounts.length > 0 ? amounts : soft("–");
}

/** @param {KeyFileCheck} check */
function preview({ keys, skipped, warnings }) {
  const rows = table("New keys", keys.slice(0, PREVIEW_ROWS_MAX), [
    { title: "Row", kind: "minor", cell: ({ row }) => String(row) },
    { title: "User and key", kind: "prose", cell: ({ key }) => [name(key.user), h("small", {}, joined([name(key.description), name(key.id)]))] },
    { title: "Tenant", cell: ({ key }) => name(key.tenant) },
    { title: "Budget", kind: "number", cell: budgetCell },
    { title: "Expires", kind: "minor", cell: ({ key }) => (key.expires_at ? expiryTime(key.expires_at) : soft("never")) },
  ]);
  const content = [
    // With the focus on the table, the dialog would open below its warnings.
    h("p", { tabindex: -1, autofocus: true }, "Every row is valid.", Number(skipped) > 0 && ` Skipped: ${counted(skipped, "existing key")}.`),
    warningNote(warnings),
    rows,
    keys.length > PREVIEW_ROWS_MAX && h("small", {}, `The first ${PREVIEW_ROWS_MAX} of ${count(keys.length)}.`),
  ];
  ask({ title: TITLE, content, confirm: `Create ${counted(keys.length, "key")}`, isWide: true, act: async () => () => void createAll(keys) });
}

export function createKeysFromFile() {
  const picker = h("input", { type: "file", accept: ".csv,.tsv,.txt,text/csv", required: true });
  const tenant = input();
  const skips = input("", { type: "checkbox" });
  const act = async () => {
    const file = await readBase64(picker.files?.[0]);
    /** @type {KeyFileCheck} */
    const check = await send("POST", "key-file/check", { file, tenant: tenant.value.trim() || undefined, skip_existing: skips.checked });
    const problems = check.problems.map((text) => ({ line: null, problem: sentence(text) }));
    if (problems.length > 0) throw new Problem(400, { detail: "the file has problems, so no key was made", problems });
    return check.keys.length > 0 ? () => preview(check) : "The file has no new key.";
  };
  const columns = "Its first row names the columns: user and tenant, and optionally id, name, budget, expires and labels of keys. At most 1000 rows.";
  const content = [field("CSV file", picker, columns), field("Tenant", tenant, "Optional. For rows without one."), inline(SKIP, skips)];
  ask({ title: TITLE, content, confirm: "Check file", act });
}
