// The tokens and requests per minute of a team, or of one person. The plan's limits are unlimited, and each rate is an override. So
// all others stay free, and the plan does not grow with the number of teams and people.

import { toQuery } from "../app/address.js";
import { Problem, get, page, send } from "../app/api.js";
import { followPlan, me } from "../app/session.js";
import { callout } from "../parts/blocks.js";
import { field, input } from "../parts/controls.js";
import { ask } from "../parts/dialog.js";
import { h } from "../parts/dom.js";
import { problemBox } from "../parts/loading.js";
import { ifOvertaken, tell } from "../plan/publish.js";
import { counted } from "../text/amounts.js";
import { whoText } from "../text/names.js";
import { parseAmount, unitName, unitTitle, withUnit } from "../text/units.js";

/** @import { EditedPlan, Plan, PlanCheck, PlanDiff, Rates, SharedRate, SubjectAmount } from "../../generated/answers.js" */

/** @typedef {{ tenant: string, user?: string }} Owner */

/**
 * What differs between a team's rate and a person's.
 * @typedef {object} Kind
 * @property {string} prefix Of the limits' names.
 * @property {string} scope
 * @property {string} noun
 * @property {string} about
 */

/**
 * @typedef {object} Rate
 * @property {string} unit
 * @property {string} limit
 * @property {boolean} isInPlan
 * @property {SubjectAmount | undefined} override
 */

/**
 * A quota that charges more tokens than requests use, and what it has lately charged the owner for one request.
 * @typedef {{ limit: string, tokens: number }} RequestCost
 */

/** @type {Kind} */
const TEAM = {
  prefix: "team",
  scope: "tenant",
  noun: "tenant",
  about: "All keys and members of the tenant share this rate. To slow only one person, set a rate on that person’s page.",
};

/** @type {Kind} */
const PERSON = {
  prefix: "person",
  scope: "tenant+user",
  noun: "user",
  about: "This slows only this person’s requests in the tenant, also those that already wait. It does not slow a key without a user.",
};

/** @param {Owner} owner */
const kindOf = ({ user }) => (user ? PERSON : TEAM);

const UNITS = ["tokens", "requests"];

/** The routes that call a model. A batch is left out: it reserves all its lines at once, and would never fit. */
const ROUTES = ["chat.generate", "embeddings", "images", "audio.*", "rerank", "moderations"];

const WAIT_S_DEFAULT = 30;
const WAIT_S_MAX = 600;

/**
 * @param {string} document
 * @param {string[]} path Below `limits`.
 * @param {Record<string, string | string[] | Record<string, string>>} set
 */
async function editLimits(document, path, set) {
  /** @type {EditedPlan} */
  const edited = await send("POST", "plan/edit", { document, path: ["limits", ...path], set });
  return edited.document;
}

/**
 * The API does not show a bucket's interval. It is a minute if writing that into the plan changes nothing.
 * @param {Plan} plan
 * @param {string} limit
 */
async function isPerMinute(plan, limit) {
  const document = await editLimits(plan.document, [limit, "bucket"], { per: "1m" });
  if (document === plan.document) return true;
  /** @type {PlanDiff} */
  const difference = await send("POST", "plan/diff", { document });
  return difference.same;
}

/**
 * @param {Plan} plan
 * @param {Owner} owner
 * @param {string} unit
 * @returns {Promise<Rate>}
 */
async function readRate(plan, owner, unit) {
  const { prefix, scope, noun } = kindOf(owner);
  const limit = `${prefix}-${unit}-per-minute`;
  const known = me.plan?.limits.find(({ id }) => id === limit);
  if (!known) return { unit, limit, isInPlan: false, override: undefined };
  if (known.scope !== scope || known.unit !== unit || known.total || !(await isPerMinute(plan, limit))) {
    throw new Problem(409, { detail: `the limit ${limit} does not count a ${noun}’s ${unitName(unit)} per minute; correct or rename it in the plan` });
  }
  /** @type {import("../app/api.js").Page<SubjectAmount>} */
  const { entries } = await page("amounts", { ...owner, limit });
  const override = entries.find(({ subject }) => subject.limit === limit && subject.tenant === owner.tenant && (subject.user ?? undefined) === owner.user);
  return { unit, limit, isInPlan: true, override };
}

