// Sends the calls that are ready in one turn of the event loop as one request. The gateway answers each in a line of its own,
// as soon as it can.

import { parseExact } from "./amounts.js";
import type { Answer, Head, NoAnswer, Outgoing, Transport } from "./transport.js";

/** Makes one attempt of a call. */
export type Sender = (request: Outgoing) => Promise<Answer | NoAnswer>;

const LIST_PATH = "/v1/reservations/calls";
const CALLS_MAX = 64;
/** A longer body goes alone, so that no list is too large for the gateway. */
const BODY_CHARS_MAX = 4_096;

interface Waiting {
  request: Outgoing;
  resume: (outcome: Answer | NoAnswer | Promise<Answer | NoAnswer>) => void;
}

/** The JSON object of an answer. Proxies send other texts, and some answers are cut off. */
function objectOf(text: string): Record<string, unknown> {
  try {
    return Object(parseExact(text)) as Record<string, unknown>;
  } catch {
    return {};
  }
}

export function sendAlone(transport: Transport): Sender {
  return async (request) => {
    let text = "";
    const head = await transport(request, (part) => (text += part));
    return "why" in head ? head : { ...head, document: objectOf(text) };
  };
}

export function sendJoined(transport: Transport): Sender {
  const alone = sendAlone(transport);
  const ready = new Map<string, Waiting[]>();
  const flush = (): void => {
    for (const [base, all] of ready) {
      while (all.length > 1) void sendList(transport, base, all.splice(0, CALLS_MAX));
      for (const { request, resume } of all) resume(alone(request));
    }
    ready.clear();
  };
  return (request) => {
    if (!request.path.startsWith("/v1/") || (request.body?.length ?? 0) > BODY_CHARS_MAX) return alone(request);
    if (ready.size === 0) setImmediate(flush);
    return new Promise((resume) => ready.getOrInsert(request.base, []).push({ request, resume }));
  };
}

async function sendList(transport: Transport, base: string, calls: Waiting[]): Promise<void> {
  const write = ({ request: { method, path, body } }: Waiting): string => `{"method":"${method}","path":"${path}","body":${body ?? "null"}}`;
  const timeoutMs = Math.max(...calls.map(({ request }) => request.timeoutMs));
  // A call with less time than its list ends by itself.
  const tooLate = { why: `no answer from ${base}: it has taken too long`, wasSent: true };
  const hasty = calls.filter(({ request }) => request.timeoutMs < timeoutMs);
  const timers = hasty.map(({ request, resume }) => setTimeout(resume, request.timeoutMs, tooLate));

  let rest = "";
  const read = (text: string, head: Head): void => {
    rest += text;
    if (head.status !== 200) return;
    const lines = rest.split("\n");
    rest = lines.pop() ?? "";
    for (const line of lines) {
      const { index, status, headers, body } = objectOf(line) as Partial<Head> & { index?: number; body?: object };
      if (index !== undefined && status) calls[index]?.resume({ status, headers: { ...head.headers, ...headers }, document: { ...body } });
    }
  };
  const end = await transport({ method: "POST", base, path: LIST_PATH, body: `[${calls.map(write).join()}]`, timeoutMs }, read);
  timers.forEach(clearTimeout);
  // What has no answer of its own gets the failure of the list.
  const noLine = { why: `the answer from ${base} has no line for this call`, wasSent: true };
  const outcome = "why" in end ? end : end.status === 200 ? noLine : { ...end, document: objectOf(rest) };
  for (const { resume } of calls) resume(outcome);
}
