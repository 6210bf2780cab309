import { Unavailable } from "./errors.js";
import type { Reply, Request } from "./http.js";

/** The part of a call's time for which reserves must fail at all gateways. By default that is 2 s, enough to replace a leader. */
const PATIENCE_SHARE = 2 / 15;
const PATIENCE_MIN_MS = 1_000;

/** After so long without a failure, a reserve gets all its attempts again. */
const MEMORY_MS = 60_000;

export const PROBE: Request = { kind: "probe", id: "", method: "GET", path: "/readyz" };
export const PROBE_PAUSE_MS = 250;

/**
 * A circuit breaker, so that only the first reserves of an outage wait. While it is open, a reserve gets one attempt, which a gateway
 * may still admit from an emergency shard. If the gateways hang, it gets none, and a probe notices when they answer again.
 */
export class Breaker {
  readonly patienceMs: number;
  isOpen = false;
  lastSuccessAt = -Infinity;
  readonly #gatewayCount: number;
  readonly #warn: (message: string, error: unknown) => void;
  readonly #failedUrls = new Set<string>();
  #firstFailureAt = -Infinity;
  #lastFailureAt = -Infinity;
  #hungAt = -Infinity;

  constructor(gatewayCount: number, deadlineMs: number, warn: (message: string, error: unknown) => void) {
    this.patienceMs = Math.max(deadlineMs * PATIENCE_SHARE, PATIENCE_MIN_MS);
    this.#gatewayCount = gatewayCount;
    this.#warn = warn;
  }

  /** False while an outage is known. */
  get allowsRetries(): boolean {
    return !this.isOpen || performance.now() - this.#lastFailureAt > MEMORY_MS;
  }

  /** False while the gateways hang. Without a recent probe, as in a process that was suspended, nobody knows that. */
  get allowsAttempts(): boolean {
    return !this.isOpen || performance.now() - this.#hungAt > 2 * (this.patienceMs + PROBE_PAUSE_MS);
  }

  /** Throws at once if a call would only hang. */
  check(id?: string): void {
    if (!this.allowsAttempts) throw new Unavailable("the gateway does not answer", { id, reason: "UNREACHABLE", retryAfterMs: 1_000 });
  }

  /** Learns from an attempt. */
  note({ kind }: Request, url: string, reply: Reply, sentAt: number): void {
    const { answer } = reply;
    const now = performance.now();
    if (kind === "reserve" || kind === "probe") this.#hungAt = !answer && now - sentAt > this.patienceMs / 2 ? now : -Infinity;
    if (answer?.document["reason"] === "OVERLOADED") {
      this.#failedUrls.clear();
    } else if (!answer || answer.status >= 500) {
      if (kind === "reserve" && reply.kind !== "done") this.#noteFailure(url, reply.why, sentAt);
      else if (kind === "probe") this.#lastFailureAt = now;
    } else if (kind !== "probe" && [200, 429].includes(answer.status) && !("x-holdfast-shard" in answer.headers)) {
      this.#close();
    }
  }

  #noteFailure(url: string, why: string, sentAt: number): void {
    const now = performance.now();
    if (this.#failedUrls.size === 0 || sentAt - this.#lastFailureAt > this.patienceMs) {
      this.#failedUrls.clear();
      this.#firstFailureAt = now;
    }
    this.#failedUrls.add(url);
    this.#lastFailureAt = now;
    // If this process stalls, all its attempts time out together. So one that was sent after the first failure must fail too.
    const hasLasted = sentAt >= this.#firstFailureAt && now - this.#firstFailureAt >= this.patienceMs;
    if (hasLasted && this.#failedUrls.size === this.#gatewayCount && !this.isOpen) {
      this.isOpen = true;
      this.#warn(`an outage has begun, so the limits cannot be checked: ${why}`, undefined);
    }
  }

  #close(): void {
    this.lastSuccessAt = performance.now();
    this.#failedUrls.clear();
    if (!this.isOpen) return;
    this.isOpen = false;
    this.#warn("the outage has ended, and the limits are checked again", undefined);
  }
}
