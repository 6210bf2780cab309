// A table of keys.

import { changeExpiry, removeKey, rotateKey } from "../actions/keys.js";
import { isOperator, manages, may, me, now } from "../app/session.js";
import { badge, soft } from "../parts/blocks.js";
import { rowButton } from "../parts/controls.js";
import { h, joined } from "../parts/dom.js";
import { table } from "../parts/table.js";
import { legible, name, pairs, sentence, whoLink } from "../text/names.js";
import { DAY_MS, distance, expiryTime, pastDay, time } from "../text/times.js";
import { onRoute } from "./freezes.js";

/** @import { Key } from "../app/types.js" */

/** As early as the event that announces an expiry. */
const EXPIRY_NOTICE_MS = 7 * DAY_MS;

/**
 * What the person called their own key, without the prefix that makes its name unique.
 * @param {Key} key
 */
const shortName = ({ id, user }) => (user !== null && user === me.user ? id.replace(/^sso-[a-z\d]+-[\da-f]{12}\./, "") : id);

/** @param {Key} key */
export function keyTools(key) {
  const isOwn = key.user !== null && key.user === me.user;
  if (!may("removeKey") || !(isOwn || manages(key.tenant))) return null;
  // Only operators give a new secret or expiry to a key that an operator has made. The keys of members and leads have a prefix.
  const mayRenew = !key.stopped && !key.parent && (isOperator() || (key.forward_only && key.id.startsWith("sso-")));
  const target = `key ${legible(shortName(key))}`;
  return [
    mayRenew && may("setKeyExpiry") && rowButton("Change expiry", `of ${target}`, () => changeExpiry(key)),
    mayRenew && rowButton("Rotate", target, () => rotateKey(key)),
    rowButton("Remove", target, () => removeKey(key)),
  ];
}

/** @param {Key} key */
export function keyEnd(key) {
  if (key.expired) return badge("expired", "bad");
  if (key.stopped) return [badge("stopped", "bad"), h("small", { class: "wraps" }, sentence(key.stopped))];
  if (!key.expires_at) return soft("never");
  if (Date.parse(key.expires_at) - now() > EXPIRY_NOTICE_MS) return expiryTime(key.expires_at);
  return [badge(distance(key.expires_at), "warn"), h("small", {}, expiryTime(key.expires_at))];
}

/** @param {Key} key */
export function keyLastUse({ last_used, last_use_unknown, parent }) {
  // The requests of a child count as its parent's.
  if (parent) return null;
  return last_used ? pastDay(last_used) : soft(last_use_unknown ? "unknown" : "never");
}

/** @param {Key} key */
export function freezeMark({ freeze }) {
  if (!freeze) return null;
  return badge([freeze.kind === "close" ? "tenant closed" : "frozen", onRoute(freeze.route)], "bad");
}

/** @param {Key} key */
export function keyTitle(key) {
  // The label `key` of a child's requests names its parent. Another label has the child's id.
  const labels = key.parent ? Object.fromEntries(Object.entries(key.labels).filter(([, value]) => value === key.id)) : { key: key.id };
  const kind = key.parent ? ["child of ", name(key.parent)] : key.makes_keys ? "makes keys" : key.tenant === null && key.role;
  return [
    Boolean(key.parent) && soft("↳ "),
    key.tenant ? whoLink({ tenant: key.tenant, labels }, shortName(key)) : name(key.id),
    key.freeze && [" ", freezeMark(key)],
    h("small", {}, joined([kind, name(key.description), ...pairs(key.labels).map(name)])),
  ];
}

/** @param {Key[]} keys */
export function keyTable(keys) {
  const hasOthers = keys.some(({ user }) => user !== null && user !== me.user);
  const hasTeams = !hasOthers && keys.some(({ tenant, user }) => user !== null && tenant !== me.tenant);
  return table("Keys", keys, [
    { title: "Key", cell: keyTitle },
    hasTeams && { title: "Tenant", cell: (key) => name(key.tenant) },
    hasOthers && { title: "User", kind: "minor", cell: (key) => name(key.user) },
    { title: "Made", kind: "minor", cell: (key) => time(key.created_at) },
    { title: "Last used", kind: "minor", cell: keyLastUse },
    { title: "Expires", cell: keyEnd },
    may("removeKey") && { title: "Actions", kind: "tools stacked", cell: keyTools },
  ]);
}
