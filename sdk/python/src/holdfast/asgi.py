"""A middleware for Starlette, FastAPI and every other ASGI framework.

    app.add_middleware(holdfast.asgi.Limits, tenant=lambda scope: header(scope, "x-tenant"))

Each request is reserved before the application sees it, and settled when its response has ended, streams included. Its response
gets the quota headers. A refused request gets the gateway's 429, with its headers.
"""

import asyncio
import copy
import inspect
import json
from collections.abc import Awaitable, Callable, Mapping, MutableMapping
from contextlib import closing, suppress
from typing import Any, Self, TypeVar

from ._asgi_exchange import Exchange
from ._asgi_inbox import Inbox
from ._async_client import AsyncClient, AsyncReservation, Reserve
from ._calls import cancel
from ._errors import HoldfastError, Invalid, Rejected, is_for_caller, may_fail_open
from ._requests import Labels, Name
from ._wait import checked_wait

T = TypeVar("T")
Scope = MutableMapping[str, Any]
Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
App = Callable[[Scope, Receive, Send], Awaitable[None]]
Of = Callable[[Scope], T | Awaitable[T]]
"""Computes something for a request. It may be a coroutine function. Starlette's `Request(scope)` makes the usual request."""

WriteRefusal = Callable[[HoldfastError, Scope], App | Awaitable[App | None] | None]
"""Starlette's responses are applications."""

PAYER = "holdfast.payer"
"""The key of the scope that has the tenant and the route of the request's reservation."""

TOLD = ("retry-after", "x-should-retry", "ratelimit", "x-ratelimit-", "x-quota-")


def header(scope: Scope, name: str) -> str | None:
    """A header of the request."""
    values = (value for key, value in scope["headers"] if key.decode("latin-1").lower() == name.lower())
    value = next(values, None)
    return None if value is None else bytes(value).decode(errors="replace")


def path(scope: Scope) -> str:
    """The path as the application's routes have it: without the prefix of a proxy, such as uvicorn's `--root-path`."""
    whole: str = scope["path"]
    rest = whole.removeprefix(scope.get("root_path", "").rstrip("/"))
    return rest if rest.startswith("/") else whole


class Uncounted:
    """Stands in `request.state.holdfast` for a request that is not counted."""

    tier = "NORMAL"

    def use(self, **used: float) -> None:
        """Does nothing."""

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        pass


