// All views, by their names in the address.

import { alerts } from "../views/alerts.js";
import { cluster } from "../views/cluster.js";
import { keys } from "../views/keys.js";
import { mine } from "../views/mine.js";
import { models } from "../views/models.js";
import { overview } from "../views/overview.js";
import { people } from "../views/people.js";
import { plan } from "../views/plan.js";
import { refusals } from "../views/refusals.js";
import { request } from "../views/request.js";
import { requests } from "../views/requests.js";
import { start } from "../views/start.js";
import { subject } from "../views/subject.js";
import { tenants } from "../views/tenants.js";
import { may, me } from "./session.js";

/**
 * @typedef {object} View
 * @property {string} id
 * @property {string} title
 * @property {import("../parts/icons.js").Icon} icon
 * @property {string} needs The operation without which the view has nothing to show.
 * @property {(parameters: URLSearchParams) => import("../parts/dom.js").Child} show
 * @property {string} [below] The view whose link stands for this one.
 */

/** @type {View[]} */
const VIEWS = [
  { id: "mine", title: "Mine", icon: "person", needs: "me", show: mine },
  { id: "overview", title: "Overview", icon: "plot", needs: "listBalances", show: overview },
  { id: "tenants", title: "Tenants", icon: "tenants", needs: "listTenants", show: tenants },
  { id: "subject", title: "Limits", icon: "tenants", needs: "getLimits", show: subject, below: "tenants" },
  { id: "keys", title: "Keys", icon: "key", needs: "listTenants", show: keys },
  { id: "models", title: "Models", icon: "model", needs: "listModels", show: models },
  { id: "requests", title: "Requests", icon: "list", needs: "listUsage", show: requests },
  { id: "request", title: "Request", icon: "list", needs: "getRequest", show: request, below: "requests" },
  { id: "alerts", title: "Alerts", icon: "bell", needs: "getPlan", show: alerts },
  { id: "refusals", title: "Refusals", icon: "refused", needs: "sumUsage", show: refusals },
  { id: "people", title: "People", icon: "people", needs: "listTenants", show: people },
  { id: "plan", title: "Plan", icon: "document", needs: "getPlan", show: plan },
  { id: "cluster", title: "Cluster", icon: "servers", needs: "getCluster", show: cluster },
  { id: "start", title: "Get started", icon: "good", needs: "applyPlan", show: start },
];

/** The views of this installation. */
export const existing = () => VIEWS.filter(({ id }) => id !== "models" || me.has_models);

/** The views that the person has a link to. The first is where they begin. */
export const offered = () => existing().filter(({ id, needs, below }) => !below && may(needs) && (id !== "mine" || me.tenant !== null));
