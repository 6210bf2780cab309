"""Sends the requests of `Client`."""

import httpx

from .._calls import Answer, NoAnswer, Send, parse_object
from .settings import CONNECTIONS_MAX, Settings, describe_failure

NOT_SENT = (httpx.ConnectError, httpx.ConnectTimeout, httpx.PoolTimeout, httpx.ProxyError)


class HttpxSender:
    """The connections of one process."""

    def __init__(self, settings: Settings) -> None:
        limits = httpx.Limits(max_connections=CONNECTIONS_MAX, max_keepalive_connections=CONNECTIONS_MAX)
        self._by_url = {
            url: httpx.Client(
                headers=settings.headers, verify=settings.tls, proxy=proxy, limits=limits, trust_env=False
            )
            for url, proxy in settings.proxies.items()
        }

    def send(self, url: str, step: Send) -> Answer | NoAnswer:
        """Makes one attempt."""
        request = step.request
        try:
            response = self._by_url[url].request(
                request.method, url + request.path, content=request.body, timeout=step.timeout
            )
        except httpx.RequestError as error:
            return NoAnswer(
                describe_failure(error),
                was_sent=not isinstance(error, NOT_SENT),
                is_overload=isinstance(error, httpx.PoolTimeout),
            )
        return Answer(response.status_code, dict(response.headers), parse_object(response.content))

    def close(self) -> None:
        """Closes the connections."""
        for client in self._by_url.values():
            client.close()
