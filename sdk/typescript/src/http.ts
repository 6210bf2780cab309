import type { Breaker } from "./breaker.js";
import type { Gateways } from "./gateways.js";
import type { Sender } from "./joining.js";
import type { Answer } from "./transport.js";

/** Where and how requests are sent. */
export interface Http {
  gateways: Gateways;
  breaker: Breaker;
  send: Sender;
}

export interface Request {
  /** A `reserve` that is refused gives up its id first if an earlier attempt has no answer. A `read` or `probe` has no effect. */
  kind: "reserve" | "change" | "read" | "probe";
  /** The id of the reservation or the report. */
  id: string;
  method: "GET" | "PUT" | "POST" | "DELETE";
  path: string;
  /** The same text for every attempt, so that the ledger recognizes a repeated one. */
  body?: string;
  /** A member by which the gateway's answer differs from the page of a proxy: a list, object or boolean of this name, or else the text `id`. */
  answerHas?: string;
  /** Members by which an answer belongs to this request, if it does not have its `id`. */
  subject?: Record<string, string | undefined> | undefined;
}

/** What one attempt came to. */
export type Reply =
  | { kind: "done"; answer: Answer }
  /** The gateway refused. This attempt has no effect. */
  | { kind: "refused"; answer: Answer; why: string }
  /** This attempt has no effect, and another one may succeed. */
  | { kind: "none"; answer?: Answer; why: string }
  /** This attempt may have an effect, now or later. */
  | { kind: "lost"; answer?: Answer; why: string };

/** Sends a request once. */
export async function attempt(http: Http, request: Request, timeoutMs: number): Promise<Reply> {
  const url = http.gateways.choose(request.id);
  const sentAt = performance.now();
  const reply = await send(http, url, request, timeoutMs);
  http.breaker.note(request, url, reply, sentAt);
  return http.gateways.note(request.id, url, reply);
}

/** False for the page of a proxy, and for the answer to another request. */
function isAnswerTo({ id, answerHas, subject }: Request, document: Answer["document"]): boolean {
  const member = document[answerHas ?? "id"];
  if (answerHas ? (typeof member !== "object" || member === null) && typeof member !== "boolean" : typeof member !== "string") return false;
  if (id !== "" && member === id) return true;
  if (id !== "" && !subject) return false;
  return Object.entries(subject ?? {}).every(([name, value]) => value === undefined || !(name in document) || document[name] === value);
}

async function send(http: Http, url: string, request: Request, timeoutMs: number): Promise<Reply> {
  const answer = await http.send({ method: request.method, base: url, path: request.path, body: request.body, timeoutMs });
  if ("why" in answer) return { kind: answer.wasSent ? "lost" : "none", why: answer.why };
  const { status } = answer;
  if (status >= 200 && status < 300) {
    if (isAnswerTo(request, answer.document)) return { kind: "done", answer };
    return { kind: "lost", answer, why: `the answer of ${url} is not a receipt for this request` };
  }
  // The gateway has stored the settlement, and sends it when the ledger is back.
  if (answer.document["journaled"] === true) {
    return { kind: "done", answer: { ...answer, document: { id: request.id, journaled: true } } };
  }
  const detail = answer.document["detail"];
  const why = typeof detail === "string" ? detail : `${url} answered with HTTP ${status}`;
  return { kind: kindOf(answer), answer, why };
}

/** How long to wait before the next attempt, as the gateway or a proxy says. */
export function retryAfterMs({ document, headers }: Answer): number | undefined {
  const ms = document["retry_after_ms"];
  if (typeof ms === "number") return ms;
  const header = headers["retry-after"];
  if (header === undefined) return undefined;
  const waitMs = /^\d+$/.test(header) ? Number(header) * 1000 : Date.parse(header) - Date.now();
  return Number.isNaN(waitMs) ? undefined : Math.max(waitMs, 0);
}

export function reasonOf({ document }: Answer): string | undefined {
  return typeof document["reason"] === "string" ? document["reason"] : undefined;
}

export function isRejection(answer: Answer): boolean {
  return answer.status === 429 && (reasonOf(answer) ?? "").startsWith("REJECTED");
}

/** Proxies send 408, 429 and 5xx too, and then nobody knows what the gateway did. */
function kindOf(answer: Answer): "refused" | "none" | "lost" {
  const effect = answer.document["effect"];
  if (effect === "unknown") return "lost";
  if (isRejection(answer)) return "refused";
  if (answer.status >= 500 || [408, 425, 429].includes(answer.status)) return effect === "none" ? "none" : "lost";
  return "refused";
}
