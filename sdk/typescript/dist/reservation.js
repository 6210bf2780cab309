/// <reference lib="esnext.disposable" preserve="true" />
import { usageDocument } from "./amounts.js";
import { TIMER_MAX_MS, unref } from "./background.js";
import { hasEnded } from "./call.js";
import { isUndecided, Unavailable, Unknown } from "./errors.js";
import { detailsDocument } from "./usage.js";
/** After a failed renewal. */
const RENEW_AGAIN_MS = 1_000;
/** However short the hold is. */
const RENEW_MIN_MS = 20;
/** A reservation. Each call may be repeated after an error: the same content gets the same receipt. */
export class Reservation {
    /** Whether an earlier request with the same idempotency key made the reservation. Then the client does not end it by itself. */
    isRepeated;
    #client;
    /** The tokens that were booked last. If they are not held, no receipt shows them. */
    #bookedTokens = 0;
    #receipt;
    /** The last end that the program has asked for, unless the ledger refused it. */
    #ending;
    /** The settlement of `settleProvisionally`. */
    #estimate;
    /** Whether a start has no answer. */
    #mayBeStarted = false;
    #isLeft = false;
    /** How long each renewal lasts. The client renews after a third of it, so two renewals may fail. */
    #ttlMs = 0;
    #timer;
    /** @internal */
    constructor(client, receipt, isRepeated = false) {
        this.#client = client;
        this.#receipt = receipt;
        this.isRepeated = isRepeated;
    }
    get id() {
        return this.#receipt.id;
    }
    /** The latest receipt. */
    get receipt() {
        return this.#receipt;
    }
    get state() {
        return this.#receipt.state;
    }
    /** The labels that count for it: the caller's, and those of its key and its tenant. */
    get labels() {
        return { ...this.#receipt.labels };
    }
    /** In a degraded tier, serve the request more cheaply. */
    get tier() {
        return this.#receipt.tier;
    }
    /** How much of the plan's own unit was granted. */
    get reservedUnits() {
        return this.#receipt.reserved.tokens ?? 0;
    }
    /** How much of the plan's own unit was booked. Null until the reservation is settled. */
    get usedUnits() {
        const { actual } = this.#receipt;
        return actual ? (actual.tokens ?? this.#bookedTokens) : null;
    }
    /** Whether the program has ended the reservation, or tries to. @internal */
    get isEnding() {
        return this.#ending !== undefined || this.#isFinal;
    }
    get #isFinal() {
        return this.#hasEnded && this.#estimate === undefined;
    }
    get #hasEnded() {
        return hasEnded(this.state) || this.#receipt.journaled === true;
    }
    /** Starts a reservation that was made with `start: false`. Call this before the work begins. */
    async start(options = {}) {
        try {
            await this.#change("start", startOf(options));
        }
        catch (error) {
            this.#mayBeStarted ||= error instanceof Unknown;
            throw error;
        }
        if (this.#timer !== undefined)
            this.keep();
        return this.#receipt;
    }
    /**
     * Ends the reservation with what was used. Unused amounts are given back, and an overrun is booked in full. If `estimated`, units
     * that are not named count as held, and `correct` can correct them once. `details` are for the usage record.
     */
    async settle(used, { estimated, details } = {}) {
        return this.#end("settle", { used: usageDocument(used), estimated, details: detailsDocument(details) });
    }
    /** Books the usage so far, or else the hold, for work that may go on. A later `settle` or `release` corrects it. @internal */
    async settleProvisionally(used) {
        if (this.#isLeft || this.isEnding || this.#estimate)
            return;
        const document = { used: used ? this.#complete(usageDocument(used)) : {}, estimated: true };
        this.#estimate = () => this.#change("settle", document);
        clearTimeout(this.#timer);
        await this.#client.background.end(this.id, this.#estimate);
    }
    /** In an estimate or its correction, a unit that is not named would count as held. So this names what a settlement would book for it. */
    #complete(used) {
        const [tokens, micros] = [BigInt(this.#receipt.reserved.tokens ?? 0), BigInt(this.#receipt.reserved.micros ?? 0)];
        const inProportion = tokens > 0n ? (micros * BigInt(used["tokens"] ?? 0) + tokens - 1n) / tokens : 0n;
        return { tokens: 0, ...usageDocument({ micros: inProportion }), ...used };
    }
    /** Ends the reservation, since its work did not run. Nothing is used. */
    async release() {
        if (this.state === "RESERVED")
            return this.#end("release", {});
        return this.#end("settle", { used: { requests: 0, tokens: 0, micros: 0 } });
    }
    /** Sets the end of the hold, or of the time to report the usage, to so many ms from now. */
    async renew(ms) {
        return this.#change("renew", { hold_ttl_ms: ms });
    }
    /** Corrects an estimated settlement, once, to what was really used. */
    async correct(used, reason, details) {
        return this.#change("correct", { used: usageDocument(used), reason, details: detailsDocument(details) });
    }
    /** Leaves the reservation to another program, which ends it by its id. */
    detach() {
        this.#isLeft = true;
        clearTimeout(this.#timer);
        return this.#receipt;
    }
    /**
     * Ends the reservation as its work has left it. If it was not started, it is released. If it was not settled, the held amounts
     * count as used, as an estimate. Never throws: if the gateway does not answer, the client goes on in the background.
     */
    async end() {
        clearTimeout(this.#timer);
        if (this.#isLeft || this.isRepeated || this.#isFinal)
            return;
        this.#isLeft = true;
        const { background } = this.#client;
        // After an end without an outcome, the program has waited long enough.
        if (this.#ending)
            background.endLater(this.id, this.#ending);
        else if (!this.#estimate)
            await background.end(this.id, () => this.#leave());
    }
    /** Calls `end` when the scope of `await using` is left. */
    [Symbol.asyncDispose]() {
        return this.end();
    }
    /** Renews the reservation from now on. @internal */
    keep() {
        const { expires_at_ms, started_at_ms, reserved_at_ms } = this.#receipt;
        // The reservation may be older than this client, and the client's clock is only about right.
        const leftMs = Math.max(expires_at_ms - this.#client.clock.nowMs(), RENEW_AGAIN_MS);
        this.#ttlMs = Math.ceil(Math.min(expires_at_ms - (started_at_ms ?? reserved_at_ms), leftMs));
        if (this.#ttlMs > 0)
            this.#renewIn(this.#ttlMs / 3);
    }
    async #leave() {
        if (this.state !== "RESERVED") {
            // The ledger remembers an estimate for longer. Requests and slots need none.
            const estimated = Object.keys(this.#receipt.reserved).some((unit) => unit !== "requests" && unit !== "slots");
            return this.#change("settle", { used: {}, estimated: estimated || undefined });
        }
        return this.#mayBeStarted ? this.#client.cancel(this.id) : this.#change("release", {});
    }
    async #end(step, document) {
        // If the outcome stays unknown, only the same end may be repeated.
        const ending = () => (this.#estimate ? this.#replaceEstimate(document) : this.#change(step, document));
        this.#ending = ending;
        try {
            return await ending();
        }
        catch (error) {
            if (!isUndecided(error) && this.#ending === ending)
                this.#ending = undefined;
            throw error;
        }
    }
    async #replaceEstimate(settlement) {
        // The estimate may not have reached the ledger yet.
        if (!hasEnded(this.state))
            await this.#estimate?.();
        const used = settlement.estimated ? settlement.used : this.#complete(settlement.used ?? {});
        const receipt = await this.#change("correct", { ...settlement, used, estimated: undefined });
        this.#isLeft = true;
        return receipt;
    }
    async #change(step, document) {
        const { used = {} } = document;
        const isUnheld = (unit) => Boolean(used[unit]) && this.#receipt.reserved[unit] === undefined;
        if (isUnheld("tokens") || isUnheld("micros"))
            this.#client.warnOfUnheld();
        const receipt = await this.#send(step, document);
        this.#bookedTokens = Number(used["tokens"] ?? this.#bookedTokens);
        return receipt;
    }
    async #send(step, document) {
        const receipt = await this.#client.change(this.id, step, document);
        // The answer to a renewal may come after a later one.
        if (!(receipt.revision < this.#receipt.revision))
            this.#receipt = { ...this.#receipt, ...receipt };
        if (this.#hasEnded)
            clearTimeout(this.#timer);
        return receipt.journaled ? this.#receipt : receipt;
    }
    #renewIn(ms) {
        clearTimeout(this.#timer);
        if (this.#isLeft || this.#hasEnded)
            return;
        // A reservation that the program has forgotten is not renewed for ever.
        const weak = new WeakRef(this);
        this.#timer = unref(setTimeout(() => {
            const self = weak.deref();
            if (self)
                void self.#renew();
        }, Math.min(Math.max(ms, RENEW_MIN_MS), TIMER_MAX_MS)));
    }
    async #renew() {
        try {
            await this.renew(this.#ttlMs);
            this.#renewIn(this.#ttlMs / 3);
        }
        catch (error) {
            // If the ledger refuses, the program's next call says so.
            if (error instanceof Unavailable || error instanceof Unknown)
                this.#renewIn(RENEW_AGAIN_MS);
        }
    }
}
/** What a start says. */
export function startOf({ operation, usageDeadlineMs }) {
    return { operation, usage_deadline_ms: usageDeadlineMs };
}
