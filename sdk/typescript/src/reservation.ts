/// <reference lib="esnext.disposable" preserve="true" />
import { usageDocument, type Amount, type NumbersDocument, type StatedAmounts } from "./amounts.js";
import { TIMER_MAX_MS, unref } from "./background.js";
import { hasEnded } from "./call.js";
import type { Client, StartOptions } from "./client.js";
import { isUndecided, Unavailable, Unknown } from "./errors.js";
import type { Receipt, State, Tier } from "./receipt.js";
import { detailsDocument, type Details } from "./usage.js";

/** After a failed renewal. */
const RENEW_AGAIN_MS = 1_000;
/** However short the hold is. */
const RENEW_MIN_MS = 20;

/** The body of a call that changes a reservation. */
interface Change {
  [member: string]: unknown;
  used?: NumbersDocument;
}

/** A reservation. Each call may be repeated after an error: the same content gets the same receipt. */
export class Reservation implements AsyncDisposable {
  /** Whether an earlier request with the same idempotency key made the reservation. Then the client does not end it by itself. */
  readonly isRepeated: boolean;
  readonly #client: Client;
  /** The tokens that were booked last. If they are not held, no receipt shows them. */
  #bookedTokens = 0;
  #receipt: Receipt;
  /** The last end that the program has asked for, unless the ledger refused it. */
  #ending: (() => Promise<Receipt>) | undefined;
  /** The settlement of `settleProvisionally`. */
  #estimate: (() => Promise<Receipt>) | undefined;
  /** Whether a start has no answer. */
  #mayBeStarted = false;
  #isLeft = false;
  /** How long each renewal lasts. The client renews after a third of it, so two renewals may fail. */
  #ttlMs = 0;
  #timer: ReturnType<typeof setTimeout> | undefined;

  /** @internal */
  constructor(client: Client, receipt: Receipt, isRepeated = false) {
    this.#client = client;
    this.#receipt = receipt;
    this.isRepeated = isRepeated;
  }

  get id(): string {
    return this.#receipt.id;
  }

  /** The latest receipt. */
  get receipt(): Receipt {
    return this.#receipt;
  }

  get state(): State {
    return this.#receipt.state;
  }

  /** The labels that count for it: the caller's, and those of its key and its tenant. */
  get labels(): Record<string, string> {
    return { ...this.#receipt.labels };
  }

  /** In a degraded tier, serve the request more cheaply. */
  get tier(): Tier {
    return this.#receipt.tier;
  }

  /** How much of the plan's own unit was granted. */
  get reservedUnits(): Amount {
    return this.#receipt.reserved.tokens ?? 0;
  }

  /** How much of the plan's own unit was booked. Null until the reservation is settled. */
  get usedUnits(): Amount | null {
    const { actual } = this.#receipt;
    return actual ? (actual.tokens ?? this.#bookedTokens) : null;
  }

  /** Whether the program has ended the reservation, or tries to. @internal */
  get isEnding(): boolean {
    return this.#ending !== undefined || this.#isFinal;
  }

  get #isFinal(): boolean {
    return this.#hasEnded && this.#estimate === undefined;
  }

  get #hasEnded(): boolean {
    return hasEnded(this.state) || this.#receipt.journaled === true;
  }

