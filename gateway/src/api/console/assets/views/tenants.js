// Finds a tenant.

import { createKeyFor } from "../actions/keys.js";
import { remember } from "../app/address.js";
import { isOperator } from "../app/session.js";
import { tenantList } from "../panels/tenant-list.js";
import { heading, stack } from "../parts/blocks.js";
import { button } from "../parts/controls.js";
import { h } from "../parts/dom.js";
import { searched } from "../parts/loading.js";

/** @param {URLSearchParams} parameters */
export function tenants(parameters) {
  const { box, results } = searched("Search tenants", parameters.get("search") ?? "", (text) => tenantList({ search: text || null }));
  box.addEventListener("input", () => remember({ search: box.value || null }));
  const create = isOperator() && button("New key", () => createKeyFor({}));
  return [heading("Tenants", "Open one for its limits, members and keys.", box, create), h("div", { class: "card" }, stack(results))];
}
