// Everybody who has signed in or is stopped, the users of keys, and the users with the most usage.

import { reinstatePerson, removePerson, stopPerson } from "../actions/people.js";
import { addressOf, remember } from "../app/address.js";
import { allPages } from "../app/api.js";
import { readPeopleNamed } from "../app/people.js";
import { may, me } from "../app/session.js";
import { rangeOf } from "../panels/range.js";
import { report, total } from "../panels/sums.js";
import { badge, card, empty, heading, row, soft } from "../parts/blocks.js";
import { rowButton } from "../parts/controls.js";
import { h, joined } from "../parts/dom.js";
import { loaded, paged, searched } from "../parts/loading.js";
import { table } from "../parts/table.js";
import { count } from "../text/amounts.js";
import { legible, name, whoInTenant } from "../text/names.js";
import { time } from "../text/times.js";
import { exact, unitTitle } from "../text/units.js";

/** @import { Freeze, Key, Person } from "../../generated/answers.js" */
/** @import { Page } from "../app/api.js" */

const SPENDERS_MAX = 25;
const KEY_USERS_MAX = 25;

/** The keys, and who is removed now. A record keeps its mark after a reinstatement, so that follows from what is still stopped. */
async function readRoster() {
  /** @type {[Page<Key>, Page<Freeze>]} */
  const [keys, freezes] = await Promise.all([allPages("keys"), allPages("freezes")]);
  const stopped = new Set([...keys.entries.filter((key) => key.stopped), ...freezes.entries.filter(({ kind }) => kind === "person")].map(({ user }) => user));
  /** @param {Person | undefined} person */
  const isRemoved = (person) => Boolean(person?.removed && (person.frozen || stopped.has(person.user) || freezes.next));
  // An import stores a person's name as the description of their key. The oldest key comes first.
  /** @type {Map<string, Set<string>>} */
  const descriptions = new Map();
  for (const { user, description } of keys.entries.toSorted((one, other) => one.created_at.localeCompare(other.created_at))) {
    if (user && description) descriptions.set(user, (descriptions.get(user) ?? new Set()).add(description));
  }
  const describe = (/** @type {string} */ user) => [...(descriptions.get(user) ?? [])].join(", ");
  return { keys, isRemoved, describe };
}

/** @typedef {Awaited<ReturnType<typeof readRoster>>} Roster */

/**
 * @param {string} user
 * @param {Person | undefined} person
 * @param {Roster} roster
 */
function tools(user, person, { keys, isRemoved }) {
  const target = legible(user);
  const freeze = !person?.frozen && rowButton("Freeze", target, () => stopPerson(user, "freeze"));
  const remove = rowButton("Remove", target, () => removePerson(user));
  if (!isRemoved(person)) return [freeze || rowButton("Unfreeze", target, () => stopPerson(user, "unfreeze")), remove];
  const hasKeys = keys.entries.some((key) => key.user === user);
  return [rowButton("Reinstate", target, () => reinstatePerson(user)), person?.signed_in_at ? [freeze, remove] : hasKeys && remove];
}

/**
 * @param {Person} person
 * @param {Roster} roster
 */
function who(person, { isRemoved, describe }) {
  const { user, display_name, frozen, removed } = person;
  const state = isRemoved(person) ? badge("removed", "bad") : frozen && badge("frozen", "bad");
  const note = isRemoved(person) ? name(removed?.reason) : frozen ? name(frozen.reason) : removed && "removed earlier, not stopped now";
  return [row(h("b", {}, name(display_name ?? user)), state), h("small", {}, joined([name(display_name ? user : describe(user)), note]))];
}

/** @param {Pick<Person, "user" | "teams" | "tenant">} person */
function teamsOf({ user, teams, tenant: payer }) {
  const link = (/** @type {string} */ tenant) => h("a", { class: "badge", href: addressOf("subject", { tenant, user }) }, name(tenant));
  return [row(teams.map(link)), teams.length > 1 && payer && h("small", {}, name(payer), " pays")];
}

/**
 * Whether the key has a user, and the search finds that user or the key's description.
 * @param {Key} key
 * @param {string} search
 */
const matches = ({ user, description }, search) => user !== null && `${user}\n${description}`.toLowerCase().includes(search.toLowerCase());

/**
 * @param {string} search
 * @param {Promise<Roster>} reading
 */
