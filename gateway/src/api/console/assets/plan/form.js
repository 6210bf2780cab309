// A form that changes one place of the plan. The person sees the difference before it is applied.

import { get, send } from "../app/api.js";
import { ask } from "../parts/dialog.js";
import { review } from "./publish.js";

/** @import { EditedPlan, Plan } from "../../generated/answers.js" */

/**
 * @param {string} title
 * @param {import("../parts/dom.js").Child} content
 * @param {() => { path: string[], set: Record<string, string | string[]> }} read The place in the plan, and what has changed there.
 */
export function planForm(title, content, read) {
  /** @type {Promise<Plan | undefined>} The plan when the form opens. */
  const seen = get("plan").catch(() => undefined);
  const act = async () => {
    const edit = read();
    if (Object.keys(edit.set).length === 0) return "Nothing was changed.";
    /** @type {Plan} */
    const { document: base, etag } = (await seen) ?? (await get("plan"));
    /** @type {EditedPlan} */
    const { document: text } = await send("POST", "plan/edit", { document: base, ...edit });
    return () => review({ text, base, etag }, true);
  };
  ask({ title, content, confirm: "Review changes", act });
}
