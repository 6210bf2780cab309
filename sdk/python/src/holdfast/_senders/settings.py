"""The settings of the connections, for both clients."""

import math
import os
import ssl
from collections.abc import Mapping
from dataclasses import dataclass
from urllib.parse import urlsplit
from urllib.request import getproxies, proxy_bypass

from .._calls import NoAnswer
from .._errors import Invalid

DEADLINE_S = 15.0
"""A leader that dies is replaced within seconds. The rest is for calls that wait for the new one."""

CONNECTIONS_MAX = 100
"""How many calls may be under way at once."""

LINE_CONNECTIONS_MAX = math.ceil(CONNECTIONS_MAX / 4)
"""Those of requests in a limit's line. The rest is for other tenants, and for settlements."""

RESERVES_PER_TENANT_MAX = 8
"""In flight for one tenant's callers. Further ones queue behind them, so a flood delays only its own tenant."""

NO_CONNECTION = NoAnswer("this client has no free connection", was_sent=False, is_overload=True)

File = str | os.PathLike[str]


@dataclass(frozen=True)
class Settings:
    """How a client reaches its gateways."""

    headers: dict[str, str]
    tls: ssl.SSLContext
    proxies: dict[str, str | None]
    """By the address of a gateway."""


def make_settings(
    urls: list[str],
    key: str | None,
    *,
    ca: File | ssl.SSLContext | None,
    cert: File | tuple[File, File] | None,
    proxy: str | None,
    headers: Mapping[str, str] | None,
) -> Settings:
    """From the options of a client."""
    all_headers = {name.lower(): value for name, value in (headers or {}).items()}
    for name, value in all_headers.items():
        if not (name + value).isascii() or not (name + value).isprintable():
            raise Invalid(f"the header {name!r} may only have printable ASCII characters")
    all_headers["content-type"] = "application/json"
    # A file with a key usually ends with a line break.
    if key := (key or os.environ.get("HOLDFAST_API_KEY") or "").strip():
        if not key.isascii() or not key.isprintable():
            raise Invalid("the key has characters that no key has; copy it again")
        all_headers["authorization"] = f"Bearer {key}"
    proxies = {url: _choose_proxy(url, proxy) for url in urls}
    if isinstance(ca, ssl.SSLContext):
        tls = ca
    elif ca is None and all(url.startswith("http://") for url in urls):
        # No certificate is needed, and loading the usual ones takes as long as many calls.
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    else:
        tls = ssl.create_default_context(cafile=ca)
    if cert is not None:
        tls.load_cert_chain(*(cert if isinstance(cert, tuple) else (cert,)))
    return Settings(all_headers, tls, proxies)


def _choose_proxy(url: str, proxy: str | None) -> str | None:
    """The program's own proxy, or the one that the environment has for an address."""
    parts, proxies = urlsplit(url), getproxies()
    if not proxy and not proxy_bypass(parts.netloc):
        proxy = proxies.get(parts.scheme) or proxies.get("all")
    if not proxy:
        return None
    return proxy if "://" in proxy else f"http://{proxy}"


def describe_failure(error: Exception) -> str:
    """Why there is no answer."""
    return f"no answer from the gateway: {str(error) or type(error).__name__}"