function recorded(search, reading) {
  /** @param {Person[]} found */
  const show = async (found) => {
    const roster = await reading;
    if (found.length === 0 && !search) return soft("Nobody has signed in. People can do so with their company account, if you set that up.");
    const hasKey = roster.keys.entries.some((key) => matches(key, search));
    const stop = may("freezePerson") && !hasKey && row(tools(search, undefined, roster));
    if (found.length === 0) return [soft("Nobody with this name has signed in.", stop && " You can still stop exactly this user."), stop];
    return table("People", found, [
      { title: "Person", kind: "prose", cell: (person) => who(person, roster) },
      { title: "Tenants", cell: teamsOf },
      { title: "Leads", kind: "minor", cell: (person) => joined([...person.leads_tenants, ...person.leads_groups].map(name), ", ") },
      may("getPerson") && { title: "Role", kind: "minor", cell: ({ role }) => role },
      { title: "Signed in", kind: "minor", cell: ({ signed_in_at, removed }) => (signed_in_at ? time(signed_in_at) : !removed && soft("never")) },
      may("freezePerson") && { title: "Actions", kind: "tools stacked", cell: (person) => tools(person.user, person, roster) },
    ]);
  };
  return paged("people", { search: search || null }, show);
}

/**
 * @param {string} search
 * @param {Roster} roster
 */
async function keyUsers(search, roster) {
  /** @type {Map<string, Key[]>} */
  const byUser = new Map();
  const wanted = new Set(roster.keys.entries.filter((key) => matches(key, search)).map(({ user }) => user));
  for (const key of roster.keys.entries) {
    if (key.user && wanted.has(key.user)) byUser.set(key.user, [...(byUser.get(key.user) ?? []), key]);
  }
  const cut = roster.keys.next && h("small", {}, `Only the first ${count(roster.keys.entries.length)} keys were read.`);
  if (byUser.size === 0) return [soft(search ? "No key has such a user." : "No key has a user."), cut];
  const users = [...byUser.keys()].sort().slice(0, KEY_USERS_MAX);
  const records = await readPeopleNamed(users);
  /** @param {string} user */
  const tenantsOf = (user) => [...new Set(byUser.get(user)?.flatMap(({ tenant }) => tenant ?? []))];
  /** @param {string} user */
  const title = (user) => {
    const person = records.get(user);
    return person ? who(person, roster) : [h("b", {}, name(user)), h("small", {}, name(roster.describe(user)))];
  };
  const rows = table("Users of keys", users, [
    { title: "User", kind: "prose", cell: title },
    { title: "Tenants", cell: (user) => teamsOf({ user, teams: tenantsOf(user), tenant: null }) },
    { title: "Keys", kind: "number minor", cell: (user) => count(byUser.get(user)?.length ?? 0) },
    may("freezePerson") && { title: "Actions", kind: "tools stacked", cell: (user) => tools(user, records.get(user), roster) },
  ]);
  return [rows, byUser.size > users.length && h("small", {}, `The first ${users.length} of ${count(byUser.size)}. Search for the others.`), cut];
}

/**
 * Also those whom only a program names.
 * @param {Roster} roster
 */
async function spenders(roster) {
  const measure = me.currency ? "micros" : "tokens";
  const lines = (await report(rangeOf(new URLSearchParams()), {}, ["user", "tenant"], SPENDERS_MAX)).filter(({ by }) => by.user);
  if (lines.length === 0) return empty("No user has sent a request", "A request has a user if its key has one, or if the program names one.");
  lines.sort((one, other) => Number(total([other], measure) - total([one], measure)));
  const records = await readPeopleNamed(lines.map(({ by }) => by.user));
  /** @param {import("../app/types.js").Sums} line */
  const title = ({ by: { tenant, user } }) => [
    whoInTenant({ tenant, user }),
    user && !records.get(user)?.display_name && h("small", {}, name(roster.describe(user))),
  ];
  return table("Users with the most usage", lines, [
    { title: "User", kind: "prose", cell: title },
    { title: "Requests", kind: "number minor", cell: ({ requests }) => count(requests) },
    { title: me.currency ? "Spend" : unitTitle("tokens"), kind: "number", cell: (line) => exact(total([line], measure), measure) },
    may("freezePerson") && { title: "Actions", kind: "tools stacked", cell: ({ by }) => by.user && tools(by.user, records.get(by.user), roster) },
  ]);
}

/** @param {URLSearchParams} parameters */
export function people(parameters) {
  const roster = readRoster();
  /** @param {string} search */
  const find = (search) => [
    card("Signed in, frozen or removed", recorded(search, roster)),
    card("Users of keys", loaded(async () => keyUsers(search, await roster))),
    !search && card("Most usage in 30 days", loaded(async () => spenders(await roster))),
  ];
  const { box, results } = searched("Search people", parameters.get("search") ?? "", find);
  box.addEventListener("input", () => remember({ search: box.value || null }));
  return [heading("People", "Freezing or removing a person applies in every tenant.", box), results];
}
