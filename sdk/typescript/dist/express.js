import { TIMER_MAX_MS, unref } from "./background.js";
import { Invalid, Rejected, Unavailable, Unknown } from "./errors.js";
import { checkedWaitMs } from "./wait.js";
/** Headers of the gateway that the caller gets. */
const PASSED_ON = /^(retry-after|ratelimit|ratelimit-policy|x-should-retry|x-(quota|ratelimit|holdfast)-.*)$/;
/** Express does not tell whether a handler still runs, and a handler may never end a closed response. */
const HANDLER_WAIT_MS = 60_000;
const reservations = new WeakMap();
/** The reservation of a request, for handlers that settle it by themselves. Undefined if the request passed uncounted. */
export function reservationOf(req) {
    return reservations.get(req);
}
/**
 * Middleware for Express: reserves before the next handler, and settles after the response. The response gets the quota
 * headers. If a limit refuses, the caller gets 429 with the headers of the gateway.
 */
export function budget(client, options) {
    const waitMs = checkedWaitMs(options.waitMs);
    const handlerWaitMs = checkedWaitMs(options.handlerWaitMs ?? HANDLER_WAIT_MS, "handlerWaitMs");
    // Other programs may rely on a hang-up to free the slot.
    const followsHandler = options.free !== undefined || options.handlerWaitMs !== undefined;
    return async (req, res, next) => {
        const abort = waitMs > 0 ? new AbortController() : undefined;
        let reservation;
        let isClosed = false;
        const finish = async (held) => {
            // Read at once: a handler may still respond after its caller has left.
            const status = res.headersSent ? res.statusCode : undefined;
            const settle = async () => {
                await reportUsage(client, held, options, req, res, status, (used) => held.settle(used));
                await held.end();
            };
            if (!followsHandler || res.writableEnded || held.isEnding)
                return settle();
            const ended = waitForEnd(res);
            // A broken stream is not waited for: `pipe` never ends it.
            if (status === undefined && (await endsWithin(handlerWaitMs, ended)))
                return settle();
            await reportUsage(client, held, options, req, res, status, (used) => held.settleProvisionally(used));
            await held.settleProvisionally();
            void ended.then(() => client.background.run(settle()));
        };
        res.once("close", () => {
            isClosed = true;
            abort?.abort();
            if (reservation)
                client.background.run(finish(reservation));
        });
        try {
            const [tenant, route, user, labels, amounts] = await Promise.all([
                options.tenant(req),
                options.route(req),
                options.user?.(req),
                options.labels?.(req),
                options.amounts?.(req),
            ]);
            reservation = await client.reserve(tenant, route, amounts ?? {}, { user, labels, quota: true, waitMs, signal: abort?.signal });
        }
        catch (error) {
            if (abort?.signal.aborted && error === abort.signal.reason)
                return;
            const isOutOfReach = error instanceof Unavailable || error instanceof Unknown;
            // Names and amounts come from the caller. The gateway answers an invalid one with 400, unless the client finds it first.
            const isWrong = error instanceof Invalid && (error.httpStatus ?? (error.reason === "INVALID" && 400)) === 400;
            const isRefused = error instanceof Rejected || isWrong;
            // A caller reaches this ceiling by sending ever new labels, and must not go uncounted for it.
            if (isOutOfReach && options.open && !error.hasWaited && error.problem["ceiling"] !== "label_values")
                next();
            else if (isOutOfReach || isRefused)
                refuse(res, error);
            else
                next(error);
            return;
        }
        if (isClosed) {
            // The caller has gone, so the handler does not run.
            const { id } = reservation.detach();
            client.background.endLater(id, () => client.cancel(id));
            return;
        }
        reservations.set(req, reservation);
        const headers = { "x-quota-tier": reservation.tier, ...reservation.receipt.headers };
        if (!res.headersSent)
            for (const [name, value] of Object.entries(headers))
                res.setHeader(name, value);
        next();
    };
}
function endsWithin(ms, ended) {
    return new Promise((resume) => {
        const timer = unref(setTimeout(() => resume(false), Math.min(ms, TIMER_MAX_MS)));
        void ended.then(() => {
            clearTimeout(timer);
            resume(true);
        });
    });
}
/** A closed response emits no event when the handler ends it. */
function waitForEnd(res) {
    return new Promise((resume) => {
        const end = res.end.bind(res);
        res.end = (...values) => {
            resume();
            return end(...values);
        };
    });
}
/** Books the stated usage, or else one request for a free status. `status` is undefined if none was sent. */
async function reportUsage(client, reservation, options, req, res, status, book) {
    const stated = () => options.used?.(req, res);
    const waived = () => (status !== undefined && options.free?.(status) ? { requests: 1 } : undefined);
    // If the handler has failed, `used` may fail too. The response is free all the same.
    for (const findUsage of [stated, waived]) {
        try {
            const used = reservation.isEnding ? undefined : await findUsage();
            if (used && !(isBlank(used) && waived()))
                await book(used);
        }
        catch (error) {
            client.warn(`the usage of the reservation ${reservation.id} could not be reported`, error);
        }
    }
}
/** Such as `{ units: res.locals.units }` after a handler that has set nothing. */
function isBlank(used) {
    return typeof used === "object" && Object.values(used).every((amount) => amount === undefined);
}
function refuse(res, error) {
    if (error instanceof Rejected || error instanceof Invalid) {
        const headers = [...error.headers].filter(([name]) => PASSED_ON.test(name));
        if (error.httpStatus !== undefined)
            return answer(res, error.httpStatus, headers, error.problem);
        return answer(res, 400, [], { status: 400, title: "Bad Request", code: "invalid_request", detail: error.message });
    }
    // The error names addresses of the platform.
    const detail = "the rate limiter cannot be reached, so the request was not served; try again later";
    const problem = { status: 503, title: "Service Unavailable", code: "limiter_unavailable", detail };
    return answer(res, 503, [["retry-after", String(Math.ceil((error.retryAfterMs ?? 1_000) / 1_000))]], problem);
}
function answer(res, status, headers, problem) {
    if (res.headersSent)
        return;
    res.statusCode = status;
    for (const [name, value] of headers)
        res.setHeader(name, value);
    res.setHeader("content-type", "application/problem+json");
    res.end(JSON.stringify(problem, (_name, value) => (typeof value === "bigint" ? value.toString() : value)));
}
