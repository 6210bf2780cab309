// Calls to the gateway. The credential is in an encrypted cookie that scripts cannot read. Its key is in the storage of this origin,
// since other services on the same host get the cookie too.

import { toQuery } from "./address.js";

/** @import { Query } from "./address.js" */

/**
 * What the usage record lacks: the time before `covered_from`, or a gap.
 * @typedef {{ covered_from?: string, cause?: string, gap_from?: string, gap_until?: string, rows_in_gaps?: number }} Lack
 */

const SESSION_HEADER = "X-Holdfast-Console";
const SESSION_KEY = "holdfast-session";

/** Takes the session's key out of the address, where the sign-in by the provider has put it. */
export function takeSessionKey() {
  const [, key, view] = /^#session=([\w-]+);(.*)$/.exec(location.hash) ?? [];
  if (key === undefined) return;
  localStorage.setItem(SESSION_KEY, key);
  history.replaceState(null, "", `${location.pathname}${location.search}${view && `#${view}`}`);
}

export function forgetSessionKey() {
  localStorage.removeItem(SESSION_KEY);
}

/** An answer that says no, or no answer. */
export class Problem extends Error {
  /**
   * @param {number} status 0 without an answer.
   * @param {Lack & { code?: string, detail?: string, problems?: { line: number | null, problem: string }[] }} document
   */
  constructor(status, document) {
    super(document.detail ?? `the gateway answered with the status ${status}`);
    this.status = status;
    this.code = document.code ?? "";
    this.problems = document.problems ?? [];
    this.document = document;
  }
}

/**
 * Takes the text of a number that JavaScript would round.
 * @this {Record<string, unknown>}
 * @param {string} name
 * @param {unknown} value
 */
function exactly(name, value) {
  return typeof value === "number" ? (this[`${name}_str`] ?? value) : value;
}

/**
 * @param {string} method
 * @param {string} path From /console/, so that a proxy may put a prefix before all paths.
 * @param {unknown} [body]
 * @param {Record<string, string>} [headers]
 * @param {AbortSignal} [signal]
 */
export async function call(method, path, body, headers = {}, signal) {
  const content = body === undefined ? undefined : { "Content-Type": "application/json" };
  const session = { [SESSION_HEADER]: localStorage.getItem(SESSION_KEY) ?? "1" };
  const request = { method, headers: { ...session, ...content, ...headers }, body: JSON.stringify(body) };
  const response = await fetch(path, { ...request, signal, redirect: "manual" }).catch(() => {
    throw new Problem(0, { code: method === "GET" ? "no_answer" : "outcome_unknown", detail: "the gateway does not answer" });
  });
  const sessionKey = response.headers.get(SESSION_HEADER);
  if (sessionKey !== null) localStorage.setItem(SESSION_KEY, sessionKey);
  if (response.ok) return response;
  // The gateway redirects none of these calls.
  if (response.type === "opaqueredirect") {
    throw new Problem(0, { detail: "a proxy in front of the gateway wants you to sign in again; reload this page" });
  }
  if (response.status === 401 && path.startsWith("../api/admin/")) dispatchEvent(new Event("signed-out"));
  throw new Problem(response.status, await response.json().catch(() => ({})));
}

/**
 * @template T
 * @param {Promise<Response>} response
 * @returns {Promise<T>}
 */
export async function documentOf(response) {
  return JSON.parse(await (await response).text(), exactly);
}

/** @type {(lack: Lack, hasFigures: boolean) => void} */
let lackListener = () => {};

/** @param {typeof lackListener} listener Hears only of the calls that begin from now on. */
export function onLack(listener) {
  lackListener = listener;
}

/**
 * Reads usage from where the record begins. If no true figures exist for the time, fails with the code `not_covered`.
 * @param {string} path
 * @param {Query} query
 * @returns {Promise<Response>}
 */
async function read(path, query, tell = lackListener, retries = 2) {
  const asked = call("GET", `../api/admin/${path}${toQuery(query)}`);
  if (!/^usage\/(report|rows|export)$/.test(path)) return asked;
  /** @type {(lack: Lack, mayGoOn: boolean) => void} */
  const note = (lack, mayGoOn) => {
    const hasFigures = mayGoOn && (!query.until || Date.parse(lack.covered_from ?? "") < Date.parse(String(query.until)));
    tell(lack, hasFigures);
    if (!hasFigures) throw new Problem(410, { code: "not_covered", detail: "the usage record does not cover this time" });
  };
  try {
    const response = await asked;
    /** @type {import("../../generated/answers.js").Coverage | null} */
    const coverage = query.format
      ? JSON.parse(response.headers.get("X-Holdfast-Coverage") ?? "null")
      : (await response.clone().json()).coverage;
    if (coverage?.cause && coverage.from) note({ covered_from: coverage.from, cause: coverage.cause }, true);
    if (coverage?.rows_in_gaps) tell({ rows_in_gaps: Number(coverage.rows_in_gaps) }, true);
    return response;
  } catch (error) {
    if (!(error instanceof Problem && (error.code === "rows_missing" || error.document.covered_from))) throw error;
    // The beginning can move between two calls: by retention, and with the clock while the record is empty.
    note(error.document, error.code === "rows_gone" && retries > 0);
    return read(path, { ...query, from: error.document.covered_from }, tell, retries - 1);
  }
}

/**
 * @template T
 * @param {string} path Below /api/admin/.
 * @param {Query} [query]
 * @param {typeof lackListener} [tell] For a time other than that of the view.
 * @returns {Promise<T>}
 */
export function get(path, query = {}, tell = lackListener) {
  return documentOf(read(path, query, tell));
}

const POLL_MS_MAX = 20_000;

/**
 * A read that is repeated. It has a deadline, because old figures would look current while a connection hangs.
 * @template T
 * @param {string} path Below /api/admin/.
 * @param {Query} query
 * @returns {Promise<T>}
 */
export async function poll(path, query, deadlineMs = POLL_MS_MAX) {
  try {
    return await documentOf(call("GET", `../api/admin/${path}${toQuery(query)}`, undefined, {}, AbortSignal.timeout(deadlineMs)));
  } catch (error) {
    throw error instanceof Problem ? error : new Problem(0, { code: "no_answer", detail: "the gateway’s answer is incomplete" });
  }
}

/**
 * @template T
 * @param {string} method
 * @param {string} path Below /api/admin/.
 * @param {unknown} [body]
 * @param {Record<string, string>} [headers]
 * @returns {Promise<T>}
 */
export function send(method, path, body, headers) {
  return documentOf(call(method, `../api/admin/${path}`, body, headers));
}

/**
 * @template T
 * @typedef {{ entries: T[], next: string | null, total?: number }} Page
 */

/** A search may pass many entries that do not fit. After so many empty pages, the person decides whether it goes on. */
const EMPTY_PAGES_MAX = 10;

/**
 * The next page of a list that has entries.
 * @template T
 * @param {string} path
 * @param {Query} [query]
 * @returns {Promise<Page<T>>}
 */
export async function page(path, query = {}) {
  const name = path.slice(path.lastIndexOf("/") + 1);
  for (let after = query.after, tries = 1; ; tries++) {
    /** @type {Record<string, T[]> & { next?: string | null, more?: boolean, total?: number }} */
    const answer = await get(path, { ...query, after });
    const next = answer.more === false ? null : (answer.next ?? null);
    if (answer[name].length > 0 || !next || tries === EMPTY_PAGES_MAX) return { entries: answer[name], next, total: answer.total };
    after = next;
  }
}

const PAGES_MAX = 10;

/**
 * A list that the console has to filter itself. Of a very long one it is only the beginning, and has a `next`.
 * @template T
 * @param {string} path
 * @param {Query} [query]
 * @returns {Promise<Page<T>>}
 */
export async function allPages(path, query = {}) {
  /** @type {Page<T>} */
  let all = await page(path, { ...query, most: 1000 });
  for (let pages = 1; all.next && pages < PAGES_MAX; pages++) {
    /** @type {Page<T>} */
    const { entries, next } = await page(path, { ...query, most: 1000, after: all.next });
    all = { entries: [...all.entries, ...entries], next };
  }
  return all;
}

/**
 * For `catch`: what does not exist, or is not for this person, is `undefined`.
 * @param {unknown} error
 */
export function absent(error) {
  if (error instanceof Problem && (error.status === 403 || error.status === 404)) return undefined;
  throw error;
}

/**
 * Whether a read has failed for now, so that its answer is unknown. Other problems are an answer themselves, such as "not for you".
 * @param {unknown} error
 */
export function isUnavailable(error) {
  return error instanceof Problem && (error.status === 0 || error.status === 429 || (error.status >= 500 && error.status !== 501));
}

/**
 * Saves an answer as a file. A transfer that breaks saves nothing.
 * @param {string} name
 * @param {string} path
 * @param {Query} query
 */
export async function download(name, path, query) {
  const response = await read(path, query);
  const content = await response.blob().catch(() => {
    throw new Problem(0, { detail: "the transfer broke, so nothing was saved; try again, or with fewer days" });
  });
  saveFile(name, content);
}

/**
 * @param {string} name
 * @param {Blob} content
 */
export function saveFile(name, content) {
  // Without a byte order mark, Excel does not read CSV as UTF-8.
  const file = name.endsWith(".csv") ? new Blob(["\uFEFF", content], { type: content.type }) : content;
  const link = Object.assign(document.createElement("a"), { download: name, href: URL.createObjectURL(file) });
  link.click();
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000);
}
