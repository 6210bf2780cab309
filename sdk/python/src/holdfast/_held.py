"""A reservation as of its latest answer, and what it needs when its work is over."""

import functools
import logging
import time
from collections.abc import Callable, Mapping
from typing import Any

from ._amounts import encode_usage
from ._calls import ENDED, NOTHING, Deadline, Pause, Receipt, Request, Steps, cancel, post, submit
from ._clock import Clock
from ._errors import HoldfastError, Invalid, Unavailable, Unknown
from ._requests import Details, details_of, milliseconds, start_of

log = logging.getLogger("holdfast")

RENEW_SHARE = 1 / 3
"""A reservation is renewed after this part of its time, so that two renewals may fail."""
RENEWED_FOR_MIN_S = 1.0

INSIST_S = 15 * 60.0
"""How long the client tries to end a reservation in the background. After the usual deadline, only an operator can."""
INSIST_PAUSE_S = 2.0

COUNTED_BY_THEMSELVES = frozenset({"requests", "slots"})
"""Units whose usage is known without a report."""


class Held:
    """What `Reservation` and `AsyncReservation` share."""

    def __init__(self, clock: Clock, receipt: Receipt, seconds: float, *, is_repeated: bool = False) -> None:
        self._clock = clock
        self._booked_tokens = 0
        """The tokens that were booked last. If they are not held, no receipt shows them."""
        self._receipt = receipt
        self._seconds = seconds
        self._end: Request | None = None
        self._used: dict[str, int] | None = None
        self._details: Details | None = None
        self._may_be_started = False
        self.is_repeated = is_repeated
        """Whether an earlier request with the same idempotency key has it, and does the work. Leaving `with` does not end it."""

    @property
    def id(self) -> str:
        """The id of the reservation."""
        return str(self._receipt["id"])

    @property
    def receipt(self) -> Mapping[str, Any]:
        """The latest receipt, in the form of `holdfast reserve --json`."""
        return self._receipt

    @property
    def state(self) -> str:
        """The state in the latest receipt: `RESERVED`, `STARTED`, `SETTLED` and so on."""
        return str(self._receipt.get("state"))

    @property
    def tier(self) -> str:
        """The service tier. If it is `DEGRADED_LIGHT` or `DEGRADED_HEAVY`, serve the request more cheaply."""
        return str(self._receipt.get("tier"))

    @property
    def headers(self) -> dict[str, str]:
        """The quota headers for the response to the work. Without `quota=True`, only the tier."""
        return {"x-quota-tier": self.tier, **(self._receipt.get("headers") or {})}

    @property
    def labels(self) -> dict[str, str]:
        """The labels that count for it: the caller's, and those of its key and its tenant."""
        return dict(self._receipt.get("labels") or {})

    @property
    def reserved(self) -> dict[str, int]:
        """The amounts that are held. Less than the request if it had a minimum."""
        amounts = self._receipt.get("reserved") or {}
        # Large amounts are also there as text, for other languages.
        return {unit: amount for unit, amount in amounts.items() if isinstance(amount, int)}

    @property
    def reserved_units(self) -> int:
        """How much of the plan's own unit was granted."""
        return self.reserved.get("tokens", 0)

    @property
    def used_units(self) -> int | None:
        """How much of the plan's own unit was booked. None until the reservation is settled."""
        actual = self._receipt.get("actual")
        return None if actual is None else int(actual.get("tokens", self._booked_tokens))

    @property
    def has_ended(self) -> bool:
        """Whether nothing is held any more, or the gateway has stored the settlement to send it later."""
        return self.state in ENDED or self._receipt.get("journaled") is True

    def use(self, **used: float) -> None:
        """Notes what the work has used, without a call. Leaving `with` settles it. A fraction is rounded up."""
        self._used = encode_usage(used)

    def describe(self, details: Details) -> None:
        """Notes details for the usage record, without a call. They go with a later end that has none of its own."""
        self._details = details_of(details)

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.id} {self.state}>"

    def _waive_hold(self) -> None:
        """Makes the work cost only one request, unless it has stated a usage."""
        if self._used is None:
            self.use(requests=1)

    def _submit(self, request: Request) -> Steps[None]:
        self._receipt = {**self._receipt, **(yield from submit(request, Deadline(self._seconds)))}

    def _start(self, operation: str | None, usage_deadline: float | None) -> Steps[None]:
        had_no_outcome = self._may_be_started
        # This stays if the call is interrupted.
        self._may_be_started = True
        try:
            yield from self._submit(post(self.id, "start", start_of(operation, usage_deadline)))
        except HoldfastError as error:
            self._may_be_started = had_no_outcome or isinstance(error, Unknown)
            raise

    def _settle(
        self, used: Mapping[str, object], estimated: bool, details: Details | None = None
    ) -> Steps[None]:
        return self._book(
            self._finish, "settle", encode_usage(used), {"estimated": estimated or None}, details
        )

    def _book(
        self,
        send: Callable[[Request], Steps[None]],
        step: str,
        used: dict[str, int],
        members: Mapping[str, object],
        details: Details | None,
    ) -> Steps[None]:
        held = self._receipt.get("reserved") or {}
        if any(used.get(unit) and unit not in held for unit in ("tokens", "micros")):
            _warn_of_unheld()
        self._booked_tokens = used.get("tokens", self._booked_tokens)
        return self._described(send, step, {"used": used, **members}, details)

    def _described(
        self,
        send: Callable[[Request], Steps[None]],
        step: str,
        document: Mapping[str, object],
        details: Details | None,
    ) -> Steps[None]:
        """Sends a step with its own details, or with the noted ones. Those must not keep the usage from being booked."""
        own = details_of(details)
        try:
            yield from send(post(self.id, step, {**document, "details": own or self._details}))
        except Invalid as error:
            if own or not str(error).startswith("details"):
                raise
            log.warning("the reservation %s is booked without its details: %s", self.id, error)
            self._details = None
            yield from send(post(self.id, step, document))

    def _release(self) -> Steps[None]:
        self._booked_tokens = 0
        if self.state == "RESERVED":
            return self._finish(post(self.id, "release", {}))
        return self._finish(post(self.id, "settle", {"used": NOTHING}))

    def _renew(self, seconds: float | None) -> Steps[None]:
        return self._submit(post(self.id, "renew", {"hold_ttl_ms": milliseconds(seconds)}))

    def _correct(
        self, used: Mapping[str, object], reason: str | None, details: Details | None
    ) -> Steps[None]:
        return self._book(self._submit, "correct", encode_usage(used), {"reason": reason}, details)

    def _finish(self, end: Request) -> Steps[None]:
        # If its outcome stays unknown, only the same end may be repeated.
        self._end = end
        try:
            yield from self._submit(end)
        except HoldfastError as error:
            if not is_undecided(error):
                self._end = None
            raise
        self._end = None

    def _leave(self) -> Steps[None]:
        """Ends the reservation as its work has left it, if it needs an end."""
        if self.has_ended or self.is_repeated:
            return
        if self._end is not None:
            yield from self._submit(self._end)
        elif self.state == "RESERVED" and self._may_be_started:
            # The start has no outcome, so its work did not begin.
            self._receipt = {**self._receipt, **(yield from cancel(self.id, self._seconds))}
        elif self.state == "RESERVED":
            try:
                yield from self._submit(post(self.id, "release", {}))
            except Invalid as error:
                # Another program has started or ended it, and it stays with that program.
                if error.reason != "WRONG_STATE":
                    raise
        else:
            yield from self._settle_as_left()

    def _settle_as_left(self) -> Steps[None]:
        """Books the noted usage. Without one, or if it is refused, the hold counts, so that the slot is free in any case."""
        if self._used is not None:
            try:
                return (yield from self._settle(self._used, estimated=False))
            except Invalid as error:
                if error.reason != "INVALID" or self.has_ended:
                    raise
                log.warning(
                    "the usage of the reservation %s is refused, so its hold counts: %s", self.id, error
                )
                self._used = None
        yield from self._settle({}, estimated=not COUNTED_BY_THEMSELVES.issuperset(self.reserved))

    def _keep(self) -> Steps[None]:
        """Renews the reservation for as long as its work lasts."""
        ends_at = self._receipt.get("expires_at_ms", 0) / 1000
        began = (self._receipt.get("started_at_ms") or self._receipt.get("reserved_at_ms") or 0) / 1000
        # Another process may have renewed it for hours. The clock is only about right.
        seconds = min(ends_at - began, max(ends_at - self._clock.now(), RENEWED_FOR_MIN_S))
        while seconds > 0:
            yield Pause(seconds * RENEW_SHARE)
            if self.has_ended or self._end is not None:
                return
            try:
                yield from submit(
                    post(self.id, "renew", {"hold_ttl_ms": milliseconds(seconds)}), Deadline(self._seconds)
                )
            except (Unavailable, Unknown) as error:
                log.warning(
                    "the reservation %s could not be renewed; the client tries again: %s", self.id, error
                )
            except HoldfastError as error:
                if not self.has_ended and self._end is None:
                    log.warning("the reservation %s cannot be renewed any more: %s", self.id, error)
                return


@functools.cache
def _warn_of_unheld() -> None:
    """Warns once."""
    log.warning("usage is booked without a hold, so a limit refuses only after it is overspent")


def is_undecided(error: HoldfastError) -> bool:
    """Whether the end of a reservation must be tried again. The gateway's refusals have a reason, those of a proxy have none."""
    return isinstance(error, (Unavailable, Unknown)) or error.reason is None


def insist(id: str, end: Callable[[], Steps[Any]]) -> Steps[None]:
    """Repeats the end of a reservation until its outcome is known. `end` gives the steps of one try."""
    until = time.monotonic() + INSIST_S
    while True:
        try:
            yield from end()
        except HoldfastError as error:
            if not is_undecided(error):
                log.info("the gateway refused to end the reservation %s: %s", id, error)
                return
            if time.monotonic() > until:
                log.error(
                    "the reservation %s may still hold its amounts, and the client gives up: %s", id, error
                )
                return
            log.info("the reservation %s could not be ended; the client tries again: %s", id, error)
            yield Pause(INSIST_PAUSE_S)
        else:
            return
