// The users, keys and runs of a tenant that have used something, the fullest first.

import { raise } from "../actions/amounts.js";
import { addressOf, remember } from "../app/address.js";
import { get, page } from "../app/api.js";
import { manages, me } from "../app/session.js";
import { card, empty, soft } from "../parts/blocks.js";
import { rowButton } from "../parts/controls.js";
import { h } from "../parts/dom.js";
import { loaded, searched } from "../parts/loading.js";
import { table } from "../parts/table.js";
import { count } from "../text/amounts.js";
import { legible, whoLink } from "../text/names.js";
import { subjectBars, limitCell, lineText, outlook } from "./limits.js";

/** @import { Balances } from "../../generated/answers.js" */
/** @import { Key, Line } from "../app/types.js" */

const ROWS_MAX = 25;
const BALANCES_MAX = 1000;
const RUNS_MAX = 6;

/**
 * The fullest balances of these limits.
 * @param {string} tenant
 * @param {(level: string, labels: string[]) => boolean} isWanted By the limit's scope.
 */
async function balances(tenant, isWanted, most = BALANCES_MAX) {
  const limits = (me.plan?.limits ?? []).filter(({ level, labels, total }) => total && isWanted(level, labels));
  /** @type {Balances[]} */
  const answers = await Promise.all(limits.map(({ id }) => get("balances", { tenant, limit: id, most })));
  return answers.flatMap((answer) => answer.balances).sort((one, other) => other.ratio - one.ratio);
}

/**
 * Each user who has a key or has used something, with their fullest limit.
 * @param {string} tenant
 */
async function readMembers(tenant) {
  /** @type {[Line[], import("../app/api.js").Page<Key>]} */
  const [lines, keys] = await Promise.all([
    balances(tenant, (level, labels) => level === "user" && labels.length === 0),
    page("keys", { tenant, most: 1000 }),
  ]);
  /** @type {Map<string, Line | undefined>} */
  const members = new Map();
  for (const line of lines) if (line.subject.user && !members.has(line.subject.user)) members.set(line.subject.user, line);
  for (const { user } of keys.entries) if (user && !members.has(user)) members.set(user, undefined);
  return [...members].map(([user, line]) => ({ user, line }));
}

/**
 * @param {string} tenant
 * @param {URLSearchParams} parameters
 */
export function membersCard(tenant, parameters) {
  const members = readMembers(tenant);
  /** @param {string} text */
  const find = async (text) => {
    const found = (await members).filter(({ user }) => user.toLowerCase().includes(text.toLowerCase()));
    if (found.length === 0 && !text) return empty("No members yet", "A person appears here with their first key or request.");
    if (found.length === 0) {
      const open = h("a", { class: "button", href: addressOf("subject", { tenant, user: text }) }, `Open the user ${legible(text)}`);
      return empty("Nobody here has this name", "You can give somebody an amount before their first request.", open);
    }
    const rows = table("Members", found.slice(0, ROWS_MAX), [
      { title: "User", cell: ({ user }) => whoLink({ tenant, user }) },
      { title: "Fullest limit", cell: ({ line }) => (line ? limitCell(line) : soft("no limit in use")) },
      { title: "Outlook", kind: "number minor", cell: ({ line }) => line && h("small", {}, outlook(line)) },
      manages(tenant) && {
        title: "Actions",
        kind: "tools",
        cell: ({ line }) => line && rowButton("Raise", lineText(line), () => raise(line)),
      },
    ]);
    return [rows, found.length > ROWS_MAX && h("small", {}, `The fullest ${ROWS_MAX} of ${count(found.length)}. Search for the others.`)];
  };
  const { box, results } = searched("Search members", parameters.get("member") ?? "", (text) => loaded(() => find(text)));
  box.addEventListener("input", () => remember({ member: box.value || null }));
  return card("Members", results, box);
}

/** @param {string} tenant */
export function runsCard(tenant) {
  const labels = new Set(me.plan?.limits.filter(({ level }) => level !== "global").flatMap((limit) => limit.labels));
  if (labels.size === 0) return null;
  const content = loaded(async () => {
    const lines = await balances(tenant, (level, own) => level !== "global" && own.length > 0, RUNS_MAX);
    if (lines.length === 0) return empty("Nothing is in use", "They appear here with their first request.");
    return subjectBars(lines.slice(0, RUNS_MAX));
  });
  return card(`Fullest by ${[...labels].join(" and ")}`, content);
}
