// The active plan: edit it, see what the edit does, apply it, or roll back.

import { refresh } from "../app/address.js";
import { absent, get, send } from "../app/api.js";
import { may } from "../app/session.js";
import { badge, callout, card, heading, items, notify, row, stack } from "../parts/blocks.js";
import { button, rowButton } from "../parts/controls.js";
import { ask } from "../parts/dialog.js";
import { h, joined } from "../parts/dom.js";
import { load, loaded, paged } from "../parts/loading.js";
import { textDifference } from "../plan/difference.js";
import { keepDraft, readDraft } from "../plan/draft.js";
import { editor } from "../plan/editor.js";
import { review, rollBack } from "../plan/publish.js";
import { shadowCard } from "../plan/shadow.js";
import { counted } from "../text/amounts.js";
import { merge } from "../text/lines.js";
import { name } from "../text/names.js";
import { distance, time } from "../text/times.js";

/** @import { Finding, Plan, PlanCheck, PlanHead } from "../../generated/answers.js" */
/** @import { Draft } from "../plan/draft.js" */

/** The pause in typing after which the text is checked. */
const PAUSE_MS = 400;

const FIRST_PLAN = `schema: admissionBudget.v1

routes:
  - name: all
    match: { route: "*" }

limits:
  tokens-month:
    scope: tenant
    unit: tokens
    period: { limit: 10_000_000, every: month }
`;

/**
 * A text field has only line feeds.
 * @param {Plan | undefined} inForce
 */
const textOf = (inForce) => inForce?.document.replace(/\r\n?/g, "\n") ?? "";

/**
 * @param {Plan} inForce
 * @param {() => Draft} current
 */
function overtakenNote(inForce, current) {
  const combine = () => {
    const { text, conflicts } = merge(current().base, current().text, textOf(inForce));
    keepDraft({ text, base: textOf(inForce), etag: inForce.etag });
    notify(
      conflicts > 0
        ? `You both changed ${counted(conflicts, "place")}. Look for <<<<<<< and keep the right lines.`
        : "Your edit now has their changes too.",
    );
    refresh();
  };
  const title = h("b", {}, name(inForce.actor), ` has changed the plan while you were editing it, ${distance(inForce.published_at)}.`);
  const advice = h("span", {}, "Your edit is kept below. Take their changes into it before you apply it.");
  return stack(callout("warn", title, advice, button("Merge their changes", combine)), textDifference(current().base, textOf(inForce)));
}

function discard() {
  const act = async () => {
    keepDraft(null);
    return "Your edit is discarded.";
  };
  ask({
    title: "Discard your edit",
    content: h("p", {}, "The editor shows the active plan again."),
    confirm: "Discard edit",
    isGrave: true,
    act,
  });
}

/**
 * @param {ReturnType<typeof editor>} field
 * @returns {Promise<import("../parts/dom.js").Child>}
 */
async function findings(field) {
  const text = field.text();
  /** @type {PlanCheck} */
  const { problems, warnings } = await send("POST", "plan/check", { document: text });
  if (field.text() === text) field.mark(problems.map(({ line }) => Number(line)));
  /** @type {(tone: "bad" | "warn") => (finding: Finding) => Parameters<typeof items>[0][number]} */
  const item =
    (tone) =>
    ({ line, path, problem }) => {
      return {
        tone,
        text: [path && [h("code", {}, path), " "], problem],
        tools: line ? button(`Line ${line}`, () => field.goTo(Number(line)), { class: "quiet" }) : null,
      };
    };
  const all = [...problems.map(item("bad")), ...warnings.map(item("warn"))];
  return items(all.length > 0 ? all : [{ tone: "good", text: "The plan has no problems." }]);
}

/** @param {Plan} inForce */
function history(inForce) {
  /** @param {PlanHead} version */
  const item = ({ generation, published_at, actor, restored }) => ({
    text: `Generation ${generation}`,
    detail: joined([time(published_at), name(actor), restored != null && `as generation ${restored}`]),
    tools:
      generation === inForce.generation
        ? badge("active", "good")
        : rowButton(may("rollBackPlan") ? "Roll back" : "Compare", `to generation ${generation}`, () => rollBack(inForce, Number(generation))),
  });
  return card(
    "Versions",
    paged("plans", { most: undefined }, (/** @type {PlanHead[]} */ versions) => items(versions.map(item))),
  );
}

/** @param {Plan | undefined} inForce */
function workplace(inForce) {
  const kept = readDraft();
  const draft =
    kept && kept.text !== textOf(inForce)
      ? kept
      : { text: textOf(inForce) || FIRST_PLAN, base: textOf(inForce), etag: inForce?.etag ?? null };
  const isOvertaken = inForce !== undefined && draft.etag !== inForce.etag;
  const current = () => ({ ...draft, text: field.text() });
  const found = h("div", { role: "status" });
  const edited = badge("not applied", "warn");
  const drop = button("Discard", discard);
  const next = button("Review changes", () => review(current()), { class: "primary" });
  let timer = 0;

  const update = () => {
    const isEdited = field.text() !== draft.base;
    edited.hidden = drop.hidden = !isEdited;
    next.disabled = !isEdited || isOvertaken;
  };
  const field = editor(draft.text, () => {
    keepDraft(current());
    update();
    clearTimeout(timer);
    timer = window.setTimeout(() => load(found, () => findings(field)), PAUSE_MS);
  });
  if (draft !== kept) keepDraft(null);
  update();
  load(found, () => findings(field));

  const title = inForce ? `Generation ${inForce.generation}` : "The first plan";
  const side = stack(card("Problems", found), inForce && history(inForce));
  return [
    isOvertaken && overtakenNote(inForce, current),
    h("div", { class: "columns uneven" }, card(title, field.element, row(edited, drop, next)), side),
    inForce && shadowCard(),
  ];
}

export function plan() {
  const about = may("applyPlan")
    ? "Nothing changes until you have reviewed an edit and applied it."
    : "You can try an edit and see its effect. An operator applies it.";
  return [heading("Plan", about), loaded(async () => workplace(await get("plan").catch(absent)))];
}
