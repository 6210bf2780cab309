"""One call and its attempts, without input and output.

A call is a generator. It yields what to do next, and gets the reply to a request. So `Client` and `AsyncClient` run the
same calls.
"""

import email.utils
import json
import random
import time
from collections.abc import Callable, Generator, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Literal, TypeVar

from ._errors import OVERLOADED, HoldfastError, Invalid, Rejected, Unavailable, Unknown, is_outage
from ._wait import OUTAGE_PAUSE_S, Wait

Receipt = dict[str, Any]
"""The gateway's answer, in the form of `holdfast reserve --json`."""

PAUSE_FIRST_S = 0.02
PAUSE_MAX_S = 0.5
ATTEMPT_SHARE = 0.4
"""The part of a call's time that one attempt may take. The rest is for another gateway, or a new leader."""

ENDED = frozenset({"EXPIRED", "RELEASED", "SETTLED", "SETTLED_WITH_DEBT"})
"""States in which a reservation holds nothing."""

FINAL = {
    # The id has another content, has ended, or is too old to be admitted.
    "reserve": frozenset({"CONFLICT", "WRONG_STATE", "ID_TOO_OLD"}),
    "change": frozenset({"CONFLICT", "WRONG_STATE", "ID_TOO_OLD", "NOT_FOUND", "INVALID"}),
}
"""Refusals that also hold for every earlier attempt of the call."""

PROXY_STATUSES = frozenset({408, 425, 429})
"""Besides 5xx, what proxies send by themselves. Then nobody knows what the gateway did."""


@dataclass(frozen=True)
class Request:
    """A request. Its content is the same in each attempt, so that the ledger recognizes it."""

    kind: Literal["reserve", "change", "read", "probe"]
    id: str
    method: str
    path: str
    body: bytes | None = None
    answer_has: str = "id"
    """A member by which the gateway's answer differs from the page of a proxy."""
    subject: Mapping[str, str] = field(default_factory=dict)
    """Members by which an answer belongs to this request, if it does not have its `id`."""

    tenant: str | None = None
    """Set for a reserve that a service's caller has caused. One tenant may have only a few of them in flight."""

    def is_answered_by(self, document: Mapping[str, Any]) -> bool:
        """False for the page of a proxy, and for the answer to another request."""
        if self.answer_has not in document:
            return False
        if self.id and document["id"] == self.id:
            return True
        if self.id and not self.subject:
            return False
        return all(document.get(name, value) == value for name, value in self.subject.items())


@dataclass(frozen=True)
class Send:
    """Send this, and wait at most `timeout` seconds for the answer."""

    request: Request
    timeout: float
    left: float
    """The seconds that the whole call has left. It may wait so long for a connection."""
    is_in_line: bool = False
    """Whether the request waits for a limit. Such requests may use only a part of the connections."""


@dataclass(frozen=True)
class Pause:
    """Wait."""

    seconds: float


@dataclass(frozen=True)
class Answer:
    """An HTTP answer. The names of its headers are in lower case."""

    status: int
    headers: Mapping[str, str]
    document: dict[str, Any]
    """Empty if the body is no JSON object."""

    @property
    def is_overload(self) -> bool:
        """Whether the gateway or the ledger is up, but too busy for this request."""
        return self.status == 503 and self.document.get("reason") == OVERLOADED

    @property
    def is_by_shard(self) -> bool:
        """Whether an emergency shard has answered in place of the ledger."""
        return "x-holdfast-shard" in self.headers


@dataclass(frozen=True)
class NoAnswer:
    """No answer came. If the request was not sent, it certainly has no effect."""

    why: str
    was_sent: bool
    is_overload: bool = False
    """Whether this client had no free connection."""


Step = Send | Pause
Reply = Answer | NoAnswer | None
T = TypeVar("T")
Steps = Generator[Step, Reply, T]


