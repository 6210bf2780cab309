"""The asynchronous client sends with aiohttp, or with httpx if a program needs that."""

import asyncio
import socket
import subprocess
import sys
import threading

import httpx
import pytest
from gateway import Gateway

import holdfast

PATIENCE_S = 60


async def report(client: holdfast.AsyncClient) -> None:
    async with client:
        await client.report("acme", "http", tokens=1)


def test_options_still_go_to_httpx(gateway: Gateway) -> None:
    seen: list[str] = []

    async def note(request: httpx.Request) -> None:
        seen.append(request.url.path)

    asyncio.run(report(holdfast.AsyncClient(gateway.url, event_hooks={"request": [note]})))
    assert seen == ["/v1/usage"]


@pytest.mark.parametrize("variable", ["http_proxy", "ALL_PROXY"])
def test_a_proxy_from_the_environment_is_used(
    gateway: Gateway, monkeypatch: pytest.MonkeyPatch, variable: str
) -> None:
    for name in ("no_proxy", "NO_PROXY", "http_proxy", "HTTP_PROXY"):
        monkeypatch.delenv(name, raising=False)
    # The mock is the proxy, so the address needs no server.
    monkeypatch.setenv(variable, gateway.url)
    gateway.answers = [{"body": {"tenant": "acme", "limits": [], "used": 7}}]

    async def read_balance() -> holdfast.Balance:
        async with holdfast.AsyncClient("http://127.0.0.1:1") as client:
            return await client.balance("acme")

    assert asyncio.run(read_balance()).used == 7

    monkeypatch.setenv(variable, "http://127.0.0.1:1")
    monkeypatch.setenv("no_proxy", "127.0.0.1")
    asyncio.run(report(holdfast.AsyncClient(gateway.url)))
    assert "aiohttp" in gateway.got[-1].headers["user-agent"]


def test_a_reserve_at_a_gateway_that_then_dies_has_an_unknown_outcome() -> None:
    server = socket.create_server(("127.0.0.1", 0))

    def read_and_die() -> None:
        with server.accept()[0] as connection:
            connection.recv(65_536)
            server.close()

    async def reserve() -> None:
        async with holdfast.AsyncClient(f"http://127.0.0.1:{server.getsockname()[1]}", deadline=1) as client:
            await client.reserve("acme", "http", id="01ARZ3NDEKTSV4RRFFQ69G5FAV")

    threading.Thread(target=read_and_die, daemon=True).start()
    with pytest.raises(holdfast.Unknown):
        asyncio.run(reserve())


def test_a_client_that_is_never_closed_prints_nothing(gateway: Gateway) -> None:
    program = f"""import asyncio, holdfast
client = holdfast.AsyncClient({gateway.url!r})
for _ in range(3):
    asyncio.run(client.report("acme", "http", tokens=1))
"""
    done = subprocess.run(
        [sys.executable, "-c", program], capture_output=True, check=True, timeout=PATIENCE_S
    )
    assert (done.stderr, gateway.used("tokens")) == (b"", 3)
