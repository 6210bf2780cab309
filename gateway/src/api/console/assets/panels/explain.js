// "Would this request pass?" The question is in the address, and asking it changes nothing.

import { change } from "../app/address.js";
import { get, send } from "../app/api.js";
import { labelNames, may, me, usualRoute } from "../app/session.js";
import { badge, callout, card, row, soft, stack } from "../parts/blocks.js";
import { field, form, input } from "../parts/controls.js";
import { h, newId } from "../parts/dom.js";
import { load } from "../parts/loading.js";
import { sumFigure, unroundedFigure } from "../parts/money.js";
import { facts, table } from "../parts/table.js";
import { spendable } from "../text/amounts.js";
import { capital, legible, name, sentence, whoLink, whoText } from "../text/names.js";
import { MINUTE_MS, duration, time } from "../text/times.js";
import { figure, inMoney, leftText, unitName, unitTitle } from "../text/units.js";
import { filtersFor, selection } from "./filters.js";
import { setPriceButton } from "./prices.js";
import { waitingText } from "./rates.js";
import { raiseButton } from "./standing.js";

/** @import { ExplainedLimit, ExplainedStop, Explanation } from "../../generated/answers.js" */

/** @typedef {[name: string, title: string, usual: string | null | undefined, attributes?: import("../parts/dom.js").Attributes]} Field */

/** The reasons of refusals of the key or the model. A price would not help against them. */
const BEFORE_PRICE = ["UNAUTHENTICATED", "DENIED", "NOT_FOUND"];

/** So many of a caller's latest requests are searched for its last model. */
const LATEST_MAX = 20;

/**
 * The form asks about a chat, unless its route is changed.
 * @param {string} model
 */
const isForChats = (model) => !model.includes("embed");

/** The labels that a question may state. The ledger knows those of the tenant. */
const askedLabels = () => [...labelNames("credential"), ...labelNames("caller")];

/**
 * The parameters of the address that ask about a request. `limit` is the one that has refused such requests.
 * @param {Record<string, string | null | undefined>} values
 */
export function question(values) {
  const names = ["tenant", "user", "key", "model", "input", "output", "route", "limit", ...askedLabels().map((label) => `label:${label}`)];
  return { try: 1, ...Object.fromEntries(names.map((name) => [`try.${name}`, values[name] || null])) };
}

/**
 * Asks in the view of refusals, which then has the answer at its top.
 * @param {Record<string, string | null | undefined>} values
 */
export function askAbout(values) {
  scrollTo(0, 0);
  change(question(values));
}

/** @param {Record<string, string>} values */
function bodyOf(values) {
  const labels = Object.fromEntries(
    askedLabels()
      .map((label) => [label, values[`label:${label}`]])
      .filter(([, value]) => value),
  );
  const [prompt, answer] = [Number(values.input), Number(values.output ?? 0)];
  return {
    tenant: values.tenant || undefined,
    user: values.user || undefined,
    key: values.key || undefined,
    route: values.route,
    model: values.model || undefined,
    labels,
    amounts: { tokens: prompt + answer },
    prompt_tokens: me.has_models ? prompt : undefined,
  };
}

/**
 * Whether the limit of a refusal applies to its caller's requests for a model.
 * @param {import("../app/types.js").Sums["by"]} refusal
 * @param {string} model
 */
export async function meetsLimit({ tenant, user, key, limit }, model) {
  const body = bodyOf({ tenant: tenant ?? "", user: user ?? "", key: key ?? "", model, route: usualRoute(), input: "1" });
  /** @type {Explanation | undefined} */
  const answer = await send("POST", "explain", body).catch(() => undefined);
  return answer?.skipped.every((skipped) => skipped.limit !== limit) ?? false;
}

/**
 * The model of a caller's latest chat, as far as the visitor may see its requests.
 * @param {Record<string, string>} values
 */
async function readLastModel({ tenant, user, key }) {
  if (!tenant && !key) return undefined;
  const filters = selection(filtersFor(key ? { labels: { key } } : { tenant, user }));
  const query = { ...filters, kind: ["settlement", "estimate"], most: LATEST_MAX };
  /** @type {{ rows: import("../app/types.js").Row[] }} */
  const { rows } = await get("usage/rows", query, () => {}).catch(() => ({ rows: [] }));
  return rows.flatMap((one) => one.asked_model ?? one.model ?? []).find(isForChats);
}