/**
 * @param {SharedRate[]} rates Those that the owner uses.
 * @returns {RequestCost | undefined} The highest.
 */
function findRequestCost(rates) {
  const countsMore = (/** @type {string} */ limit) => me.plan?.limits.some(({ id, counts_more }) => id === limit && counts_more);
  return rates
    .filter(({ is_quota, subject, ended }) => is_quota && countsMore(subject.limit) && Number(ended) > 0)
    .map(({ subject, tokens, ended }) => ({ limit: subject.limit, tokens: Math.ceil(Number(tokens) / Number(ended)) }))
    .filter(({ tokens }) => tokens > 0)
    .sort((one, other) => other.tokens - one.tokens)
    .at(0);
}

/**
 * A rate of tokens alone would not free such a quota. It cannot take the quota's `counts`, since these would then apply to the
 * colleagues' rates too. So the requests follow the tokens, until the operator types them.
 * @param {RequestCost} cost
 * @param {HTMLInputElement} tokens
 * @param {HTMLInputElement} requests
 */
function linkRequests(cost, tokens, requests) {
  const derive = () => {
    try {
      return String(Math.max(1, Math.floor(Number(parseAmount(tokens.value, "tokens")) / cost.tokens)));
    } catch {
      return "";
    }
  };
  let derived = requests.value;
  tokens.addEventListener("input", () => {
    if (requests.value === derived) requests.value = derived = derive();
  });
  return callout(
    "",
    `The quota ${cost.limit} counts about ${withUnit(cost.tokens, "tokens")} for each of these requests, which is more than they use. ` +
      "So the tokens that you enter also set the requests.",
  );
}

/**
 * The plan with the new limits, and the warnings about it.
 * @param {string} document
 * @param {Kind} kind
 * @param {Rate[]} rates
 * @param {{ waitS: number, countsCached: boolean }} settings
 */
async function draftLimits(document, { scope }, rates, { waitS, countsCached }) {
  for (const { limit, unit } of rates) {
    document = await editLimits(document, [limit], { scope, unit, bucket: { amount: "unlimited", per: "1m" } });
    if (!countsCached && unit === "tokens") document = await editLimits(document, [limit], { counts: { cached: "0" } });
    if (waitS > 0) document = await editLimits(document, [limit], { wait_max: `${waitS}s` });
    document = await editLimits(document, [limit, "match"], { route: ROUTES });
  }
  /** @type {PlanCheck} */
  const { warnings } = await send("POST", "plan/check", { document });
  return { document, warnings };
}

/**
 * Adds the limits to the plan, and gives the warnings about them.
 *
 * The largest count of a request's rates applies to all of them. So a new rate leaves out cached tokens, and raises no other rate's
 * count. If the other rates count them anyway, it says so too, and the plan's check has nothing to warn of.
 * @param {Plan} plan
 * @param {Kind} kind
 * @param {Rate[]} rates
 * @param {number} waitS
 */
async function addLimits({ document, etag }, kind, rates, waitS) {
  let draft = await draftLimits(document, kind, rates, { waitS, countsCached: false });
  if (draft.warnings.length > 0) {
    const other = await draftLimits(document, kind, rates, { waitS, countsCached: true });
    if (other.warnings.length < draft.warnings.length) draft = other;
  }
  await followPlan(await send("PUT", "plan", { document: draft.document }, { "If-Match": etag }));
  // If setting an amount fails, the next try must not publish again.
  for (const rate of rates) rate.isInPlan = true;
  // A warning about two limits stands at only one of them.
  return draft.warnings.map(({ path, problem }) => `${path} ${problem}`).filter((text) => rates.some(({ limit }) => text.includes(limit)));
}

/**
 * All waits of a request share the longest `wait_max` of the limits that have stopped it.
 * @param {SharedRate[]} others The other limits with a line.
 */
function longerWaitText(others) {
  const [longest] = others.filter(({ wait_max_ms }) => Number(wait_max_ms) > 0).sort((one, other) => Number(other.wait_max_ms) - Number(one.wait_max_ms));
  const example = longest ? `, such as ${counted(Math.ceil(Number(longest.wait_max_ms) / 1000), "second")} for ${longest.subject.limit}` : "";
  const status = me.has_models ? " If a provider’s quota is still full then, it gets 503." : "";
  return `A request that another limit stops too may wait as long as that limit allows${example}.${status}`;
}

