import type { Clock } from "./clock.js";
import type { Request } from "./http.js";
import { type Name } from "./tenants.js";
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
export declare function createChild(clock: Clock, name: Name, { amounts, expiresInMs }: ChildKeyOptions): Request;
export declare function removeChild(id: string): Request;