/** @param {ExplainedLimit | undefined} explained */
function raiseRow(explained) {
  if (!explained?.quota) return null;
  const { quota, limit, tenant, user, labels, route, model, region } = explained;
  const button = raiseButton({ ...quota, forecast: null, subject: { limit, tenant, user, labels, route, model, region } });
  return button && row(button);
}

/**
 * The record does not have the size of a refused request, so the question may be about a smaller one.
 * @param {string} limit
 * @param {ExplainedLimit | undefined} explained
 * @param {boolean} isSkipped
 */
function earlierRefusal(limit, explained, isSkipped) {
  if (!explained && !isSkipped) return h("b", {}, `The limit ${legible(limit)} has refused requests. A request of the size above would pass now.`);
  if (!explained) return h("b", {}, `The limit ${legible(limit)} has refused requests, but does not apply to this question.`);
  const { quota } = explained;
  const left = quota && quota.remaining !== null && `It has ${leftText(quota.remaining, quota.unit)} left for ${whoText(explained)}. `;
  return [
    h("b", {}, `The limit ${limit} has refused requests.`),
    h("span", {}, left, "A request of the size above fits now. A larger one is refused if it needs more than is left."),
    raiseRow(explained),
  ];
}

/** @param {NonNullable<ExplainedLimit["quota"]>} quota */
const leftCell = ({ remaining, unit }) => (unit === "micros" && remaining !== null ? sumFigure(spendable(remaining), me.currency) : leftText(remaining, unit));

/**
 * @param {import("../app/types.js").Amount} amount
 * @param {string} unit
 */
const askedCell = (amount, unit) => (unit === "micros" ? unroundedFigure(amount, me.currency) : figure(amount, unit));

/**
 * @param {ExplainedStop} stop
 * @param {boolean} hasFallback
 * @param {import("../parts/dom.js").Child[]} more
 */
function stopNote(stop, hasFallback, ...more) {
  const limit = stop.upstream ? [`the quota ${stop.limit} of the upstream `, name(stop.upstream)] : `the limit ${stop.limit}`;
  const waitMs = Number(stop.wait_max_ms);
  const waitText = waitMs % MINUTE_MS === 0 ? `${waitMs / MINUTE_MS} min` : duration(waitMs);
  return callout(
    waitMs > 0 || hasFallback ? "warn" : "bad",
    h("b", {}, waitMs > 0 ? "It would wait for " : "It would be refused by ", limit, "."),
    Number(stop.waiting) > 0 && h("span", {}, `${waitingText(stop)}.`),
    waitMs > 0 && h("span", {}, `It can wait for at most ${waitText}.`, !hasFallback && " A request that does not wait is refused."),
    hasFallback && h("span", {}, "A fallback may answer it instead."),
    more,
  );
}

/**
 * @param {Explanation} explanation
 * @param {string} model
 * @param {string | null} refusedBy The limit of the refusal that is being checked.
 */
