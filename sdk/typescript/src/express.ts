import type { StatedAmounts } from "./amounts.js";
import { TIMER_MAX_MS, unref } from "./background.js";
import type { Client } from "./client.js";
import { Invalid, isForCaller, isUndecided, mayFailOpen, Rejected, type HoldfastError } from "./errors.js";
import { Handlers } from "./middleware/handlers.js";
import { hasLeft, onClose, waitForEnd, waitForPipe, waitForQuiet, type ServerResponse } from "./middleware/hang-ups.js";
import type { Labels } from "./labels.js";
import type { Reservation } from "./reservation.js";
import type { Name } from "./tenants.js";
import { checkedWaitMs } from "./wait.js";

export type { ServerResponse };

type Maybe<T> = T | Promise<T>;

export interface BudgetOptions<Req, Res> {
  /** Who pays. Null if the client's key belongs to a tenant. */
  tenant: (req: Req) => Maybe<Name | null>;
  /** The plan's route, for example `chat.generate`. */
  route: (req: Req) => Maybe<string>;
  user?: (req: Req) => Maybe<Name | undefined>;
  /** Labels that the plan declares. One without a value is left out. */
  labels?: (req: Req) => Maybe<Labels | undefined>;
  /** What to reserve. One request unless set. */
  amounts?: (req: Req) => Maybe<StatedAmounts>;
  /**
   * What was used. Called when the response has ended or has broken off. Without it, or if it returns undefined, the held amounts
   * count, as an estimate. Not called if the handler has settled the reservation.
   */
  used?: (req: Req, res: Res) => Maybe<StatedAmounts | undefined>;
  /**
   * Which responses cost only one request, unless a usage is stated. By default those with a status from 400. The status that was
   * sent decides, also if the response breaks off. If the caller has left before, only a status from 400 to 498 can be free.
   */
  free?: (status: number) => boolean;
  /**
   * How long a handler keeps its slot at most if its caller hangs up: 10 minutes unless set. Then an estimate is booked. If the
   * handler ends the response later, `used` is called again to correct it.
   */
  handlerWaitMs?: number | undefined;
  /** True: requests pass uncounted while the ledger cannot be reached. Otherwise they are refused with 503. */
  open?: boolean;
  /** How long a request may wait for a limit with `wait_max`. Once it waits, `open` does not apply to it. */
  waitMs?: number | undefined;
  /** Returns your own response to a refused request, or undefined for the usual one. It gets `Retry-After` and the quota headers. */
  refusal?: (error: HoldfastError, req: Req) => Maybe<Response | undefined>;
}

/** Headers of the gateway that the caller gets. */
const PASSED_ON = /^(retry-after|ratelimit|ratelimit-policy|x-should-retry|x-(quota|ratelimit|holdfast)-.*)$/;

/** A handler may wait for ever for a closed response, or never end it. */
const HANDLER_WAIT_MS = 10 * 60_000;

/** What a request has reserved, and the options by which it is settled. */
interface Admitted {
  reservation: Reservation;
  tenant: Name | null;
  route: string;
  options: object;
}

const admissions = new WeakMap<object, Admitted>();

const isError = (status: number): boolean => status >= 400;

/** The reservation of a request, for handlers that settle it by themselves. Undefined if the request passed uncounted. */
export function reservationOf(req: object): Reservation | undefined {
  return admissions.get(req)?.reservation;
}

/**
 * Middleware for Express: reserves before the next handler, and settles after the response. The response gets the quota
 * headers. If a limit refuses, the caller gets 429 with the headers of the gateway.
 */
