"""Sends the requests of `AsyncClient` with aiohttp, which needs a fraction of httpx's CPU time."""

import asyncio
import math
import socket
import weakref
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import aiohttp
from aiohttp.abc import AbstractResolver, ResolveResult

from .._calls import Answer, NoAnswer, parse_object
from .settings import Settings, describe_failure

KEEP_ALIVE_S = 5.0

CONNECT_SHARE = 0.9
"""Of the time of an attempt. Its own timeout tells that nothing was sent."""

NOT_SENT = (aiohttp.ClientConnectorError, aiohttp.ConnectionTimeoutError, aiohttp.ClientHttpProxyError)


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


class _Resolver(AbstractResolver):
    """Looks up names in threads of its own. The program's jobs may fill those of the event loop."""

    def __init__(self) -> None:
        self._threads = ThreadPoolExecutor(thread_name_prefix="holdfast")

    async def resolve(
        self, host: str, port: int = 0, family: socket.AddressFamily = socket.AF_INET
    ) -> list[ResolveResult]:
        found = await asyncio.get_running_loop().run_in_executor(
            self._threads, socket.getaddrinfo, host, port, family, socket.SOCK_STREAM
        )
        flags = socket.AI_NUMERICHOST | socket.AI_NUMERICSERV
        return [
            ResolveResult(hostname=host, host=str(at[0]), port=port, family=kind, proto=proto, flags=flags)
            for kind, _, proto, _, at in found
        ]

    async def close(self) -> None:
        self._threads.shutdown(wait=False)


class AiohttpSender:
    """The connections of one event loop."""

    def __init__(self, settings: Settings) -> None:
        self._proxies = settings.proxies
        self._headers = settings.headers
        self._resolver = _Resolver()
        connector = _QuietConnector(
            limit=0,
            keepalive_timeout=KEEP_ALIVE_S,
            use_dns_cache=False,
            resolver=self._resolver,
            ssl=settings.tls,
        )
        self._session = aiohttp.ClientSession(
            connector=connector,
            # A load balancer may choose the gateway by a cookie, also under an IP address.
            cookie_jar=aiohttp.CookieJar(unsafe=True),
            middlewares=[_forbid_repeats],
        )
        weakref.finalize(self, self._session.detach)

    async def send(
        self,
        url: str,
        method: str,
        path: str,
        body: bytes | None,
        seconds: float,
        *,
        on_line: Callable[[bytes, dict[str, str]], None] | None = None,
    ) -> Answer | NoAnswer:
        """Makes one attempt. `on_line` gets each line of a successful answer as it arrives, with the answer's headers."""
        timeout = aiohttp.ClientTimeout(
            total=seconds, connect=seconds * CONNECT_SHARE, ceil_threshold=math.inf
        )
        try:
            async with self._session.request(
                method,
                url + path,
                data=body,
                # aiohttp would show a session's headers to the proxy, also for a gateway with TLS.
                headers=self._headers,
                timeout=timeout,
                allow_redirects=False,
                proxy=self._proxies[url],
            ) as response:
                headers = {name.lower(): value for name, value in response.headers.items()}
                if on_line is None or response.status != 200:
                    return Answer(response.status, headers, parse_object(await response.read()))
                rest = b""
                async for part in response.content.iter_any():
                    *lines, rest = (rest + part).split(b"\n")
                    for line in lines:
                        on_line(line, headers)
                return Answer(response.status, headers, {})
        except (TimeoutError, aiohttp.ClientError) as error:
            return NoAnswer(describe_failure(error), was_sent=not isinstance(error, NOT_SENT))

    async def close(self) -> None:
        """Closes the connections."""
        await self._session.close()
        await self._resolver.close()
