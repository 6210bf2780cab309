"""Notices that the caller of a waiting request has left.

An ASGI server does not cancel the application then. It only sends a message, which comes after those of the body.
"""

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable, MutableMapping
from typing import Any

Message = MutableMapping[str, Any]

READ_AFTER_S = 0.1
"""A request that does not wait is usually decided by then, and its body stays with the server."""

READ_BYTES_MAX = 2**20
"""The memory for one waiting request. Behind a larger body, a disconnect goes unnoticed."""

MESSAGE_BYTES = 512
"""About what a message takes besides its body."""


class Inbox:
    """The messages of one request. Those that were read ahead are kept for the application."""

    def __init__(self, receive: Callable[[], Awaitable[Message]]) -> None:
        self._receive = receive
        self._reads: deque[asyncio.Future[Message]] = deque()

    async def disconnects_during(self, work: asyncio.Future[Any]) -> bool:
        """Waits until the work is done or the caller has left."""
        await asyncio.wait([work], timeout=READ_AFTER_S)
        read_bytes = 0
        while not work.done() and read_bytes < READ_BYTES_MAX:
            # An unfinished read is kept too: cancelling it could lose a part of the body.
            read = asyncio.ensure_future(self._receive())
            self._reads.append(read)
            await asyncio.wait([work, read], return_when=asyncio.FIRST_COMPLETED)
            if read.done():
                if read.result()["type"] == "http.disconnect":
                    return True
                read_bytes += MESSAGE_BYTES + len(read.result().get("body", b""))
        await asyncio.wait([work])
        return False

    async def receive(self) -> Message:
        """The application's `receive`."""
        return await (self._reads.popleft() if self._reads else self._receive())

    def close(self) -> None:
        """Ends a read that the application has not taken over."""
        for read in self._reads:
            read.cancel()
