// Express does not tell whether a request's handlers still run. But an async handler's promise does, so this watches those.

type Handle = (this: unknown, req: object, res: unknown, next: unknown) => unknown;

interface Route {
  stack?: { handle: Handle }[];
}

/** The handlers that one request has entered. */
export class Handlers {
  readonly #results: unknown[] = [];

  /** Begins to watch the route of a request, and each route that it reaches later. */
  static of(req: object, middleware: object): Handlers {
    return byRequest.get(req) ?? new Handlers(req, middleware);
  }

  private constructor(req: object, middleware: object) {
    byRequest.set(req, this);
    let { route } = req as { route?: Route | undefined };
    watchRoute(route);
    // On its own route, the middleware has seen all handlers.
    if (route?.stack?.some(({ handle }) => originals.get(handle) === middleware)) return;
    const set = (next: Route | undefined): void => watchRoute((route = next));
    Object.defineProperty(req, "route", { get: () => route, set, configurable: true, enumerable: true });
  }

  enter(handle: () => unknown): unknown {
    const index = this.#results.push(undefined) - 1;
    return (this.#results[index] = handle());
  }

  /** Waits for the async handlers. Returns whether the last handler was one of them; if not, it may still run. */
  async waitForReturn(): Promise<boolean> {
    // A handler that is awaited here may enter further ones.
    for (const result of this.#results) await Promise.allSettled([result]);
    return this.#results.at(-1) instanceof Promise;
  }
}

const byRequest = new WeakMap<object, Handlers>();

/** For each wrapper, the handler in it. */
const originals = new WeakMap<Handle, Handle>();

function watchRoute(route: Route | undefined): void {
  for (const layer of route?.stack ?? []) {
    const { handle } = layer;
    // A function with four parameters handles errors.
    if (originals.has(handle) || handle.length > 3) continue;
    layer.handle = function (req, res, next) {
      const call = (): unknown => handle.call(this, req, res, next);
      const handlers = byRequest.get(req);
      return handlers ? handlers.enter(call) : call();
    };
    originals.set(layer.handle, handle);
  }
}
