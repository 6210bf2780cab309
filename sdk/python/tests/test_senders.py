"""How calls reach a gateway."""

import asyncio
import socket
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest.mock import AsyncMock

import pytest
from gateway import Document, Gateway, Got, refusal

import holdfast
from holdfast._calls import Answer, NoAnswer, Request, Send
from holdfast._senders.joining import JoiningSender

PATIENCE_S = 60


async def report(client: holdfast.AsyncClient) -> None:
    async with client:
        await client.report("acme", "http", tokens=1)


def test_a_client_works_again_after_close(gateway: Gateway) -> None:
    async def report_twice() -> None:
        client = holdfast.AsyncClient(gateway.url, headers={"X-Zone": "a"})
        for _ in range(2):
            await report(client)

    asyncio.run(report_twice())
    client = holdfast.Client(gateway.url, headers={"X-Zone": "a"})
    for _ in range(2):
        with client:
            client.report("acme", "http", tokens=1)
    assert [got.headers["x-zone"] for got in gateway.got] == ["a"] * 4
    assert gateway.lists == []


def test_a_host_name_is_found_while_the_loop_has_no_free_thread(gateway: Gateway) -> None:
    async def report_beside_a_job() -> None:
        loop = asyncio.get_running_loop()
        loop.set_default_executor(ThreadPoolExecutor(1))
        job = loop.run_in_executor(None, gateway.over.wait)
        try:
            await report(holdfast.AsyncClient(gateway.url.replace("127.0.0.1", "localhost")))
        finally:
            gateway.over.set()
            await job

    asyncio.run(report_beside_a_job())
    assert gateway.steps == ["report"]


def test_a_range_of_addresses_in_no_proxy_does_no_harm(
    gateway: Gateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("no_proxy", "fd00::/8,127.0.0.1")
    with holdfast.Client(gateway.url) as client:
        client.report("acme", "http", tokens=1)
    assert gateway.steps == ["report"]


def test_calls_that_are_ready_together_travel_together(gateway: Gateway) -> None:
    answers = {"slow": {"late": True}, "poor": refusal(429, "REJECTED")}

    def answer(got: Got) -> Document | None:
        return answers.get(got.document.get("tenant", ""))

    async def reserve_all() -> None:
        client = holdfast.AsyncClient(gateway.url, deadline=PATIENCE_S)
        tenants = ("cancelled", "slow", "poor", "usual")
        cancelled, slow, poor, usual = (asyncio.ensure_future(client.reserve(it, "http")) for it in tenants)
        await asyncio.sleep(0)
        cancelled.cancel()
        assert (await usual).state == "STARTED"
        with pytest.raises(holdfast.Rejected):
            await poor
        assert (slow.done(), gateway.lists[0]) == (False, 4)

    gateway.next_answer = answer  # type: ignore[method-assign]
    asyncio.run(reserve_all())


def test_a_call_without_its_line_in_a_list_has_no_answer() -> None:
    async def send_both() -> list[Answer | NoAnswer]:
        sender = JoiningSender(AsyncMock(**{"send.return_value": Answer(200, {}, {})}))
        step = Send(Request("reserve", "id", "PUT", "/v1/reservations/id"), 1, 1)
        return await asyncio.gather(*(sender.send("http://gateway.internal", step) for _ in range(2)))

    assert [isinstance(reply, NoAnswer) and reply.was_sent for reply in asyncio.run(send_both())] == [
        True
    ] * 2


@pytest.mark.parametrize("variable", ["http_proxy", "ALL_PROXY"])
def test_a_proxy_from_the_environment_is_used(
    gateway: Gateway, monkeypatch: pytest.MonkeyPatch, variable: str
) -> None:
    for name in ("no_proxy", "NO_PROXY", "http_proxy", "HTTP_PROXY"):
        monkeypatch.delenv(name, raising=False)
    # The mock is the proxy, so the address needs no server.
    monkeypatch.setenv(variable, gateway.url)
    gateway.answers = [{"body": {"tenant": "acme", "limits": [], "plan_tier": "pro"}}]

    async def read_balance() -> holdfast.Balance:
        async with holdfast.AsyncClient("http://127.0.0.1:1") as client:
            return await client.balance("acme")

    assert asyncio.run(read_balance()).tier == "pro"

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


@pytest.mark.parametrize("is_async", [False, True])
def test_a_proxy_does_not_see_the_key_for_a_gateway_with_tls(is_async: bool) -> None:
    with socket.create_server(("127.0.0.1", 0)) as proxy, ThreadPoolExecutor() as threads:
        proxy.settimeout(PATIENCE_S)
        address = f"127.0.0.1:{proxy.getsockname()[1]}"

        def read_request() -> bytes:
            with proxy.accept()[0] as connection:
                return connection.recv(65_536)

        seen = threads.submit(read_request)
        kind = holdfast.AsyncClient if is_async else holdfast.Client
        client = kind("https://127.0.0.1:1", "secret", proxy=address, headers={"x-own": "secret"}, deadline=1)

        async def ask() -> None:
            if isinstance(client, holdfast.AsyncClient):
                async with client:
                    await client.balance("acme")
            else:
                client.balance("acme")

        with pytest.raises(holdfast.HoldfastError):
            asyncio.run(ask())
        assert seen.result().startswith(b"CONNECT")
        assert b"secret" not in seen.result()


@pytest.mark.parametrize("value", ["a\nb", "é"])
def test_a_wrong_header_is_refused_at_once(value: str) -> None:
    with pytest.raises(holdfast.Invalid, match="x-own"):
        holdfast.Client("http://127.0.0.1:1", headers={"x-own": value})
