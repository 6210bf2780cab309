"""A circuit breaker, so that only the first reserves of an outage wait.

While it is open, a reserve gets one attempt, which a gateway may still admit from an emergency shard. If the gateways hang, it
gets none, and a probe in the background notices when they answer again.
"""

import logging
import math
import threading
import time

from ._calls import Answer, NoAnswer, Pause, Request, Send, Steps
from ._errors import Unavailable

log = logging.getLogger("holdfast")

PATIENCE_SHARE = 2 / 15
"""The part of a call's time for which reserves must fail at all gateways. By default that is 2 s, enough to replace a leader."""

PATIENCE_MIN_S = 1.0

MEMORY_S = 60.0
"""After so long without a failure, a reserve gets all its attempts again."""

PROBE = Request("probe", "", "GET", "/readyz")
PROBE_PAUSE_S = 0.25


class Breaker:
    """Remembers an outage. Threads may share it."""

    def __init__(self, gateway_count: int, deadline: float) -> None:
        self.patience = max(deadline * PATIENCE_SHARE, PATIENCE_MIN_S)
        self.is_open = False
        self.last_success_at = -math.inf
        self._gateway_count = gateway_count
        self._failed_urls: set[str] = set()
        self._first_failure_at = -math.inf
        self._last_failure_at = -math.inf
        self._hung_at = -math.inf
        self._lock = threading.Lock()

    @property
    def allows_retries(self) -> bool:
        """False while an outage is known."""
        return not self.is_open or time.monotonic() - self._last_failure_at > MEMORY_S

    @property
    def allows_attempts(self) -> bool:
        """False while the gateways hang. Without a recent probe, as in a process that was suspended, nobody knows that."""
        return not self.is_open or time.monotonic() - self._hung_at > 2 * (self.patience + PROBE_PAUSE_S)

    def check(self, id: str | None = None) -> None:
        """Raises at once if a call would only hang."""
        if not self.allows_attempts:
            raise Unavailable("the gateway does not answer", id=id, reason="UNREACHABLE", retry_after=1.0)

    def probe(self) -> Steps[None]:
        """Asks until a gateway no longer hangs."""
        while not self.allows_attempts:
            yield Send(PROBE, self.patience, self.patience)
            yield Pause(PROBE_PAUSE_S)

    def note(self, request: Request, url: str, reply: Answer | NoAnswer, sent_at: float) -> None:
        """Learns from an attempt."""
        if isinstance(reply, NoAnswer) and reply.is_overload:
            return
        now = time.monotonic()
        with self._lock:
            if request.kind in ("reserve", "probe"):
                has_hung = isinstance(reply, NoAnswer) and now - sent_at > self.patience / 2
                self._hung_at = now if has_hung else -math.inf
            if isinstance(reply, Answer) and reply.is_overload:
                self._failed_urls.clear()
            elif isinstance(reply, NoAnswer) or reply.status >= 500:
                if request.kind == "reserve":
                    self._note_failure(url, reply, sent_at)
                elif request.kind == "probe":
                    self._last_failure_at = now
            elif request.kind != "probe" and reply.status in (200, 429) and not reply.is_by_shard:
                self._close()

    def _note_failure(self, url: str, reply: Answer | NoAnswer, sent_at: float) -> None:
        now = time.monotonic()
        if not self._failed_urls or sent_at - self._last_failure_at > self.patience:
            self._failed_urls.clear()
            self._first_failure_at = now
        self._failed_urls.add(url)
        self._last_failure_at = now
        # If this process stalls, all its attempts time out together. So one that was sent after the first failure must fail too.
        has_lasted = sent_at >= self._first_failure_at and now - self._first_failure_at >= self.patience
        if has_lasted and len(self._failed_urls) == self._gateway_count and not self.is_open:
            self.is_open = True
            why = (
                reply.why if isinstance(reply, NoAnswer) else f"the gateway answers with HTTP {reply.status}"
            )
            log.warning("an outage has begun, so the limits cannot be checked: %s", why)

    def _close(self) -> None:
        self.last_success_at = time.monotonic()
        self._failed_urls.clear()
        if self.is_open:
            self.is_open = False
            log.warning("the outage has ended, and the limits are checked again")
