import type { Clock } from "./clock.js";
import { Invalid } from "./errors.js";
import type { Request } from "./http.js";
import { encodeName, type Name } from "./tenants.js";

export interface ChildKeyOptions {
  /** The child's own amount for some limits. Money is text, such as `"2 USD"`. */
  amounts?: Record<string, number | string>;
  /** How long the child lives: an hour unless set. */
  expiresInMs?: number;
}

export interface ChildKey {
  /** The parent's id, a dot, and the name. */
  id: string;
  /** No other answer has it. */
  secret: string;
  /** RFC 3339. */
  expires_at: string;
}

/** The creation of a child. A repeat replaces its secret. */
export function createChild(clock: Clock, name: Name, { amounts, expiresInMs }: ChildKeyOptions): Request {
  let expiresAt: string | undefined;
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

export function removeChild(id: string): Request {
  if (typeof id !== "string" || /^\.*$/.test(id)) throw new Invalid("id must be the id of a key", { reason: "INVALID" });
  return { kind: "change", id: "", method: "DELETE", path: `/api/admin/keys/${encodeURIComponent(id)}`, answerHas: "changed" };
}
