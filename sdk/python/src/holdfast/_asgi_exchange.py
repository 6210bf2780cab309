"""Follows an ASGI request to learn the status that its caller gets."""

from collections.abc import Awaitable, Callable

from ._asgi_inbox import Message

REFUSALS = range(400, 499)
"""The statuses that count after a hang-up. One from 499 on may be the effect of the hang-up."""


class Exchange:
    """Passes on the messages of one request and its response."""

    def __init__(
        self,
        receive: Callable[[], Awaitable[Message]],
        send: Callable[[Message], Awaitable[None]],
    ) -> None:
        self._receive = receive
        self._send = send
        self._has_response = False
        self.status: int | None = 500
        """None if the caller has left before any response but a refusal. Without a response, the server answers 500."""

    def note_disconnect(self) -> None:
        """A response that has begun keeps its status."""
        if not self._has_response:
            self.status = None

    async def receive(self) -> Message:
        """The application's `receive`."""
        message = await self._receive()
        if message["type"] == "http.disconnect":
            self.note_disconnect()
        return message

    async def send(self, message: Message) -> None:
        """The application's `send`."""
        is_start = message["type"] == "http.response.start"
        if is_start and message["status"] in REFUSALS:
            self._note_status(message["status"])
        try:
            await self._send(message)
        except OSError:
            self.note_disconnect()
            raise
        if is_start and self.status is not None:
            self._note_status(message["status"])

    def _note_status(self, status: int) -> None:
        self._has_response = True
        self.status = status
