/** The ledger's clock, as far as its answers tell. The ledger refuses an id whose time is too far from its own. */
export declare class Clock {
    #private;
    nowMs(): number;
    newId(): string;
    /** The ledger has decided at `atMs`, which was between this machine's `sentMs` and now. */
    learnFromDecision(atMs: unknown, sentMs: number): void;
    /** Returns whether the time of the id was the reason. Nothing was done under that id. */
    learnFromRefusal(error: unknown): boolean;
}
