import { unref } from "./background.js";
const SETTLE_WAIT_MS = 1_000;
const pending = new Map();
/** Keeps a tenant's next request from overtaking the settlements that free its slots. */
export async function waitForSettlements(tenant) {
    await Promise.all(pending.get(tenant) ?? []);
}
/** Makes the tenant's new requests wait for this settlement, for a short time. */
export async function trackSettlement(tenant, settlement) {
    const wait = waitAtMost(SETTLE_WAIT_MS, settlement);
    const waits = pending.get(tenant) ?? new Set();
    pending.set(tenant, waits.add(wait));
    await wait;
    waits.delete(wait);
    if (waits.size === 0)
        pending.delete(tenant);
    await settlement;
}
/** Never throws. The work goes on after the time. */
export function waitAtMost(ms, work) {
    return new Promise((resume) => {
        const timer = unref(setTimeout(resume, ms));
        const finish = () => {
            clearTimeout(timer);
            resume();
        };
        work.then(finish, finish);
    });
}
