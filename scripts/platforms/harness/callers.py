"""Sends requests to a gateway. No request is tried twice, so every failure shows."""

import contextlib
import http.client
import json
import threading
import urllib.error
import urllib.request
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from .commands import log, wait_until
from .provider import MODEL

# How long the provider takes for each caller of a load. The slow caller has a request open whenever a process stops.
DURATIONS_S = (0.5, 4.0)


class Response(NamedTuple):
    status: int | None  # None if the connection failed
    body: str


def fetch(request: urllib.request.Request | str) -> Response:
    try:
        with urllib.request.urlopen(request, timeout=120) as response:
            return Response(response.status, response.read().decode())
    except urllib.error.HTTPError as error:
        return Response(error.code, error.read().decode())
    except (OSError, http.client.HTTPException) as error:
        return Response(None, repr(error))


def chat(gateway: str, key: str, duration_s: float = 0) -> Response:
    """Asks for a chat completion. `gateway` is a URL without a path."""
    body = {"model": MODEL, "max_tokens": 16, "messages": [{"role": "user", "content": f"wait {duration_s}"}]}
    headers = {"Authorization": f"Bearer {key}", "Content-Type": "application/json"}
    return fetch(urllib.request.Request(f"{gateway}/v1/chat/completions", json.dumps(body).encode(), headers))


@contextlib.contextmanager
def load(gateway: str, key: str, allowed: tuple[int | None, ...] = (200,)) -> Iterator[None]:
    """Sends requests from before the block until after it. Each response must have an allowed status."""
    responses: list[Response] = []
    finished = threading.Event()

    def keep_calling(duration_s: float) -> None:
        while not finished.wait(0.1):
            response = chat(gateway, key, duration_s)
            if response.status not in allowed and response not in responses:
                log(f"    unexpected: {response}")
            responses.append(response)
            if response.status != 200:
                finished.wait(1)

    def wait_for_success() -> None:
        earlier = len(responses)
        wait_until("a request succeeds", lambda: any(response.status == 200 for response in responses[earlier:]))

    with ThreadPoolExecutor(len(DURATIONS_S)) as pool:
        callers = [pool.submit(keep_calling, duration_s) for duration_s in DURATIONS_S]
        try:
            wait_for_success()
            yield
            wait_for_success()
        finally:
            finished.set()
    for caller in callers:
        caller.result()
    statuses = Counter(response.status for response in responses)
    log(f"    responses by status: {dict(statuses)}")
    assert set(statuses) <= set(allowed), f"callers got {dict(statuses)}; allowed: {allowed}"
