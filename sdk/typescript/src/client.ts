import { sleep, untilEndOrAbort } from "./abort.js";
import { amountsDocument, usageDocument, type StatedAmounts } from "./amounts.js";
import { Background, unref } from "./background.js";
import { Breaker, PROBE, PROBE_PAUSE_MS } from "./breaker.js";
import { Deadline, hasEnded, submit } from "./call.js";
import { Clock } from "./clock.js";
import { HoldfastError, Invalid, Unknown } from "./errors.js";
import { Gateways } from "./gateways.js";
import { attempt, type Http, type Request } from "./http.js";
import { sendAlone, sendJoined } from "./joining.js";
import { createChild, removeChild, type ChildKey, type ChildKeyOptions } from "./keys.js";
import { labelsDocument, type Labels } from "./labels.js";
import type { Receipt } from "./receipt.js";
import { Reservation, startOf } from "./reservation.js";
import { decodeBalance, encodeName, encodeTenant, type Balance, type Grant, type GrantOptions, type Name, type TierChange } from "./tenants.js";
import { makeFetchTransport, makeNodeTransport } from "./transport.js";
import { isUlid } from "./ulid.js";
import { detailsDocument, queryOf, type Details, type UsageQuery, type UsageReport, type UsageRows } from "./usage.js";
import { checkedWaitMs, OUTAGE_PAUSE_MS, Wait } from "./wait.js";

export interface ClientOptions {
  /** From `holdfast key create`. The variable HOLDFAST_API_KEY unless set. */
  key?: string | undefined;
  /** Headers for every request. */
  headers?: Record<string, string>;
  /** How long a call may take, retries included: 15 000 ms unless set. One attempt takes at most 40 % of it. */
  deadlineMs?: number;
  /** Sends each request. Without it, Node.js uses `node:http` and joins calls, and other runtimes use their `fetch`. */
  fetch?: typeof fetch;
  /** Gets problems that no call can report, such as a reservation that could not be ended, or an outage. `console.warn` unless set. */
  warn?: (message: string, error: unknown) => void;
}

/** What a request is about. The limits of the plan depend on it. */
export interface Subject {
  user?: Name | undefined;
  model?: string | undefined;
  region?: string | undefined;
  /** Labels that the plan declares, such as `{ run: "r1" }`. */
  labels?: Labels | undefined;
  /** For code that does not know the plan: those that the plan does not take from you have no effect. */
  optionalLabels?: Labels | undefined;
}

export interface StartOptions {
  /** The name of the work. The ledger refuses to start the reservation for another one. */
  operation?: string;
  /** How long the work may take until its usage is reported. The client renews it meanwhile. */
  usageDeadlineMs?: number;
}

export interface ReserveOptions extends Subject, StartOptions {
  /** Accept less than the amounts, but at least this. `reservation.receipt.reserved` says how much was granted. */
  minimum?: StatedAmounts;
  /** False: only hold the amounts. Call `reservation.start()` before the work begins. */
  start?: boolean;
  /** How long the amounts are held for work that was not started. The client renews it meanwhile. */
  holdTtlMs?: number;
  /** The tenant's idempotency key: the same request with the same key gets the reservation of the first one. */
  key?: string;
  /**
   * A ULID, for callers that remember it and repeat the request after a crash. Otherwise the client makes one, and gives it up by
   * itself if the outcome stays unknown.
   */
  id?: string;
  /** Adds to `reservation.receipt.quota` what the tenant, the user and the labels have left. */
  quota?: boolean;
  /** How long the request may wait for a limit with `wait_max`. It cannot be used with `id`. */
  waitMs?: number | undefined;
  /** Ends the reserve and its wait at once, with the signal's reason. It has no effect on work that has begun. */
  signal?: AbortSignal | undefined;
  /** Whether a service's caller waits for it. It then ends as soon as an outage is known. @internal */
  isUrgent?: boolean;
}

/** What a reserve or a report is about, with the names of the API. */
interface SubjectDocument {
  readonly [member: string]: unknown;
  readonly tenant: string | undefined;
}

type Work<T> = (reservation: Reservation) => Promise<T> | T;

const NEW_ID_TRIES = 3;

/** Reserves, starts and settles capacity at a gateway. */
export class Client {
  readonly #http: Http;
  readonly #deadlineMs: number;
  #isProbing = false;
  #hasWarnedOfUnheld = false;
  /** @internal */
  readonly clock = new Clock();
  /** @internal */
  readonly background: Background;
  /** @internal */
  readonly warn: (message: string, error: unknown) => void;

