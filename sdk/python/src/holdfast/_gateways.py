"""Which gateway gets the next attempt."""

import os
import threading
from collections.abc import Sequence

from ._breaker import Breaker
from ._calls import Answer, NoAnswer, Request
from ._errors import Invalid
from ._requests import base_of

HOMES_MAX = 10_000
"""How many reservations on emergency shards the client remembers the gateway of."""


def parse_urls(urls: str | Sequence[str] | None) -> list[str]:
    """The addresses of a client."""
    given = urls or os.environ.get("HOLDFAST_URL") or "http://127.0.0.1:8080"
    parts = given.split(",") if isinstance(given, str) else given
    bases = list(dict.fromkeys(base_of(url.strip()) for url in parts if url.strip()))
    if not bases:
        raise Invalid("the gateway's address is missing")
    return bases


class Gateways:
    """The gateways of a client. Threads may share it."""

    def __init__(self, urls: list[str], deadline: float) -> None:
        self.urls = urls
        self.breaker = Breaker(len(urls), deadline)
        self._current = self.urls[0]
        self._homes: dict[str, tuple[str, bool]] = {}
        """The gateway whose shard has admitted a reservation, and whether it has failed to answer the last attempt."""
        self._lock = threading.Lock()

    def choose(self, request: Request) -> str:
        """The address for an attempt."""
        with self._lock:
            home, is_away = self._homes.get(request.id, (self._current, False))
            return self._current if is_away else home

    def note(self, request: Request, url: str, reply: Answer | NoAnswer, sent_at: float) -> Answer | NoAnswer:
        """Learns from the reply to an attempt, and returns what the call should make of it."""
        self.breaker.note(request, url, reply, sent_at)
        if len(self.urls) == 1:
            return reply
        has_failed = isinstance(reply, NoAnswer) or reply.status >= 500
        with self._lock:
            if has_failed and url == self._current:
                self._current = self.urls[(self.urls.index(url) + 1) % len(self.urls)]
            home = self._homes.get(request.id, (None, False))[0]
            if isinstance(reply, Answer) and reply.status == 200:
                self._homes.pop(request.id, None)
                if reply.is_by_shard:
                    self._homes[request.id] = (url, False)
                if len(self._homes) > HOMES_MAX:
                    del self._homes[next(iter(self._homes))]
            elif home is not None:
                self._homes[request.id] = (home, url == home and isinstance(reply, NoAnswer))
                if url != home and isinstance(reply, Answer) and reply.status == 404:
                    return NoAnswer(
                        "only the gateway that has admitted it knows this reservation", was_sent=False
                    )
        return reply