function verdict({ admitted, lane, refusal, limits, skipped, stop, unpriced, warning }, model, refusedBy) {
  if (unpriced && !BEFORE_PRICE.includes(refusal?.reason ?? ""))
    return callout("bad", h("b", {}, "It would be refused."), row(h("span", {}, name(model), " has no price."), setPriceButton(model)));
  const shadow = lane === "shadow" && h("span", {}, "This is the decision of the shadow lane, which refuses nothing.");
  const isForEver = me.plan?.limits.some(({ id, resets }) => id === refusal?.limit && !resets);
  const until = refusal?.reset_at
    ? h("span", {}, "The limit resets ", time(refusal.reset_at, "minute"), ".")
    : isForEver && h("span", {}, "The limit never resets.");
  const open = skipped.filter(({ why }) => askedLabels().some((label) => why.endsWith(`no label ${label}`))).map(({ limit }) => limit);
  const unasked = open.length > 0 && h("span", {}, `Not checked, because the question lacks their label: ${open.join(", ")}.`);
  const refuser = limits.find(({ limit }) => limit === (stop?.limit ?? refusal?.limit ?? refusedBy));
  const earlier = refusedBy && refuser?.quota?.limit !== null && earlierRefusal(refusedBy, refuser, skipped.some(({ limit }) => limit === refusedBy));
  const warnings = (warning?.split("\n") ?? []).map((line) => h("span", {}, sentence(inMoney(line))));
  const said = admitted
    ? callout(earlier || warning ? "warn" : "good", earlier || h("b", {}, "It would pass."), ...warnings, unasked, shadow)
    : callout(
        "bad",
        h("b", {}, refusal?.limit ? `It would be refused by ${refusal.limit}.` : "It would be refused."),
        refusal && h("span", {}, sentence(inMoney(refusal.message))),
        until,
        ...warnings,
        shadow,
        refusal?.limit && !refuser?.quota?.frozen && raiseRow(refuser),
      );
  const waitsFor = stop && Number(stop.wait_max_ms) > 0 && stop.limit;
  const stopped = stop && (waitsFor || stop.upstream) && stopNote(stop, admitted, warnings, shadow, raiseRow(refuser));
  const rows = table("Limits of this request", limits, [
    { title: "Limit", cell: (line) => line.limit },
    { title: "For", kind: "minor", cell: (line) => (line.tenant || line.labels ? whoLink(line) : "all tenants") },
    { title: "Left", kind: "number", cell: ({ quota }) => quota && leftCell(quota) },
    { title: "Asked", kind: "number", cell: ({ quota, asked }) => quota && asked !== null && askedCell(asked, quota.unit) },
    {
      title: "Verdict",
      kind: "number",
      cell: ({ limit, refuses, asked }) => {
        if (limit === waitsFor) return badge("waits", "warn");
        if (refuses && (waitsFor || (admitted && !shadow))) return badge("full", "warn");
        return refuses ? badge(`refuses: ${refuses}`, "bad") : asked === null ? soft("not asked") : badge("fits", "good");
      },
    },
  ]);
  const others = h(
    "details",
    { open: admitted },
    h("summary", {}, "Limits that do not apply"),
    facts(skipped.map(({ limit, why }) => [limit, why])),
  );
  return [stopped || said, limits.length > 0 && rows, skipped.length > 0 && others];
}

/** @param {URLSearchParams} parameters */
export function explainCard(parameters) {
  if (!may("explain")) return null;
  const isAsked = parameters.has("try");
  const models = me.plan?.models.filter((model) => !model.includes("*")) ?? [];
  const list = h(
    "datalist",
    { id: newId() },
    models.map((value) => h("option", { value })),
  );
  const tokens = { type: "number", min: 0, max: 1e12, required: true };
  /** @type {Field[]} */
  const size = me.has_models
    ? [
        ["model", "Model", models.find(isForChats), { list: list.id }],
        ["input", `Input ${unitName("tokens")}`, "2000", tokens],
        ["output", `Output ${unitName("tokens")}`, "1000", tokens],
      ]
    : [["input", unitTitle("tokens"), "1", tokens]];
  /** @type {Field[]} */
  const all = [
    ["tenant", "Tenant", isAsked ? "" : me.tenant],
    ["user", "User", isAsked ? "" : me.user],
    ["key", "Key’s name", ""],
    ...size,
    ["route", "Route", usualRoute(), { required: true }],
    ...askedLabels().map((label) => /** @type {[string, string, string]} */ ([`label:${label}`, capital(label), ""])),
  ];
  const boxes = all.map(([name, title, usual, attributes]) => ({
    name,
    title,
    box: input(parameters.get(`try.${name}`) ?? usual ?? "", attributes),
  }));
  const values = () => Object.fromEntries(boxes.map(({ name, box }) => [name, box.value.trim()]));
  const fields = h(
    "div",
    { class: "fields" },
    boxes.map(({ title, box }) => field(title, box)),
    list,
  );
  const submit = row(
    h("button", { type: "submit", class: "primary" }, "Check"),
    h("small", {}, "This only asks. It sends no request and books nothing."),
  );
  const suggestModel = async () => {
    const box = boxes.find(({ name }) => name === "model")?.box;
    if (!box || parameters.has("try.model")) return;
    const usual = box.value;
    const last = await readLastModel(values());
    // The visitor may have begun to type.
    if (last && box.value === usual) box.value = last;
  };
  const answer = load(stack(isAsked && h("div", { class: "waiting" })), async () => {
    await suggestModel();
    return isAsked && verdict(await send("POST", "explain", bodyOf(values())), values().model, parameters.get("try.limit"));
  });
  return card(
    "Would this request pass?",
    stack(
      form({ class: "stack" }, () => askAbout(values()), fields, submit),
      h("div", { role: "status" }, answer),
    ),
  );
}
