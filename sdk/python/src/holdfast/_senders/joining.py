"""Sends the calls that are ready in one turn of the event loop as one request.

The gateway answers each in a line of its own, as soon as it can.
"""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, NamedTuple

from .._calls import Answer, NoAnswer, Send, parse_object

if TYPE_CHECKING:
    from .with_aiohttp import AiohttpSender

LIST_PATH = "/v1/reservations/calls"
CALLS_MAX = 64
BODY_BYTES_MAX = 8_192
"""A longer body goes alone, so that no list is too large for the gateway."""

TOO_LATE = NoAnswer("no answer from the gateway: TimeoutError", was_sent=True)
NO_LINE = NoAnswer("the gateway's answer has no line for this call", was_sent=True)


class _Waiting(NamedTuple):
    step: Send
    outcome: asyncio.Future[Answer | NoAnswer]

    def resume(self, outcome: Answer | NoAnswer) -> None:
        """Only the first outcome counts. The caller may have been cancelled."""
        if not self.outcome.done():
            self.outcome.set_result(outcome)

    def encode(self) -> bytes:
        request = self.step.request
        parts = (request.method.encode(), request.path.encode(), request.body or b"null")
        return b'{"method":"%b","path":"%b","body":%b}' % parts


class JoiningSender:
    """The calls of one event loop."""

    def __init__(self, sender: AiohttpSender) -> None:
        self._sender = sender
        self._ready: dict[str, list[_Waiting]] = {}
        self._lists: set[asyncio.Task[None]] = set()

    async def send(self, url: str, step: Send) -> Answer | NoAnswer:
        """Makes one attempt."""
        request = step.request
        if request.path.startswith("/v1/") and len(request.body or b"") <= BODY_BYTES_MAX:
            own = _Waiting(step, asyncio.get_running_loop().create_future())
            ready = self._ready.setdefault(url, [])
            ready.append(own)
            if len(ready) > 1 or await self._wait_for_others(url):
                return await own.outcome
        return await self._sender.send(url, request.method, request.path, request.body, step.timeout)

    async def _wait_for_others(self, url: str) -> bool:
        """The first call lets the other ready tasks run. If they have added calls, it sends them all, even if it is cancelled."""
        try:
            await asyncio.sleep(0)
        finally:
            ready = self._ready.pop(url)
            if len(ready) > 1:
                for first in range(0, len(ready), CALLS_MAX):
                    task = asyncio.create_task(self._send_list(url, ready[first : first + CALLS_MAX]))
                    self._lists.add(task)
                    task.add_done_callback(self._lists.discard)
        return len(ready) > 1

    async def _send_list(self, url: str, calls: list[_Waiting]) -> None:
        seconds = max(call.step.timeout for call in calls)
        # A call with less time than its list ends by itself.
        call_later = asyncio.get_running_loop().call_later
        hasty = [call for call in calls if call.step.timeout < seconds]
        timers = [call_later(call.step.timeout, call.resume, TOO_LATE) for call in hasty]

        def read(line: bytes, headers: dict[str, str]) -> None:
            match parse_object(line):
                case {"index": int(index), "status": int(status), **more} if 0 <= index < len(calls):
                    own_headers = {**headers, **more.get("headers", {})}
                    calls[index].resume(Answer(status, own_headers, more.get("body") or {}))

        body = b"[%b]" % b",".join(call.encode() for call in calls)
        outcome: Answer | NoAnswer = TOO_LATE
        try:
            outcome = await self._sender.send(url, "POST", LIST_PATH, body, seconds, on_line=read)
        finally:
            for timer in timers:
                timer.cancel()
            # What has no answer of its own gets the failure of the list.
            if isinstance(outcome, Answer) and outcome.status == 200:
                outcome = NO_LINE
            for call in calls:
                call.resume(outcome)

    async def close(self) -> None:
        """Closes the connections."""
        await self._sender.close()
