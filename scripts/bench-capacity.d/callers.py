"""The callers of one tenant. They take the gateways in turn, and never retry."""

import asyncio
import collections
import contextlib
import itertools
import json
import statistics
import time
from typing import Any

from quota_provider import ANSWER_S

WAIT_S_MAX = 30
DEADLINE_S = WAIT_S_MAX + 15


async def post(address: str, path: str, key: str, body: str) -> tuple[int, bytes]:
    host, _, port = address.rpartition(":")
    reader, writer = await asyncio.open_connection(host, int(port))
    # With HTTP/1.0, the answer has no chunks and ends with the connection.
    lines = [f"POST {path} HTTP/1.0", f"Host: {address}", f"Authorization: Bearer {key}"]
    lines += ["Content-Type: application/json", f"Content-Length: {len(body)}", "", body]
    with contextlib.closing(writer):
        writer.write("\r\n".join(lines).encode())
        head, _, content = (await reader.read()).partition(b"\r\n\r\n")
    return int(head.split()[1]), content


class Outcomes:
    """What became of one tenant's requests."""

    def __init__(self) -> None:
        self.sent = 0
        self.waits_s: list[float] = []
        self.failures: collections.Counter[str] = collections.Counter()

    def figures(self) -> dict[str, Any]:
        return {
            "sent": self.sent,
            "served": len(self.waits_s),
            "failed": dict(self.failures),
            "open_at_end": self.sent - len(self.waits_s) - self.failures.total(),
            "wait_s_median": round(statistics.median(self.waits_s), 3) if self.waits_s else None,
            "wait_s_max": round(max(self.waits_s), 3) if self.waits_s else None,
        }


class Callers(Outcomes):
    def __init__(self, addresses: list[str], key: str, tokens: int) -> None:
        """A fifth of a request's tokens are its max_tokens."""
        super().__init__()
        self.addresses = itertools.cycle(addresses)
        self.key = key
        self.max_tokens = tokens // 5
        messages = [{"role": "user", "content": " why" * (tokens - self.max_tokens)}]
        self.body = json.dumps({"model": "large", "max_tokens": self.max_tokens, "messages": messages})

    async def call(self) -> bool:
        """Whether the request was served in full."""
        self.sent += 1
        began = time.monotonic()
        try:
            async with asyncio.timeout(DEADLINE_S):
                status, content = await post(next(self.addresses), "/v1/chat/completions", self.key, self.body)
            document = json.loads(content)
            if status != 200:
                failure = f"{status} {document['error']['code']}"
            elif document["usage"]["completion_tokens"] < self.max_tokens // 2:
                failure = "shortened"
            else:
                self.waits_s.append(time.monotonic() - began - ANSWER_S)
                return True
        except (OSError, ValueError, LookupError) as error:
            failure = type(error).__name__
        self.failures[failure] += 1
        return False