export function budget<Req extends object, Res extends ServerResponse>(
  client: Client,
  options: BudgetOptions<Req, Res>,
): (req: Req, res: Res, next: (error?: unknown) => void) => Promise<void> {
  const waitMs = checkedWaitMs(options.waitMs);
  const handlerWaitMs = checkedWaitMs(options.handlerWaitMs ?? HANDLER_WAIT_MS, "handlerWaitMs");
  return async function middleware(req, res, next) {
    // The caller may have left during an earlier middleware. Its request then runs, as it would without this one, but does not wait.
    const hadLeft = hasLeft(req, res);
    const abort = waitMs > 0 && !hadLeft ? new AbortController() : undefined;
    const piped = waitForPipe(res);
    let finishOnce: (() => void) | undefined;
    let isClosed = false;
    const finish = async (admitted: Admitted, handlers: Handlers): Promise<void> => {
      const { reservation: held } = admitted;
      const latest = (): BudgetOptions<Req, Res> => admitted.options as BudgetOptions<Req, Res>;
      // Read at once: a handler may still respond after its caller has left.
      const status = res.headersSent ? res.statusCode : undefined;
      const settle = async (): Promise<void> => {
        await reportUsage(client, held, latest(), req, res, status ?? findLateRefusal(res), (used) => held.settle(used));
        await held.end();
      };
      if (res.writableEnded || held.isEnding) return settle();
      const ended = waitForEnd(res);
      // The handlers of a request whose caller had left begin only after this turn.
      const returned = Promise.resolve().then(() => handlers.waitForReturn());
      const quiet = returned.then((hasReturned) => waitForQuiet(res, hasReturned || status !== undefined ? Promise.resolve() : piped));
      if (await endsWithin(handlerWaitMs, ended, quiet)) return settle();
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
    let admitted: Admitted;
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
    } catch (error) {
      if (abort?.signal.aborted && error === abort.signal.reason) return;
      if (options.open && mayFailOpen(error)) {
        if (!client.isInOutage) client.warn("a request passes without a reservation", error);
        next();
      } else if (isForCaller(error)) {
        await refuse(req, res, error, options).catch(next);
      } else {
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
    if (!res.headersSent) for (const [name, value] of Object.entries(headers)) res.setHeader(name, value);
    if (hadLeft) finishOnce();
    next();
  };
}

/** The status by which a handler has refused a request after a hang-up. One from 499 on may be the effect of the hang-up. */
function findLateRefusal({ statusCode }: ServerResponse): number | undefined {
  return statusCode >= 400 && statusCode < 499 ? statusCode : undefined;
}

/** Whether the handler ends the response in time. False also if it leaves a body without an end. */
function endsWithin(ms: number, ended: Promise<void>, quiet: Promise<void>): Promise<boolean> {
  return new Promise((resume) => {
    const timer = unref(setTimeout(() => resume(false), Math.min(ms, TIMER_MAX_MS)));
    const stop = (hasEnded: boolean): void => {
      clearTimeout(timer);
      resume(hasEnded);
    };
    void ended.then(() => stop(true));
    void quiet.then(() => stop(false));
  });
}

/** Books the stated usage, or else one request for a free status. `status` is undefined if none was sent. */
async function reportUsage<Req, Res extends ServerResponse>(
  client: Client,
  reservation: Reservation,
  options: BudgetOptions<Req, Res>,
  req: Req,
  res: Res,
  status: number | undefined,
  book: (used: StatedAmounts) => Promise<unknown>,
): Promise<void> {
  const stated = () => options.used?.(req, res);
  const waived = () => (status !== undefined && (options.free ?? isError)(status) ? { requests: 1 } : undefined);
  // If the handler has failed, `used` may fail too. The response is free all the same.
  for (const findUsage of [stated, waived]) {
    try {
      const used = reservation.isEnding ? undefined : await findUsage();
      if (used && !(isBlank(used) && waived())) await book(used);
    } catch (error) {
      // Without an outcome, the client goes on in the background.
      if (!isUndecided(error)) client.warn(`the usage of the reservation ${reservation.id} could not be reported`, error);
    }
  }
}

/** Such as `{ units: res.locals.units }` after a handler that has set nothing. */
function isBlank(used: StatedAmounts): boolean {
  return typeof used === "object" && Object.values(used).every((amount) => amount === undefined);
}

async function refuse<Req, Res extends ServerResponse>(
  req: Req,
  res: Res,
  error: HoldfastError,
  options: BudgetOptions<Req, Res>,
): Promise<void> {
  const response = (await options.refusal?.(error, req)) ?? makeUsualRefusal(error);
  const body = await response.text();
  if (res.headersSent) return;
  res.statusCode = response.status;
  for (const [name, value] of [...listToldHeaders(error), ...response.headers]) res.setHeader(name, value);
  res.end(body);
}

function listToldHeaders(error: HoldfastError): [string, string][] {
  if (error instanceof Rejected || error instanceof Invalid) return [...error.headers].filter(([name]) => PASSED_ON.test(name));
  return [["retry-after", String(Math.ceil((error.retryAfterMs ?? 1_000) / 1_000))]];
}

function makeUsualRefusal(error: HoldfastError): Response {
  if (error instanceof Rejected || error instanceof Invalid) {
    const { customer_detail, ...problem } = error.problem;
    return makeProblem(error.httpStatus ?? 400, { ...problem, detail: customer_detail ?? error.message });
  }
  // The error names addresses of the platform.
  const detail = "the rate limiter cannot be reached, so the request was not served; try again later";
  return makeProblem(503, { status: 503, title: "Service Unavailable", code: "limiter_unavailable", detail });
}

function makeProblem(status: number, problem: object): Response {
  const body = JSON.stringify(problem, (_name, value: unknown) => (typeof value === "bigint" ? value.toString() : value));
  return new Response(body, { status, headers: { "content-type": "application/problem+json" } });
}
