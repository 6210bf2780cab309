"""A middleware for Starlette, FastAPI and every other ASGI framework.

    app.add_middleware(holdfast.asgi.Limits, tenant=lambda scope: header(scope, "x-tenant"))

Each request is reserved before the application sees it, and settled when its response has ended, streams included. Its response
gets the quota headers. A refused request gets the gateway's 429, with its headers.
"""

from __future__ import annotations

import inspect
import json
from collections.abc import Awaitable, Callable, Mapping, MutableMapping
from typing import Any, TypeVar, Union

from ._async_client import AsyncClient, AsyncReservation
from ._errors import HoldfastError, Invalid, Rejected, Unavailable, Unknown, is_outage
from ._held import log
from ._requests import Labels

T = TypeVar("T")
Scope = MutableMapping[str, Any]
Message = MutableMapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
App = Callable[[Scope, Receive, Send], Awaitable[None]]
Of = Callable[[Scope], Union[T, Awaitable[T]]]
"""Computes something for a request. It may be a coroutine function. Starlette's `Request(scope)` makes the usual request."""

TOLD = ("retry-after", "x-should-retry", "ratelimit", "x-ratelimit-", "x-quota-")


def header(scope: Scope, name: str) -> str | None:
    """A header of the request."""
    values = (value for key, value in scope["headers"] if key.decode("latin-1").lower() == name.lower())
    value = next(values, None)
    return None if value is None else bytes(value).decode(errors="replace")


class Uncounted:
    """Stands in `request.state.holdfast` for a request that is not counted."""

    tier = "NORMAL"

    def use(self, **used: int) -> None:
        """Does nothing."""

    async def __aenter__(self) -> Uncounted:
        return self

    async def __aexit__(self, *_: object) -> None:
        pass


class Limits:
    """Counts the requests of an application, and refuses those that a limit refuses.

    - `tenant` names who pays. A request without a tenant (None) is not counted.
    - `user`, `labels`, `route` and `amounts` say more about the request. By default there is no user and no label, the route is
      `http`, and the request counts as one.
    - `open=True` lets requests pass uncounted while the limits cannot be checked. Otherwise they get 503.
    - `client` is an `AsyncClient`. By default the middleware makes one from HOLDFAST_URL and HOLDFAST_API_KEY.

    The application finds the reservation in `request.state.holdfast`, and says there what it has used: `use(tokens=212)`.
    Limits on money count only `micros`, so state that unit both there and in `amounts`.
    """

    def __init__(
        self,
        app: App,
        *,
        tenant: Of[str | None],
        user: Of[str | None] = lambda _: None,
        labels: Of[Labels] = lambda _: {},
        route: Of[str] = lambda _: "http",
        amounts: Of[Mapping[str, int]] = lambda _: {},
        open: bool = False,
        client: AsyncClient | None = None,
    ) -> None:
        self._app = app
        self._tenant, self._user, self._route, self._amounts = tenant, user, route, amounts
        self._labels = labels
        self._open = open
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
        try:
            reservation = await self._reserve(scope)
        except HoldfastError as error:
            await _refuse(error, send)
            return
        async with reservation:
            scope.setdefault("state", {})["holdfast"] = reservation
            if isinstance(reservation, AsyncReservation):
                send = _adding(reservation.headers, send)
            await self._app(scope, receive, send)

    async def _reserve(self, scope: Scope) -> AsyncReservation | Uncounted:
        tenant = await _value(self._tenant(scope))
        if tenant is None:
            return Uncounted()
        user, route = await _value(self._user(scope)), await _value(self._route(scope))
        labels = await _value(self._labels(scope))
        amounts: dict[str, Any] = {**await _value(self._amounts(scope))}
        try:
            return await self._client.reserve(tenant, route, user=user, labels=labels, quota=True, **amounts)
        except HoldfastError as error:
            if not (self._open and is_outage(error)):
                raise
            log.warning("a request of %s passes uncounted: %s", tenant, error)
            return Uncounted()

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


def told(error: HoldfastError) -> dict[str, str]:
    """The headers of the gateway that a refused caller gets."""
    return {name: value for name, value in error.headers.items() if name.startswith(TOLD)}


async def _refuse(error: HoldfastError, send: Send) -> None:
    headers = told(error)
    if isinstance(error, Rejected) or (isinstance(error, Invalid) and error.reason == "INVALID"):
        # A name of the request may be invalid.
        status, problem = error.status or 400, error.problem or {"title": "Bad Request", "detail": str(error)}
    elif isinstance(error, (Unavailable, Unknown)):
        detail = "the limits could not be checked, so the request was not served; try again later"
        status, problem = 503, {"title": "Service Unavailable", "status": 503, "detail": detail}
        headers = {"retry-after": "1"}
    else:
        raise error
    headers["content-type"] = "application/problem+json"
    lines = [(name.encode("latin-1"), value.encode("latin-1")) for name, value in headers.items()]
    await send({"type": "http.response.start", "status": status, "headers": lines})
    await send({"type": "http.response.body", "body": json.dumps(problem).encode()})
