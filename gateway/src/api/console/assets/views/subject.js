// One tenant, user, key, run or group, or all tenants together: its limits, its usage, and what is below it.

import { removeAmount } from "../actions/amounts.js";
import { freeze } from "../actions/freezes.js";
import { changeGroups } from "../actions/groups.js";
import { createKeyFor } from "../actions/keys.js";
import { setRate } from "../actions/rates.js";
import { closeTeam, reopenTeam } from "../actions/teams.js";
import { changeAnchor, changeTier } from "../actions/tiers.js";
import { addressOf, addressWith, remember } from "../app/address.js";
import { absent, get, page } from "../app/api.js";
import { isOperator, labelNames, manages, may, mayChange, me, oversees } from "../app/session.js";
import { eventsCard } from "../panels/events.js";
import { question } from "../panels/explain.js";
import { filtersFor, labelColumns } from "../panels/filters.js";
import { freezeNotes, isOfClose } from "../panels/freezes.js";
import { freezeMark, keyEnd, keyTable, keyTools } from "../panels/keys.js";
import { byLastUser } from "../panels/last-user.js";
import { changesHint, limitBars, markLines } from "../panels/limits.js";
import { membersCard, runsCard } from "../panels/members.js";
import { presetForAge, rangeOf, rangePicker } from "../panels/range.js";
import { ratesCard, ratesFeed } from "../panels/rates.js";
import { spendPanel } from "../panels/spend.js";
import { blockNotes, readStanding } from "../panels/standing.js";
import { groupLinks, tenantList } from "../panels/tenant-list.js";
import { badge, callout, card, empty, heading, items, row, stack, tabs } from "../parts/blocks.js";
import { button, rowButton } from "../parts/controls.js";
import { h, joined, replace } from "../parts/dom.js";
import { load, loaded, paged, searched } from "../parts/loading.js";
import { facts } from "../parts/table.js";
import { capital, displayName, labelsOf, name, pairs, partsOf, queryOf, whoLink, whoText } from "../text/names.js";
import { time } from "../text/times.js";
import { withUnit } from "../text/units.js";

/** @import { SubjectAmount, Tenant } from "../../generated/answers.js" */
/** @import { Child } from "../parts/dom.js" */
/** @import { Key, Labels, Line, Quota, Who } from "../app/types.js" */

/** @param {Who} who */
const identity = (who) => JSON.stringify(partsOf(who));

/**
 * The amounts that somebody has set for exactly this subject.
 * @param {Who} who
 */
async function amountsSet(who) {
  /** @type {import("../app/api.js").Page<SubjectAmount> | undefined} */
  const found = may("listAmounts") ? await page("amounts", { ...queryOf(who), most: 1000 }).catch(absent) : undefined;
  const own = found?.entries.filter(({ subject }) => identity(subject) === identity(who)) ?? [];
  const all = own.map(({ subject, amount, set_at, actor }) => {
    const unit = me.plan?.limits.find(({ id }) => id === subject.limit)?.unit ?? "units";
    const tools = mayChange(subject) && rowButton("Remove", `the amount of ${subject.limit}`, () => removeAmount(subject));
    return { text: h("small", {}, `${subject.limit} was set to ${withUnit(amount, unit)} by `, name(actor), ", ", time(set_at)), tools };
  });
  return all.length > 0 && h("div", { class: "amounts" }, items(all));
}

/**
 * @param {Who} who
 * @param {Promise<Key | undefined>} key Its user and its labels bring more limits.
 */
function limitsCard(who, key) {
  const help = h("div", { class: "late" });
  const content = loaded(async () => {
    const known = await key;
    const asked = { ...who, user: who.user ?? known?.user, labels: { ...known?.labels, ...who.labels } };
    /** @type {[Quota, Child]} */
    const [quota, amounts] = await Promise.all([get("quota", queryOf(asked)), amountsSet(who)]);
    const isOwn = (/** @type {Line} */ line) => Number(identity(line.subject) === identity(who));
    const lines = quota.limits.toSorted((one, other) => isOwn(other) - isOwn(one));
    const none = empty("No limit is its own", "Limits that it shares with others may still apply. An operator adds limits in the plan.");
    const cut = quota.next && h("small", {}, "There are more limits. “holdfast quota” shows all of them.");
    const freezes = quota.freezes ?? [];
    replace(help, changesHint(lines));
    return [await freezeNotes(freezes), lines.length > 0 ? limitBars(lines) : none, amounts, cut];
  });
  return card("Limits", content, help);
}

/**
 * The limits, and what else shows balances. The card of rates moves to the top with the first line, and stays there.
 * @param {Who} who
 * @param {Promise<Key | undefined>} key
 * @param {Child} below
 */
