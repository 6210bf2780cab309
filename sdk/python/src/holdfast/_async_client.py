"""The client for asyncio."""

from __future__ import annotations

import asyncio
import os
import ssl
import time
from collections.abc import Callable, Generator, Mapping, Sequence
from datetime import date
from types import TracebackType
from typing import Any, Self, TypeVar
from weakref import WeakValueDictionary

from ._calls import Deadline, Pause, Receipt, Reply, Request, Send, Step, Steps, cancel, submit
from ._clock import Clock
from ._errors import HoldfastError, Unknown
from ._gateways import Gateways, parse_urls
from ._held import Held, insist, is_undecided, log
from ._keys import create_child, remove_child
from ._reports import Reporting
from ._requests import Details, Labels, Name, Reserving, checked, encode_subject, read_report, read_rows
from ._senders.joining import JoiningSender
from ._senders.settings import (
    CONNECTIONS_MAX,
    DEADLINE_S,
    LINE_CONNECTIONS_MAX,
    NO_CONNECTION,
    RESERVES_PER_TENANT_MAX,
    File,
    make_settings,
)
from ._tenants import Balance, adjust_capacity, change_limit, change_tier, decode_balance, read_balance

T = TypeVar("T")


class _Loop:
    """What a client has for one event loop of one process. Connections and tasks work in no other."""

    def __init__(self, urls: list[str], deadline: float, sender: JoiningSender) -> None:
        self.gateways = Gateways(urls, deadline)
        self.sender = sender
        self.ends: set[asyncio.Task[None]] = set()
        self.probe: asyncio.Task[None] | None = None
        self._line = asyncio.Semaphore(LINE_CONNECTIONS_MAX)
        self._by_tenant: WeakValueDictionary[str, asyncio.Semaphore] = WeakValueDictionary()
        self._connections = asyncio.Semaphore(CONNECTIONS_MAX)

    async def do(self, step: Step) -> Reply:
        if isinstance(step, Pause):
            await asyncio.sleep(step.seconds)
            return None
        gives_up_at = time.monotonic() + step.left
        tenant = step.request.tenant
        if step.is_in_line:
            share = self._line
        elif tenant is not None:
            share = self._by_tenant.get(tenant) or self._by_tenant.setdefault(
                tenant, asyncio.Semaphore(RESERVES_PER_TENANT_MAX)
            )
        else:
            return await self._send_in_turn(step, gives_up_at)
        async with share:
            return await self._send_in_turn(step, gives_up_at)

    async def _send_in_turn(self, step: Send, gives_up_at: float) -> Reply:
        async with self._connections:
            would_hang = (
                step.request.tenant is not None
                and not step.is_in_line
                and not self.gateways.breaker.allows_attempts
            )
            if would_hang or time.monotonic() > gives_up_at + step.timeout:
                return NO_CONNECTION
            return await self._send(step)

    async def _send(self, step: Send) -> Reply:
        url = self.gateways.choose(step.request)
        sent_at = time.monotonic()
        return self.gateways.note(step.request, url, await self.sender.send(url, step), sent_at)


