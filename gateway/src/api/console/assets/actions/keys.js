// Makes, rotates and removes keys, and changes their expiry.

import { send } from "../app/api.js";
import { budgetOf, isOperator, labelNames, me, now } from "../app/session.js";
import { clientSettings } from "../panels/settings.js";
import { callout, row } from "../parts/blocks.js";
import { button, field, inline, input, moneyInput, select } from "../parts/controls.js";
import { ask, openDialog, showOnce } from "../parts/dialog.js";
import { h } from "../parts/dom.js";
import { snippet } from "../parts/snippet.js";
import { counted } from "../text/amounts.js";
import { capital, legible } from "../text/names.js";
import { DAY_MS, MINUTE_MS, lastDay, lastDayText, localDay, time } from "../text/times.js";
import { fromTyped, unitName } from "../text/units.js";

/** @import { Key, Who } from "../app/types.js" */

const LIFETIMES_DAYS = [1, 7, 30, 90, 365];

/**
 * @param {string} secret
 * @param {import("../app/models.js").Model} [served]
 */
export const secretOnce = (secret, served) => [
  callout("warn", "Copy the key now. Nobody can show it to you again."),
  snippet("Secret", secret),
  clientSettings(secret, served),
];

/**
 * The secret is in this dialog only: not in the address, and not in the browser's storage.
 * @param {Key & { secret: string }} key
 */
function showSecret({ secret, warning }) {
  showOnce("Your new key", [warning && callout("warn", `${capital(warning)}.`), secretOnce(secret)], true);
}

/**
 * The usual lifetimes of a key, as options of a list.
 * @param {number} daysMax It is not among them.
 * @returns {[string, string][]}
 */
const lifetimesBelow = (daysMax) => LIFETIMES_DAYS.filter((days) => days < daysMax).map((days) => [String(days), `in ${counted(days, "day")}`]);

/** @param {string} days Empty: the request names no expiry. */
const expiryAfter = (days) => (days ? new Date(now() + Number(days) * DAY_MS).toISOString() : undefined);

/** How long a secret may live that this person makes. */
const readDaysMax = () => (isOperator() || me.key_days_max === null ? Infinity : Number(me.key_days_max));

/** @param {boolean} isOwn */
function endField(isOwn) {
  const daysMax = isOwn ? Number(me.key_days_max ?? Infinity) : readDaysMax();
  // Without an end in the request, the gateway takes the latest that it allows.
  const list = select([...lifetimesBelow(daysMax), ["", daysMax === Infinity ? "never" : `in ${counted(daysMax, "day")}`]], "");
  return { element: field("Expires", list), read: () => expiryAfter(list.value) };
}

/**
 * @param {string} title
 * @param {import("../parts/dom.js").Child} content
 * @param {() => object} read
 */
function askForKey(title, content, read) {
  const act = async () => {
    /** @type {Key & { secret: string }} */
    const key = await send("POST", "keys", read());
    return () => showSecret(key);
  };
  ask({ title, content, confirm: "Create key", act });
}

export function createOwnKey() {
  const name = input("", { required: true, placeholder: "laptop" });
  const end = endField(true);
  const about = h(
    "p",
    { class: "soft" },
    "All your keys share your budget. Make one for each machine or program, so that you can remove it alone.",
  );
  const team = select(me.key_tenants.map((tenant) => [tenant, legible(tenant)]), me.tenant ?? "");
  const content = [about, field("Name", name), me.key_tenants.length > 1 && field("Tenant that pays", team), end.element];
  askForKey("New key", content, () => ({ name: name.value.trim(), tenant: team.value, user: me.user, expires_at: end.read() }));
}

/** @param {Who} who */
export function createKeyFor({ tenant, user }) {
  const boxes = {
    name: input("", { required: true, placeholder: "ci" }),
    tenant: input(tenant ?? "", { required: true }),
    user: input(user ?? ""),
    description: input(),
  };
  const labels = labelNames("credential").map((label) => ({ label, box: input() }));
  const [end, budget, limit] = [endField(false), moneyInput(), budgetOf("tenant+key")];
  const statesUsage = input("", { type: "checkbox" });
  const content = [
    field("Name", boxes.name),
    !tenant && field("Tenant", boxes.tenant, "A name that is new makes a new tenant."),
    !user && field("User", boxes.user, "Leave it empty for a service. With a user, the key spends that user’s budget."),
    limit && field(`Budget (${unitName("micros")})`, budget, `Optional. Its amount of the limit ${limit}. The tenant’s budget counts too.`),
    field("Description", boxes.description),
    labels.map(({ label, box }) => field(capital(label), box)),
    end.element,
    isOperator() && inline("It may reserve and state usage itself, as Holdfast’s SDKs do", statesUsage),
  ];
  /** @param {[string, HTMLInputElement][]} entries */
  const filledIn = (entries) => Object.fromEntries(entries.map(([name, box]) => [name, box.value.trim()]).filter(([, value]) => value));
  const read = () => {
    const { name, ...holder } = filledIn(Object.entries(boxes));
    const stated = filledIn(labels.map(({ label, box }) => [label, box]));
    // An operator chooses the whole name. A lead's key gets a prefix.
    return {
      [isOperator() ? "id" : "name"]: name,
      ...holder,
      forward_only: !statesUsage.checked,
      labels: Object.keys(stated).length > 0 ? stated : undefined,
      amounts: limit && budget.value.trim() ? { [limit]: fromTyped(budget.value, "micros") } : undefined,
      expires_at: end.read(),
    };
  };
  askForKey(tenant ? `New key for ${legible(user ?? tenant)}` : "New key", content, read);
}

