// A gateway that answers as a test says.
import { createServer } from "node:http";

/** A receipt in this state. It lasts as long as the ledger's defaults. */
export function receipt(id, state, more = {}) {
  const reserved_at_ms = Date.now();
  const [lasts_ms, started_at_ms] = state === "RESERVED" ? [60_000, null] : [900_000, reserved_at_ms];
  const expires_at_ms = reserved_at_ms + lasts_ms;
  return { id, state, tier: "NORMAL", reserved: { requests: 1, tokens: 600 }, revision: 1, reserved_at_ms, started_at_ms, expires_at_ms, ...more };
}

/** What a gateway answers if all goes well. */
export function usual({ id, step, body }) {
  const states = { reserve: body?.start ? "STARTED" : "RESERVED", start: "STARTED", settle: "SETTLED", release: "RELEASED" };
  const reserved = { requests: 1, tokens: 600, ...(body?.amounts?.micros && { micros: body.amounts.micros }) };
  return [200, receipt(id, states[step] ?? "STARTED", { reserved })];
}

/** An error as the API has it. */
export const problem = (status, reason, more = {}) => [status, { status, reason, detail: `${reason} for a test`, ...more }];
export const rejected = problem(429, "REJECTED", { limit: "tokens-month", level: "tenant", unit: "tokens", remaining: 5 });
export const PLACE = "01JZ0000000000000000000000";
export const inLine = (more) => problem(429, "REJECTED", { place: PLACE, waiting_ms: 60_000, retry_after_ms: 1, ...more });
export const busy = problem(503, "NO_LEADER", { effect: "none" });
export const timedOut = problem(504, "TIMED_OUT", { effect: "unknown" });
/** The connection ends without an answer. */
export const lost = "lost";
/** No answer comes. */
export const silent = "silent";
/** The answer comes too late for `patient`. */
export const late = [200, {}, { "x-late": "yes" }];

/** A `fetch` for tests. An attempt ends only if the answer is `late`, since on a busy machine every answer may take long. */
export async function patient(url, { signal: _, ...request }) {
  const response = await fetch(url, request);
  if (response.headers.has("x-late")) throw new DOMException("The operation was aborted due to timeout", "TimeoutError");
  return response;
}

/**
 * Starts a gateway. `answer(request, number)` returns a status, a document and headers; or `lost` or `silent`; or undefined for
 * what is usual. `requests` has what came.
 */
export async function gateway(t, answer = () => undefined) {
  const requests = [];
  const lists = [];
  const decide = async (method, url, text, headers) => {
    const { pathname, search } = new URL(url, "http://gateway");
    const body = text === "" ? undefined : JSON.parse(text);
    const [, , collection, id = body?.id, part] = pathname.split("/");
    const step = part ?? (collection === "usage" ? "report" : method === "GET" ? "get" : "reserve");
    const request = { method, path: pathname + search, id, step, body, text, headers };
    requests.push(request);
    return (await answer(request, requests.length)) ?? usual(request);
  };
  const answerList = async (calls, incoming, response) => {
    lists.push(calls);
    const answerCall = async ({ method, path, body }, index) => {
      const found = await decide(method, path, body === null ? "" : JSON.stringify(body), incoming.headers);
      if (found === silent) await new Promise(() => {});
      if (found !== lost) response.write(`${JSON.stringify({ index, status: found[0], body: found[1], headers: found[2] })}\n`);
    };
    await Promise.all(calls.map(answerCall));
    response.end();
  };
  const server = createServer(async (incoming, response) => {
    let text = "";
    for await (const part of incoming) text += part;
    if (incoming.url === "/v1/reservations/calls") return answerList(JSON.parse(text), incoming, response);
    const found = await decide(incoming.method, incoming.url, text, incoming.headers);
    if (found === lost) return incoming.socket.destroy();
    if (found === silent) return undefined;
    const [status, document, more] = found;
    const type = status === 200 ? "application/json" : "application/problem+json";
    response.writeHead(status, { "content-type": type, ...more });
    return response.end(typeof document === "string" ? document : JSON.stringify(document));
  });
  // On a busy machine, a client could use a connection at the moment when the server closes it.
  server.keepAliveTimeout = 0;
  await new Promise((listening) => server.listen(0, "127.0.0.1", listening));
  t.after(() => {
    server.closeAllConnections();
    server.close();
  });
  return { url: `http://127.0.0.1:${server.address().port}`, requests, lists, steps: () => requests.map(({ step }) => step) };
}
