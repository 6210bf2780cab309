import { Invalid } from "./errors.js";
import { encodeName } from "./tenants.js";
/** The creation of a child. A repeat replaces its secret. */
export function createChild(clock, name, { amounts, expiresInMs }) {
    let expiresAt;
    if (expiresInMs !== undefined) {
        const end = new Date(clock.nowMs() + expiresInMs);
        if (typeof expiresInMs !== "number" || expiresInMs <= 0 || Number.isNaN(end.getTime())) {
            throw new Invalid("expiresInMs must be a number above 0", { reason: "INVALID" });
        }
        expiresAt = end.toISOString();
    }
    const body = JSON.stringify({ name: encodeName("name", name), amounts, expires_at: expiresAt });
    return { kind: "change", id: "", method: "POST", path: "/api/admin/keys", body, answerHas: "labels" };
}
export function removeChild(id) {
    if (typeof id !== "string" || /^\.*$/.test(id))
        throw new Invalid("id must be the id of a key", { reason: "INVALID" });
    return { kind: "change", id: "", method: "DELETE", path: `/api/admin/keys/${encodeURIComponent(id)}`, answerHas: "changed" };
}
