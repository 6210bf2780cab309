import { sleep, untilEndOrAbort } from "./abort.js";
import { amountsDocument, usageDocument } from "./amounts.js";
import { Background, unref } from "./background.js";
import { Breaker, PROBE, PROBE_PAUSE_MS } from "./breaker.js";
import { Deadline, hasEnded, submit } from "./call.js";
import { Clock } from "./clock.js";
import { HoldfastError, Invalid, Unknown } from "./errors.js";
import { Gateways } from "./gateways.js";
import { attempt } from "./http.js";
import { sendAlone, sendJoined } from "./joining.js";
import { createChild, removeChild } from "./keys.js";
import { labelsDocument } from "./labels.js";
import { Reservation, startOf } from "./reservation.js";
import { decodeBalance, encodeName, encodeTenant } from "./tenants.js";
import { makeFetchTransport, makeNodeTransport } from "./transport.js";
import { isUlid } from "./ulid.js";
import { detailsDocument, queryOf } from "./usage.js";
import { checkedWaitMs, OUTAGE_PAUSE_MS, Wait } from "./wait.js";
const NEW_ID_TRIES = 3;
/** Reserves, starts and settles capacity at a gateway. */
export class Client {
    #http;
    #deadlineMs;
    #isProbing = false;
    #hasWarnedOfUnheld = false;
    /** @internal */
    clock = new Clock();
    /** @internal */
    background;
    /** @internal */
    warn;
    /** `url` is the gateway's address, or a list of several. The variable HOLDFAST_URL, or else `http://127.0.0.1:8080`, unless set. */
    constructor(url, options = {}) {
        const headers = new Headers(options.headers);
        headers.set("content-type", "application/json");
        const key = (options.key ?? variable("HOLDFAST_API_KEY"))?.trim();
        if (key && !/^[!-~]+$/.test(key))
            throw new Invalid("the key has characters that no key has; copy it again");
        if (key)
            headers.set("authorization", `Bearer ${key}`);
        const plainHeaders = Object.fromEntries(headers);
        const ofNode = options.fetch ? undefined : makeNodeTransport(plainHeaders);
        const send = ofNode ? sendJoined(ofNode) : sendAlone(makeFetchTransport(plainHeaders, options.fetch ?? globalThis.fetch));
        const given = url ?? (variable("HOLDFAST_URL") || "http://127.0.0.1:8080");
        const [first = "", ...others] = (Array.isArray(given) ? given : String(given).split(",")).map((one) => one.trim()).filter(Boolean);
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
    async reserve(tenant, route, amounts, optionsOrWork = {}, work) {
        if (typeof optionsOrWork === "function")
            return this.reserve(tenant, route, amounts, {}, optionsOrWork);
        const reservation = await this.#reserve(tenant, route, amounts, optionsOrWork);
        if (!work)
            return reservation;
        try {
            return await work(reservation);
        }
        finally {
            await reservation.end();
        }
    }
    /** The reservation with this id, for example to settle the work of another process. The client does not renew it. */
    async get(id) {
        const call = { kind: "read", id: checked(id), method: "GET", path: `/v1/reservations/${checked(id)}` };
        return new Reservation(this, await this.#submit(call));
    }
    /** Ends a reservation whose work did not run, whether it was started or not. */
    async cancel(id) {
        try {
            return await this.change(id, "release", {});
        }
        catch (error) {
            const isStarted = error instanceof Invalid && error.reason === "WRONG_STATE" && !hasEnded(error.state);
            if (!isStarted)
                throw error;
            return this.change(id, "settle", { used: { requests: 0, tokens: 0, micros: 0 } });
        }
    }
    /** Reports what was used already. It counts whatever the limits say, and once for each `id` (a ULID). */
    async report(tenant, route, used, options = {}) {
        const document = { ...subjectOf(tenant, route, options), used: usageDocument(used), details: detailsDocument(options.details) };
        return this.#report(document, options.id);
    }
    /** Warns once. @internal */
    warnOfUnheld() {
        if (!this.#hasWarnedOfUnheld)
            this.warn("usage is booked without a hold, so a limit refuses only after it is overspent", undefined);
        this.#hasWarnedOfUnheld = true;
    }
    /** A page of the usage record. A key of a tenant or a user reads only its own rows. */
    async usageRows(query = {}) {
        return this.#read(`/api/usage/rows?${queryOf(query)}`, "rows");
    }
    /** Sums of the usage record, by columns and labels. */
    async usageReport(by = [], query = {}) {
        return this.#read(`/api/usage/report?${queryOf({ by: by.join(","), ...query })}`, "lines");
    }
    /** The tenant's tier, and what it has used and has left. With `user`, the figures are of that user's budget, if there is one. */
    async balance(tenant, options = {}) {
        const user = encodeName("user", options.user);
        const path = `/api/quota/${encodeTenant(tenant)}${user === undefined ? "" : `?${new URLSearchParams({ user })}`}`;
        this.#http.breaker.check();
        return decodeBalance(await this.#read(path, "limits", { tenant: encodeName("tenant", tenant) }), user !== undefined);
    }
    /**
     * Moves the tenant to a tier of the plan, or with null to the default tier. With `anchor`, its billing periods begin on that day
     * and time. It needs an operator's key, and is safe to repeat.
     */
    async setTier(tenant, tier, options = {}) {
        const path = `/api/admin/tenants/${encodeTenant(tenant)}/tier`;
        if (typeof options !== "object" || options instanceof Date)
            throw new Invalid("pass the anchor as { anchor }", { reason: "INVALID" });
        // An invalid date has no JSON. The gateway refuses its text, and all else that is no date.
        const anchor = options.anchor ?? undefined;
        const body = JSON.stringify({ tier, anchor: anchor === undefined ? undefined : (anchor instanceof Date && anchor.toJSON()) || String(anchor) });
        return this.#submit({ kind: "change", id: "", method: "PUT", path, body, answerHas: "changed" });
    }
    /** Sets the amount of a limit for the tenant or one of its users. Null removes that amount. Otherwise as `setTier`. */
    async setLimit(tenant, limit, amount, options = {}) {
        const user = encodeName("user", options.user);
        const subject = { limit, tenant: decodeURIComponent(encodeTenant(tenant)), ...(user !== undefined && { user }) };
        const [path, change] = ["/api/admin/amounts", { kind: "change", id: "", answerHas: "changed" }];
        if (amount === null)
            return this.#submit({ ...change, method: "DELETE", path: `${path}?${new URLSearchParams(subject)}` });
        return this.#submit({ ...change, method: "PUT", path, body: JSON.stringify({ subject, amount }) });
    }
    /** Makes a child of this client's key. The same name again gets a new secret, and keeps its usage. */
    async createKey(name, options = {}) {
        return this.#submit(createChild(this.clock, name, options));
    }
    /** Removes a child of this client's key. If it is gone already, `changed` is false. */
    async removeKey(id) {
        return this.#submit(removeChild(id));
    }
    /**
     * Adds credits that never expire, if the limit accepts them. Otherwise, or with `lasting: false`, they end with the period.
     * Money is text, such as `"5 USD"`. It needs an operator's key.
     */
    async grant(tenant, limit, amount, options) {
        return this.#adjust(tenant, limit, { grant: amount, reason: "payment" }, options);
    }
    /** The opposite of `grant`. It takes at most the unused lasting credits, and makes no debt. */
    async take(tenant, limit, amount, options) {
        return this.#adjust(tenant, limit, { take: amount, reason: "chargeback" }, options);
    }
    async #adjust(tenant, limit, what, { key, lasting, reason } = {}) {
        if (typeof key !== "string" || !key)
            throw new Invalid("key must be a text, such as the id of the payment", { reason: "INVALID" });
        const subject = { limit, tenant: encodeName("tenant", tenant) };
        const body = JSON.stringify({ subject, ...what, ...(reason !== undefined && { reason }), lasting: lasting ?? "auto", key });
        return this.#submit({ kind: "change", id: "", method: "POST", path: "/api/admin/adjustments", body, answerHas: "after" });
    }
    /** Waits for reservations that the client still ends in the background. Call this before the program ends. */
    async close() {
        this.#isProbing = false;
        await this.background.close();
    }
    /** @internal */
    async change(id, step, document) {
        return this.#post(checked(id), `/v1/reservations/${checked(id)}/${step}`, document);
    }
    /** Whether the circuit breaker has logged an outage that still lasts. @internal */
    get isInOutage() {
        return this.#http.breaker.isOpen;
    }
    async #report(document, chosenId) {
        for (let tries = 1;; tries++) {
            const id = checked(chosenId ?? this.clock.newId());
            try {
                return await this.#post(id, "/v1/usage", { id, ...document });
            }
            catch (error) {
                const hasWrongTime = this.clock.learnFromRefusal(error) && error instanceof Invalid;
                if (!hasWrongTime || chosenId !== undefined || tries === NEW_ID_TRIES)
                    throw error;
            }
        }
    }
    /** Asks until a gateway no longer hangs. */
    async #probe() {
        const { breaker } = this.#http;
        this.#isProbing = true;
        while (this.#isProbing && !breaker.allowsAttempts) {
            await attempt(this.#http, PROBE, breaker.patienceMs);
            await new Promise((resume) => unref(setTimeout(resume, PROBE_PAUSE_MS)));
        }
        this.#isProbing = false;
    }
    async #reserve(tenant, route, amounts, options) {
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
        if (!signal?.aborted)
            return decision;
        this.background.run(this.#abandon(decision, options));
        throw signal.reason;
    }
    /** An ask that is under way at an abort may still be admitted. One that fails has cleaned up by itself. */
    async #abandon(decision, options) {
        const reservation = await decision.catch(() => undefined);
        if (!reservation || reservation.isRepeated)
            return;
        const { id } = reservation.detach();
        if (options.id === undefined)
            this.background.endLater(id, () => this.cancel(id));
    }
    async #askUntilDecided(subject, body, options, wait) {
        const { breaker } = this.#http;
        const began = performance.now();
        for (;;) {
            try {
                if (wait.place === undefined)
                    breaker.check(options.id);
                return await this.#ask(subject, body, options, wait);
            }
            catch (error) {
                if (!(error instanceof HoldfastError))
                    throw error;
                if (!breaker.allowsAttempts && !this.#isProbing)
                    void this.#probe();
                error.hasWaited = wait.place !== undefined;
                error.isOwnOverload = error.httpStatus === undefined && !breaker.isOpen && breaker.lastSuccessAt > began;
                if (!wait.continuesAfter(error))
                    throw error;
                await sleep(error.retryAfterMs ?? OUTAGE_PAUSE_MS, wait.signal);
                wait.signal?.throwIfAborted();
            }
        }
    }
    async #ask(subject, body, options, wait) {
        const { start = true, quota, key, isUrgent } = options;
        const { breaker } = this.#http;
        const deadline = new Deadline(this.#deadlineMs);
        if (isUrgent)
            deadline.attemptMs = Math.min(deadline.attemptMs, breaker.patienceMs);
        if (isUrgent || !breaker.allowsRetries)
            deadline.allowsRetries = () => breaker.allowsRetries;
        // With a key, the receipt of an earlier request is an answer too.
        const ofKey = key === undefined ? undefined : { idempotency_key: key, tenant: subject.tenant };
        for (let tries = 1;; tries++) {
            const id = checked(options.id ?? this.clock.newId());
            const path = `/v1/reservations/${id}${quota ? "?quota=true" : ""}`;
            try {
                const sentMs = Date.now();
                let receipt = await this.#submit({ kind: "reserve", id, method: "PUT", path, body, subject: ofKey }, deadline, wait);
                if (receipt.id === id && options.id === undefined)
                    this.clock.learnFromDecision(receipt.reserved_at_ms, sentMs);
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
                if (!isRepeated)
                    reservation.keep();
                return reservation;
            }
            catch (error) {
                const hasWrongTime = this.clock.learnFromRefusal(error);
                if (options.id !== undefined)
                    throw error;
                if (error instanceof Unknown) {
                    const { id: lost = id } = error;
                    this.background.endLater(lost, () => (lost === id ? this.cancel(id) : this.#endOperation(lost, id)));
                }
                // Nothing is held under such an id, so the client makes another one.
                const mayHelp = error instanceof Invalid && error.id === id && (hasWrongTime || error.reason === "WRONG_STATE");
                if (!mayHelp || tries === NEW_ID_TRIES)
                    throw error;
            }
        }
    }
    /** Ends a reservation if it was started with this operation. Otherwise it belongs to another request. */
    async #endOperation(id, operation) {
        const receipt = await this.#submit({ kind: "read", id, method: "GET", path: `/v1/reservations/${id}` });
        if (receipt.operation !== operation || hasEnded(receipt.state))
            return;
        await this.change(id, "settle", { used: { requests: 0, tokens: 0, micros: 0 } });
    }
    async #post(id, path, document) {
        return this.#submit({ kind: "change", id, method: "POST", path, body: JSON.stringify(document) });
    }
    async #read(path, answerHas, subject) {
        return this.#submit({ kind: "read", id: "", method: "GET", path, answerHas, subject });
    }
    async #submit(call, deadline = new Deadline(this.#deadlineMs), wait) {
        const answer = await submit(this.#http, call, deadline, wait);
        return answer.document;
    }
}
function subjectOf(tenant, route, { user, model, region, labels, optionalLabels }) {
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
function checked(id) {
    if (isUlid(id))
        return id.toUpperCase();
    throw new Invalid(`the id ${JSON.stringify(id)} is not a ULID`, { reason: "INVALID" });
}
/** An environment variable, where the runtime has them. */
function variable(name) {
    return globalThis.process?.env?.[name];
}
/** The address without the path `/v1`, which clients of OpenAI's API need. */
function baseOf(url) {
    const isUsual = /^https?:\/\/[^/@?#\s]*[^/@?#\s:](\/[^@?#\s]*)?$/i.test(url);
    if (isUsual && URL.canParse(url))
        return new URL(url).href.replace(/\/*(\/v1)?\/*$/, "");
    // The address may contain a password, so the message does not have it.
    throw new Invalid("the gateway's address must be like http://127.0.0.1:8080; its key is set apart");
}
