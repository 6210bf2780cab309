"""The client for asyncio."""

from __future__ import annotations

import asyncio
from collections.abc import Generator, Mapping, Sequence
from types import TracebackType
from typing import Any, Callable, TypeVar

import httpx

from ._calls import Deadline, Pause, Receipt, Reply, Request, Step, Steps, cancel, submit
from ._errors import HoldfastError, Unknown
from ._gateways import Gateways
from ._held import Held, insist, is_undecided, log
from ._http import DEADLINE_S, answer_of, arguments, no_answer, settings
from ._requests import Clock, Details, Labels, Reserving, checked, read_report, read_rows, report
from ._tenants import Balance, change_tier, decode_balance, read_balance

T = TypeVar("T")


class AsyncClient:
    """As `Client`, for asyncio. `options` go to `httpx.AsyncClient`."""

    def __init__(
        self,
        url: str | Sequence[str] | None = None,
        key: str | None = None,
        *,
        deadline: float = DEADLINE_S,
        **options: Any,
    ) -> None:
        self._gateways = Gateways(url)
        self._http = httpx.AsyncClient(**settings(self._gateways.urls, key, options))
        self._seconds = deadline
        self._clock = Clock()
        self._ends: set[asyncio.Task[None]] = set()

    def reserve(
        self,
        tenant: str | None,
        route: str,
        *,
        user: str | None = None,
        model: str | None = None,
        region: str | None = None,
        labels: Labels | None = None,
        optional_labels: Labels | None = None,
        minimum: Mapping[str, int] | None = None,
        start: bool = True,
        operation: str | None = None,
        hold_ttl: float | None = None,
        usage_deadline: float | None = None,
        key: str | None = None,
        id: str | None = None,
        quota: bool = False,
        wait: float | None = None,
        **amounts: int,
    ) -> Reserve:
        """As `Client.reserve`, for `async with`. With `await`, the program ends the reservation by itself."""
        reserving = Reserving(
            self._clock,
            tenant,
            route,
            amounts,
            user=user,
            model=model,
            region=region,
            labels=labels,
            optional_labels=optional_labels,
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
        tenant: str | None,
        route: str,
        *,
        user: str | None = None,
        model: str | None = None,
        region: str | None = None,
        labels: Labels | None = None,
        optional_labels: Labels | None = None,
        id: str | None = None,
        details: Details | None = None,
        **used: float,
    ) -> Mapping[str, Any]:
        """Reports what was used already. It counts whatever the limits say, and once for each `id`. Returns the receipt."""
        id = id or self._clock.new_id()
        request = report(
            id,
            tenant,
            route,
            used,
            user=user,
            model=model,
            region=region,
            labels=labels,
            optional_labels=optional_labels,
            details=details,
        )
        return await self._submit(request)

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

    async def balance(self, tenant: str) -> Balance:
        """The tenant's tier, and what it has used and has left."""
        return decode_balance(await self._submit(read_balance(tenant)))

    async def set_tier(self, tenant: str, tier: str | None) -> Mapping[str, Any]:
        """Moves the tenant to a tier of the plan, or with None to the default tier. Returns `changed`, and perhaps a `warning`.

        It needs an operator's key, and is safe to repeat.
        """
        return await self._submit(change_tier(tenant, tier))

    async def close(self) -> None:
        """Waits for reservations that the client still ends in the background, and closes the connections."""
        deadline = Deadline(self._seconds)
        # An end that fails begins another one.
        while self._ends and deadline.left > 0:
            await asyncio.wait(self._ends, timeout=deadline.left)
        for task in self._ends:
            id = task.get_name()
            log.warning("the client was closed while a reservation may still hold its amounts: %s", id)
            task.cancel()
        await self._http.aclose()

    async def __aenter__(self) -> AsyncClient:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.close()

    def _end_later(self, id: str, end: Callable[[], Steps[Any]]) -> None:
        self._begin(self._run(insist(id, end)), id)

    def _begin(self, work: Any, id: str) -> asyncio.Task[None]:
        """Runs an end in a task of its own, which goes on if the caller is cancelled."""
        task: asyncio.Task[None] = asyncio.create_task(work, name=id)
        self._ends.add(task)
        task.add_done_callback(self._ends.discard)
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
            reply = await self._do(step)

    async def _do(self, step: Step) -> Reply:
        if isinstance(step, Pause):
            await asyncio.sleep(step.seconds)
            return None
        url = self._gateways.choose(step.request)
        try:
            response = await self._http.request(**arguments(url, step))
        except httpx.RequestError as error:
            return self._gateways.note(step.request, url, no_answer(error))
        return self._gateways.note(step.request, url, answer_of(response))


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
        try:
            receipt = await client._run(reserving.steps(Deadline(client._seconds)))
        except BaseException as error:
            is_over = isinstance(error, HoldfastError) and not isinstance(error, Unknown)
            if not is_over and not reserving.is_chosen:
                client._end_later(reserving.id, lambda: reserving.give_up(client._seconds))
            raise
        return AsyncReservation(client, receipt, client._seconds, is_repeated=reserving.is_repeated)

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
        super().__init__(receipt, seconds, is_repeated=is_repeated)
        self._client = client
        self._renewal: asyncio.Task[None] | None = None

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

    async def __aenter__(self) -> AsyncReservation:
        if not self.is_repeated:
            self._renew_from_now()
        return self

    def _renew_from_now(self) -> None:
        self._renewal = asyncio.create_task(self._client._run(self._keep(self._client._clock)))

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
