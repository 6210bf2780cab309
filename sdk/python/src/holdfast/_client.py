"""The client for threads."""

from __future__ import annotations

import os
import ssl
import threading
import time
from collections.abc import Callable, Mapping, Sequence
from datetime import date
from types import TracebackType
from typing import Any, Self, TypeVar

from ._background import Background
from ._calls import Deadline, Pause, Receipt, Reply, Request, Send, Step, Steps, cancel, submit
from ._clock import Clock
from ._errors import HoldfastError, Unknown
from ._gateways import Gateways, parse_urls
from ._held import Held, insist, is_undecided, log
from ._keys import create_child, remove_child
from ._reports import Reporting
from ._requests import Details, Labels, Name, Reserving, checked, encode_subject, read_report, read_rows
from ._senders.settings import DEADLINE_S, LINE_CONNECTIONS_MAX, NO_CONNECTION, File, Settings, make_settings
from ._senders.with_httpx import HttpxSender
from ._tenants import Balance, adjust_capacity, change_limit, change_tier, decode_balance, read_balance

T = TypeVar("T")


class _Process:
    """What a client has for one process. A forked process that shared a connection would read the other's answers."""

    def __init__(self, urls: list[str], settings: Settings, deadline: float) -> None:
        self.gateways = Gateways(urls, deadline)
        self.sender = HttpxSender(settings)
        self.background = Background(self.do)
        self._line = threading.Semaphore(LINE_CONNECTIONS_MAX)

    def do(self, step: Step) -> Reply:
        if isinstance(step, Pause):
            time.sleep(step.seconds)
            return None
        if not step.is_in_line:
            return self._send(step)
        if not self._line.acquire(timeout=step.timeout):
            return NO_CONNECTION
        try:
            return self._send(step)
        finally:
            self._line.release()

    def _send(self, step: Send) -> Reply:
        url = self.gateways.choose(step.request)
        sent_at = time.monotonic()
        return self.gateways.note(step.request, url, self.sender.send(url, step), sent_at)