function limitsPanel(who, key, below) {
  const { tenant, user, labels } = who;
  const feed = ratesFeed(tenant ?? undefined, (tenant && user) || undefined);
  const whose = user ? "of this person" : oversees(tenant) ? "of this tenant" : "of yours";
  const hasRates = pairs(labels).length === 0 && (tenant || !user);
  const rates = hasRates ? ratesCard(feed, tenant ? whose : undefined) : [];
  const limits = limitsCard(who, key);
  const panel = stack(limits, rates, below);
  feed.watch("Lines", (answer) => {
    if (panel.firstChild === limits && answer.rates.some(({ waiting }) => Number(waiting) > 0)) limits.before(...rates);
  });
  return markLines(panel, feed);
}

/**
 * @param {Who & { labels: Labels }} who
 * @param {URLSearchParams} parameters
 * @param {import("../panels/range.js").Range} range
 */
function usagePanel(who, parameters, range) {
  const { tenant, user, labels } = who;
  const filters = filtersFor(who);
  /** @type {[string, string][]} */
  const all = [["tenant", "tenant"], ["model", "model"], ["user", "user"], ["key", "key"], ...labelColumns()];
  const splits = all.filter(([column, title]) => !filters[column]?.length && !(title in labels));
  const isPartial = tenant && !oversees(tenant) && !user && !labels.key && me.user !== null;
  return [
    isPartial && callout("", "The limits count everybody. The usage below is only your own."),
    spendPanel({ parameters, range, filters, splits, advice: "Check the name, or choose other dates." }),
  ];
}

/**
 * @param {Who} who
 * @param {URLSearchParams} parameters
 */
function keysCard(who, parameters) {
  /** @type {(text: string) => (keys: Key[]) => Node} */
  const show = (text) => (keys) => {
    if (keys.length > 0) return keyTable(keys);
    return text
      ? empty("No key has this name", "Try a shorter part of the name.")
      : empty("No keys yet", "People make their own after they sign in. A lead or an operator makes those of services.");
  };
  const find = (/** @type {string} */ text) =>
    paged("keys", { tenant: who.tenant, user: who.user, search: text || null, most: 10 }, show(text));
  const { box, results } = searched("Search keys", parameters.get("keys") ?? "", find);
  box.addEventListener("input", () => remember({ keys: box.value || null }));
  return card("Keys", results, !who.user && box, manages(who.tenant) && button("New key", () => createKeyFor(who)));
}

/** @param {Promise<Key | undefined>} found */
function keyCard(found) {
  const content = loaded(async () => {
    const key = await found;
    if (!key) return empty("There is no such key now", "It was removed, or it is not yours to see. Its requests stay in the record.");
    const about = facts([
      ["User", key.user && whoLink({ tenant: key.tenant, user: key.user })],
      ["Description", name(key.description)],
      ["Labels", pairs(key.labels).length > 0 && joined(pairs(key.labels).map(name))],
      ["Made", [time(key.created_at), " by ", name(key.actor)]],
      ["Expires", keyEnd(key)],
      ["State", freezeMark(key)],
    ]);
    return [about, row(keyTools(key))];
  });
  return card("Key", content);
}

/**
 * @param {string} tenant
 * @param {Promise<boolean | undefined>} found Whether it is closed, if that is known.
 */
function closeButton(tenant, found) {
  return load(h("div", { class: "row late" }), async () => {
    const isClosed = await found;
    if (isClosed === undefined) return null;
    if (isClosed) return may("reopenTenant") && button("Reopen", () => reopenTeam(tenant));
    return may("closeTenant") && button("Close tenant", () => closeTeam(tenant));
  });
}

/**
 * @param {string} tenant
 * @param {Promise<Quota | undefined>} found
 */
function tierOf(tenant, found) {
  if (!me.plan?.tiers.length) return null;
  return load(h("span", { class: "groups" }), async () => {
    const quota = await found;
    if (!quota) return null;
    const tier = quota.plan_tier;
    const change = may("setTenantTier") && button("Change tier", () => changeTier(tenant, tier), { class: "quiet" });
    return [badge(tier ? ["tier: ", name(tier)] : "no tier"), change];
  });
}

/**
 * @param {string} tenant
 * @param {string} [anchor]
 */
function billingDayOf(tenant, anchor) {
  if (!me.plan?.limits.some((limit) => limit.anchored)) return null;
  const change = may("setTenantTier") && button("Change billing day", () => changeAnchor(tenant, anchor), { class: "quiet" });
  return [badge(`billing day: ${new Date(anchor ?? 0).getUTCDate()} (UTC)`), change];
}

/** @param {string} tenant */
function groupsOf(tenant) {
  return load(h("span", { class: "groups" }), async () => {
    /** @type {Tenant | undefined} */
    const record = await get(`tenants/${encodeURIComponent(tenant)}`).catch(() => undefined);
    const mayMove = record && isOperator() && labelNames("tenant").length > 0;
    return (
      record && [
        billingDayOf(tenant, record.record?.anchor),
        groupLinks(record.labels),
        mayMove && button("Change groups", () => changeGroups(tenant, record.labels), { class: "quiet" }),
      ]
    );
  });
}