class Limits:
    """Counts the requests of an application, and refuses those that a limit refuses.

    - `tenant` names who pays. A request without a tenant (None) is not counted.
    - `user`, `labels`, `route` and `amounts` say more about the request. By default there is no user and no label, the route is
      `http`, and the request counts as one.
    - `free` says which responses cost only one request, unless the application states a usage. By default those with a status
      from 400. The status that was sent decides. An exception before the response counts as 500.
    - `open=True` lets requests pass uncounted while the limits cannot be checked. Otherwise they get 503.
    - `wait` is how many seconds a request may wait for a limit with `wait_max`. Once it waits, `open` does not apply to it.
    - `refusal` gets the error and the scope of a refused request, and returns your own response, or None for the usual one.
    - `client` is an `AsyncClient`. By default the middleware makes one from HOLDFAST_URL and HOLDFAST_API_KEY.

    The application finds the reservation in `request.state.holdfast`, and says there what it has used: `use(units=12)`.
    Limits on money count only `micros`, so state that unit both there and in `amounts`.
    """

    def __init__(
        self,
        app: App,
        *,
        tenant: Of[Name | None],
        user: Of[Name | None] = lambda _: None,
        labels: Of[Labels] = lambda _: {},
        route: Of[str] = lambda _: "http",
        amounts: Of[Mapping[str, float]] = lambda _: {},
        free: Callable[[int], bool] | None = lambda status: status >= 400,
        open: bool = False,
        wait: float | None = None,
        refusal: WriteRefusal = lambda *_: None,
        client: AsyncClient | None = None,
    ) -> None:
        self._app = app
        self._tenant, self._user, self._route, self._amounts = tenant, user, route, amounts
        self._labels = labels
        self._free = free
        self._open = open
        self._write_refusal = refusal
        self._cors = _find_cors(app)
        self._wait = checked_wait(wait) or None
        self._client = client or AsyncClient()
        self._is_own = client is None

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        """Handles a request, as ASGI has it."""
        if scope["type"] == "lifespan" and self._is_own:
            await self._app(scope, receive, self._closing(send))
            return
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        with closing(Inbox(receive)) as inbox:
            await self._serve(scope, inbox, send)

    async def _serve(self, scope: Scope, inbox: Inbox, send: Send) -> None:
        try:
            tenant = await _value(self._tenant(scope))
            payer = None if tenant is None else (tenant, await _value(self._route(scope)))
            # A request may pass this middleware again in a mounted application. It has one reservation.
            is_new = payer is not None and payer != scope.get(PAYER)
            reservation = await self._reserve(payer, scope, inbox) if payer and is_new else Uncounted()
        except HoldfastError as error:
            if not is_for_caller(error):
                raise
            await self._refuse(error, scope, inbox.receive, send)
            return
        if reservation is None:
            return
        if PAYER not in scope or not isinstance(reservation, Uncounted):
            scope.setdefault("state", {})["holdfast"] = reservation
        if isinstance(reservation, Uncounted):
            await self._app(scope, inbox.receive, send)
            return
        scope[PAYER] = payer
        async with reservation:
            exchange = Exchange(inbox.receive, _adding(reservation.headers, send))
            try:
                await self._app(scope, exchange.receive, exchange.send)
            except asyncio.CancelledError:
                # Some servers cancel the application when its caller leaves.
                exchange.note_disconnect()
                raise
            finally:
                if self._free is not None and exchange.status is not None and self._free(exchange.status):
                    reservation._waive_hold()

    async def _reserve(
        self, payer: tuple[Name, str], scope: Scope, inbox: Inbox
    ) -> AsyncReservation | Uncounted | None:
        """None if the caller has left during a wait."""
        tenant, route = payer
        user = await _value(self._user(scope))
        labels = await _value(self._labels(scope))
        amounts: dict[str, Any] = {**await _value(self._amounts(scope))}
        try:
            reserve = self._client.reserve(
                tenant, route, user=user, labels=labels, quota=True, wait=self._wait, **amounts
            )._make_urgent()
            return await (self._while_connected(reserve, inbox) if self._wait else reserve)
        except HoldfastError as error:
            if not (self._open and may_fail_open(error)):
                raise
            self._client._log_uncounted(f"a request of {tenant}", error)
            return Uncounted()

    async def _refuse(self, error: HoldfastError, scope: Scope, receive: Receive, send: Send) -> None:
        response = await _value(self._write_refusal(error, scope)) or _make_usual_refusal(error)
        if self._cors is not None:
            # Without these headers, a browser would hide the refusal from the page.
            cors = copy.copy(self._cors)
            cors.app = response
            response = cors
        await response(scope, receive, _adding(told(error), send))

    async def _while_connected(self, reserve: Reserve, inbox: Inbox) -> AsyncReservation | None:
        task = asyncio.ensure_future(reserve)
        has_left = True
        try:
            has_left = await inbox.disconnects_during(task)
        finally:
            if has_left:
                task.cancel()
                self._client._begin(self._abandon(task), "a request whose caller has left")
        return None if has_left else task.result()

    async def _abandon(self, task: asyncio.Future[AsyncReservation]) -> None:
        """The request may have been admitted just before its task was cancelled."""
        with suppress(HoldfastError, asyncio.CancelledError):
            id = (await task).id
            self._client._end_later(id, lambda: cancel(id, self._client._seconds))

    def _closing(self, send: Send) -> Send:
        async def close_and_send(message: Message) -> None:
            # The server ends the program after this message.
            if message["type"].startswith("lifespan.shutdown"):
                await self._client.close()
            await send(message)

        return close_and_send


def _adding(headers: Mapping[str, str], send: Send) -> Send:
    """Adds the headers that the application's response lacks."""

    async def add_and_send(message: Message) -> None:
        if message["type"] == "http.response.start":
            own = list(message.get("headers", ()))
            taken = {name.decode("latin-1").lower() for name, _ in own}
            more = [(name.encode(), value.encode()) for name, value in headers.items() if name not in taken]
            message = {**message, "headers": own + more}
        await send(message)

    return add_and_send


async def _value(given: T | Awaitable[T]) -> T:
    return await given if inspect.isawaitable(given) else given


def _find_cors(app: object) -> Any:
    """Starlette's middleware for CORS, if requests reach it only after this one."""
    seen: set[int] = set()
    while app is not None and id(app) not in seen:
        if any(kind.__name__ == "CORSMiddleware" for kind in type(app).__mro__):
            return app
        seen.add(id(app))
        app = getattr(app, "app", None)
    return None


def told(error: HoldfastError) -> dict[str, str]:
    """The headers that a refused caller gets."""
    if not isinstance(error, (Rejected, Invalid)):
        return {"retry-after": "1"}
    return {name: value for name, value in error.headers.items() if name.startswith(TOLD)}


def _make_usual_refusal(error: HoldfastError) -> App:
    if isinstance(error, (Rejected, Invalid)):
        status = error.status or 400
        problem = dict(error.problem)
        problem["detail"] = problem.pop("customer_detail", None) or str(error)
    else:
        # The error names addresses of the platform.
        status = 503
        detail = "the limits could not be checked, so the request was not served; try again later"
        problem = {"title": "Service Unavailable", "status": status, "detail": detail}

    async def respond(scope: Scope, receive: Receive, send: Send) -> None:
        headers = [(b"content-type", b"application/problem+json")]
        await send({"type": "http.response.start", "status": status, "headers": headers})
        await send({"type": "http.response.body", "body": json.dumps(problem).encode()})

    return respond