/**
 * @param {Owner} owner
 * @param {Rate} rate
 */
function rateField(owner, { unit, limit, override }) {
  let saved = String(override?.amount ?? "");
  const box = input(saved, { inputmode: "numeric" });
  const read = () => {
    if (!box.value.trim()) return "";
    const amount = parseAmount(box.value, unit);
    if (amount === 0n) throw new Problem(400, { detail: "a rate must be above 0; to remove it, empty its field" });
    return String(amount);
  };
  const burst = override?.burst;
  const hint = burst !== undefined && `The burst stays ${withUnit(burst, unit)}.`;
  /** Gives the gateway's warning, if it has one. */
  const save = async () => {
    const amount = read();
    if (amount === saved) return undefined;
    /** @type {{ warning?: string }} */
    const answer = amount
      ? await send("PUT", "amounts", { subject: { limit, ...owner }, amount, burst })
      : await send("DELETE", `amounts${toQuery({ limit, ...owner })}`);
    saved = amount;
    return answer.warning;
  };
  return { element: field(`${unitTitle(unit)} per minute`, box, hint), box, read, isChanged: () => read() !== saved, save };
}

/**
 * @param {string} title
 * @param {Owner} owner
 * @param {Plan} plan
 * @param {Rate[]} rates
 * @param {SharedRate[]} used The rates and quotas that the owner uses.
 */
function askForRates(title, owner, plan, rates, used) {
  const cost = findRequestCost(used);
  const kind = kindOf(owner);
  const fields = rates.map((rate) => rateField(owner, rate));
  const wait = input(String(WAIT_S_DEFAULT), { type: "number", min: 0, max: WAIT_S_MAX, required: true });
  const missing = () => rates.filter(({ isInPlan }) => !isInPlan);
  const act = async () => {
    // All fields are read first, so that a wrong one changes nothing.
    if (fields.filter((one) => one.isChanged()).length === 0) return "Nothing was changed.";
    const hasRate = fields.some((one) => one.read());
    const warnings = hasRate && missing().length > 0 ? await addLimits(plan, kind, missing(), Number(wait.value)) : [];
    for (const one of fields) {
      const warning = await one.save();
      if (warning) warnings.push(warning);
    }
    return [`The rate of ${whoText(owner)} is ${hasRate ? "set" : "removed"}.`, ...warnings.map((warning) => `But ${warning}.`)].join(" ");
  };
  const added = missing().map(({ limit }) => limit);
  const longerWait = longerWaitText(used.filter(({ subject }) => rates.every(({ limit }) => limit !== subject.limit)));
  const content = [
    h("p", { class: "soft" }, kind.about, " Batches do not count. To remove a rate, empty its field."),
    h(
      "div",
      { class: "fields" },
      fields.map(({ element }) => element),
    ),
    cost && linkRequests(cost, fields[0].box, fields[1].box),
    added.length > 0
      ? [
          field("Longest wait (seconds)", wait, `A request that only this rate stops waits up to this long, then gets 429. This applies to all ${kind.noun}s with a rate. ${longerWait}`),
          callout("", `This adds ${added.join(" and ")} to the plan. Other ${kind.noun}s stay unlimited.`),
        ]
      : h("small", {}, "In the plan, ", h("code", {}, "wait_max"), " says how long a request over the rate may wait. ", longerWait),
  ];
  ask({ title, content, confirm: "Save rate", act: () => act().catch(ifOvertaken) });
}

/**
 * @param {string} tenant
 * @param {string} [user] Without one, the rate is the whole tenant's.
 */
export async function setRate(tenant, user) {
  const owner = { tenant, user };
  const title = `Rate of ${whoText(owner)}`;
  try {
    /** @type {Plan} */
    const plan = await get("plan");
    await followPlan(plan);
    // With an older list of limits, the form could overwrite one that somebody has just added.
    if (Number(me.plan?.generation) < Number(plan.generation)) {
      throw new Problem(503, { detail: "this gateway does not have the newest plan yet" });
    }
    const rates = await Promise.all(UNITS.map((unit) => readRate(plan, owner, unit)));
    /** @type {Rates} */
    const used = await get("rates", owner);
    askForRates(title, owner, plan, rates, used.rates);
  } catch (error) {
    tell(title, problemBox(error));
  }
}
