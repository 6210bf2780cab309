// Applies an edit, or rolls back. Both name the plan that the person has seen, so that nobody's change is overwritten.

import { refresh } from "../app/address.js";
import { Problem, get, send } from "../app/api.js";
import { followPlan, may } from "../app/session.js";
import { items, notify } from "../parts/blocks.js";
import { button, inline, input } from "../parts/controls.js";
import { ask, openDialog } from "../parts/dialog.js";
import { h } from "../parts/dom.js";
import { problemBox } from "../parts/loading.js";
import { effects, textDifference } from "./difference.js";
import { keepDraft } from "./draft.js";

/** @import { Plan, PlanCheck, PlanDiff } from "../../generated/answers.js" */

/**
 * @param {string} title
 * @param {import("../parts/dom.js").Child} content
 */
export function tell(title, content) {
  openDialog(title, (close) => [content, h("div", { class: "row end" }, button("Close", close))], true);
}

/**
 * For `catch`. The view is read again, and then shows what the other person has changed.
 * @param {unknown} error
 */
export function ifOvertaken(error) {
  if (!(error instanceof Problem && error.status === 412)) throw error;
  return "Somebody else has changed the plan meanwhile. Nothing was applied.";
}

/**
 * @param {PlanDiff["warnings"]} warnings
 * @returns {Parameters<typeof items>[0]}
 */
const warningItems = (warnings) => warnings.map(({ path, problem }) => ({ tone: "warn", text: [h("code", {}, path), " ", problem] }));

/**
 * The warnings that an edit adds. Somebody has accepted the others before.
 * @param {string} base
 * @param {string} text
 * @param {PlanDiff | undefined} difference
 * @returns {Promise<Parameters<typeof items>[0]>}
 */
async function newWarnings(base, text, difference) {
  /** @type {PlanCheck[]} */
  const [before, after] = await Promise.all([base, text].map((document) => send("POST", "plan/check", { document })));
  const added = after.warnings.filter((one) => !before.warnings.some(({ path, problem }) => path === one.path && problem === one.problem));
  return warningItems([...added, ...(difference?.warnings ?? [])]);
}

/**
 * @param {import("./draft.js").Draft} draft
 * @param {boolean} [isOfForm] The edit is not the editor's draft.
 */
export async function review({ text, base, etag }, isOfForm = false) {
  try {
    /** @type {[Plan | undefined, PlanDiff | undefined]} */
    const [inForce, difference] =
      etag === null ? [undefined, undefined] : await Promise.all([get("plan"), send("POST", "plan/diff", { document: text })]);
    if (inForce && inForce.etag !== etag) {
      notify(`Somebody else has changed the plan meanwhile. ${isOfForm ? "Nothing was applied, so try again." : "Your edit is kept."}`);
      return refresh();
    }
    const warnings = await newWarnings(base, text, difference);
    const content = [warnings.length > 0 && items(warnings), difference && effects(difference), textDifference(base, text)];
    if (!may("applyPlan")) return tell("Changes to the plan", [content, h("p", { class: "soft" }, "Only an operator can apply them.")]);
    const force = input("", { type: "checkbox", required: true });
    const isGrave = Boolean(difference?.destructive.length);
    /** @type {Record<string, string>} */
    const condition = etag === null ? { "If-None-Match": "*" } : { "If-Match": etag };
    const apply = async () => {
      await followPlan(await send("PUT", "plan", { document: text, force: force.checked }, condition));
      if (!isOfForm) keepDraft(null);
      return "The plan is active.";
    };
    const consent = isGrave && inline("Remove them all the same", force);
    ask({
      title: "Changes to the plan",
      content: [content, consent, warnings.length > 0 && inline("Apply it despite the warnings", input("", { type: "checkbox", required: true }))],
      confirm: "Apply plan",
      isGrave,
      isWide: true,
      act: () => apply().catch(ifOvertaken),
    });
  } catch (error) {
    tell("Changes to the plan", problemBox(error));
  }
}

/**
 * @param {Plan} inForce
 * @param {number} to
 */
export async function rollBack(inForce, to) {
  const title = `Back to generation ${to}`;
  try {
    /** @type {[Plan, PlanDiff]} */
    const [earlier, difference] = await Promise.all([get(`plans/${to}`), send("POST", "plan/diff", { to })]);
    const warnings = difference.warnings.length > 0 && items(warningItems(difference.warnings));
    const content = [warnings, effects(difference), earlier.document !== inForce.document && textDifference(inForce.document, earlier.document)];
    if (!may("rollBackPlan")) return tell(title, content);
    const act = () =>
      send("POST", "plan/rollback", { to }, { "If-Match": inForce.etag }).then(
        () => `The plan of generation ${to} is active again.`,
        ifOvertaken,
      );
    const about = h("p", { class: "soft" }, "Its plan becomes a new generation. Amounts that were set for one subject stay.");
    ask({ title, content: [about, content], confirm: "Roll back", isGrave: true, isWide: true, act });
  } catch (error) {
    tell(title, problemBox(error));
  }
}
