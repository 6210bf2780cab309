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
export declare function hasLeft(req: object, res: ServerResponse): boolean;
/** Calls the listener once. A response that is queued behind another one on its connection gets no event of its own. */
export declare function onClose(req: object, res: ServerResponse, listener: () => void): void;
export declare function waitForEnd(res: ServerResponse): Promise<void>;
/** Resolves when the handler has begun a body, and has then been quiet. `begun` tells of a body that began in another way. */
export declare function waitForQuiet(res: ServerResponse, begun: Promise<void>): Promise<void>;
/** Call this before the handler runs: a stream may be piped long before its first byte. */
export declare function waitForPipe(res: ServerResponse): Promise<void>;
