"""What the client sends: ids, amounts and requests for capacity."""

import json
import re
import time
from collections.abc import Mapping, Sequence
from typing import Any
from urllib.parse import urlencode, urlsplit
from uuid import UUID

from ._amounts import encode_amounts
from ._breaker import Breaker
from ._calls import (
    ENDED,
    NOTHING,
    Deadline,
    Pause,
    Receipt,
    Request,
    Steps,
    cancel,
    encode,
    post,
    submit,
)
from ._clock import DIGITS, NEW_ID_TRIES, Clock
from ._errors import OVERLOADED, HoldfastError, Invalid, Rejected
from ._wait import OUTAGE_PAUSE_S, Wait, checked_wait

ULID = re.compile(f"[0-7][{DIGITS}]{{25}}", re.IGNORECASE)

Name = str | int | UUID
"""Of a tenant or a user."""

Labels = Mapping[str, str | None]
"""Labels with their values. None: the request does not have the label."""

Details = Mapping[str, Any]
"""For the usage record: `model`, `upstream`, `status`, `provider_id`, `trace_id`, `tokens`, `fees`, `prices`, `factors`."""


def checked(id: object) -> str:
    """Refuses what is not a ULID, since it becomes a part of a path."""
    if isinstance(id, str) and ULID.fullmatch(id):
        return id.upper()
    raise Invalid(f"the id {id!r} is not a ULID", reason="INVALID")


def encode_name(field: str, name: object) -> str:
    """A number or a UUID stands for its usual text."""
    if isinstance(name, (str, int, UUID)) and not isinstance(name, bool):
        return name if isinstance(name, str) else str(name)
    raise Invalid(f"{field} is {name!r}; it must be text, a whole number or a UUID", reason="INVALID")


def encode_subject(
    tenant: Name | None,
    route: str,
    *,
    user: Name | None,
    labels: Labels | None,
    optional_labels: Labels | None,
    **names: str | None,
) -> dict[str, Any]:
    """What a reserve or a report is about."""
    return {
        "route": route,
        "tenant": None if tenant is None else encode_name("tenant", tenant),
        "user": None if user is None else encode_name("user", user),
        **names,
        "labels": labels_of("labels", labels),
        "optional_labels": labels_of("optional_labels", optional_labels),
    }


def labels_of(field: str, labels: object) -> dict[str, str] | None:
    """Refuses values that are not text. None without labels."""
    if labels is None:
        return None
    if not isinstance(labels, Mapping):
        raise Invalid(f'{field} must be a mapping such as {{"run": "r1"}}', reason="INVALID")
    given = {name: value for name, value in labels.items() if value is not None}
    for name, value in given.items():
        if not isinstance(name, str) or not isinstance(value, str):
            raise Invalid(f"{field}: the label {name!r} and its value must be text", reason="INVALID")
    return given or None


def details_of(details: Details | None) -> dict[str, Any] | None:
    """A copy, since a call that is repeated must not change. The gateway checks the members."""
    if details is None:
        return None
    try:
        copy: dict[str, Any] = json.loads(
            json.dumps({**details}, ensure_ascii=False, allow_nan=False).encode()
        )
    except (TypeError, ValueError):
        raise Invalid(
            'details must be a mapping of texts and numbers, such as {"model": "large"}', reason="INVALID"
        ) from None
    return copy or None


def milliseconds(seconds: float | None) -> int | None:
    """Seconds as the API has them."""
    return None if seconds is None else int(seconds * 1000)


def base_of(url: str) -> str:
    """The gateway's address without the path `/v1`, which clients of OpenAI's API need."""
    try:
        parts = urlsplit(url)
        is_usual = (
            parts.scheme in ("http", "https") and parts.hostname and not (parts.username or parts.query)
        )
    except ValueError:
        is_usual = False
    if not is_usual:
        # The address may contain a password.
        raise Invalid("the gateway's address must be like http://127.0.0.1:8080; its key is set apart")
    return re.sub(r"/*(/v1)?/*$", "", url)


