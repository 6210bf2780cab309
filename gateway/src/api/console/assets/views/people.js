// Everybody who has signed in, and the users with the most usage.

import { stopPerson } from "../actions/people.js";
import { addressOf, remember } from "../app/address.js";
import { may, me } from "../app/session.js";
import { rangeOf } from "../panels/range.js";
import { report, total } from "../panels/sums.js";
import { badge, card, empty, heading, row, soft, stack } from "../parts/blocks.js";
import { rowButton } from "../parts/controls.js";
import { h, joined } from "../parts/dom.js";
import { loaded, paged, searched } from "../parts/loading.js";
import { table } from "../parts/table.js";
import { count } from "../text/amounts.js";
import { legible, name, whoInTenant } from "../text/names.js";
import { time } from "../text/times.js";
import { exact } from "../text/units.js";

/** @import { Person } from "../../generated/answers.js" */

const SPENDERS_MAX = 25;

/** @param {Person} person */
function tools({ user, frozen, removed, signed_in_at }) {
  const target = legible(user);
  return [
    (frozen || removed) && rowButton("Unfreeze", target, () => stopPerson(user, "unfreeze")),
    !frozen && signed_in_at && rowButton("Freeze", target, () => stopPerson(user, "freeze")),
    (signed_in_at || !removed) && rowButton("Remove", target, () => stopPerson(user, "remove")),
  ];
}

/** @param {Person} person */
function who({ user, display_name, frozen, removed, signed_in_at }) {
  const state = [frozen && badge("frozen", "bad"), removed && !signed_in_at && badge("removed", "bad")];
  return [row(h("b", {}, name(display_name ?? user)), state), h("small", {}, joined([display_name && name(user), name(frozen?.reason)]))];
}

/** @param {Person} person */
function teamsOf({ user, teams, tenant: payer }) {
  const link = (/** @type {string} */ tenant) => h("a", { class: "badge", href: addressOf("subject", { tenant, user }) }, name(tenant));
  return [row(teams.map(link)), teams.length > 1 && payer && h("small", {}, name(payer), " pays")];
}

/** @param {string} search */
function find(search) {
  /** @param {Person[]} found */
  const show = (found) => {
    if (found.length === 0 && !search) return empty("Nobody has signed in yet", "People can sign in with their company account, if you set that up.");
    const stop = may("freezePerson") && rowButton("Freeze", legible(search), () => stopPerson(search, "freeze"));
    if (found.length === 0) return empty("Nobody with this name has signed in", stop && "You can still freeze exactly this user.", stop);
    return table("People", found, [
      { title: "Person", cell: who },
      { title: "Teams", cell: teamsOf },
      { title: "Leads", kind: "minor", cell: (person) => joined([...person.leads_tenants, ...person.leads_groups].map(name), ", ") },
      may("getPerson") && { title: "Role", kind: "minor", cell: ({ role }) => role },
      { title: "Signed in", kind: "minor", cell: ({ signed_in_at }) => (signed_in_at ? time(signed_in_at) : soft("never")) },
      may("freezePerson") && { title: "Actions", kind: "tools", cell: tools },
    ]);
  };
  return paged("people", { search: search || null }, show);
}

/** Also those who never sign in: the users of keys, and those whom a program names. */
async function spenders() {
  const measure = me.currency ? "micros" : "tokens";
  const lines = (await report(rangeOf(new URLSearchParams()), {}, ["user", "tenant"], SPENDERS_MAX)).filter(({ by }) => by.user);
  if (lines.length === 0) return empty("No user has sent a request", "A request has a user if its key has one, or if the program names one.");
  lines.sort((one, other) => Number(total([other], measure) - total([one], measure)));
  return table("Users with the most usage", lines, [
    { title: "User", kind: "prose", cell: ({ by }) => whoInTenant({ tenant: by.tenant, user: by.user }) },
    { title: "Requests", kind: "number", cell: ({ requests }) => count(requests) },
    { title: me.currency ? "Spend" : "Tokens", kind: "number", cell: (line) => exact(total([line], measure), measure) },
  ]);
}

/** @param {URLSearchParams} parameters */
export function people(parameters) {
  const { box, results } = searched("Search people", parameters.get("search") ?? "", find);
  box.addEventListener("input", () => remember({ search: box.value || null }));
  const used = !parameters.has("search") && card("Most usage in 30 days", loaded(spenders));
  return [heading("People", "Their teams are those of their last sign-in."), card("Signed in", stack(results), box), used];
}