class Deadline:
    """The time that a call may take, over all its attempts."""

    def __init__(self, seconds: float) -> None:
        self.attempt = seconds * ATTEMPT_SHARE
        self.allows_retries: Callable[[], bool] = lambda: True
        self._seconds = seconds
        self.restart()

    def restart(self) -> None:
        """Gives the next ask of a wait the whole time."""
        self._ends_at = time.monotonic() + self._seconds

    @property
    def left(self) -> float:
        """The seconds that are left."""
        return self._ends_at - time.monotonic()


def submit(request: Request, deadline: Deadline, wait: Wait | None = None) -> Steps[Receipt]:
    """Sends a request until the gateway decides it.

    An attempt without an answer may still take effect, so the answer to a later one is not always the outcome of the call.
    Once `wait` has a place, the attempts go on for the time of that place.
    """
    unanswered = False
    pause = PAUSE_FIRST_S
    while True:
        timeout = max(min(deadline.attempt, deadline.left), 0.001)
        reply = yield Send(
            _with_wait(request, wait), timeout, deadline.left, wait is not None and wait.place is not None
        )
        outcome = _judge(request, reply)
        if not isinstance(outcome, HoldfastError):
            return outcome
        if wait is not None:
            wait.note(outcome)
        seconds = 0.0
        if isinstance(outcome, (Rejected, Invalid)):
            if not unanswered or (yield from _covers_earlier_attempts(request, outcome, deadline, wait)):
                raise outcome
            # An earlier attempt was admitted after all. The same reserve gets its receipt.
        elif isinstance(outcome, Unavailable) and not unanswered and not is_outage(outcome):
            # A value of a label may take a day to end.
            raise outcome
        else:
            seconds = outcome.retry_after or 0.0
            if isinstance(outcome, Unknown) and request.kind != "read":
                unanswered = True
            if wait is not None and wait.place is not None:
                left = wait.left
                if left <= 0:
                    raise _as(Unknown if unanswered else Unavailable, str(outcome), outcome)
                yield Pause(min(OUTAGE_PAUSE_S, left))
                deadline.restart()
                continue
        seconds = max(seconds, pause * random.uniform(0.5, 1))
        pause = min(pause * 2, PAUSE_MAX_S)
        # An attempt that the deadline cuts off would make a certain outcome unknown.
        is_over = seconds + (0 if unanswered else deadline.attempt) >= deadline.left
        if is_over or not deadline.allows_retries():
            raise _unknown(str(outcome), outcome) if unanswered else _as(Unavailable, str(outcome), outcome)
        yield Pause(seconds)


def _with_wait(request: Request, wait: Wait | None) -> Request:
    """The ledger does not compare these fields, so they may differ between the attempts of one id."""
    fields = wait.fields() if wait is not None and request.kind == "reserve" else {}
    return (
        replace(request, body=encode({**parse_object(request.body or b""), **fields})) if fields else request
    )


def _covers_earlier_attempts(
    request: Request, refusal: HoldfastError, deadline: Deadline, wait: Wait | None
) -> Steps[bool]:
    """Whether a refusal is the outcome of a call that also has an attempt without an answer."""
    if refusal.reason in FINAL[request.kind]:
        return True
    if request.kind != "reserve":
        raise _unknown(f"an earlier attempt has no answer, and the last one was refused: {refusal}", refusal)
    return (yield from _gives_up_id(refusal, deadline, wait))


def _gives_up_id(refusal: HoldfastError, deadline: Deadline, wait: Wait | None) -> Steps[bool]:
    """Releases the id of a refused reserve, so that earlier attempts cannot hold anything.

    Returns False if one of them was started meanwhile.
    """
    try:
        yield from submit(post(refusal.id or "", "release", {}), deadline, wait)
    except Invalid as error:
        if error.reason == "WRONG_STATE":
            return error.state in ENDED
        if error.reason == "ID_TOO_OLD":
            return True
        raise _unknown(f"refused, but an earlier attempt may hold its amounts: {error}", refusal) from error
    except HoldfastError as error:
        raise _unknown(f"refused, but an earlier attempt may hold its amounts: {error}", refusal) from error
    return True