class Client:
    """Reserves, starts and settles capacity at a gateway. Threads may share it, and it survives a fork.

    `url` is the gateway's address, or a list of several. `key` comes from `holdfast key create`.
    By default they are the variables HOLDFAST_URL and HOLDFAST_API_KEY. `deadline` is the time
    that a call may take, in seconds, retries included.

    `ca` is the file of the gateway's certificate authority. `cert` is the file with the client's certificate and key, or a pair
    of files. `proxy` replaces the one of the environment, and `headers` go with every request.
    """

    def __init__(
        self,
        url: str | Sequence[str] | None = None,
        key: str | None = None,
        *,
        deadline: float = DEADLINE_S,
        ca: File | ssl.SSLContext | None = None,
        cert: File | tuple[File, File] | None = None,
        proxy: str | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> None:
        self._urls = parse_urls(url)
        self._settings = make_settings(self._urls, key, ca=ca, cert=cert, proxy=proxy, headers=headers)
        self._seconds = deadline
        self._clock = Clock()
        self._processes = {os.getpid(): _Process(self._urls, self._settings, deadline)}

    @property
    def _process(self) -> _Process:
        pid = os.getpid()
        return self._processes.get(pid) or self._processes.setdefault(
            pid, _Process(self._urls, self._settings, self._seconds)
        )

    def reserve(
        self,
        tenant: Name | None,
        route: str,
        *,
        user: Name | None = None,
        model: str | None = None,
        region: str | None = None,
        labels: Labels | None = None,
        optional_labels: Labels | None = None,
        minimum: Mapping[str, float] | None = None,
        start: bool = True,
        operation: str | None = None,
        hold_ttl: float | None = None,
        usage_deadline: float | None = None,
        key: str | None = None,
        id: str | None = None,
        quota: bool = False,
        wait: float | None = None,
        **amounts: float,
    ) -> Reservation:
        """Reserves the amounts on every limit that applies, or on none, for work that begins at once.

        Use it with `with`: it renews the reservation while the work lasts, and ends it if the work did not settle it.

        - `tenant` may be None if the client's key belongs to a tenant.
        - `amounts` are `tokens`, `micros` (money in millionths), `requests` and `slots`. The last two are 1 unless given.
          A fraction is rounded up. `units` is another name for `tokens`, for a plan that has its own `unit_name`.
        - `labels` are those that the plan declares, such as `{"run": "r1"}`. A label whose value is None is left out.
        - `optional_labels` are for code that does not know the plan: those that the plan does not take from you have no effect.
        - `minimum` accepts less: `reservation.reserved` says how much was granted.
        - `start=False` only holds the amounts. Call `reservation.start()` before the work begins.
        - `hold_ttl` and `usage_deadline` are in seconds, and usually need not be set, since the client renews them.
        - `key` is the tenant's idempotency key. If `reservation.is_repeated`, an earlier request with this key does the work.
        - `id` is a ULID, for callers that remember it and repeat the request after a crash. Otherwise the client makes one, and
          gives it up by itself if the outcome stays unknown.
        - `quota` adds to the receipt what the tenant, the user and the labels have left.
        - `wait` is how many seconds the request may wait for a limit with `wait_max`. It cannot be used with `id`.
        """
        subject = encode_subject(
            tenant,
            route,
            user=user,
            model=model,
            region=region,
            labels=labels,
            optional_labels=optional_labels,
        )
        reserving = Reserving(
            self._clock,
            subject,
            amounts,
            minimum=minimum,
            start=start,
            operation=operation,
            hold_ttl=hold_ttl,
            usage_deadline=usage_deadline,
            key=key,
            id=id,
            quota=quota,
            wait=wait,
        )
        breaker = self._process.gateways.breaker
        try:
            receipt = self._run(reserving.steps(Deadline(self._seconds), breaker))
        except BaseException as error:
            is_over = isinstance(error, HoldfastError) and not isinstance(error, Unknown)
            if not is_over and not reserving.is_chosen:
                self._end_later(reserving.id, lambda: reserving.give_up(self._seconds))
            if not breaker.allows_attempts:
                self._process.background.put_once(("probe", ""), breaker.probe())
            raise
        return Reservation(self, receipt, self._seconds, is_repeated=reserving.is_repeated)

    def get(self, id: str) -> Reservation:
        """The reservation with this id, for example to go on with the work of another process."""
        request = Request("read", checked(id), "GET", f"/v1/reservations/{checked(id)}")
        return Reservation(self, self._submit(request), self._seconds)

    def cancel(self, id: str) -> Mapping[str, Any]:
        """Ends a reservation whose work did not run, whether it was started or not. Returns the receipt."""
        return self._run(cancel(checked(id), self._seconds))

    def report(
        self,
        tenant: Name | None,
        route: str,
        *,
        user: Name | None = None,
        model: str | None = None,
        region: str | None = None,
        labels: Labels | None = None,
        optional_labels: Labels | None = None,
        id: str | None = None,
        details: Details | None = None,
        **used: float,
    ) -> Mapping[str, Any]:
        """Reports what was used already. It counts whatever the limits say, and once for each `id`. Returns the receipt."""
        subject = encode_subject(
            tenant,
            route,
            user=user,
            model=model,
            region=region,
            labels=labels,
            optional_labels=optional_labels,
        )
        return self._run(Reporting(self._clock, subject, used, details, id).steps(self._seconds))

    def usage_rows(self, where: Sequence[str] = (), **parameters: object) -> Mapping[str, Any]:
        """A page of the usage record: `rows`, `more`, and `next` for the parameter `after`.

        `where` has conditions such as `"tokens>=100"`. `parameters` are those of `GET /api/usage/rows`, with `from_` for `from`.
        """
        return self._submit(read_rows(where, parameters))

    def usage_report(
        self, by: Sequence[str] = (), where: Sequence[str] = (), **parameters: object
    ) -> Mapping[str, Any]:
        """Sums of the usage record in `lines`, by columns and labels. `parameters` are those of `GET /api/usage/report`."""
        return self._submit(read_report(by, where, parameters))

    def balance(self, tenant: Name, *, user: Name | None = None) -> Balance:
        """The tenant's tier, and what it has used and has left. With `user`, that user's budget comes first."""
        self._process.gateways.breaker.check()
        return decode_balance(self._submit(read_balance(tenant, user)), user)

    def set_tier(
        self, tenant: Name, tier: str | None, *, anchor: date | str | None = None
    ) -> Mapping[str, Any]:
        """Moves the tenant to a tier of the plan, or with None to the default tier. Returns `changed`, and perhaps a `warning`.

        With `anchor`, its billing periods begin on that day and time. It needs an operator's key, and is safe to repeat.
        """
        return self._submit(change_tier(tenant, tier, anchor))

    def set_limit(
        self, tenant: Name, limit: str, amount: int | str | None, *, user: Name | None = None
    ) -> Mapping[str, Any]:
        """Sets the amount of a limit for the tenant or one of its users. None removes that amount. Otherwise as `set_tier`."""
        return self._submit(change_limit(tenant, limit, amount, user))

    def create_key(
        self, name: Name, *, amounts: Mapping[str, int | str] | None = None, expires_in: float | None = None
    ) -> Mapping[str, Any]:
        """Makes a child of this client's key, and returns its `id` and `secret`. It lives for `expires_in` seconds, or an hour.

        `amounts` has the child's own amount for some limits. The same name again gets a new secret, and keeps its usage.
        """
        return self._submit(create_child(self._clock, name, amounts, expires_in))

    def remove_key(self, id: str) -> Mapping[str, Any]:
        """Removes a child of this client's key. If it is gone already, `changed` is false."""
        return self._submit(remove_child(id))

    def grant(
        self,
        tenant: Name,
        limit: str,
        amount: int | str,
        *,
        key: str,
        reason: str = "payment",
        lasting: bool | None = None,
    ) -> Mapping[str, Any]:
        """Adds credits that never expire, if the limit accepts them. With `lasting=False`, they end with the period.

        Returns the limit's figures `before` and `after`. It needs an operator's key. For a week, a grant with the same `key`,
        such as the id of a payment, counts only once.
        """
        request = adjust_capacity("grant", tenant, limit, amount, key=key, reason=reason, lasting=lasting)
        return self._submit(request)

    def take(
        self,
        tenant: Name,
        limit: str,
        amount: int | str,
        *,
        key: str,
        reason: str = "chargeback",
        lasting: bool | None = None,
    ) -> Mapping[str, Any]:
        """The opposite of `grant`. It takes at most the unused lasting credits, and makes no debt."""
        request = adjust_capacity("take", tenant, limit, amount, key=key, reason=reason, lasting=lasting)
        return self._submit(request)

    def close(self) -> None:
        """Waits for reservations that the client still ends in the background, and closes the connections until the next call."""
        for _, id in self._process.background.finish(self._seconds):
            log.warning("the client was closed while a reservation may still hold its amounts: %s", id)
        if process := self._processes.pop(os.getpid(), None):
            process.sender.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def _end_later(self, id: str, end: Callable[[], Steps[Any]]) -> None:
        self._process.background.put(("end", id), insist(id, end))

    def _submit(self, request: Request) -> Receipt:
        return self._run(submit(request, Deadline(self._seconds)))

    def _run(self, steps: Steps[T]) -> T:
        reply: Reply = None
        while True:
            try:
                step = steps.send(reply)
            except StopIteration as done:
                return done.value  # type: ignore[no-any-return]
            reply = self._process.do(step)


class Reservation(Held):
    """A reservation. Each call may be repeated after an error: the same content gets the same receipt."""

    def __init__(
        self, client: Client, receipt: Receipt, seconds: float, *, is_repeated: bool = False
    ) -> None:
        super().__init__(client._clock, receipt, seconds, is_repeated=is_repeated)
        self._client = client
        self._is_renewed = False

    def start(self, operation: str | None = None, *, usage_deadline: float | None = None) -> None:
        """Starts a reservation that was made with `start=False`. Call this before the work begins."""
        self._client._run(self._start(operation, usage_deadline))
        if self._is_renewed:
            self._renew_from_now()

    def settle(self, *, estimated: bool = False, details: Details | None = None, **used: float) -> None:
        """Ends the reservation with what was used. Unused amounts are given back, and an overrun is booked in full.

        With `estimated`, units that are not named count as held, and `correct` can correct them once. `details` are for
        the usage record, such as `{"model": "large", "tokens": {"input": 12, "output": 200}}`.
        """
        self._client._run(self._settle(used, estimated, details))

    def release(self) -> None:
        """Ends the reservation, since its work did not run. Nothing is used."""
        self._client._run(self._release())

    def renew(self, seconds: float | None = None) -> None:
        """Sets the end of the hold, or of the time to report the usage, to so many seconds from now."""
        self._client._run(self._renew(seconds))

    def correct(self, *, reason: str | None = None, details: Details | None = None, **used: float) -> None:
        """Corrects an estimated settlement, once, to what was really used."""
        self._client._run(self._correct(used, reason, details))

    def __enter__(self) -> Self:
        if not self.is_repeated:
            self._renew_from_now()
        return self

    def _renew_from_now(self) -> None:
        self._is_renewed = True
        self._client._process.background.put(("renewal", self.id), self._keep())

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        self._is_renewed = False
        self._client._process.background.drop(("renewal", self.id))
        # After an end without an outcome, the program has waited long enough.
        if self._end is None:
            try:
                self._client._run(self._leave())
            except HoldfastError as failure:
                if not is_undecided(failure):
                    log.warning("the gateway refused to end the reservation %s: %s", self.id, failure)
                    return
                log.warning("the client ends the reservation %s in the background: %s", self.id, failure)
            except BaseException:
                self._client._end_later(self.id, self._leave)
                raise
            else:
                return
        self._client._end_later(self.id, self._leave)