  /** `url` is the gateway's address, or a list of several. The variable HOLDFAST_URL, or else `http://127.0.0.1:8080`, unless set. */
  constructor(url?: string | readonly string[], options: ClientOptions = {}) {
    const headers = new Headers(options.headers);
    headers.set("content-type", "application/json");
    const key = (options.key ?? variable("HOLDFAST_API_KEY"))?.trim();
    if (key && !/^[!-~]+$/.test(key)) throw new Invalid("the key has characters that no key has; copy it again");
    if (key) headers.set("authorization", `Bearer ${key}`);
    const plainHeaders = Object.fromEntries(headers);
    const ofNode = options.fetch ? undefined : makeNodeTransport(plainHeaders);
    const send = ofNode ? sendJoined(ofNode) : sendAlone(makeFetchTransport(plainHeaders, options.fetch ?? globalThis.fetch));
    const given = url ?? (variable("HOLDFAST_URL") || "http://127.0.0.1:8080");
    const [first = "", ...others] = (Array.isArray(given) ? given : String(given).split(",")).map((one: string) => one.trim()).filter(Boolean);
    const gateways = new Gateways(baseOf(first), ...others.map(baseOf));
    this.#deadlineMs = options.deadlineMs ?? 15_000;
    if (!(this.#deadlineMs > 0 && this.#deadlineMs < 2 ** 31)) {
      throw new Invalid(`deadlineMs is ${this.#deadlineMs}; it must be above 0 and below 2^31`);
    }
    this.warn = options.warn ?? ((message, error) => console.warn(`holdfast: ${message}`, error ?? ""));
    const breaker = new Breaker(gateways.count, this.#deadlineMs, this.warn);
    this.#http = { gateways, breaker, send };
    this.background = new Background(this.warn);
  }

  /**
   * Reserves the amounts on every limit that applies, or on none, and does the work. While it lasts, the client renews the
   * reservation. If the work breaks off or does not settle, the held amounts count as used, as an estimate.
   *
   * `tenant` may be null if the key belongs to a tenant.
   */
  reserve<T>(tenant: Name | null, route: string, amounts: StatedAmounts, work: Work<T>): Promise<T>;
  reserve<T>(tenant: Name | null, route: string, amounts: StatedAmounts, options: ReserveOptions, work: Work<T>): Promise<T>;
  /** Without `work`, the caller ends the reservation: with `await using`, or with `finally { await reservation.end() }`. */
  reserve(tenant: Name | null, route: string, amounts: StatedAmounts, options?: ReserveOptions): Promise<Reservation>;
  async reserve<T>(
    tenant: Name | null,
    route: string,
    amounts: StatedAmounts,
    optionsOrWork: ReserveOptions | Work<T> = {},
    work?: Work<T>,
  ): Promise<T | Reservation> {
    if (typeof optionsOrWork === "function") return this.reserve(tenant, route, amounts, {}, optionsOrWork);
    const reservation = await this.#reserve(tenant, route, amounts, optionsOrWork);
    if (!work) return reservation;
    try {
      return await work(reservation);
    } finally {
      await reservation.end();
    }
  }

  /** The reservation with this id, for example to settle the work of another process. The client does not renew it. */
  async get(id: string): Promise<Reservation> {
    const call = { kind: "read", id: checked(id), method: "GET", path: `/v1/reservations/${checked(id)}` } as const;
    return new Reservation(this, await this.#submit(call));
  }

  /** Ends a reservation whose work did not run, whether it was started or not. */
  async cancel(id: string): Promise<Receipt> {
    try {
      return await this.change(id, "release", {});
    } catch (error) {
      const isStarted = error instanceof Invalid && error.reason === "WRONG_STATE" && !hasEnded(error.state);
      if (!isStarted) throw error;
      return this.change(id, "settle", { used: { requests: 0, tokens: 0, micros: 0 } });
    }
  }

  /** Reports what was used already. It counts whatever the limits say, and once for each `id` (a ULID). */
  async report(
    tenant: Name | null,
    route: string,
    used: StatedAmounts,
    options: Subject & { id?: string; details?: Details } = {},
  ): Promise<Receipt> {
    const document = { ...subjectOf(tenant, route, options), used: usageDocument(used), details: detailsDocument(options.details) };
    return this.#report(document, options.id);
  }

  /** Warns once. @internal */
  warnOfUnheld(): void {
    if (!this.#hasWarnedOfUnheld) this.warn("usage is booked without a hold, so a limit refuses only after it is overspent", undefined);
    this.#hasWarnedOfUnheld = true;
  }

  /** A page of the usage record. A key of a tenant or a user reads only its own rows. */
  async usageRows(query: UsageQuery = {}): Promise<UsageRows> {
    return this.#read(`/api/usage/rows?${queryOf(query)}`, "rows");
  }

  /** Sums of the usage record, by columns and labels. */
  async usageReport(by: readonly string[] = [], query: UsageQuery = {}): Promise<UsageReport> {
    return this.#read(`/api/usage/report?${queryOf({ by: by.join(","), ...query })}`, "lines");
  }

  /** The tenant's tier, and what it has used and has left. With `user`, the figures are of that user's budget, if there is one. */
  async balance(tenant: Name, options: { user?: Name } = {}): Promise<Balance> {
    const user = encodeName("user", options.user);
    const path = `/api/quota/${encodeTenant(tenant)}${user === undefined ? "" : `?${new URLSearchParams({ user })}`}`;
    this.#http.breaker.check();
    return decodeBalance(await this.#read(path, "limits", { tenant: encodeName("tenant", tenant) }), user !== undefined);
  }

  /**
   * Moves the tenant to a tier of the plan, or with null to the default tier. With `anchor`, its billing periods begin on that day
   * and time. It needs an operator's key, and is safe to repeat.
   */
  async setTier(tenant: Name, tier: string | null, options: { anchor?: Date | string } = {}): Promise<TierChange> {
    const path = `/api/admin/tenants/${encodeTenant(tenant)}/tier`;
    if (typeof options !== "object" || options instanceof Date) throw new Invalid("pass the anchor as { anchor }", { reason: "INVALID" });
    // An invalid date has no JSON. The gateway refuses its text, and all else that is no date.
    const anchor = options.anchor ?? undefined;
    const body = JSON.stringify({ tier, anchor: anchor === undefined ? undefined : (anchor instanceof Date && anchor.toJSON()) || String(anchor) });
    return this.#submit<TierChange>({ kind: "change", id: "", method: "PUT", path, body, answerHas: "changed" });
  }

  /** Sets the amount of a limit for the tenant or one of its users. Null removes that amount. Otherwise as `setTier`. */
  async setLimit(tenant: Name, limit: string, amount: number | string | null, options: { user?: Name } = {}): Promise<TierChange> {
    const user = encodeName("user", options.user);
    const subject = { limit, tenant: decodeURIComponent(encodeTenant(tenant)), ...(user !== undefined && { user }) };
    const [path, change] = ["/api/admin/amounts", { kind: "change", id: "", answerHas: "changed" } as const];
    if (amount === null) return this.#submit<TierChange>({ ...change, method: "DELETE", path: `${path}?${new URLSearchParams(subject)}` });
    return this.#submit<TierChange>({ ...change, method: "PUT", path, body: JSON.stringify({ subject, amount }) });
  }

  /** Makes a child of this client's key. The same name again gets a new secret, and keeps its usage. */
  async createKey(name: Name, options: ChildKeyOptions = {}): Promise<ChildKey> {
    return this.#submit<ChildKey>(createChild(this.clock, name, options));
  }

  /** Removes a child of this client's key. If it is gone already, `changed` is false. */
  async removeKey(id: string): Promise<{ changed: boolean }> {
    return this.#submit<{ changed: boolean }>(removeChild(id));
  }

  /**
   * Adds credits that never expire, if the limit accepts them. Otherwise, or with `lasting: false`, they end with the period.
   * Money is text, such as `"5 USD"`. It needs an operator's key.
   */
  async grant(tenant: Name, limit: string, amount: number | string, options: GrantOptions): Promise<Grant> {
    return this.#adjust(tenant, limit, { grant: amount, reason: "payment" }, options);
  }

  /** The opposite of `grant`. It takes at most the unused lasting credits, and makes no debt. */
  async take(tenant: Name, limit: string, amount: number | string, options: GrantOptions): Promise<Grant> {
    return this.#adjust(tenant, limit, { take: amount, reason: "chargeback" }, options);
  }

  async #adjust(tenant: Name, limit: string, what: object, { key, lasting, reason }: Partial<GrantOptions> = {}): Promise<Grant> {
    if (typeof key !== "string" || !key) throw new Invalid("key must be a text, such as the id of the payment", { reason: "INVALID" });
    const subject = { limit, tenant: encodeName("tenant", tenant) };
    const body = JSON.stringify({ subject, ...what, ...(reason !== undefined && { reason }), lasting: lasting ?? "auto", key });
    return this.#submit<Grant>({ kind: "change", id: "", method: "POST", path: "/api/admin/adjustments", body, answerHas: "after" });
  }

  /** Waits for reservations that the client still ends in the background. Call this before the program ends. */
  async close(): Promise<void> {
    this.#isProbing = false;
    await this.background.close();
  }

  /** @internal */
  async change(id: string, step: string, document: object): Promise<Receipt> {
    return this.#post(checked(id), `/v1/reservations/${checked(id)}/${step}`, document);
  }

  /** Whether the circuit breaker has logged an outage that still lasts. @internal */
  get isInOutage(): boolean {
    return this.#http.breaker.isOpen;
  }

  async #report(document: object, chosenId: string | undefined): Promise<Receipt> {
    for (let tries = 1; ; tries++) {
      const id = checked(chosenId ?? this.clock.newId());
      try {
        return await this.#post(id, "/v1/usage", { id, ...document });
      } catch (error) {
        const hasWrongTime = this.clock.learnFromRefusal(error) && error instanceof Invalid;
        if (!hasWrongTime || chosenId !== undefined || tries === NEW_ID_TRIES) throw error;
      }
    }
  }

  /** Asks until a gateway no longer hangs. */
  async #probe(): Promise<void> {
    const { breaker } = this.#http;
    this.#isProbing = true;
    while (this.#isProbing && !breaker.allowsAttempts) {
      await attempt(this.#http, PROBE, breaker.patienceMs);
      await new Promise<void>((resume) => unref(setTimeout(resume, PROBE_PAUSE_MS)));
    }
    this.#isProbing = false;
  }

  async #reserve(tenant: Name | null, route: string, amounts: StatedAmounts, options: ReserveOptions): Promise<Reservation> {
    const { start = true, minimum, key, signal } = options;
    if (options.waitMs !== undefined && options.id !== undefined) {
      throw new Invalid("waitMs cannot be used with id, since each ask needs a new id; use key instead", { reason: "INVALID" });
    }
    signal?.throwIfAborted();
    const subject = subjectOf(tenant, route, options);
    const body = JSON.stringify({
      ...subject,
      amounts: amountsDocument("amounts", amounts),
      minimum: minimum && amountsDocument("minimum", minimum),
      hold_ttl_ms: options.holdTtlMs,
      key,
      start: start ? startOf(options) : undefined,
    });
    const decision = this.#askUntilDecided(subject, body, options, new Wait(checkedWaitMs(options.waitMs), signal));
    await untilEndOrAbort(decision, signal);
    if (!signal?.aborted) return decision;
    this.background.run(this.#abandon(decision, options));
    throw signal.reason;
  }

  /** An ask that is under way at an abort may still be admitted. One that fails has cleaned up by itself. */
  async #abandon(decision: Promise<Reservation>, options: ReserveOptions): Promise<void> {
    const reservation = await decision.catch(() => undefined);
    if (!reservation || reservation.isRepeated) return;
    const { id } = reservation.detach();
    if (options.id === undefined) this.background.endLater(id, () => this.cancel(id));
  }

  async #askUntilDecided(subject: SubjectDocument, body: string, options: ReserveOptions, wait: Wait): Promise<Reservation> {
    const { breaker } = this.#http;
    const began = performance.now();
    for (;;) {
      try {
        if (wait.place === undefined) breaker.check(options.id);
        return await this.#ask(subject, body, options, wait);
      } catch (error) {
        if (!(error instanceof HoldfastError)) throw error;
        if (!breaker.allowsAttempts && !this.#isProbing) void this.#probe();
        error.hasWaited = wait.place !== undefined;
        error.isOwnOverload = error.httpStatus === undefined && !breaker.isOpen && breaker.lastSuccessAt > began;
        if (!wait.continuesAfter(error)) throw error;
        await sleep(error.retryAfterMs ?? OUTAGE_PAUSE_MS, wait.signal);
        wait.signal?.throwIfAborted();
      }
    }
  }

  async #ask(subject: SubjectDocument, body: string, options: ReserveOptions, wait: Wait): Promise<Reservation> {
    const { start = true, quota, key, isUrgent } = options;
    const { breaker } = this.#http;
    const deadline = new Deadline(this.#deadlineMs);
    if (isUrgent) deadline.attemptMs = Math.min(deadline.attemptMs, breaker.patienceMs);
    if (isUrgent || !breaker.allowsRetries) deadline.allowsRetries = () => breaker.allowsRetries;
    // With a key, the receipt of an earlier request is an answer too.
    const ofKey = key === undefined ? undefined : { idempotency_key: key, tenant: subject.tenant };
    for (let tries = 1; ; tries++) {
      const id = checked(options.id ?? this.clock.newId());
      const path = `/v1/reservations/${id}${quota ? "?quota=true" : ""}`;
      try {
        const sentMs = Date.now();
        let receipt = await this.#submit({ kind: "reserve", id, method: "PUT", path, body, subject: ofKey }, deadline, wait);
        if (receipt.id === id && options.id === undefined) this.clock.learnFromDecision(receipt.reserved_at_ms, sentMs);
        if (hasEnded(receipt.state)) {
          const facts = { id: receipt.id, reason: "WRONG_STATE", problem: receipt };
          throw new Invalid(`the reservation ${receipt.id} has ended: ${receipt.state}`, facts);
        }
        let isRepeated = receipt.id !== id;
        if (start && receipt.state === "RESERVED") {
          // An earlier request with the same idempotency key only reserved. Of several that find it, one may start it.
          receipt = await this.change(receipt.id, "start", startOf({ ...options, operation: options.operation ?? id }));
          isRepeated = false;
        }
        const reservation = new Reservation(this, receipt, isRepeated);
        if (!isRepeated) reservation.keep();
        return reservation;
      } catch (error) {
        const hasWrongTime = this.clock.learnFromRefusal(error);
        if (options.id !== undefined) throw error;
        if (error instanceof Unknown) {
          const { id: lost = id } = error;
          this.background.endLater(lost, () => (lost === id ? this.cancel(id) : this.#endOperation(lost, id)));
        }
        // Nothing is held under such an id, so the client makes another one.
        const mayHelp = error instanceof Invalid && error.id === id && (hasWrongTime || error.reason === "WRONG_STATE");
        if (!mayHelp || tries === NEW_ID_TRIES) throw error;
      }
    }
  }

  /** Ends a reservation if it was started with this operation. Otherwise it belongs to another request. */
  async #endOperation(id: string, operation: string): Promise<void> {
    const receipt = await this.#submit({ kind: "read", id, method: "GET", path: `/v1/reservations/${id}` });
    if (receipt.operation !== operation || hasEnded(receipt.state)) return;
    await this.change(id, "settle", { used: { requests: 0, tokens: 0, micros: 0 } });
  }

  async #post(id: string, path: string, document: object): Promise<Receipt> {
    return this.#submit({ kind: "change", id, method: "POST", path, body: JSON.stringify(document) });
  }

  async #read<T>(path: string, answerHas: string, subject?: Request["subject"]): Promise<T> {
    return this.#submit<T>({ kind: "read", id: "", method: "GET", path, answerHas, subject });
  }

  async #submit<T = Receipt>(call: Request, deadline = new Deadline(this.#deadlineMs), wait?: Wait): Promise<T> {
    const answer = await submit(this.#http, call, deadline, wait);
    return answer.document as T;
  }
}

function subjectOf(tenant: Name | null, route: string, { user, model, region, labels, optionalLabels }: Subject): SubjectDocument {
  return {
    route,
    tenant: encodeName("tenant", tenant),
    user: encodeName("user", user),
    model,
    region,
    labels: labelsDocument("labels", labels),
    optional_labels: labelsDocument("optionalLabels", optionalLabels),
  };
}

/** Refuses what is not a ULID, since it becomes a part of a path. Returns it as receipts have it. */
function checked(id: string): string {
  if (isUlid(id)) return id.toUpperCase();
  throw new Invalid(`the id ${JSON.stringify(id)} is not a ULID`, { reason: "INVALID" });
}

/** An environment variable, where the runtime has them. */
function variable(name: string): string | undefined {
  return (globalThis as { process?: { env?: Record<string, string | undefined> } }).process?.env?.[name];
}

/** The address without the path `/v1`, which clients of OpenAI's API need. */
function baseOf(url: string): string {
  const isUsual = /^https?:\/\/[^/@?#\s]*[^/@?#\s:](\/[^@?#\s]*)?$/i.test(url);
  if (isUsual && URL.canParse(url)) return new URL(url).href.replace(/\/*(\/v1)?\/*$/, "");
  // The address may contain a password, so the message does not have it.
  throw new Invalid("the gateway's address must be like http://127.0.0.1:8080; its key is set apart");
}
