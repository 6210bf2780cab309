// Who was refused, by which limit and why.

import { addressWith } from "../app/address.js";
import { may } from "../app/session.js";
import { askAbout, explainCard } from "../panels/explain.js";
import { chips, filterButton, filtersOf, fitsRefusals } from "../panels/filters.js";
import { columnsOf, coveredSince, rangeOf, rangePicker, rangeText } from "../panels/range.js";
import { SERIES_MAX, plotOf, report, total } from "../panels/sums.js";
import { ranking } from "../parts/bars.js";
import { card, empty, heading } from "../parts/blocks.js";
import { button, rowButton } from "../parts/controls.js";
import { h } from "../parts/dom.js";
import { loaded } from "../parts/loading.js";
import { columnPlot } from "../parts/plot.js";
import { table } from "../parts/table.js";
import { count } from "../text/amounts.js";
import { name, whoInTenant, whoText } from "../text/names.js";

/** @import { Sums } from "../app/types.js" */

const ROWS_MAX = 20;

const REASONS = new Map([
  ["spent", "The limit is used up. Wait until it resets, or have it raised."],
  ["held", "Running requests hold the rest. Try again when they end."],
  ["never fits", "The request is larger than the whole limit. Ask for fewer tokens."],
  ["debt", "Earlier requests used more than the limit had. It admits again when that is repaid."],
  ["frozen", "A freeze stops all requests until somebody lifts it."],
  ["no price", "The plan has no price for the model. Use another, or ask an operator to add it."],
]);

/** @param {Sums[]} lines */
function whoTable(lines) {
  const rows = lines.toSorted((one, other) => Number(other.refused) - Number(one.refused));
  /** @param {Sums} line */
  const check = ({ by, rest }) => !rest && by.tenant && rowButton("Check now", `for ${whoText(by)}`, () => askAbout(by));
  /** @param {Sums} line */
  const why = ({ by: { reason } }) => [name(reason), h("small", { class: "minor" }, REASONS.get(reason?.replace("_", " ") ?? ""))];
  const shown = table("Refusals", rows.slice(0, ROWS_MAX), [
    {
      title: "Who",
      cell: ({ by, rest }) =>
        rest || !by.tenant
          ? "all others"
          : [whoInTenant({ tenant: by.tenant, user: by.user }), by.key && h("small", {}, "key ", name(by.key))],
    },
    { title: "Limit", cell: ({ by }) => name(by.limit) },
    { title: "Why", cell: why },
    { title: "Requests", kind: "number", cell: ({ refused }) => count(refused) },
    may("explain") && { title: "Actions", kind: "tools minor", cell: check },
  ]);
  return [shown, rows.length > ROWS_MAX && h("small", {}, `The ${ROWS_MAX} with the most refusals. Add a filter to see others.`)];
}

/** @param {URLSearchParams} parameters */
export function refusals(parameters) {
  const range = rangeOf(parameters);
  const chosen = filtersOf(parameters);
  const filters = { ...chosen, kind: ["refusals"] };
  const { step } = columnsOf(range);
  const content = loaded(async () => {
    if (!fitsRefusals(chosen))
      return h(
        "div",
        { class: "card" },
        empty("Refusals have no such column", "They are recorded by tenant, user, key, model, limit and reason. Remove the other filters."),
      );
    const [overTime, byWho] = await Promise.all([
      report(range, filters, [step, "limit"], SERIES_MAX),
      report(range, filters, ["tenant", "user", "key", "limit", "reason"], ROWS_MAX),
    ]);
    const none = `No request was refused ${coveredSince() ?? "on these days"}`;
    if (byWho.length === 0) return h("div", { class: "card" }, empty(none, "A refusal appears here after about ten seconds."));
    const plot = plotOf("Refusals", range, overTime, "limit", "refused");
    const entries = plot.series.map(({ value, name: text, total: own, colour }) => {
      return { name: value ? h("a", { href: addressWith({ limit: value }) }, text) : text, value: own, shown: count(own), colour };
    });
    const limits = card("By limit", ranking(entries, total(overTime, "refused")));
    return [h("div", { class: "columns uneven" }, card(plot.name, columnPlot(plot)), limits), card("Who was refused", whoTable(byWho))];
  });
  const explained = explainCard(parameters);
  // An answer that was asked for comes first.
  const isAsked = parameters.has("try");
  const toForm = explained && !isAsked && button("Check a request", () => explained.querySelector("input")?.focus());
  return [
    heading("Refusals", rangeText(range), toForm, filterButton(chosen), rangePicker(range)),
    isAsked && explained,
    chips(chosen),
    content,
    !isAsked && explained,
  ];
}
