"""The ledger's clock. The ledger refuses an id whose time is too far from its own, so ids take their time from here."""

import os
import time

from ._errors import HoldfastError

DIGITS = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"

ID_AHEAD_S = 5.0
"""How far the ledger lets an id be ahead of its clock."""

NEW_ID_TRIES = 3


def ulid(at: float, rest: bytes | None = None) -> str:
    """An id with this Unix time, and with these 10 bytes or random ones."""
    number = int(at * 1000) << 80 | int.from_bytes(rest or os.urandom(10))
    return "".join(DIGITS[number >> shift & 31] for shift in range(125, -1, -5))


class Clock:
    """The ledger's clock, as far as its answers tell."""

    def __init__(self) -> None:
        self._ahead = 0.0

    def new_id(self) -> str:
        """A new id."""
        return ulid(self.now())

    def now(self) -> float:
        """The Unix time."""
        return time.time() + self._ahead

    def learn_from_decision(self, at_ms: object, sent_at: float) -> None:
        """The ledger has decided at `at_ms`, which was between this machine's `sent_at` and now."""
        if isinstance(at_ms, int):
            self._ahead = min(max(self._ahead, at_ms / 1000 - time.time()), at_ms / 1000 - sent_at)

    def learn_from_refusal(self, error: HoldfastError) -> bool:
        """Returns whether the time of the id was the reason. Nothing was done under that id."""
        latest_ms = error.problem.get("latest_ms")
        floor_ms = error.problem.get("floor_ms")
        if isinstance(latest_ms, int):
            self._ahead = latest_ms / 1000 - ID_AHEAD_S - time.time()
        elif isinstance(floor_ms, int):
            # The ledger's time is later, by an unknown amount. It accepts this one, and its receipt then tells the rest.
            self._ahead = max(self._ahead, floor_ms / 1000 + ID_AHEAD_S - time.time())
        return error.reason in ("ID_IN_FUTURE", "ID_TOO_OLD")