/**
 * A tenant has too much for one page. Only the tab that the address names is read.
 * @param {string} tenant
 * @param {URLSearchParams} parameters
 * @param {import("../panels/range.js").Range} range
 */
function tenantTabs(tenant, parameters, range) {
  const who = { tenant, labels: {} };
  const members = () => oversees(tenant) && [membersCard(tenant, parameters), runsCard(tenant)];
  /** @type {{ id: string | null, title: string, show: () => Child, isOffered: boolean }[]} */
  const all = [
    { id: null, title: "Limits", show: () => limitsPanel(who, Promise.resolve(undefined), members()), isOffered: true },
    { id: "usage", title: "Usage", show: () => usagePanel(who, parameters, range), isOffered: true },
    { id: "keys", title: "Keys", show: () => keysCard(who, parameters), isOffered: may("listKeys") },
    { id: "events", title: "Events", show: () => eventsCard(tenant), isOffered: oversees(tenant) },
  ];
  const offered = all.filter(({ isOffered }) => isOffered);
  const current = offered.find(({ id }) => id === parameters.get("tab")) ?? offered[0];
  const links = offered.map(({ id, title }) => ({ title, href: addressWith({ tab: id }), isCurrent: id === current.id }));
  return [h("div", { class: "divider" }, tabs("Parts of the tenant", links), current.id === "usage" && row(rangePicker(range))), current.show()];
}

/** @param {URLSearchParams} parameters */
export function subject(parameters) {
  const [tenant, user] = [parameters.get("tenant") || undefined, parameters.get("user") || undefined];
  const labels = labelsOf(parameters.getAll("label"));
  const who = { tenant, user, labels };
  const [{ kind, text }] = partsOf(who);
  const isMine = tenant === me.tenant && (!user || !me.user || user === me.user);
  if (tenant && !isMine && !oversees(tenant)) {
    return [
      heading(name(text), capital(kind)),
      empty("This is not yours to see", "Its lead, an observer or an operator can open this address."),
    ];
  }
  const hasLabels = pairs(labels).length > 0;
  const isTenant = tenant !== undefined && !user && !hasLabels;
  // Requests with a token of the identity provider count as those of a key with this name.
  const isToken = labels.key?.startsWith("oidc:");
  /** @type {Promise<Key | undefined>} */
  const key =
    labels.key && !isToken && may("getKey") ? get(`keys/${encodeURIComponent(labels.key)}`).catch(absent) : Promise.resolve(undefined);

  const range = rangeOf(parameters, presetForAge());
  const about = !kind
    ? "The limits that all tenants share, and those of groups"
    : [capital(kind), kind === "user" && displayName(text), !labels.key && byLastUser(who), tenant && !isTenant && [" in ", whoLink({ tenant })]];
  const stated = Object.fromEntries(Object.entries(labels).map(([label, value]) => [`label:${label}`, value]));
  const check =
    tenant &&
    may("explain") &&
    h("a", { class: "button", href: addressOf("refusals", question({ ...stated, tenant, user, key: labels.key })) }, "Check a request");
  /** @type {Promise<Quota | undefined>} */
  const quota = tenant && me.plan ? get("quota", { tenant }).catch(() => undefined) : Promise.resolve(undefined);
  const isClosed = quota.then((found) => found?.freezes.some(isOfClose));
  const blocks = async () => {
    const isKnown = labels.key && !isToken ? await key : oversees(tenant) || (user ?? null) === me.user;
    return isKnown && blockNotes(await readStanding(who), `Requests of ${whoText(who)} are refused now`, await isClosed);
  };
  const stop = tenant && me.plan && mayChange(who) && button("Freeze", () => freeze(who), { "aria-label": `Freeze ${whoText(who)}` });
  const rate = tenant && !hasLabels && me.plan && me.has_models && isOperator() && button("Set rate", () => setRate(tenant, user));
  const close = isTenant && me.plan && closeButton(tenant, isClosed);
  const state = isTenant && load(h("span", { class: "groups late" }), async () => (await isClosed) && badge("closed", "bad"));
  const details = [about, state, isTenant && tierOf(tenant, quota), isTenant && oversees(tenant) && groupsOf(tenant)];
  const top = [
    heading(kind ? name(text) : "All tenants", details, check, rate, stop, close, !isTenant && rangePicker(range)),
    tenant && load(h("div", { class: "late stack" }), blocks),
  ];
  if (isTenant) return [top, tenantTabs(tenant, parameters, range)];
  return [
    top,
    limitsPanel(who, key, null),
    usagePanel(who, parameters, range),
    labels.key && !isToken && keyCard(key),
    !tenant && hasLabels && may("listTenants") && card("Tenants", tenantList({ label: pairs(labels) })),
    tenant && !hasLabels && may("listKeys") && keysCard(who, parameters),
  ];
}
