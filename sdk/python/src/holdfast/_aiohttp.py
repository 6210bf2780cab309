"""Sends the requests of `AsyncClient` with aiohttp, which needs a fraction of httpx's CPU time."""

import math
import weakref
from typing import Any

import aiohttp
import httpx

from ._calls import Answer, NoAnswer, Send
from ._http import describe_failure

KEEP_ALIVE_S = 5.0

CONNECT_SHARE = 0.9
"""Of the time of an attempt. Its own timeout tells that nothing was sent."""

NOT_SENT = (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError)


class _ConnectionLost(aiohttp.ClientError):
    """An error after which aiohttp does not repeat the request."""


async def _forbid_repeats(
    request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType
) -> aiohttp.ClientResponse:
    """If aiohttp repeated a PUT and then got no connection, the request would count as never sent."""
    try:
        return await send(request)
    except NOT_SENT:
        raise
    except (aiohttp.ClientOSError, aiohttp.ServerDisconnectedError) as error:
        raise _ConnectionLost(str(error)) from error


class _QuietConnector(aiohttp.TCPConnector):
    def __del__(self, _warnings: Any = None) -> None:
        """A program need not close its client. In a forked process, the connections are the parent's."""


class AiohttpSender:
    """The connections of one event loop."""

    def __init__(self, settings: dict[str, Any]) -> None:
        connector = _QuietConnector(
            limit=0,
            keepalive_timeout=KEEP_ALIVE_S,
            use_dns_cache=False,
            ssl=settings.get("verify") or httpx.create_ssl_context(),
        )
        self._session = aiohttp.ClientSession(
            connector=connector,
            headers=dict(settings["headers"]),
            # A load balancer may choose the gateway by a cookie, also under an IP address.
            cookie_jar=aiohttp.CookieJar(unsafe=True),
            middlewares=[_forbid_repeats],
        )
        weakref.finalize(self, self._session.detach)

    async def send(self, url: str, step: Send) -> Answer | NoAnswer:
        """Makes one attempt."""
        request = step.request
        timeout = aiohttp.ClientTimeout(
            total=step.timeout, connect=step.timeout * CONNECT_SHARE, ceil_threshold=math.inf
        )
        try:
            async with self._session.request(
                request.method, url + request.path, data=request.body, timeout=timeout, allow_redirects=False
            ) as response:
                body = await response.read()
        except (TimeoutError, aiohttp.ClientError) as error:
            return NoAnswer(describe_failure(error), was_sent=not isinstance(error, NOT_SENT))
        return Answer(
            response.status, {name.lower(): value for name, value in response.headers.items()}, body
        )

    async def close(self) -> None:
        """Closes the connections."""
        await self._session.close()
