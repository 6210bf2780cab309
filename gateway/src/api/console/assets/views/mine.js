// What I have left, what I have used, and my keys.

import { createOwnKey } from "../actions/keys.js";
import { addressOf } from "../app/address.js";
import { readPeople } from "../app/people.js";
import { isMeOld, may, me, oversees } from "../app/session.js";
import { filtersFor, labelColumns } from "../panels/filters.js";
import { firstSteps } from "../panels/first-steps.js";
import { freezeNotes, isOfClose } from "../panels/freezes.js";
import { keyTable } from "../panels/keys.js";
import { forecastOf, limitBars, markLines, toneOf } from "../panels/limits.js";
import { presetForAge, rangeOf, rangePicker } from "../panels/range.js";
import { ratesCard, ratesFeed } from "../panels/rates.js";
import { clientSettings } from "../panels/settings.js";
import { spendPanel } from "../panels/spend.js";
import { blockNotes, lateRefusals } from "../panels/standing.js";
import { callout, card, columns, empty, heading, stack } from "../parts/blocks.js";
import { button } from "../parts/controls.js";
import { h, joined } from "../parts/dom.js";
import { load, paged } from "../parts/loading.js";
import { name } from "../text/names.js";
import { distance, time } from "../text/times.js";
import { exact, isExhausted, leftText } from "../text/units.js";

/** @import { Key, Line } from "../app/types.js" */

/** The token of the sign-in counts as a key. Its limits matter only to somebody who sends requests with it. */
function myLimits() {
  const ofKey = me.standing?.fullest?.subject.labels?.key === me.labels.key ? null : me.standing?.fullest;
  const all = ofKey?.subject.labels?.key ? [...me.limits, ofKey] : me.limits;
  return all.filter(({ subject, used }) => !subject.labels?.key?.startsWith("oidc:") || BigInt(used) > 0n);
}

/** The total that ends first: of money if there is one. */
function tightest() {
  const totals = myLimits().filter(({ epoch, remaining }) => epoch !== "continuous" && remaining !== null);
  const general = totals.filter(({ subject }) => !subject.model && !subject.route && !subject.region);
  const money = general.filter(({ unit }) => unit === "micros").sort((one, other) => Number(one.remaining) - Number(other.remaining));
  const [fullest] = general.toSorted((one, other) => other.ratio - one.ratio);
  // Money that is left does not help if the tokens are used up.
  return [...money, ...general].find(isExhausted) ?? money.at(0) ?? fullest;
}

/** @param {Line | undefined} line */
function whatIsLeft(line) {
  if (!line || line.remaining === null || line.refuses === "closed") return null;
  const runsOut = forecastOf(line)?.runs_out_at;
  const until = line.reset_at ? ["left until ", time(line.reset_at), `, ${distance(line.reset_at)}`] : "left, and it never resets";
  const pace = runsOut ? ["At this pace, it runs out ", time(runsOut), "."] : forecastOf(line) && "At this pace, it lasts.";
  const shared = me.user !== null && !line.subject.user && !line.subject.labels && ["Everybody in ", name(me.tenant), " shares this. "];
  return h(
    "div",
    { class: `left ${toneOf(line)}` },
    h(
      "p",
      {},
      h("b", { class: "figure" }, exact(line.remaining, line.unit, leftText(line.remaining, line.unit))),
      " ",
      h("span", {}, until),
    ),
    h("p", { class: "soft" }, shared, !me.standing?.blocked && !line.refuses && pace),
  );
}

function keysCard() {
  if (!may("listKeys")) return null;
  const mayCreate = me.key_tenants.length > 0;
  /** @param {Key[]} keys */
  const show = (keys) =>
    keys.length > 0 ? keyTable(keys) : empty("You have no key yet", "Make one with “New key”, and paste it into your SDK or agent.");
  return card(
    "My keys",
    paged("keys", { user: me.user }, show),
    mayCreate && button("New key", createOwnKey, { class: "primary" }),
  );
}

async function leads() {
  const people = (await readPeople({ leads_of: me.tenant, most: 5 }).catch(() => [])).filter(({ user }) => user !== me.user);
  const named = people.map(({ user, display_name }) => (display_name ? [name(display_name), " (", name(user), ")"] : name(user)));
  return people.length > 0 && [people.length > 1 ? " · Your leads: " : " · Your lead: ", joined(named, ", ")];
}

/** @param {URLSearchParams} parameters */
export function mine(parameters) {
  if (me.tenant === null) {
    const start = may("listBalances") && h("a", { class: "button", href: addressOf("overview") }, "Go to the overview");
    return [heading("Mine", ""), empty("You have no budget of your own", "This view is for people who belong to a tenant.", start)];
  }
  const range = rangeOf(parameters, presetForAge());
  const filters = filtersFor({ tenant: me.tenant, user: me.user });
  const advice = "Send a request with one of your keys. It appears here when it ends.";
  const spend = spendPanel({ parameters, range, filters, splits: [["model", "model"], ["key", "key"], ...labelColumns()], advice });
  const own = myLimits().sort((one, other) => Number(!one.subject.user) - Number(!other.subject.user));
  const limits =
    own.length > 0
      ? stack(whatIsLeft(tightest()), limitBars(own))
      : empty("No limit is your own", "Limits that you share with others may still apply.");
  const rates = ratesFeed(me.tenant);
  return [
    heading("Mine", [joined([name(me.user), name(me.tenant)], " in "), load(h("span"), leads)], rangePicker(range)),
    isMeOld && callout("warn", "Your limits could not be updated since ", time(me.now, "second"), "."),
    blockNotes(me.standing, "Your requests are refused now", me.freezes.some(isOfClose)),
    !me.standing?.blocks.length && load(h("div", { class: "late" }), () => lateRefusals({ tenant: me.tenant, user: me.user })),
    me.freezes.length > 0 && load(stack(), () => freezeNotes(me.freezes)),
    load(h("div", { class: "late" }), firstSteps),
    markLines(card("What I have left", limits), rates),
    ratesCard(rates, oversees(me.tenant) ? "of your tenant" : "of yours"),
    spend,
    columns(keysCard(), card("Settings to paste", clientSettings())),
  ];
}