def cancel(id: str, seconds: float) -> Steps[Receipt]:
    """Ends a reservation whose work did not run, whether it was started or not. Each call may take so many seconds."""
    try:
        return (yield from submit(post(id, "release", {}), Deadline(seconds)))
    except Invalid as error:
        if error.reason != "WRONG_STATE" or error.state in ENDED:
            raise
    return (yield from submit(post(id, "settle", {"used": NOTHING}), Deadline(seconds)))


_ENCODER = json.JSONEncoder(ensure_ascii=False, separators=(",", ":"))

NOTHING = {"requests": 0, "tokens": 0, "micros": 0}


def post(id: str, step: str, document: Mapping[str, object]) -> Request:
    """A change of the reservation with this id."""
    return change(id, f"/v1/reservations/{id}/{step}", document)


def change(id: str, path: str, document: Mapping[str, object]) -> Request:
    """A POST of this document."""
    return Request("change", id, "POST", path, encode(document))


def encode(document: Mapping[str, object]) -> bytes:
    """As JSON, without members that are None."""
    given = {name: value for name, value in document.items() if value is not None}
    return _ENCODER.encode(given).encode()


def _judge(request: Request, reply: Reply) -> Receipt | HoldfastError:
    """What a reply says about its own attempt."""
    id = request.id
    if not isinstance(reply, Answer):
        reply = reply or NoAnswer("nothing was sent", was_sent=False)
        if reply.was_sent:
            return Unknown(reply.why, id=id)
        return Unavailable(reply.why, id=id, reason=OVERLOADED if reply.is_overload else "UNREACHABLE")
    document = reply.document
    if reply.status in range(200, 300):
        if request.is_answered_by(document):
            return document
        return Unknown("the answer is not a receipt for this request", id=id, status=reply.status)
    if document.get("journaled") is True:
        # The gateway has stored the settlement, and sends it when the ledger is back.
        return {
            "id": id,
            "journaled": True,
            "estimated": parse_object(request.body or b"").get("estimated", False),
        }
    reason, effect = document.get("reason"), document.get("effect")
    reason = reason if isinstance(reason, str) else None
    kind: type[HoldfastError] = Invalid
    if effect == "unknown":
        kind = Unknown
    elif reply.status == 429 and str(reason).startswith("REJECTED"):
        kind = Rejected
    elif reply.status >= 500 or reply.status in PROXY_STATUSES:
        kind = Unavailable if effect == "none" else Unknown
    return kind(
        str(document.get("detail") or f"the gateway answered with HTTP {reply.status}"),
        id=id,
        reason=reason,
        status=reply.status,
        retry_after=_retry_after(document, reply.headers),
        problem=document,
        headers=reply.headers,
    )


def parse_object(body: bytes) -> dict[str, Any]:
    """Proxies send other texts than JSON, and some answers are cut off."""
    try:
        document = json.loads(body)
    except ValueError:
        return {}
    return document if isinstance(document, dict) else {}


def _retry_after(document: Mapping[str, Any], headers: Mapping[str, str]) -> float | None:
    milliseconds = document.get("retry_after_ms")
    if isinstance(milliseconds, int):
        return milliseconds / 1000
    text = headers.get("retry-after", "")
    if text.isdecimal():
        return float(text)
    at = _parse_date(text)
    return None if at is None else max(at - time.time(), 0.0)


def _parse_date(header: str) -> float | None:
    """The Unix time of a date in a header."""
    try:
        return email.utils.parsedate_to_datetime(header).timestamp()
    except ValueError:
        return None


def _unknown(message: str, last: HoldfastError) -> Unknown:
    return _as(Unknown, message, last)


E = TypeVar("E", bound=HoldfastError)


def _as(kind: type[E], message: str, last: HoldfastError) -> E:
    """An error of this kind with the facts of the last answer."""
    return kind(
        message,
        id=last.id,
        reason=last.reason,
        status=last.status,
        retry_after=last.retry_after,
        problem=last.problem,
        headers=last.headers,
    )
