// The upstreams with their health, and the models with their prices and their spend.

import { addressOf, refresh, remember } from "../app/address.js";
import { get, send } from "../app/api.js";
import { may, me } from "../app/session.js";
import { activityPanel } from "../panels/activity.js";
import { lacksPrice, maySetPrice, priceAnyModel, pricesOf, setPrice } from "../panels/prices.js";
import { presetForAge, rangeOf, rangeParameters, rangePicker, rangeText, snapshotNote } from "../panels/range.js";
import { ratesCard, ratesFeed } from "../panels/rates.js";
import { grouped, report, total } from "../panels/sums.js";
import { badge, callout, card, empty, heading, row, soft, stack } from "../parts/blocks.js";
import { button, rowButton } from "../parts/controls.js";
import { openDialog } from "../parts/dialog.js";
import { h, joined } from "../parts/dom.js";
import { loaded, searched } from "../parts/loading.js";
import { priceFigure } from "../parts/money.js";
import { snippet } from "../parts/snippet.js";
import { table } from "../parts/table.js";
import { count, counted, percent, price } from "../text/amounts.js";
import { escapeControls, legible, name, sentence } from "../text/names.js";
import { duration, time } from "../text/times.js";
import { exact } from "../text/units.js";

/** @import { Model, Models, Upstream, UpstreamTest, Upstreams } from "../../generated/answers.js" */
/** @import { Child } from "../parts/dom.js" */
/** @import { Range } from "../panels/range.js" */

const ROWS_MAX = 50;
const USED_MAX = 100;
const LISTED_MAX = 12;

const UPSTREAM = `[[upstreams]]
name = "own"
url = "BASE_URL_OF_THE_SERVER"
models = ["llama-*"]
api_key_file = "/etc/holdfast/own.key"`;

/** @type {(title: string, content: Child) => unknown} */
const tell = (title, content) => openDialog(title, (close) => [content, h("div", { class: "row end" }, button("Close", close))], true);

function explainUpstreams() {
  const about = "Upstreams are in the gateway’s configuration file, so that their keys never pass through a browser. Add this to it:";
  const next = "holdfast up --config FILE takes the change by itself, and holdfast gateway after a SIGHUP.";
  const all = "The file must list all upstreams, also those that came from environment variables so far.";
  tell("Add an upstream", [h("p", {}, about), snippet("Configuration", UPSTREAM), h("p", {}, `${next} ${all}`)]);
}

/** @param {string} upstream */
function testUpstream(upstream) {
  const result = loaded(async () => {
    /** @type {UpstreamTest} */
    const { models, problem, empty_chat } = await send("POST", `upstreams/${encodeURIComponent(upstream)}/test`);
    // The result changes the upstream's health.
    refresh();
    if (problem) return callout("bad", sentence(escapeControls(problem)));
    if (empty_chat) {
      const advice = "That is expected if it misses the model or the messages. For any other reason, check its settings.";
      return callout("", h("b", {}, "It answers. It has no list of models, so it got an empty chat."), h("span", {}, sentence(escapeControls(empty_chat))), h("span", {}, advice));
    }
    if (models.length === 0) return callout("good", h("b", {}, "It answers."), h("span", {}, "It lists no models."));
    const some = joined([...models.slice(0, LISTED_MAX).map(name), models.length > LISTED_MAX && "…"], ", ");
    return callout("good", h("b", {}, `It answers, and lists ${counted(models.length, "model")}.`), h("span", {}, some));
  });
  tell(`Test of ${legible(upstream)}`, result);
}

/** @param {Upstream} upstream */
function servedModels({ models: patterns, aliases, other_models }) {
  const names = joined([...(patterns.length > 0 ? patterns : ["*"]), ...aliases].map(name), ", ");
  return [names, other_models && h("small", {}, "except the models that other upstreams name")];
}

/** @param {Upstream} upstream */
function healthBadge({ down_since, failing, problem, failures }) {
  if (down_since) return [badge("down", "bad"), h("small", {}, "since ", time(down_since))];
  if (failing) return badge("keeps failing", "bad");
  if (problem) return badge("last call failed", "bad");
  return Number(failures) > 0 ? badge("some errors", "warn") : badge("no known fault");
}

/** @param {Upstream} upstream */
const errorShare = ({ attempts, failures }) => Number(attempts) > 0 && percent(Number(failures) / Number(attempts));

/** @param {Upstream["latency_ms_p50"]} ms */
const latency = (ms) => ms !== null && duration(Number(ms));

/** @param {Upstream} upstream */
function healthCell(upstream) {
  const share = errorShare(upstream);
  return [
    healthBadge(upstream),
    upstream.problem && h("small", { class: "wraps" }, sentence(upstream.problem)),
    h("small", { class: "phone" }, joined([share && `${share} errors`, latency(upstream.latency_ms_p50)])),
  ];
}

/** @param {Upstream} upstream */
function errorsCell(upstream) {
  const share = errorShare(upstream);
  return share ? [share, h("small", {}, `${count(upstream.failures)} of ${counted(upstream.attempts, "attempt")}`)] : soft("–");
}

