/** A longer timer would fire at once. */
export declare const TIMER_MAX_MS: number;
/** Work that goes on after the call that began it. */
export declare class Background {
    #private;
    constructor(warn: (message: string, error: unknown) => void);
    run(work: Promise<void>): void;
    /** Ends a reservation. If the outcome is not known after one call, goes on in the background. */
    end(id: string, end: () => Promise<unknown>): Promise<void>;
    /** Repeats the end of a reservation until its outcome is known. */
    endLater(id: string, end: () => Promise<unknown>): void;
    /** Waits for everything that runs. What has no outcome after its next call is given up. */
    close(): Promise<void>;
}
/** Lets a process of Node.js end although the timer runs. */
export declare function unref(timer: ReturnType<typeof setTimeout>): ReturnType<typeof setTimeout>;