class Reserving:
    """A reserve with its parameters. If it breaks off, `id` is the one to cancel."""

    def __init__(
        self,
        clock: Clock,
        subject: Mapping[str, Any],
        amounts: Mapping[str, object],
        *,
        id: str | None = None,
        key: str | None = None,
        minimum: Mapping[str, float] | None = None,
        start: bool = True,
        operation: str | None = None,
        hold_ttl: float | None = None,
        usage_deadline: float | None = None,
        quota: bool = False,
        wait: float | None = None,
    ) -> None:
        if wait is not None and id is not None:
            raise Invalid(
                "wait cannot be used with id, since each ask needs a new id; use key instead",
                reason="INVALID",
            )
        self._wait_seconds = checked_wait(wait)
        self._is_between_asks = False
        self._clock = clock
        self._query = "?quota=true" if quota else ""
        self._start = start_of(operation, usage_deadline) if start else None
        self._body = encode(
            {
                **subject,
                "amounts": encode_amounts("amounts", amounts),
                "key": key,
                "minimum": None if minimum is None else encode_amounts("minimum", minimum),
                "hold_ttl_ms": milliseconds(hold_ttl),
                "start": self._start,
            }
        )
        # With a key, the receipt of an earlier request is an answer too.
        of_key = {"idempotency_key": key, "tenant": subject["tenant"]} if key is not None else {}
        self._of_key = {name: value for name, value in of_key.items() if value is not None}
        self.subject = subject
        self.is_urgent = False
        """Whether a service's caller waits for it. It then ends as soon as an outage is known."""
        self.is_chosen = id is not None
        """Whether the caller has chosen the id, and asks again by itself."""
        self.id = clock.new_id() if id is None else checked(id)
        self.is_repeated = False
        """Whether an earlier request with the same idempotency key has the reservation."""
        self._found: str | None = None

    def steps(self, deadline: Deadline, breaker: Breaker) -> Steps[Receipt]:
        """The receipt of the reservation."""
        breaker.check(self.id)
        began = time.monotonic()
        if self.is_urgent:
            deadline.attempt = min(deadline.attempt, breaker.patience)
        if self.is_urgent or not breaker.allows_retries:
            deadline.allows_retries = lambda: breaker.allows_retries
        wait = Wait(self._wait_seconds)
        try:
            receipt = yield from self._ask_until_decided(deadline, wait)
            return (yield from self._take_over(receipt, deadline))
        except HoldfastError as error:
            error.has_waited = wait.place is not None
            if self.is_urgent and error.status is None and not isinstance(error, Invalid):
                # If the gateway has answered others meanwhile, this process was too busy to notice its own answers.
                is_own_fault = error.reason == OVERLOADED or breaker.last_success_at > began
                error.reason = OVERLOADED if is_own_fault and not breaker.is_open else "UNREACHABLE"
            raise

    def _ask_until_decided(self, deadline: Deadline, wait: Wait) -> Steps[Receipt]:
        while True:
            try:
                return (yield from self._reserve(deadline, wait))
            except Rejected as refusal:
                if not wait.continues_after(refusal):
                    raise
                pause = Pause(refusal.retry_after or OUTAGE_PAUSE_S)
            self._is_between_asks = True
            yield pause
            self.id = self._clock.new_id()
            self._is_between_asks = False
            deadline.restart()

    def _take_over(self, receipt: Receipt, deadline: Deadline) -> Steps[Receipt]:
        state = receipt.get("state")
        if state in ENDED or state == "EXPIRING":
            message = f"the reservation {receipt['id']} has ended: {state}"
            raise Invalid(message, id=receipt["id"], reason="WRONG_STATE", problem=receipt)
        self.is_repeated = receipt["id"] != self.id
        if self._start is not None and state == "RESERVED":
            # An earlier request with the same idempotency key only reserved. Of several that find it, one may start it.
            self._found = receipt["id"]
            start = {"operation": self.id, **self._start}
            receipt.update((yield from submit(post(receipt["id"], "start", start), deadline)))
            self.is_repeated = False
        return receipt

    def give_up(self, seconds: float) -> Steps[None]:
        """Ends what a reserve without an outcome may hold. Each call may take so many seconds."""
        if self._is_between_asks:
            # Nothing is held, and the place lapses by itself.
            return
        if self._found is None:
            yield from cancel(self.id, seconds)
            return
        path = f"/v1/reservations/{self._found}"
        receipt = yield from submit(Request("read", self._found, "GET", path), Deadline(seconds))
        # Otherwise it still belongs to the earlier request, or to another one that has started it.
        if receipt.get("operation") == self.id and receipt.get("state") not in ENDED:
            yield from submit(post(self._found, "settle", {"used": NOTHING}), Deadline(seconds))

    def _reserve(self, deadline: Deadline, wait: Wait) -> Steps[Receipt]:
        tenant = self.subject["tenant"] if self.is_urgent else None
        for tries in range(NEW_ID_TRIES):
            path = f"/v1/reservations/{self.id}{self._query}"
            request = Request(
                "reserve", self.id, "PUT", path, self._body, subject=self._of_key, tenant=tenant
            )
            sent_at = time.time()
            try:
                receipt = yield from submit(request, deadline, wait)
            except Invalid as error:
                if not self._clock.learn_from_refusal(error) or self.is_chosen or tries + 1 == NEW_ID_TRIES:
                    raise
                self.id = self._clock.new_id()
                continue
            if receipt["id"] == self.id and not self.is_chosen:
                self._clock.learn_from_decision(receipt.get("reserved_at_ms"), sent_at)
            return receipt
        raise AssertionError


def start_of(operation: str | None, usage_deadline: float | None) -> dict[str, Any]:
    """What a start says."""
    start = {"operation": operation, "usage_deadline_ms": milliseconds(usage_deadline)}
    return {name: value for name, value in start.items() if value is not None}


def read_rows(where: Sequence[str], parameters: Mapping[str, object]) -> Request:
    """A read of a page of the usage record."""
    return Request("read", "", "GET", f"/api/usage/rows?{_query(where, parameters)}", answer_has="rows")


def read_report(by: Sequence[str], where: Sequence[str], parameters: Mapping[str, object]) -> Request:
    """A read of sums of the usage record."""
    query = _query(where, {"by": by if isinstance(by, str) else ",".join(by), **parameters})
    return Request("read", "", "GET", f"/api/usage/report?{query}", answer_has="lines")


def _query(where: Sequence[str], parameters: Mapping[str, object]) -> str:
    """`from` is a word of Python, so callers write `from_`."""
    given = {
        name.rstrip("_"): str(value).lower() if isinstance(value, bool) else value
        for name, value in parameters.items()
        if value is not None
    }
    return urlencode({**given, "where": where}, doseq=True)
