"""Follows an ASGI request to its end: the status that its caller gets, and its settlement."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

from ._asgi_inbox import Message

BODY_TYPES = ("http.response.body", "http.response.pathsend", "http.response.zerocopysend")
SETTLE_WAIT_S = 1.0
# Short, because an application may run background tasks after its response.
RETURN_WAIT_S = 0.05

_pending: dict[tuple[asyncio.AbstractEventLoop, str], set[asyncio.Future[None]]] = {}


async def wait_for_settlements(tenant: str) -> None:
    """Keeps a tenant's next request from overtaking the settlements that free its slots."""
    if futures := _pending.get((asyncio.get_running_loop(), tenant)):
        await asyncio.wait(futures)


class Settlement:
    """The settlement of one request, as the tenant's other requests see it."""

    def __init__(self, tenant: str) -> None:
        self._loop = asyncio.get_running_loop()
        self._key = (self._loop, tenant)
        self._done: asyncio.Future[None] = self._loop.create_future()
        self._timer: asyncio.TimerHandle | None = None

    def expect_within(self, seconds: float) -> None:
        """New requests wait from now until `close`, but no longer than this."""
        if self._timer is not None:
            self._timer.cancel()
        if self._done.done():
            self._done = self._loop.create_future()
        _pending.setdefault(self._key, set()).add(self._done)
        self._timer = self._loop.call_later(seconds, self.close)

    def close(self) -> None:
        """Lets the waiting requests go on."""
        if self._timer is None or self._done.done():
            return
        self._timer.cancel()
        self._done.set_result(None)
        _pending[self._key].remove(self._done)
        if not _pending[self._key]:
            del _pending[self._key]


class Exchange:
    """Passes on the messages of one request and its response."""

    def __init__(
        self,
        receive: Callable[[], Awaitable[Message]],
        send: Callable[[Message], Awaitable[None]],
        settlement: Settlement,
    ) -> None:
        self._receive = receive
        self._send = send
        self._settlement = settlement
        self._has_response = False
        self._has_ended = False
        self.status: int | None = 500
        """None if the caller has left before the response. If the application sends none, the server answers 500."""

    def note_disconnect(self) -> None:
        """A response that has begun keeps its status."""
        self._has_ended = True
        if not self._has_response:
            self.status = None

    def note_exception(self) -> None:
        """Has no effect once the response is complete, or the caller has left."""
        if not self._has_ended:
            self.status = 500

    async def receive(self) -> Message:
        """The application's `receive`."""
        message = await self._receive()
        if message["type"] == "http.disconnect":
            self.note_disconnect()
        return message

    async def send(self, message: Message) -> None:
        """The application's `send`."""
        try:
            await self._send(message)
        except OSError:
            self.note_disconnect()
            raise
        if message["type"] == "http.response.start" and self.status is not None:
            self._has_response = True
            self.status = message["status"]
        elif message["type"] in BODY_TYPES and not message.get("more_body"):
            self._has_ended = True
            self._settlement.expect_within(RETURN_WAIT_S)
