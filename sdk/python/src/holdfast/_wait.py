"""The time and the place of a reserve that may wait in a limit's line."""

import math
import time

from ._errors import HoldfastError, Invalid, Rejected

WAIT_MAX_S = 600.0
"""The largest `wait_max` of a plan. Asking for more would change nothing."""

OUTAGE_PAUSE_S = 0.25
"""Short, since a new leader learns of a place only from its next ask."""


def checked_wait(wait: object) -> float:
    """The option `wait` in seconds. 0 if it is not set."""
    if wait is None:
        return 0.0
    if isinstance(wait, (int, float)) and not isinstance(wait, bool) and wait >= 0:
        return wait
    raise Invalid(f"wait is {wait!r}; it must be a number of seconds, 0 or more", reason="INVALID")


class Wait:
    """One wait, over all its asks. It begins when it is made."""

    def __init__(self, seconds: float) -> None:
        self._is_wanted = seconds > 0
        self._caller_ends_at = time.monotonic() + seconds
        self._place_ends_at = 0.0
        self.place: str | None = None
        """Set from the moment when the request is told to wait."""

    @property
    def left(self) -> float:
        """The seconds that the place has left. The limit may allow less than the caller."""
        return self._place_ends_at - time.monotonic()

    def fields(self) -> dict[str, object]:
        """What an ask adds to the request now. Nothing without a wait."""
        seconds = min(max(self._caller_ends_at - time.monotonic(), 0), WAIT_MAX_S)
        if seconds == 0 and self.place is None:
            return {}
        return {"wait_ms": math.ceil(seconds * 1000), "place": self.place}

    def continues_after(self, error: HoldfastError) -> bool:
        """Whether this is a refusal with a place in line."""
        return self._is_wanted and isinstance(error, Rejected) and isinstance(error.problem.get("place"), str)

    def note(self, error: HoldfastError) -> None:
        """Keeps the place of a refusal, if it has one."""
        if self.continues_after(error):
            self.place = error.problem["place"]
            self._place_ends_at = time.monotonic() + error.problem.get("waiting_ms", 0) / 1000
