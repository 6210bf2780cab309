// Who has signed in, and what they may do. This only decides what the console offers: the nodes enforce it.

import { call, documentOf, get, page } from "./api.js";

/** @import { ListedTenant } from "../../generated/answers.js" */
/** @import { Me, Who } from "./types.js" */

const [LOOKS_MAX, LOOK_MS] = [20, 150];
/** The first view waits for this read, also in an outage. */
const BEGINNING_WAIT_MS_MAX = 4000;

/** @type {Me} */
export let me;

/** @type {Set<string> | undefined} */
let tenantsLed;
let clockAheadMs = 0;

/** When the usage began that the person can see. 0: long ago, or that is not known. */
export let beganMs = 0;

/** Whether the latest read of `me` has failed, so that its balances are old. */
export let isMeOld = false;

/** Asks who the person is, and what they have left. */
export async function readMe() {
  /** @type {Me} */
  const answer = await documentOf(call("GET", "../api/me")).catch((error) => {
    isMeOld = true;
    throw error;
  });
  isMeOld = false;
  if (answer.name !== me?.name) tenantsLed = undefined;
  me = answer;
  clockAheadMs = Date.parse(me.now) - Date.now();
  if (!tenantsLed) [tenantsLed, beganMs] = await Promise.all([readTenantsLed(), readBeginningInTime()]);
}

/**
 * Waits a moment until the gateway's own copy of the plan has a change, since views show parts of that copy.
 * @param {{ generation: import("./types.js").Amount }} changed
 */
export async function followPlan({ generation }) {
  for (let looks = 0; looks < LOOKS_MAX && Number(me.plan?.generation ?? 0) < Number(generation); looks++) {
    await new Promise((done) => setTimeout(done, LOOK_MS));
    await readMe().catch(() => {});
  }
}

/** @returns {Promise<number>} */
function readBeginningInTime() {
  return Promise.race([readBeginning().catch(() => 0), new Promise((done) => setTimeout(done, BEGINNING_WAIT_MS_MAX, 0))]);
}

async function readBeginning() {
  if (!me.plan) return 0;
  /** @type {{ rows: { at: string }[], more?: boolean, coverage?: { cause?: string | null } }} */
  const { rows, more, coverage } = await get("usage/rows", { order: "oldest", most: 1 }, () => {});
  if (coverage?.cause) return 0;
  return rows.length > 0 ? Date.parse(rows[0].at) : more ? 0 : now();
}

async function readTenantsLed() {
  const names = new Set(me.leads.tenants);
  for (const { label, value } of me.leads.groups) {
    /** @type {string | null} */
    let after = null;
    do {
      /** @type {import("./api.js").Page<ListedTenant>} */
      const { entries, next } = await page("tenants", { label: `${label}=${value}`, most: 1000, after });
      for (const { tenant } of entries) names.add(tenant);
      after = next;
    } while (after);
  }
  return names;
}

/** The ledger's time. The browser's clock may be wrong. */
export const now = () => Date.now() + clockAheadMs;

/** @param {string} operation Its id in /openapi.json. */
export const may = (operation) => me.may.includes(operation);

export const isOperator = () => may("applyPlan");

/** @param {string | null | undefined} tenant */
export const manages = (tenant) => isOperator() || (tenant != null && Boolean(tenantsLed?.has(tenant)));

/**
 * Whether the person sees all members of a tenant.
 * @param {string | null | undefined} tenant
 */
export const oversees = (tenant) => may("getCluster") || manages(tenant);

/**
 * Whether the person may change a subject's amounts, or freeze it. A lead does so only below the tenant.
 * @param {Who} who
 */
export function mayChange({ tenant, user, labels = {} }) {
  return isOperator() || (manages(tenant) && (user != null || Object.keys(labels).length > 0));
}

/** @param {string} [from] `tenant`, `credential` or `caller`. */
export const labelNames = (from) => (me.plan?.labels ?? []).filter((label) => !from || label.from === from).map(({ name }) => name);

/**
 * The id of the plan's budget in money for this scope.
 * @param {string} scope
 */
export const budgetOf = (scope) => me.plan?.limits.find((limit) => limit.scope === scope && limit.unit === "micros" && limit.total)?.id;

/** The default route of the gateway's chats, or of the SDKs' middleware. */
export const usualRoute = () => (me.has_models ? "chat.generate" : "http");