class AsyncClient:
    """As `Client`, for asyncio. Calls that are ready together go to the gateway in one request."""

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
        # The import takes long, and programs with only a `Client` do not need it.
        from ._senders.with_aiohttp import AiohttpSender  # noqa: PLC0415

        self._make_sender = AiohttpSender
        self._seconds = deadline
        self._clock = Clock()
        self._loops: dict[tuple[int, asyncio.AbstractEventLoop], _Loop] = {}

    @property
    def _loop(self) -> _Loop:
        key = (os.getpid(), asyncio.get_running_loop())
        if key not in self._loops:
            for closed in [other for other in list(self._loops) if other[1].is_closed()]:
                self._loops.pop(closed, None)
            self._loops[key] = _Loop(
                self._urls, self._seconds, JoiningSender(self._make_sender(self._settings))
            )
        return self._loops[key]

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
    ) -> Reserve:
        """As `Client.reserve`, for `async with`. With `await`, the program ends the reservation by itself."""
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
        return Reserve(self, reserving)

    async def get(self, id: str) -> AsyncReservation:
        """The reservation with this id, for example to go on with the work of another process."""
        request = Request("read", checked(id), "GET", f"/v1/reservations/{checked(id)}")
        return AsyncReservation(self, await self._submit(request), self._seconds)

    async def cancel(self, id: str) -> Mapping[str, Any]:
        """Ends a reservation whose work did not run, whether it was started or not. Returns the receipt."""
        return await self._run(cancel(checked(id), self._seconds))

    async def report(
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
        return await self._run(Reporting(self._clock, subject, used, details, id).steps(self._seconds))

    async def usage_rows(self, where: Sequence[str] = (), **parameters: object) -> Mapping[str, Any]:
        """A page of the usage record: `rows`, `more`, and `next` for the parameter `after`.

        `where` has conditions such as `"tokens>=100"`. `parameters` are those of `GET /api/usage/rows`, with `from_` for `from`.
        """
        return await self._submit(read_rows(where, parameters))

    async def usage_report(
        self, by: Sequence[str] = (), where: Sequence[str] = (), **parameters: object
    ) -> Mapping[str, Any]:
        """Sums of the usage record in `lines`, by columns and labels. `parameters` are those of `GET /api/usage/report`."""
        return await self._submit(read_report(by, where, parameters))

    async def balance(self, tenant: Name, *, user: Name | None = None) -> Balance:
        """The tenant's tier, and what it has used and has left. With `user`, that user's budget comes first."""
        self._loop.gateways.breaker.check()
        return decode_balance(await self._submit(read_balance(tenant, user)), user)

    async def set_tier(
        self, tenant: Name, tier: str | None, *, anchor: date | str | None = None
    ) -> Mapping[str, Any]:
        """Moves the tenant to a tier of the plan, or with None to the default tier. Returns `changed`, and perhaps a `warning`.

        With `anchor`, its billing periods begin on that day and time. It needs an operator's key, and is safe to repeat.
        """
        return await self._submit(change_tier(tenant, tier, anchor))

    async def set_limit(
        self, tenant: Name, limit: str, amount: int | str | None, *, user: Name | None = None
    ) -> Mapping[str, Any]:
        """Sets the amount of a limit for the tenant or one of its users. None removes that amount. Otherwise as `set_tier`."""
        return await self._submit(change_limit(tenant, limit, amount, user))

    async def create_key(
        self, name: Name, *, amounts: Mapping[str, int | str] | None = None, expires_in: float | None = None
    ) -> Mapping[str, Any]:
        """Makes a child of this client's key, and returns its `id` and `secret`. It lives for `expires_in` seconds, or an hour.

        `amounts` has the child's own amount for some limits. The same name again gets a new secret, and keeps its usage.
        """
        return await self._submit(create_child(self._clock, name, amounts, expires_in))

    async def remove_key(self, id: str) -> Mapping[str, Any]:
        """Removes a child of this client's key. If it is gone already, `changed` is false."""
        return await self._submit(remove_child(id))

    async def grant(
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
        return await self._submit(request)

    async def take(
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
        return await self._submit(request)

    async def close(self) -> None:
        """Waits for reservations that the client still ends in the background, and closes the connections until the next call."""
        deadline = Deadline(self._seconds)
        # An end that fails begins another one.
        while self._loop.ends and deadline.left > 0:
            await asyncio.wait(self._loop.ends, timeout=deadline.left)
        for task in self._loop.ends:
            id = task.get_name()
            log.warning("the client was closed while a reservation may still hold its amounts: %s", id)
            task.cancel()
        if self._loop.probe is not None:
            self._loop.probe.cancel()
        sender = self._loop.sender
        del self._loops[os.getpid(), asyncio.get_running_loop()]
        await sender.close()

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _log_uncounted(self, what: str, error: HoldfastError) -> None:
        """The circuit breaker logs an outage once, for all its requests."""
        if not self._loop.gateways.breaker.is_open:
            log.warning("%s passes without a reservation: %s", what, error)

    def _end_later(self, id: str, end: Callable[[], Steps[Any]]) -> None:
        self._begin(self._run(insist(id, end)), id)

    def _begin(self, work: Any, id: str) -> asyncio.Task[None]:
        """Runs an end in a task of its own, which goes on if the caller is cancelled."""
        task: asyncio.Task[None] = asyncio.create_task(work, name=id)
        self._loop.ends.add(task)
        task.add_done_callback(self._loop.ends.discard)
        return task

    async def _submit(self, request: Request) -> Receipt:
        return await self._run(submit(request, Deadline(self._seconds)))

    async def _run(self, steps: Steps[T]) -> T:
        reply: Reply = None
        while True:
            try:
                step = steps.send(reply)
            except StopIteration as done:
                return done.value  # type: ignore[no-any-return]
            reply = await self._loop.do(step)


class Reserve:
    """A reserve that is sent by `async with` or `await`."""

    def __init__(self, client: AsyncClient, reserving: Reserving) -> None:
        self._client = client
        self._reserving = reserving
        self._reservation: AsyncReservation | None = None

    def __await__(self) -> Generator[Any, None, AsyncReservation]:
        return self._send().__await__()

    async def _send(self) -> AsyncReservation:
        client, reserving = self._client, self._reserving
        loop = client._loop
        breaker = loop.gateways.breaker
        try:
            receipt = await client._run(reserving.steps(Deadline(client._seconds), breaker))
        except BaseException as error:
            is_over = isinstance(error, HoldfastError) and not isinstance(error, Unknown)
            if not is_over and not reserving.is_chosen:
                client._end_later(reserving.id, lambda: reserving.give_up(client._seconds))
            if not breaker.allows_attempts and (loop.probe is None or loop.probe.done()):
                loop.probe = asyncio.create_task(client._run(breaker.probe()))
            raise
        return AsyncReservation(client, receipt, client._seconds, is_repeated=reserving.is_repeated)

    def _make_urgent(self) -> Self:
        """For a reserve that a service's caller waits for."""
        self._reserving.is_urgent = True
        return self

    async def __aenter__(self) -> AsyncReservation:
        self._reservation = await self._send()
        return await self._reservation.__aenter__()

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        if self._reservation is not None:
            await self._reservation.__aexit__(kind, error, traceback)


class AsyncReservation(Held):
    """A reservation. Each call may be repeated after an error: the same content gets the same receipt."""

    def __init__(
        self, client: AsyncClient, receipt: Receipt, seconds: float, *, is_repeated: bool = False
    ) -> None:
        super().__init__(client._clock, receipt, seconds, is_repeated=is_repeated)
        self._client = client
        self._renewal: asyncio.TimerHandle | asyncio.Task[None] | None = None

    async def start(self, operation: str | None = None, *, usage_deadline: float | None = None) -> None:
        """Starts a reservation that was made with `start=False`. Call this before the work begins."""
        await self._client._run(self._start(operation, usage_deadline))
        if self._renewal is not None:
            self._renewal.cancel()
            self._renew_from_now()

    async def settle(self, *, estimated: bool = False, details: Details | None = None, **used: float) -> None:
        """Ends the reservation with what was used. Unused amounts are given back, and an overrun is booked in full.

        With `estimated`, units that are not named count as held, and `correct` can correct them once. `details` are for
        the usage record, such as `{"model": "large", "tokens": {"input": 12, "output": 200}}`.
        """
        await self._client._run(self._settle(used, estimated, details))

    async def release(self) -> None:
        """Ends the reservation, since its work did not run. Nothing is used."""
        await self._client._run(self._release())

    async def renew(self, seconds: float | None = None) -> None:
        """Sets the end of the hold, or of the time to report the usage, to so many seconds from now."""
        await self._client._run(self._renew(seconds))

    async def correct(
        self, *, reason: str | None = None, details: Details | None = None, **used: float
    ) -> None:
        """Corrects an estimated settlement, once, to what was really used."""
        await self._client._run(self._correct(used, reason, details))

    async def __aenter__(self) -> Self:
        if not self.is_repeated:
            self._renew_from_now()
        return self

    def _renew_from_now(self) -> None:
        """Most work ends before its first renewal, and a timer costs less than a task."""
        steps = self._keep()
        pause = next(steps, None)

        def renew() -> None:
            self._renewal = asyncio.create_task(self._client._run(steps))

        if isinstance(pause, Pause):
            self._renewal = asyncio.get_running_loop().call_later(pause.seconds, renew)

    async def __aexit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        if self._renewal is not None:
            self._renewal.cancel()
            self._renewal = None
        if self._end is not None:
            # The program has waited for its end long enough.
            self._client._end_later(self.id, self._leave)
        elif not self.has_ended and not self.is_repeated:
            # The caller may be cancelled, also while it waits here.
            await asyncio.shield(self._client._begin(self._leave_now(), self.id))

    async def _leave_now(self) -> None:
        try:
            await self._client._run(self._leave())
        except HoldfastError as failure:
            if not is_undecided(failure):
                log.warning("the gateway refused to end the reservation %s: %s", self.id, failure)
                return
            log.warning("the client ends the reservation %s in the background: %s", self.id, failure)
            self._client._end_later(self.id, self._leave)
