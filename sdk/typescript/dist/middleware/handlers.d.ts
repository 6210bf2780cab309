/** The handlers that one request has entered. */
export declare class Handlers {
    #private;
    /** Begins to watch the route of a request, and each route that it reaches later. */
    static of(req: object, middleware: object): Handlers;
    private constructor();
    enter(handle: () => unknown): unknown;
    /** Waits for the async handlers. Returns whether the last handler was one of them; if not, it may still run. */
    waitForReturn(): Promise<boolean>;
}
