export type { Amount, Amounts, Unit } from "./amounts.js";
export { Client } from "./client.js";
export type { ClientOptions, ReserveOptions, StartOptions, Subject } from "./client.js";
export { HoldfastError, Invalid, Rejected, Unavailable, Unknown } from "./errors.js";
export type { Labels } from "./labels.js";
export type { Leg, QuotaLine, Receipt, State, Tier } from "./receipt.js";
export type { Reservation } from "./reservation.js";
export { ulid } from "./ulid.js";
export type { Details, TokenClass, UsageQuery, UsageReport, UsageRows } from "./usage.js";