/** @param {Upstream} upstream */
const latencyCell = ({ latency_ms_p50, latency_ms_p95 }) =>
  latency_ms_p50 === null ? soft("–") : [latency(latency_ms_p50), h("small", {}, "p95 ", latency(latency_ms_p95))];

async function upstreamTable() {
  /** @type {Upstreams} */
  const { gateway, upstreams } = await get("upstreams");
  const rows = table("Upstreams", upstreams, [
    { title: "Upstream", kind: "prose", cell: (one) => [h("b", {}, name(one.name)), h("small", {}, name(one.url))] },
    { title: "Models", kind: "prose minor", cell: (one) => servedModels(one) },
    { title: "Health", cell: healthCell },
    { title: "Errors", kind: "number minor", cell: errorsCell },
    { title: "Latency", kind: "number minor", cell: latencyCell },
    may("testUpstream") && { title: "Actions", kind: "tools", cell: (one) => rowButton("Test", legible(one.name), () => testUpstream(one.name)) },
  ]);
  const about = "Latency is the median time to a stream’s first content, or to a whole answer. A test runs no model, and costs nothing.";
  return [rows, h("small", {}, "The last 15 minutes, as the gateway ", name(gateway), " sees them. ", about)];
}

/**
 * The models that were asked for, the dearest first, and then the others of the plan.
 * @param {Range} range
 */
async function readModels(range) {
  const sums = report(range, {}, ["model"], USED_MAX).catch((error) => (error?.code === "not_covered" ? [] : Promise.reject(error)));
  /** @type {[Models, import("../app/types.js").Sums[]]} */
  const [{ models }, lines] = await Promise.all([get("models"), sums]);
  const used = new Map(grouped(lines, "model", "micros").flatMap(({ value, lines: own }) => (value ? [[value, own]] : [])));
  // An entry that only repeats another one is shown if it was used.
  const known = new Map(models.filter(({ model, key }) => model === key).map((model) => [model.model, model]));
  for (const model of await pricesOf([...used.keys()].filter((one) => !known.has(one)))) known.set(model.model, model);
  const names = new Set([...used.keys(), ...known.keys()]);
  return [...names].map((one) => ({ .../** @type {Model} */ (known.get(one)), lines: used.get(one) }));
}

/**
 * @param {Awaited<ReturnType<typeof readModels>>} found
 * @param {Range} range
 */
function modelTable(found, range) {
  if (found.length === 0) return empty("No such model", "A model appears here with its price, or with its first request.");
  /** @type {(title: string, id: "input" | "output") => import("../parts/table.js").Column<(typeof found)[number]>} */
  const prices = (title, id) => ({ title, kind: "number minor", cell: (one) => one.price && priceFigure(one.price[id], me.currency) });
  /** @param {(typeof found)[number]} one */
  const title = (one) => {
    const link = one.lines && h("a", { href: addressOf("requests", { model: one.model, ...rangeParameters(range) }) }, name(one.model));
    const both = one.price && `${price(one.price.input, me.currency)} in, ${price(one.price.output, me.currency)} out`;
    const mark = lacksPrice(one) && badge(one.price ? "guessed price" : "no price", "warn");
    return [row(link ?? name(one.model), mark), h("small", { class: "phone" }, both)];
  };
  const rows = table("Models", found.slice(0, ROWS_MAX), [
    { title: "Model", kind: "prose", cell: title },
    prices("Input", "input"),
    prices("Output", "output"),
    { title: "Requests", kind: "number minor", cell: ({ lines }) => lines && count(total(lines, "requests")) },
    me.currency !== null && { title: "Spend", kind: "number", cell: ({ lines }) => (lines ? exact(total(lines, "micros"), "micros") : soft("–")) },
    maySetPrice() && { title: "Actions", kind: "tools", cell: (one) => rowButton("Set price", `of ${legible(one.model)}`, () => setPrice(one)) },
  ]);
  const more = found.length > ROWS_MAX && ` These are ${ROWS_MAX} of ${count(found.length)} models. Search for the others.`;
  return [rows, h("small", { role: "status" }, `Prices are for a million tokens. Spend is shown for the ${USED_MAX} most used models.`, more)];
}

/** @param {URLSearchParams} parameters */
export function models(parameters) {
  const range = rangeOf(parameters, presetForAge());
  const all = me.plan ? readModels(range) : Promise.resolve([]);
  /** @param {string} text */
  const find = async (text) => modelTable((await all).filter(({ model }) => model.toLowerCase().includes(text.toLowerCase())), range);
  const { box, results } = searched("Search models", parameters.get("search") ?? "", (text) => loaded(() => find(text)));
  box.addEventListener("input", () => remember({ search: box.value || null }));
  return [
    heading("Models", rangeText(range), rangePicker(range)),
    ratesCard(ratesFeed()),
    activityPanel(range, {}, "model"),
    snapshotNote(range),
    card("Upstreams", loaded(upstreamTable), may("applyPlan") && button("Add an upstream", explainUpstreams)),
    card("Prices and spend", stack(results), box, maySetPrice() && button("Price a model", priceAnyModel)),
  ];
}
