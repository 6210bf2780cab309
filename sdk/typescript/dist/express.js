import { TIMER_MAX_MS, unref } from "./background.js";
import { Invalid, isForCaller, isUndecided, mayFailOpen, Rejected } from "./errors.js";
import { Handlers } from "./middleware/handlers.js";
import { hasLeft, onClose, waitForEnd, waitForPipe, waitForQuiet } from "./middleware/hang-ups.js";
import { checkedWaitMs } from "./wait.js";
/** Headers of the gateway that the caller gets. */
const PASSED_ON = /^(retry-after|ratelimit|ratelimit-policy|x-should-retry|x-(quota|ratelimit|holdfast)-.*)$/;
/** A handler may wait for ever for a closed response, or never end it. */
const HANDLER_WAIT_MS = 10 * 60_000;
const admissions = new WeakMap();
const isError = (status) => status >= 400;
/** The reservation of a request, for handlers that settle it by themselves. Undefined if the request passed uncounted. */
export function reservationOf(req) {
    return admissions.get(req)?.reservation;
}
/**
 * Middleware for Express: reserves before the next handler, and settles after the response. The response gets the quota
 * headers. If a limit refuses, the caller gets 429 with the headers of the gateway.
 */
export function budget(client, options) {
    const waitMs = checkedWaitMs(options.waitMs);
    const handlerWaitMs = checkedWaitMs(options.handlerWaitMs ?? HANDLER_WAIT_MS, "handlerWaitMs");
    return async function middleware(req, res, next) {
        // The caller may have left during an earlier middleware. Its request then runs, as it would without this one, but does not wait.
        const hadLeft = hasLeft(req, res);
        const abort = waitMs > 0 && !hadLeft ? new AbortController() : undefined;
        const piped = waitForPipe(res);
        let finishOnce;
        let isClosed = false;
        const finish = async (admitted, handlers) => {
            const { reservation: held } = admitted;
            const latest = () => admitted.options;
            // Read at once: a handler may still respond after its caller has left.
            const status = res.headersSent ? res.statusCode : undefined;
            const settle = async () => {
                await reportUsage(client, held, latest(), req, res, status ?? findLateRefusal(res), (used) => held.settle(used));
                await held.end();
            };
            if (res.writableEnded || held.isEnding)
                return settle();
            const ended = waitForEnd(res);
            // The handlers of a request whose caller had left begin only after this turn.
            const returned = Promise.resolve().then(() => handlers.waitForReturn());
            const quiet = returned.then((hasReturned) => waitForQuiet(res, hasReturned || status !== undefined ? Promise.resolve() : piped));
            if (await endsWithin(handlerWaitMs, ended, quiet))
                return settle();
            await reportUsage(client, held, latest(), req, res, status, (used) => held.settleProvisionally(used));
            await held.settleProvisionally();
            void ended.then(() => client.background.run(settle()));
        };
        if (!hadLeft) {
            onClose(req, res, () => {
                isClosed = true;
                abort?.abort();
                finishOnce?.();
            });
        }
        let admitted;
        try {
            const [tenant, route, user, labels, amounts] = await Promise.all([
                options.tenant(req),
                options.route(req),
                options.user?.(req),
                options.labels?.(req),
                options.amounts?.(req),
            ]);
            // A request may pass a router's middleware and then its route's. It has one reservation.
            const earlier = admissions.get(req);
            if (earlier?.tenant === tenant && earlier.route === route) {
                earlier.options = { ...earlier.options, ...options };
                return next();
            }
            const wait = abort && { waitMs, signal: abort.signal };
            const reservation = await client.reserve(tenant, route, amounts ?? {}, { user, labels, quota: true, isUrgent: true, ...wait });
            admitted = { reservation, tenant, route, options };
        }
        catch (error) {
            if (abort?.signal.aborted && error === abort.signal.reason)
                return;
            if (options.open && mayFailOpen(error)) {
                if (!client.isInOutage)
                    client.warn("a request passes without a reservation", error);
                next();
            }
            else if (isForCaller(error)) {
                await refuse(req, res, error, options).catch(next);
            }
            else {
                next(error);
            }
            return;
        }
        const { reservation } = admitted;
        if (isClosed) {
            // The caller has gone, so the handler does not run.
            const { id } = reservation.detach();
            client.background.endLater(id, () => client.cancel(id));
            return;
        }
        admissions.set(req, admitted);
        const handlers = Handlers.of(req, middleware);
        finishOnce = () => client.background.run(finish(admitted, handlers));
        const headers = { "x-quota-tier": reservation.tier, ...reservation.receipt.headers };
        if (!res.headersSent)
            for (const [name, value] of Object.entries(headers))
                res.setHeader(name, value);
        if (hadLeft)
            finishOnce();
        next();
    };
}
/** The status by which a handler has refused a request after a hang-up. One from 499 on may be the effect of the hang-up. */
function findLateRefusal({ statusCode }) {
    return statusCode >= 400 && statusCode < 499 ? statusCode : undefined;
}
/** Whether the handler ends the response in time. False also if it leaves a body without an end. */
function endsWithin(ms, ended, quiet) {
    return new Promise((resume) => {
        const timer = unref(setTimeout(() => resume(false), Math.min(ms, TIMER_MAX_MS)));
        const stop = (hasEnded) => {
            clearTimeout(timer);
            resume(hasEnded);
        };
        void ended.then(() => stop(true));
        void quiet.then(() => stop(false));
    });
}
/** Books the stated usage, or else one request for a free status. `status` is undefined if none was sent. */
async function reportUsage(client, reservation, options, req, res, status, book) {
    const stated = () => options.used?.(req, res);
    const waived = () => (status !== undefined && (options.free ?? isError)(status) ? { requests: 1 } : undefined);
    // If the handler has failed, `used` may fail too. The response is free all the same.
    for (const findUsage of [stated, waived]) {
        try {
            const used = reservation.isEnding ? undefined : await findUsage();
            if (used && !(isBlank(used) && waived()))
                await book(used);
        }
        catch (error) {
            // Without an outcome, the client goes on in the background.
            if (!isUndecided(error))
                client.warn(`the usage of the reservation ${reservation.id} could not be reported`, error);
        }
    }
}
/** Such as `{ units: res.locals.units }` after a handler that has set nothing. */
function isBlank(used) {
    return typeof used === "object" && Object.values(used).every((amount) => amount === undefined);
}
async function refuse(req, res, error, options) {
    const response = (await options.refusal?.(error, req)) ?? makeUsualRefusal(error);
    const body = await response.text();
    if (res.headersSent)
        return;
    res.statusCode = response.status;
    for (const [name, value] of [...listToldHeaders(error), ...response.headers])
        res.setHeader(name, value);
    res.end(body);
}
function listToldHeaders(error) {
    if (error instanceof Rejected || error instanceof Invalid)
        return [...error.headers].filter(([name]) => PASSED_ON.test(name));
    return [["retry-after", String(Math.ceil((error.retryAfterMs ?? 1_000) / 1_000))]];
}
function makeUsualRefusal(error) {
    if (error instanceof Rejected || error instanceof Invalid) {
        const { customer_detail, ...problem } = error.problem;
        return makeProblem(error.httpStatus ?? 400, { ...problem, detail: customer_detail ?? error.message });
    }
    // The error names addresses of the platform.
    const detail = "the rate limiter cannot be reached, so the request was not served; try again later";
    return makeProblem(503, { status: 503, title: "Service Unavailable", code: "limiter_unavailable", detail });
}
function makeProblem(status, problem) {
    const body = JSON.stringify(problem, (_name, value) => (typeof value === "bigint" ? value.toString() : value));
    return new Response(body, { status, headers: { "content-type": "application/problem+json" } });
}