/**
 * What else stops with one of Holdfast's own keys.
 * @param {Key} key
 * @param {string} remedy What a gateway needs afterwards.
 */
function ownKeyWarning({ id, role }, remedy) {
  if (role === "gateway") {
    const effect = `Every ${me.has_models ? "gateway" : "gateway or service"} that uses it loses the ledger until you give it ${remedy}. Its callers are refused, and this console may stop working.`;
    return callout("bad", h("b", {}, "This is a gateway’s key."), h("span", {}, effect));
  }
  if (id === me.name) return callout("warn", "You have signed in with this key, so your session ends.");
  return (role === "admin" || role === "operator") && callout("warn", `Commands and scripts that manage Holdfast with this ${role}’s key stop working.`);
}

/**
 * The expiries that a rotation can give. A member's or lead's new secret gets the whole lifetime, unless they choose less.
 * @param {Key} key
 */
function expiriesAfterRotation(key) {
  const daysMax = readDaysMax();
  const options = lifetimesBelow(daysMax);
  if (daysMax !== Infinity) return select([...options, [String(daysMax), `in ${counted(daysMax, "day")}`]], String(daysMax));
  if (key.expired) return select(options, "90");
  return select([["", key.expires_at ? `as before, ${lastDayText(key.expires_at)}` : "never, as before"], ...options], "");
}

/** @param {Key} key */
export function rotateKey(key) {
  const expiries = expiriesAfterRotation(key);
  const act = async () => {
    /** @type {Key & { secret: string }} */
    const rotated = await send("POST", `keys/${encodeURIComponent(key.id)}/rotate`, { expires_at: expiryAfter(expiries.value) });
    return () => showSecret(rotated);
  };
  const about = h("p", {}, "The key gets a new secret, and the old one stops working. Its name, its budget and its usage stay.");
  const content = [ownKeyWarning(key, "the new secret"), about, childrenWarning(key), field("Expires", expiries)];
  ask({ title: `Rotate the key ${legible(key.id)}`, content, confirm: "Rotate key", isGrave: true, act });
}

/** @param {Key} key */
const childrenWarning = (key) => Boolean(key.makes_keys) && h("p", {}, "The keys that it has made are removed.");

/**
 * Tells a member or lead how far the expiry can move, and leads to the rotation for more.
 * @param {Key} key
 * @param {number} latestMs
 */
function latestExpiryNote(key, latestMs) {
  const days = counted(readDaysMax(), "day");
  const latest = time(new Date(latestMs).toISOString(), "year");
  const rule = latestMs > now() ? ["The latest date is ", latest, `, ${days} after the secret was made.`] : `The secret is older than ${days}.`;
  const rotate = button("Rotate instead", () => rotateKey(key));
  return callout("warn", h("b", {}, rule), h("span", {}, `A rotation gives the key a new secret, and ${days} from now.`), row(rotate));
}

/** @param {Key} key */
export function changeExpiry(key) {
  const title = `Change the expiry of ${legible(key.id)}`;
  const latestMs = Date.parse(key.set_at) + readDaysMax() * DAY_MS;
  const isLimited = latestMs !== Infinity;
  const note = isLimited && latestExpiryNote(key, latestMs);
  if (latestMs <= now() + MINUTE_MS) {
    openDialog(title, (close) => [note, h("div", { class: "row end" }, button("Close", close))]);
    return;
  }
  const presentDay = key.expires_at && !key.expired ? lastDay(key.expires_at) : "";
  const max = isLimited ? localDay(latestMs) : "9999-12-30";
  const day = input(isLimited ? max : presentDay, { type: "date", required: true, min: localDay(now()), max });
  const never = input("", { type: "checkbox" });
  never.addEventListener("change", () => (day.disabled = never.checked));
  const act = async () => {
    if (!isLimited && !never.checked && day.value === presentDay) return "Nothing was changed.";
    const endMs = Math.min(Date.parse(`${day.value}T23:59:59`), latestMs);
    const body = never.checked ? { never: true } : { expires_at: new Date(endMs).toISOString() };
    /** @type {Key} */
    const { expires_at } = await send("POST", `keys/${encodeURIComponent(key.id)}/expiry`, body);
    return expires_at ? `The key expires on ${lastDayText(expires_at)}.` : "The key never expires.";
  };
  const present = key.expires_at ? [key.expired ? "It expired on " : "It expires on ", time(key.expires_at, "whole"), "."] : "It has no expiry.";
  const effect = key.expired ? " With a new date, its old secret works again." : " Its secret stays, so programs need no change.";
  const content = [
    key.role === "gateway" && callout("warn", "This is a gateway’s key. When it expires, whatever uses it loses the ledger."),
    h("p", {}, present, effect),
    field("Last day", day),
    !isLimited && inline("It never expires", never),
    note,
  ];
  ask({ title, content, confirm: "Change expiry", act });
}

/** @param {Key} key */
export function removeKey(key) {
  const act = async () => {
    await send("DELETE", `keys/${encodeURIComponent(key.id)}`);
    return "The key is removed.";
  };
  const about = h("p", {}, "Programs that use it are refused from now on. Its requests stay in the record. You cannot undo this.");
  const content = [ownKeyWarning(key, "another key"), about, childrenWarning(key)];
  ask({ title: `Remove the key ${legible(key.id)}`, content, confirm: "Remove key", isGrave: true, act });
}
