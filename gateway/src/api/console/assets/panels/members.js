// The users, keys and runs of a tenant that have used something, the fullest first.

import { addressOf, remember } from "../app/address.js";
import { get, page } from "../app/api.js";
import { readPeople } from "../app/people.js";
import { manages, me } from "../app/session.js";
import { card, empty, soft } from "../parts/blocks.js";
import { h } from "../parts/dom.js";
import { loaded, searched } from "../parts/loading.js";
import { table } from "../parts/table.js";
import { count } from "../text/amounts.js";
import { legible, whoLink } from "../text/names.js";
import { subjectBars, limitCell, outlook } from "./limits.js";
import { blocksKeys, raiseButton, readStanding, reasonOf } from "./standing.js";

/** @import { Balances, Block } from "../../generated/answers.js" */
/** @import { Key, Line } from "../app/types.js" */

const ROWS_MAX = 25;
const BALANCES_MAX = 1000;
const RUNS_MAX = 6;
const CALLS_AT_ONCE = 5;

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
 * Each user who has signed in, has a key or has used something, with their fullest limit.
 * @param {string} tenant
 */
async function readMembers(tenant) {
  /** @type {[Line[], import("../app/api.js").Page<Key>, import("../../generated/answers.js").Person[]]} */
  const [lines, keys, people] = await Promise.all([
    balances(tenant, (level, labels) => level === "user" && labels.length === 0),
    page("keys", { tenant, most: 1000 }),
    readPeople({ tenant, most: 1000 }),
  ]);
  /** @type {Map<string, Line | undefined>} */
  const members = new Map();
  for (const line of lines) if (line.subject.user && !members.has(line.subject.user)) members.set(line.subject.user, line);
  for (const { user } of [...keys.entries, ...people]) if (user && !members.has(user)) members.set(user, undefined);
  const names = new Map(people.map(({ user, display_name }) => [user, display_name]));
  return [...members].map(([user, line]) => ({ user, line, names: `${user} ${names.get(user) ?? ""}` }));
}

/**
 * Adds what blocks each member, and takes the limit that blocks, or else the fullest of the member and their keys. The blocked come first.
 * @param {string} tenant
 * @param {{ user: string, line: Line | undefined }[]} members
 */
async function withStanding(tenant, members) {
  const all = [];
  for (let at = 0; at < members.length; at += CALLS_AT_ONCE) {
    const asked = members.slice(at, at + CALLS_AT_ONCE).map(async ({ user, line }) => {
      const standing = await readStanding({ tenant, user });
      if (standing === "unknown") return { user, line, isUnknown: true };
      // A limit that has refused real requests matters more than that of a key which may be idle.
      const block = standing?.blocks.find(({ refused }) => refused) ?? standing?.blocks.at(0);
      const fullest = standing?.fullest && standing.fullest.ratio > (line?.ratio ?? 0) ? standing.fullest : line;
      return { user, block, isBlocked: standing?.blocked, line: block?.balance ?? fullest };
    });
    all.push(...(await Promise.all(asked)));
  }
  return all.sort((one, other) => Number(!one.block) - Number(!other.block));
}

/**
 * @param {Block} block
 * @param {boolean | undefined} isBlocked
 * @param {Line | undefined} line
 */
function blockNote(block, isBlocked, line) {
  const some = blocksKeys(block) ? "A key is blocked. " : "Some requests are refused. ";
  const reason = line?.refuses === "closed" ? "The tenant is closed." : reasonOf(block);
  return h("small", { class: "wraps" }, h("b", { class: "toned bad" }, isBlocked ? "Blocked. " : some), reason);
}

/**
 * @param {string} tenant
 * @param {URLSearchParams} parameters
 */
export function membersCard(tenant, parameters) {
  const members = readMembers(tenant);
  /** @param {string} text */
  const find = async (text) => {
    const found = (await members).filter(({ names }) => names.toLowerCase().includes(text.toLowerCase()));
    if (found.length === 0 && !text) return empty("No members yet", "A person appears here with their first sign-in, key or request.");
    if (found.length === 0) {
      const open = h("a", { class: "button", href: addressOf("subject", { tenant, user: text }) }, `Open the user ${legible(text)}`);
      return empty("Nobody here has this name", "You can give somebody an amount before their first request.", open);
    }
    const rows = table("Members", await withStanding(tenant, found.slice(0, ROWS_MAX)), [
      {
        title: "User",
        cell: ({ user, block, isBlocked, isUnknown, line }) => [
          whoLink({ tenant, user }),
          block && blockNote(block, isBlocked, line),
          isUnknown && h("small", { class: "wraps" }, "Whether they are blocked is unknown."),
        ],
      },
      { title: "Fullest limit", cell: ({ line }) => (line ? limitCell(line) : soft("no limit in use")) },
      { title: "Outlook", kind: "number minor", cell: ({ line }) => line && h("small", {}, outlook(line)) },
      manages(tenant) && {
        title: "Actions",
        kind: "tools",
        // A limit that does not block is not worth raising.
        cell: ({ block, line }) => (block ? raiseButton(block.balance) : raiseButton(line)),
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
    return subjectBars(lines.slice(0, RUNS_MAX), tenant);
  });
  return card(`Fullest by ${[...labels].join(" and ")}`, content);
}
