// How a request becomes HTTP. On Node.js, `node:http` needs a fraction of the CPU time of `fetch`.

/** A request on the wire. */
export interface Outgoing {
  method: string;
  /** The gateway's address. */
  base: string;
  path: string;
  body?: string | undefined;
  timeoutMs: number;
}

/** An answer of the gateway. */
export interface Answer {
  status: number;
  document: Record<string, unknown>;
  /** By their names in lower case. */
  headers: Record<string, string>;
}

export interface NoAnswer {
  why: string;
  /** False if the request certainly has no effect. */
  wasSent: boolean;
}

/** The head of an answer whose body has arrived whole. */
export type Head = Omit<Answer, "document">;

/** Sends a request once. `onText` gets each part of the answer's body as it arrives. */
export type Transport = (request: Outgoing, onText: (text: string, head: Head) => void) => Promise<Head | NoAnswer>;

function describe(base: string, cause: unknown): string {
  return `no answer from ${base}: ${cause instanceof Error ? cause.message || cause.name : String(cause)}`;
}

/** Undefined in other runtimes, even if they imitate the module. */
export function makeNodeTransport(headers: Record<string, string>): Transport | undefined {
  if (!globalThis.navigator?.userAgent?.startsWith("Node.js")) return undefined;
  // An import would break the bundlers of edge runtimes.
  const [http, https] = [process.getBuiltinModule("node:http"), process.getBuiltinModule("node:https")];
  const places = new Map<string, { host: string; port: string; prefix: string }>();
  const findPlace = (base: string): { host: string; port: string; prefix: string } => {
    const { hostname, port, pathname } = new URL(base);
    return { host: hostname.replace(/^\[|\]$/g, ""), port, prefix: pathname.replace(/\/$/, "") };
  };
  return ({ method, base, path, body, timeoutMs }, onText) =>
    new Promise((resume) => {
      const { host, port, prefix } = places.getOrInsertComputed(base, findPlace);
      const hasTls = base.startsWith("https");
      let wasSent = false;
      const fail = (cause: unknown): void => {
        clearTimeout(timer);
        resume({ why: describe(base, cause), wasSent });
      };
      // The global agents keep their connections, and follow Node.js's settings for a proxy.
      const request = (hasTls ? https : http).request({ method, host, port, path: prefix + path, headers }, (response) => {
        const head = { status: response.statusCode ?? 0, headers: response.headers as Record<string, string> };
        response.setEncoding("utf8").on("data", (text: string) => onText(text, head));
        response.on("error", fail).on("end", () => {
          clearTimeout(timer);
          resume(head);
        });
      });
      const timer = setTimeout(() => request.destroy(new Error("it has taken too long")), timeoutMs);
      request.on("error", fail).on("socket", (socket) => {
        if (socket.connecting) socket.once(hasTls ? "secureConnect" : "connect", () => (wasSent = true));
        else wasSent = true;
      });
      request.end(body);
    });
}

export function makeFetchTransport(headers: Record<string, string>, send: typeof fetch): Transport {
  return async ({ method, base, path, body = null, timeoutMs }, onText) => {
    try {
      // A redirected request could take the credential to another server.
      const signal = AbortSignal.timeout(Math.ceil(timeoutMs));
      const response = await send(base + path, { method, headers: new Headers(headers), body, redirect: "manual", signal });
      const head = { status: response.status, headers: Object.fromEntries(response.headers) };
      onText(await response.text(), head);
      return head;
    } catch (error) {
      const { cause = error } = Object(error) as { cause?: unknown };
      return { why: describe(base, cause), wasSent: !lacksConnection(cause) };
    }
  };
}

/** Whether `fetch` has failed before it could send anything. */
function lacksConnection(cause: unknown): boolean {
  if (cause instanceof AggregateError) return cause.errors.every(lacksConnection);
  const { syscall, code, message } = Object(cause) as { syscall?: unknown; code?: unknown; message?: unknown };
  return (
    syscall === "connect" ||
    syscall === "getaddrinfo" ||
    /^UND_ERR_CONNECT_TIMEOUT$|CERT|^UNABLE_TO_|^ERR_SSL_WRONG_VERSION/.test(String(code)) ||
    // `fetch` does not use some ports.
    message === "bad port" ||
    // Deno.
    String(message).includes("client error (Connect)")
  );
}
