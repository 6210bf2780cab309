/** Keeps a tenant's next request from overtaking the settlements that free its slots. */
export declare function waitForSettlements(tenant: string | null): Promise<void>;
/** Makes the tenant's new requests wait for this settlement, for a short time. */
export declare function trackSettlement(tenant: string | null, settlement: Promise<void>): Promise<void>;
/** Never throws. The work goes on after the time. */
export declare function waitAtMost(ms: number, work: Promise<void>): Promise<void>;
