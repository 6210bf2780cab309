/** Waits until the work has ended in any way, or the signal aborts. */
export declare function untilEndOrAbort(work: Promise<unknown>, signal: AbortSignal | undefined): Promise<void>;
/** Returns early if the signal aborts. */
export declare function sleep(ms: number, signal: AbortSignal | undefined): Promise<void>;
