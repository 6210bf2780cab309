import { sleep } from "./abort.js";
import { Invalid, Rejected, Unavailable, Unknown, type Facts, type HoldfastError } from "./errors.js";
import { attempt, isRejection, reasonOf, retryAfterMs, type Http, type Reply, type Request } from "./http.js";
import type { Answer } from "./transport.js";
import { OUTAGE_PAUSE_MS, type Wait } from "./wait.js";

/** Pauses between attempts: they double, and half of each is random. */
const PAUSE_FIRST_MS = 20;
const PAUSE_MAX_MS = 500;

/** The part of a call's time that one attempt may take. The others are for a gateway that has died. */
const ATTEMPT_SHARE = 0.4;

/** States of a reservation that has ended, or that nobody can start any more. */
const ENDED = ["EXPIRING", "EXPIRED", "RELEASED", "SETTLED", "SETTLED_WITH_DEBT"];

/** Refusals that also hold for every earlier attempt of a call. */
const FINAL: Record<Request["kind"], readonly string[]> = {
  // The id has another content, has ended, or is too old to be admitted.
  reserve: ["CONFLICT", "WRONG_STATE", "ID_TOO_OLD"],
  change: ["CONFLICT", "WRONG_STATE", "ID_TOO_OLD", "NOT_FOUND", "INVALID"],
  read: [],
  probe: [],
};

export function hasEnded(state: unknown): boolean {
  return ENDED.includes(state as string);
}

/** How long a call may take. */
export class Deadline {
  attemptMs: number;
  allowsRetries: () => boolean = () => true;
  readonly #ms: number;
  #endsAt = 0;

  constructor(ms: number) {
    this.attemptMs = ms * ATTEMPT_SHARE;
    this.#ms = ms;
    this.restart();
  }

  /** Gives the next ask of a wait the whole time. */
  restart(): void {
    this.#endsAt = performance.now() + this.#ms;
  }

  get leftMs(): number {
    return this.#endsAt - performance.now();
  }
}

/**
 * Sends a call until the gateway decides it. An attempt without an answer may still take effect, so the answer to a later one
 * is not always the outcome of the call. Once `wait` has a place, the attempts go on for the time of that place.
 */
export async function submit(http: Http, call: Request, deadline: Deadline, wait?: Wait): Promise<Answer> {
  let unanswered = false;
  for (let failures = 0; ; failures++) {
    // The ledger does not compare the fields of a wait, so they may differ between the attempts of one id.
    const request = wait && call.kind === "reserve" && call.body ? { ...call, body: wait.addTo(call.body) } : call;
    const reply = await attempt(http, request, Math.max(Math.min(deadline.attemptMs, deadline.leftMs), 1));
    if (reply.kind === "done") return reply.answer;
    const facts = factsOf(call.id, reply);
    if (reply.kind === "refused") {
      const refusal = isRejection(reply.answer) ? new Rejected(reply.why, facts) : new Invalid(reply.why, facts);
      wait?.note(refusal);
      if (!unanswered || FINAL[call.kind].includes(refusal.reason ?? "")) throw refusal;
      if (call.kind !== "reserve") {
        throw new Unknown(`an earlier attempt has no answer, and the last one was refused: ${reply.why}`, facts);
      }
      if (await isClosed(http, refusal, deadline, wait)) throw refusal;
    }
    if (reply.kind === "lost" && call.kind !== "read") unanswered = true;
    // A value of a label may take a day to end.
    if (!unanswered && facts.problem?.["ceiling"] === "label_values") throw new Unavailable(reply.why, facts);
    const failure = unanswered ? new Unknown(reply.why, facts) : new Unavailable(reply.why, facts);
    if (wait?.place !== undefined && reply.kind !== "refused") {
      const { leftMs, signal } = wait;
      if (leftMs <= 0) throw failure;
      await sleep(Math.min(OUTAGE_PAUSE_MS, leftMs), signal);
      if (signal?.aborted) throw failure;
      deadline.restart();
      continue;
    }
    // A refusal says when there is capacity again. That does not matter to a reserve that was admitted.
    const waitMs = reply.kind === "refused" ? 0 : (facts.retryAfterMs ?? 0);
    const pauseMs = Math.max(pause(failures), waitMs);
    // An attempt that is cut off by the deadline would make a certain outcome unknown.
    const neededMs = unanswered ? 0 : deadline.attemptMs;
    if (pauseMs + neededMs >= deadline.leftMs || (reply.kind !== "refused" && !deadline.allowsRetries())) throw failure;
    await sleep(pauseMs, wait?.signal);
    if (wait?.signal?.aborted) throw failure;
  }
}

/**
 * Releases the id of a refused reserve, so that earlier attempts cannot hold anything. Returns false if one of them was
 * admitted and started meanwhile: the same reserve then gets its receipt.
 */
async function isClosed(http: Http, refusal: HoldfastError, deadline: Deadline, wait?: Wait): Promise<boolean> {
  const id = refusal.id ?? "";
  try {
    await submit(http, { kind: "change", id, method: "POST", path: `/v1/reservations/${id}/release`, body: "{}" }, deadline, wait);
    return true;
  } catch (error) {
    if (error instanceof Invalid && error.reason === "ID_TOO_OLD") return true;
    if (error instanceof Invalid && error.reason === "WRONG_STATE") return hasEnded(error.state);
    const why = error instanceof Error ? error.message : String(error);
    throw new Unknown(`the reserve was refused, but an earlier attempt may hold its amounts: ${why}`, { id });
  }
}

function factsOf(id: string, { kind, answer }: Exclude<Reply, { kind: "done" }>): Facts {
  if (!answer) return { id, reason: kind === "none" ? "UNREACHABLE" : undefined };
  return {
    id,
    reason: reasonOf(answer),
    httpStatus: answer.status,
    retryAfterMs: retryAfterMs(answer),
    problem: answer.document,
    headers: new Headers(answer.headers),
  };
}

function pause(failures: number): number {
  const most = Math.min(PAUSE_FIRST_MS * 2 ** failures, PAUSE_MAX_MS);
  return (most / 2) * (1 + Math.random());
}
