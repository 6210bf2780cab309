// The names that people have at the identity provider. A user may be only an id.

import { isUnavailable, page } from "./api.js";
import { may, me } from "./session.js";

/** @import { Person } from "../../generated/answers.js" */

/** So many users fit into one address. */
const ASKED_MAX = 20;

/** @type {Map<string, Promise<string | null | undefined>>} */
const names = new Map();

/** @type {{ users: string[], people: Promise<Person[]> } | undefined} */
let batch;

/**
 * People in the reach of the person who has signed in. None while the ledger keeps no people.
 * @param {import("./address.js").Query} query
 * @returns {Promise<Person[]>}
 */
export async function readPeople(query) {
  if (!may("listPeople")) return [];
  try {
    return (await page("people", query)).entries;
  } catch (error) {
    if (isUnavailable(error)) throw error;
    return [];
  }
}

/**
 * The records of those users who have one, by user.
 * @param {(string | null | undefined)[]} users
 */
export async function readPeopleNamed(users) {
  const distinct = [...new Set(users.flatMap((user) => user ?? []))];
  const calls = [];
  for (let at = 0; at < distinct.length; at += ASKED_MAX) calls.push(readPeople({ named: distinct.slice(at, at + ASKED_MAX) }));
  return new Map((await Promise.all(calls)).flat().map((person) => [person.user, person]));
}

/**
 * The users of one view are asked for together. A name only adds to the user, so a failed read gives none.
 * @param {string} user
 */
export function displayNameOf(user) {
  if (user === me.user || me.role === "member") return Promise.resolve(null);
  if (!names.has(user)) {
    if (!batch || batch.users.length === ASKED_MAX) {
      /** @type {string[]} */
      const users = [];
      const ask = () => ((batch = undefined), readPeople({ named: users }).catch(() => []));
      batch = { users, people: new Promise((go) => setTimeout(go)).then(ask) };
    }
    batch.users.push(user);
    names.set(user, batch.people.then((people) => people.find((person) => person.user === user)?.display_name));
  }
  return Promise.resolve(names.get(user));
}

addEventListener("refresh", () => names.clear());
