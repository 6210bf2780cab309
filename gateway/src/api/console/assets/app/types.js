// The documents of the admin API that several files use, as far as the console reads them. /openapi.json has them whole.

/**
 * A whole number in some unit. One above 2^53 is text.
 * @typedef {number | string | bigint} Amount
 */

/** @typedef {Record<string, string>} Labels */

/**
 * Everybody, or a group, a tenant, a user, a key or a run.
 * @typedef {object} Who
 * @property {string | null} [tenant]
 * @property {string | null} [user]
 * @property {Labels} [labels]
 */

/** @typedef {Who & { limit: string, route?: string | null, model?: string | null, region?: string | null }} Subject */

/**
 * A subject's balance of one limit.
 * @typedef {object} Line
 * @property {string} id
 * @property {Subject} subject
 * @property {string} unit
 * @property {Amount} used
 * @property {Amount} held
 * @property {Amount | null} limit
 * @property {Amount | null} remaining
 * @property {Amount} debt
 * @property {Amount} disputed
 * @property {number} ratio
 * @property {string} tier
 * @property {boolean} frozen
 * @property {string} lane
 * @property {string} epoch
 * @property {string | null} reset_at
 * @property {{ id: string, amount: Amount, until: string }[]} [boosts]
 * @property {{ runs_out_at: string | null, at_reset: Amount | null } | null} forecast
 */

/** @typedef {Who & { route: string, model?: string, region?: string, at: string, actor?: string, reason?: string, limit?: string }} Freeze */

/** @typedef {{ limits: Line[], freezes: Freeze[], next?: string | null }} Quota */

/**
 * @typedef {object} Key
 * @property {string} id
 * @property {string} role
 * @property {string | null} tenant
 * @property {string | null} user
 * @property {string | null} description
 * @property {Labels} [labels]
 * @property {boolean} forward_only
 * @property {string} created_at
 * @property {string} actor
 * @property {string | null} expires_at
 * @property {boolean} expired
 */

/**
 * @typedef {object} Outline What everybody may know of the plan.
 * @property {string[]} routes
 * @property {string[]} models
 * @property {{ name: string, from: string, required: boolean }[]} labels
 * @property {{ id: string, level: string, labels: string[], unit: string, total: boolean }[]} limits
 */

/**
 * @typedef {object} Me
 * @property {string} name
 * @property {string | null} display_name
 * @property {string} role
 * @property {string | null} tenant
 * @property {string | null} user
 * @property {Labels} labels
 * @property {{ tenants: string[], groups: { label: string, value: string }[] }} leads
 * @property {string[]} may
 * @property {string | null} key_prefix
 * @property {number | null} key_days_max
 * @property {string} now
 * @property {string | null} currency
 * @property {Line[]} limits
 * @property {Freeze[]} freezes
 * @property {Outline | null} plan
 */

/** @typedef {"micros" | "requests" | "tokens" | "refused"} Measure */

/** @typedef {Record<Measure, Amount> & { by: Record<string, string | null>, currency: string | null, rest?: boolean }} Sums */

/**
 * A row of the usage record.
 * @typedef {Who & Partial<Record<RowText, string>> & Partial<Record<Measure | "status", Amount>> & { kind: string, at: string }} Row
 */

/**
 * @typedef {"id" | "key" | "model" | "answered_model" | "route" | "region" | "gateway" | "upstream" | "provider_id" | "trace_id"
 *   | "started_at" | "ended_at" | "cost" | "currency" | "source" | "lane" | "actor" | "reason" | "limit" | "text"} RowText
 */

/** @typedef {{ provider: boolean, dev: boolean, demo: boolean }} Ways The ways to sign in, from /console/config. */

export {};
