// Stops a subject's requests, and lets them go on.

import { send } from "../app/api.js";
import { me } from "../app/session.js";
import { field, select } from "../parts/controls.js";
import { ask } from "../parts/dialog.js";
import { h } from "../parts/dom.js";
import { whoText } from "../text/names.js";
import { withWarning } from "./amounts.js";
import { reasonField } from "./common.js";

/** Also those of later plans. */
export const ALL_ROUTES = "*";

/** @param {import("../app/types.js").Who} who */
export function freeze(who) {
  const routes = me.plan?.routes ?? [];
  const route = select([[ALL_ROUTES, "all routes"], ...routes.map((known) => /** @type {const} */ ([known, known]))]);
  const reason = reasonField();
  const act = async () => {
    await send("POST", "freezes", { ...who, route: route.value, reason: reason.read() });
    return `${whoText(who)} is frozen.`;
  };
  const about = h("p", {}, "New requests are refused until somebody lifts the freeze. Those that run already go on.");
  ask({
    title: `Freeze ${whoText(who)}`,
    content: [about, routes.length > 1 && field("Route", route), reason.element],
    confirm: "Freeze",
    isGrave: true,
    act,
  });
}

/** @param {import("../app/types.js").Freeze} frozen */
export function unfreeze(frozen) {
  const { tenant, user, labels, route, model, region } = frozen;
  const reason = reasonField();
  const act = async () => {
    const answer = await send("POST", "freezes/lift", { tenant, user, labels, route, model, region, reason: reason.read() });
    return withWarning(`The freeze of ${whoText(frozen)} is lifted.`, answer);
  };
  const about = h("p", {}, "Its requests are admitted again, unless a limit or another freeze refuses them.");
  ask({ title: `Unfreeze ${whoText(frozen)}`, content: [about, reason.element], confirm: "Unfreeze", act });
}
