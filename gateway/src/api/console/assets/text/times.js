// Instants as text, in the browser's time zone.

import { now } from "../app/session.js";
import { h } from "../parts/dom.js";
import { LOCALE, counted } from "./amounts.js";

export const MINUTE_MS = 60_000;
export const HOUR_MS = 3_600_000;
export const DAY_MS = 24 * HOUR_MS;

/** @type {Intl.DateTimeFormatOptions} */
const DAY = { month: "short", day: "numeric" };
/** @type {Intl.DateTimeFormatOptions} */
const CLOCK = { hour: "2-digit", minute: "2-digit", hourCycle: "h23" };
const FORMATS = {
  day: new Intl.DateTimeFormat(LOCALE, DAY),
  year: new Intl.DateTimeFormat(LOCALE, { ...DAY, year: "numeric" }),
  minute: new Intl.DateTimeFormat(LOCALE, { ...DAY, ...CLOCK }),
  second: new Intl.DateTimeFormat(LOCALE, { ...DAY, ...CLOCK, second: "2-digit" }),
  whole: new Intl.DateTimeFormat(LOCALE, { ...DAY, ...CLOCK, year: "numeric", second: "2-digit", timeZoneName: "short" }),
};

/**
 * An instant. Without a format, the nearer it is, the more exact is its text.
 * @param {string} instant
 * @param {keyof typeof FORMATS} [format]
 */
export function time(instant, format) {
  const at = Date.parse(instant);
  if (Number.isNaN(at)) return instant;
  const days = Math.abs(at - now()) / DAY_MS;
  const text = FORMATS[format ?? (days < 2 ? "minute" : days < 180 ? "day" : "year")].format(at);
  return h("time", { datetime: instant, title: FORMATS.whole.format(at) }, text);
}

/** @param {string} day Of UTC, such as `2026-11-03`. Its year is shown if it is long ago. */
export function pastDay(day) {
  const year = now() - Date.parse(day) < 180 * DAY_MS ? undefined : "numeric";
  const text = new Intl.DateTimeFormat(LOCALE, { ...DAY, year, timeZone: "UTC" }).format(Date.parse(day));
  return h("time", { datetime: day, title: `${day} (UTC)` }, text);
}

/** @param {string} instant */
export const dateText = (instant) => FORMATS.year.format(Date.parse(instant));

/**
 * The day of an instant, as a field for dates has it.
 * @param {number} ms
 */
export const localDay = (ms) => new Date(ms - new Date(ms).getTimezoneOffset() * MINUTE_MS).toISOString().slice(0, 10);

/**
 * The last day of something that expires, as a field for dates has it. A file or a command names that day in UTC, so it ends at a
 * midnight of UTC. In the east, that instant has the next day's date.
 * @param {string} expiry
 */
export function lastDay(expiry) {
  const endMs = Date.parse(expiry);
  return endMs % DAY_MS === 0 ? new Date(endMs - 1).toISOString().slice(0, 10) : localDay(endMs - 1);
}

/** @param {string} expiry */
export const lastDayText = (expiry) => dateText(`${lastDay(expiry)}T12:00`);

/**
 * The last day, or the exact time if that is near.
 * @param {string} expiry
 */
export function expiryTime(expiry) {
  const endMs = Date.parse(expiry);
  if (endMs - now() < 2 * DAY_MS) return time(expiry);
  const format = endMs - now() < 180 * DAY_MS ? FORMATS.day : FORMATS.year;
  return h("time", { datetime: expiry, title: `Until ${FORMATS.whole.format(endMs)}` }, format.format(Date.parse(`${lastDay(expiry)}T12:00`)));
}

/**
 * Such as `in 5 days` or `2 hours ago`.
 * @param {string} instant
 */
export function distance(instant) {
  const ms = Date.parse(instant) - now();
  const size = Math.abs(ms);
  if (!(size >= 60_000)) return ms > 0 ? "in under a minute" : "just now";
  const [unitMs, unit] = size < 2 * HOUR_MS ? [60_000, "minute"] : size < 2 * DAY_MS ? [HOUR_MS, "hour"] : [DAY_MS, "day"];
  const text = counted(Math.round(size / unitMs), unit);
  return ms > 0 ? `in ${text}` : `${text} ago`;
}

/** @param {number} ms */
export const duration = (ms) => (ms < 1000 ? `${ms} ms` : `${(ms / 1000).toFixed(1)} s`);

/**
 * How long a request took for its caller, and the parts of that time. `undefined`: the row does not say.
 * @param {import("../app/types.js").Row} row
 */
export function splitTime({ waited_ms, ran_ms }) {
  if (waited_ms === undefined && ran_ms === undefined) return undefined;
  const waitedMs = Number(waited_ms ?? 0);
  const ranMs = Number(ran_ms ?? 0);
  const parts = [];
  if (waitedMs > 0) parts.push(`waited ${duration(waitedMs)}`);
  if (waitedMs > 0 && ran_ms !== undefined) parts.push(`ran ${duration(ranMs)}`);
  return { total: duration(waitedMs + ranMs), parts };
}
