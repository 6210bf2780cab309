// After a hang-up, a response of Node.js emits no further event. So this watches what the handler does with it.

import { unref } from "../background.js";

/** What the middleware needs of a response of Express or of Node.js. */
export interface ServerResponse {
  statusCode: number;
  readonly headersSent: boolean;
  readonly writableEnded?: boolean;
  readonly destroyed?: boolean;
  setHeader(name: string, value: string): unknown;
  end(body: string): unknown;
  once(event: "close", listener: () => void): unknown;
}

interface Connection {
  readonly destroyed?: boolean;
  once?(event: "close", listener: () => void): unknown;
  off?(event: "close", listener: () => void): unknown;
}

const connectionOf = (req: object): Connection | undefined => (req as { socket?: Connection }).socket;

export function hasLeft(req: object, res: ServerResponse): boolean {
  return res.destroyed === true || connectionOf(req)?.destroyed === true;
}

/** Calls the listener once. A response that is queued behind another one on its connection gets no event of its own. */
export function onClose(req: object, res: ServerResponse, listener: () => void): void {
  const connection = connectionOf(req);
  let isClosed = false;
  const close = (): void => {
    if (isClosed) return;
    isClosed = true;
    connection?.off?.("close", close);
    listener();
  };
  res.once("close", close);
  connection?.once?.("close", close);
}

/** Ways to begin a body. After a hang-up, none of them need ever end the response. */
const BODY_METHODS = ["write", "sendFile", "destroy"];

/** A handler that has begun its body counts as finished after so long without a write. */
const QUIET_MS = 2_000;

function onCall(res: ServerResponse, name: string, listener: () => void): void {
  const methods = res as unknown as Record<string, unknown>;
  const method = methods[name];
  if (typeof method !== "function") return;
  methods[name] = (...values: unknown[]): unknown => {
    listener();
    return method.apply(res, values);
  };
}

export function waitForEnd(res: ServerResponse): Promise<void> {
  return new Promise((resume) => onCall(res, "end", resume));
}

/** Resolves when the handler has begun a body, and has then been quiet. `begun` tells of a body that began in another way. */
export function waitForQuiet(res: ServerResponse, begun: Promise<void>): Promise<void> {
  return new Promise((resume) => {
    let timer: ReturnType<typeof setTimeout> | undefined;
    const restart = (): void => {
      clearTimeout(timer);
      timer = unref(setTimeout(resume, QUIET_MS));
    };
    void begun.then(restart);
    for (const name of BODY_METHODS) onCall(res, name, restart);
  });
}

/** Call this before the handler runs: a stream may be piped long before its first byte. */
export function waitForPipe(res: ServerResponse): Promise<void> {
  const stream = res as unknown as { once(event: "pipe", listener: () => void): unknown };
  return new Promise((resume) => stream.once("pipe", resume));
}
