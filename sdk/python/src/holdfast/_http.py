"""How requests become HTTP, for both clients."""

import math
import os
import ssl
from typing import Any
from urllib.parse import urlsplit
from urllib.request import getproxies, proxy_bypass

import httpx

from ._calls import Answer, NoAnswer, Send
from ._errors import Invalid

DEADLINE_S = 15.0
"""A leader that dies is replaced within seconds. The rest is for calls that wait for the new one."""

CONNECTIONS_MAX = 100

LINE_SHARE = 0.25
"""The part of the connections that requests in a limit's line may use. The rest is for other tenants, and for settlements."""

RESERVES_PER_TENANT_MAX = 8
"""In flight for one tenant's callers. Further ones queue behind them, so a flood delays only its own tenant."""

NO_CONNECTION = NoAnswer("this client has no free connection", was_sent=False, is_overload=True)

NOT_SENT = (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout, httpx.ProxyError)


def settings(urls: list[str], key: str | None, options: dict[str, Any]) -> dict[str, Any]:
    """The arguments of httpx's client."""
    # A file with a key usually ends with a line break.
    key = (key or os.environ.get("HOLDFAST_API_KEY") or "").strip()
    limits = httpx.Limits(max_connections=CONNECTIONS_MAX, max_keepalive_connections=CONNECTIONS_MAX)
    given: dict[str, Any] = {"limits": limits, **options}
    if all(url.startswith("http://") for url in urls):
        # No certificate is needed, and loading the usual ones takes as long as many calls.
        given.setdefault("verify", ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT))
    headers = httpx.Headers(given.pop("headers", None))
    headers["content-type"] = "application/json"
    if key:
        if not key.isascii() or not key.isprintable():
            raise Invalid("the key has characters that no key has; copy it again")
        headers["authorization"] = f"Bearer {key}"
    return {**given, "headers": headers}


def count_connections(settings: dict[str, Any]) -> int:
    """How many requests may be sent at once."""
    return int(settings["limits"].max_connections or CONNECTIONS_MAX)


def count_line_connections(settings: dict[str, Any]) -> int:
    """How many requests in line may be sent at once."""
    return math.ceil(count_connections(settings) * LINE_SHARE)


def arguments(url: str, send: Send) -> dict[str, Any]:
    """The arguments of one request."""
    request = send.request
    return {
        "method": request.method,
        "url": url + request.path,
        "content": request.body,
        "timeout": send.timeout,
    }


def answer_of(response: httpx.Response) -> Answer:
    """The answer, without httpx."""
    return Answer(response.status_code, dict(response.headers), response.content)


def describe_failure(error: Exception) -> str:
    """Why there is no answer."""
    return f"no answer from the gateway: {str(error) or type(error).__name__}"


def no_answer(error: httpx.RequestError) -> NoAnswer:
    """The failure, without httpx."""
    return NoAnswer(
        describe_failure(error),
        was_sent=not isinstance(error, NOT_SENT),
        is_overload=isinstance(error, httpx.PoolTimeout),
    )


def needs_httpx(urls: list[str], options: dict[str, Any]) -> bool:
    """Whether a client has options for httpx, or a proxy from the environment."""
    proxies = getproxies()
    return bool(options) or any(
        (url.scheme in proxies or "all" in proxies) and not proxy_bypass(url.netloc)
        for url in map(urlsplit, urls)
    )


class HttpxSender:
    """The connections of one event loop."""

    def __init__(self, settings: dict[str, Any]) -> None:
        self._http = httpx.AsyncClient(**settings)

    async def send(self, url: str, step: Send) -> Answer | NoAnswer:
        """Makes one attempt."""
        try:
            return answer_of(await self._http.request(**arguments(url, step)))
        except httpx.RequestError as error:
            return no_answer(error)

    async def close(self) -> None:
        """Closes the connections."""
        await self._http.aclose()
