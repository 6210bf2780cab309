// All keys that the person may see, with their budgets and their last use.

import { createKeysFromFile } from "../actions/key-file.js";
import { createKeyFor } from "../actions/keys.js";
import { remember } from "../app/address.js";
import { absent, allPages, get } from "../app/api.js";
import { budgetOf, isOperator, may, me } from "../app/session.js";
import { keyEnd, keyLastUse, keyTitle, keyTools } from "../panels/keys.js";
import { limitCell } from "../panels/limits.js";
import { card, empty, heading, soft } from "../parts/blocks.js";
import { button } from "../parts/controls.js";
import { h, joined } from "../parts/dom.js";
import { loaded, paged, searched } from "../parts/loading.js";
import { table } from "../parts/table.js";
import { name, whoLink } from "../text/names.js";
import { time } from "../text/times.js";
import { exact } from "../text/units.js";

/** @import { Key, Line, Quota } from "../app/types.js" */

const PAGE = 25;
const CALLS_AT_ONCE = 5;

/** @param {Key} key */
async function budgetLine({ id, tenant, parent }) {
  const limit = budgetOf("tenant+key");
  /** @type {Quota | undefined} */
  const quota = limit && tenant && !parent ? await get("quota", { tenant, label: `key=${id}` }).catch(absent) : undefined;
  return quota?.limits.find((line) => line.id === limit);
}

/** @param {string} search */
function tenantKeys(search) {
  /** @type {Map<string, Line | undefined>} */
  const known = new Map();
  /** @param {Key[]} keys */
  const show = async (keys) => {
    const fresh = keys.filter(({ id }) => !known.has(id));
    for (let at = 0; at < fresh.length; at += CALLS_AT_ONCE) {
      const read = fresh.slice(at, at + CALLS_AT_ONCE).map(async (key) => known.set(key.id, await budgetLine(key)));
      await Promise.all(read);
    }
    /** @param {Key} key */
    const budget = ({ id }) => {
      const line = known.get(id);
      return line && (line.limit === null ? [exact(line.used, line.unit), soft(", no budget")] : limitCell(line));
    };
    return table("Keys", keys, [
      { title: "Key", kind: "prose", cell: keyTitle },
      { title: "Tenant", kind: "minor", cell: ({ tenant, user }) => joined([tenant && whoLink({ tenant }), user && soft(name(user))]) },
      budgetOf("tenant+key") !== undefined && { title: "Budget", cell: budget },
      { title: "Last used", kind: "minor", cell: keyLastUse },
      { title: "Expires", cell: keyEnd },
      { title: "Actions", kind: "tools stacked", cell: keyTools },
    ]);
  };
  const advice = me.has_models ? "Each program needs a key." : "Your customers need none. Your service’s key is one of Holdfast’s own keys.";
  const none = search ? empty("No key has this name", "Try a shorter part of the name.") : empty("No keys yet", advice);
  return paged("keys", { search: search || null, most: PAGE }, (/** @type {Key[]} */ all) => {
    const ofTenants = all.filter(({ tenant }) => tenant !== null);
    return ofTenants.length > 0 ? show(ofTenants) : all.length < PAGE && none;
  });
}

/** @param {string} search */
async function ownKeys(search) {
  /** @type {import("../app/api.js").Page<Key>} */
  const { entries, next } = await allPages("keys", { search: search || null });
  const own = entries.filter(({ tenant }) => tenant === null);
  const cut = next && h("small", {}, "There are too many keys to read them all. Search for a key that is missing here.");
  if (own.length === 0) return [soft(search ? "None has this name." : "There are none."), cut];
  const rows = table("Holdfast’s own keys", own, [
    { title: "Key", kind: "prose", cell: keyTitle },
    { title: "Made", kind: "minor", cell: ({ created_at }) => time(created_at) },
    { title: "Expires", cell: keyEnd },
    { title: "Actions", kind: "tools stacked", cell: keyTools },
  ]);
  return [rows, h("small", {}, "Gateways, admins, operators and observers use these keys. They belong to no tenant."), cut];
}

/** @param {string} search */
const find = (search) => [
  card("Keys of people and programs", tenantKeys(search)),
  may("getCluster") && card("Holdfast’s own keys", loaded(() => ownKeys(search))),
];

/** @param {URLSearchParams} parameters */
export function keys(parameters) {
  const { box, results } = searched("Search keys", parameters.get("search") ?? "", find);
  box.addEventListener("input", () => remember({ search: box.value || null }));
  const create = isOperator() && button("New key", () => createKeyFor({}), { class: "primary" });
  const fromFile = may("checkKeyFile") && button("Keys from a file", createKeysFromFile);
  return [heading("Keys", "Open one to change its budget, or to see its requests.", box, fromFile, create), results];
}
