// What a new member sees until their first request.

import { createOwnKey } from "../actions/keys.js";
import { addressOf } from "../app/address.js";
import { get, page } from "../app/api.js";
import { me } from "../app/session.js";
import { card, items } from "../parts/blocks.js";
import { button } from "../parts/controls.js";
import { h } from "../parts/dom.js";

export async function firstSteps() {
  if (me.key_tenants.length === 0) return null;
  /** @type {[{ rows: unknown[] } | undefined, import("../app/api.js").Page<import("../app/types.js").Key>]} */
  const [used, keys] = await Promise.all([
    get("usage/rows", { user: me.user, most: 1 }, () => {}).catch(() => undefined),
    page("keys", { user: me.user }),
  ]);
  if (used?.rows.length !== 0) return null;
  const hasKey = keys.entries.some((key) => !key.expired && !key.stopped);
  const title = (/** @type {string} */ text) => h("b", {}, text);
  const use = me.has_models ? "Your programs use it in place of a provider’s key." : "Your programs send it to Holdfast.";
  const steps = items([
    {
      text: title("1. Make a key"),
      detail: hasKey ? "Done. Your keys are at the end of this page." : use,
      tools: !hasKey && button("Make my first key", createOwnKey, { class: "primary" }),
    },
    {
      text: title("2. Paste the settings"),
      detail: "They appear with your new key, for your SDK or agent. They are also at the end of this page.",
    },
    {
      text: title("3. See your request"),
      detail: `Send a request with your program. It appears with its ${me.currency ? "cost" : "usage"} when it has ended.`,
      tools: hasKey && h("a", { class: "button primary", href: addressOf("requests") }, "See my requests"),
    },
  ]);
  return card("Get started", steps);
}