  /** Starts a reservation that was made with `start: false`. Call this before the work begins. */
  async start(options: StartOptions = {}): Promise<Receipt> {
    try {
      await this.#change("start", startOf(options));
    } catch (error) {
      this.#mayBeStarted ||= error instanceof Unknown;
      throw error;
    }
    if (this.#timer !== undefined) this.keep();
    return this.#receipt;
  }

  /**
   * Ends the reservation with what was used. Unused amounts are given back, and an overrun is booked in full. If `estimated`, units
   * that are not named count as held, and `correct` can correct them once. `details` are for the usage record.
   */
  async settle(used: StatedAmounts, { estimated, details }: { estimated?: boolean; details?: Details } = {}): Promise<Receipt> {
    return this.#end("settle", { used: usageDocument(used), estimated, details: detailsDocument(details) });
  }

  /** Books the usage so far, or else the hold, for work that may go on. A later `settle` or `release` corrects it. @internal */
  async settleProvisionally(used?: StatedAmounts): Promise<void> {
    if (this.#isLeft || this.isEnding || this.#estimate) return;
    const document = { used: used ? this.#complete(usageDocument(used)) : {}, estimated: true };
    this.#estimate = () => this.#change("settle", document);
    clearTimeout(this.#timer);
    await this.#client.background.end(this.id, this.#estimate);
  }

  /** In an estimate or its correction, a unit that is not named would count as held. So this names what a settlement would book for it. */
  #complete(used: NumbersDocument): NumbersDocument {
    const [tokens, micros] = [BigInt(this.#receipt.reserved.tokens ?? 0), BigInt(this.#receipt.reserved.micros ?? 0)];
    const inProportion = tokens > 0n ? (micros * BigInt(used["tokens"] ?? 0) + tokens - 1n) / tokens : 0n;
    return { tokens: 0, ...usageDocument({ micros: inProportion }), ...used };
  }

  /** Ends the reservation, since its work did not run. Nothing is used. */
  async release(): Promise<Receipt> {
    if (this.state === "RESERVED") return this.#end("release", {});
    return this.#end("settle", { used: { requests: 0, tokens: 0, micros: 0 } });
  }

  /** Sets the end of the hold, or of the time to report the usage, to so many ms from now. */
  async renew(ms?: number): Promise<Receipt> {
    return this.#change("renew", { hold_ttl_ms: ms });
  }

  /** Corrects an estimated settlement, once, to what was really used. */
  async correct(used: StatedAmounts, reason?: string, details?: Details): Promise<Receipt> {
    return this.#change("correct", { used: usageDocument(used), reason, details: detailsDocument(details) });
  }

  /** Leaves the reservation to another program, which ends it by its id. */
  detach(): Receipt {
    this.#isLeft = true;
    clearTimeout(this.#timer);
    return this.#receipt;
  }

  /**
   * Ends the reservation as its work has left it. If it was not started, it is released. If it was not settled, the held amounts
   * count as used, as an estimate. Never throws: if the gateway does not answer, the client goes on in the background.
   */
  async end(): Promise<void> {
    clearTimeout(this.#timer);
    if (this.#isLeft || this.isRepeated || this.#isFinal) return;
    this.#isLeft = true;
    const { background } = this.#client;
    // After an end without an outcome, the program has waited long enough.
    if (this.#ending) background.endLater(this.id, this.#ending);
    else if (!this.#estimate) await background.end(this.id, () => this.#leave());
  }

  /** Calls `end` when the scope of `await using` is left. */
  [Symbol.asyncDispose](): Promise<void> {
    return this.end();
  }

  /** Renews the reservation from now on. @internal */
  keep(): void {
    const { expires_at_ms, started_at_ms, reserved_at_ms } = this.#receipt;
    // The reservation may be older than this client, and the client's clock is only about right.
    const leftMs = Math.max(expires_at_ms - this.#client.clock.nowMs(), RENEW_AGAIN_MS);
    this.#ttlMs = Math.ceil(Math.min(expires_at_ms - (started_at_ms ?? reserved_at_ms), leftMs));
    if (this.#ttlMs > 0) this.#renewIn(this.#ttlMs / 3);
  }

  async #leave(): Promise<Receipt> {
    if (this.state !== "RESERVED") {
      // The ledger remembers an estimate for longer. Requests and slots need none.
      const estimated = Object.keys(this.#receipt.reserved).some((unit) => unit !== "requests" && unit !== "slots");
      return this.#change("settle", { used: {}, estimated: estimated || undefined });
    }
    return this.#mayBeStarted ? this.#client.cancel(this.id) : this.#change("release", {});
  }

  async #end(step: string, document: Change): Promise<Receipt> {
    // If the outcome stays unknown, only the same end may be repeated.
    const ending = (): Promise<Receipt> => (this.#estimate ? this.#replaceEstimate(document) : this.#change(step, document));
    this.#ending = ending;
    try {
      return await ending();
    } catch (error) {
      if (!isUndecided(error) && this.#ending === ending) this.#ending = undefined;
      throw error;
    }
  }

  async #replaceEstimate(settlement: Change): Promise<Receipt> {
    // The estimate may not have reached the ledger yet.
    if (!hasEnded(this.state)) await this.#estimate?.();
    const used = settlement.estimated ? settlement.used : this.#complete(settlement.used ?? {});
    const receipt = await this.#change("correct", { ...settlement, used, estimated: undefined });
    this.#isLeft = true;
    return receipt;
  }

  async #change(step: string, document: Change): Promise<Receipt> {
    const { used = {} } = document;
    const isUnheld = (unit: "tokens" | "micros"): boolean => Boolean(used[unit]) && this.#receipt.reserved[unit] === undefined;
    if (isUnheld("tokens") || isUnheld("micros")) this.#client.warnOfUnheld();
    const receipt = await this.#send(step, document);
    this.#bookedTokens = Number(used["tokens"] ?? this.#bookedTokens);
    return receipt;
  }

  async #send(step: string, document: object): Promise<Receipt> {
    const receipt = await this.#client.change(this.id, step, document);
    // The answer to a renewal may come after a later one.
    if (!(receipt.revision < this.#receipt.revision)) this.#receipt = { ...this.#receipt, ...receipt };
    if (this.#hasEnded) clearTimeout(this.#timer);
    return receipt.journaled ? this.#receipt : receipt;
  }

  #renewIn(ms: number): void {
    clearTimeout(this.#timer);
    if (this.#isLeft || this.#hasEnded) return;
    // A reservation that the program has forgotten is not renewed for ever.
    const weak = new WeakRef(this);
    this.#timer = unref(
      setTimeout(() => {
        const self = weak.deref();
        if (self) void self.#renew();
      }, Math.min(Math.max(ms, RENEW_MIN_MS), TIMER_MAX_MS)),
    );
  }

  async #renew(): Promise<void> {
    try {
      await this.renew(this.#ttlMs);
      this.#renewIn(this.#ttlMs / 3);
    } catch (error) {
      // If the ledger refuses, the program's next call says so.
      if (error instanceof Unavailable || error instanceof Unknown) this.#renewIn(RENEW_AGAIN_MS);
    }
  }
}

/** What a start says. */
export function startOf({ operation, usageDeadlineMs }: StartOptions): Record<string, unknown> {
  return { operation, usage_deadline_ms: usageDeadlineMs };
}
