// After a hang-up, a response of Node.js emits no further event. So this watches what the handler does with it.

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

/** Resolves when the handler calls this method. */
function waitForCall(res: ServerResponse, name: string): Promise<void> {
  const methods = res as unknown as Record<string, unknown>;
  const method = methods[name];
  return new Promise((resume) => {
    if (typeof method !== "function") return;
    methods[name] = (...values: unknown[]): unknown => {
      resume();
      return method.apply(res, values);
    };
  });
}

export function waitForEnd(res: ServerResponse): Promise<void> {
  return waitForCall(res, "end");
}

export async function waitForBody(res: ServerResponse): Promise<void> {
  await Promise.race(BODY_METHODS.map((name) => waitForCall(res, name)));
}

/** Call this before the handler runs: a stream may be piped long before its first byte. */
export function waitForPipe(res: ServerResponse): Promise<void> {
  const stream = res as unknown as { once(event: "pipe", listener: () => void): unknown };
  return new Promise((resume) => stream.once("pipe", resume));
}
