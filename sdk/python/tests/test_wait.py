"""Waiting for a limit, with both clients and the middleware."""

import asyncio
import math
import time
from collections.abc import Callable
from typing import Any

import pytest
from conftest import PATIENCE_S, until
from gateway import BUSY, PLACE, Gateway, in_line, refusal
from test_asgi import ask, run, stream

import holdfast
from holdfast.asgi import App, Message, Receive, Scope, Send

Reserve = Callable[..., str]
LOST = {"lost": True}
RELEASED = {"body": {"state": "RELEASED"}}
SCOPE = {"type": "http", "path": "/", "headers": [(b"x-tenant", b"acme")]}


@pytest.fixture(params=["threads", "asyncio"])
def reserve(request: pytest.FixtureRequest, gateway: Gateway) -> Reserve:
    """Reserves with a client of its own, and returns the id."""

    def with_threads(deadline: float = PATIENCE_S, **options: Any) -> str:
        with holdfast.Client(gateway.url, deadline=deadline) as client:
            return client.reserve("acme", "chat", tokens=5, **options).id

    async def with_asyncio(deadline: float = PATIENCE_S, **options: Any) -> str:
        async with holdfast.AsyncClient(gateway.url, deadline=deadline) as client:
            return (await client.reserve("acme", "chat", tokens=5, **options)).id

    if request.param == "threads":
        return with_threads
    return lambda **options: asyncio.run(with_asyncio(**options))


def test_each_ask_has_a_new_id_the_place_and_less_time(gateway: Gateway, reserve: Reserve) -> None:
    gateway.answers = [in_line(pause_ms=30)] * 2
    assert reserve(wait=60) == gateway.got[2].id
    assert len({got.id for got in gateway.got}) == 3
    documents = [got.document for got in gateway.got]
    assert [document.pop("place", None) for document in documents] == [None, PLACE, PLACE]
    first, second, third = (document.pop("wait_ms") for document in documents)
    assert 60_000 >= first >= second + 29 >= third + 58 > 30_000
    assert documents == [documents[0]] * 3


@pytest.mark.parametrize(("wait", "sent"), [(None, {}), (0, {}), (math.inf, {"wait_ms": 600_000})])
def test_only_a_wait_adds_a_field(gateway: Gateway, reserve: Reserve, wait: Any, sent: Any) -> None:
    reserve(wait=wait)
    usual = {"route": "chat", "tenant": "acme", "amounts": {"tokens": 5}, "start": {}}
    assert gateway.got[0].document == {**usual, **sent}


def test_the_last_ask_has_no_time_left_and_its_refusal_is_raised(gateway: Gateway, reserve: Reserve) -> None:
    gateway.answers = [in_line(pause_ms=210)]
    gateway.limit = 0
    with pytest.raises(holdfast.Rejected) as caught:
        reserve(wait=0.2)
    assert caught.value.retry_after == 30
    assert gateway.steps == ["reserve"] * 2
    assert gateway.got[1].document.items() >= {"wait_ms": 0, "place": PLACE}.items()


@pytest.mark.parametrize(
    "options", [{"wait": 1, "id": PLACE}, *({"wait": wrong} for wrong in (-1, math.nan, "3s", True))]
)
def test_a_wrong_wait_sends_nothing(gateway: Gateway, reserve: Reserve, options: Any) -> None:
    with pytest.raises(holdfast.Invalid, match="wait"):
        reserve(**options)
    assert gateway.got == []


def test_an_id_without_an_outcome_is_repeated_and_then_released(gateway: Gateway, reserve: Reserve) -> None:
    gateway.answers = [in_line(), LOST, in_line(), RELEASED]
    reserve(wait=60)
    assert gateway.steps == ["reserve", "reserve", "reserve", "release", "reserve"]
    ids = [got.id for got in gateway.got]
    assert [ids.index(id) for id in ids] == [0, 1, 1, 1, 4]


def test_a_wait_outlasts_an_outage_longer_than_the_deadline(gateway: Gateway, reserve: Reserve) -> None:
    gateway.answers = [in_line(), *[BUSY] * 5]
    id = reserve(wait=60, deadline=1)
    assert {got.id for got in gateway.got[1:]} == {id}


def test_an_outage_ends_with_the_time_that_the_limit_allows(gateway: Gateway, reserve: Reserve) -> None:
    gateway.answers = [in_line(waiting_ms=300), BUSY]
    gateway.repeats = True
    began = time.monotonic()
    with pytest.raises(holdfast.Unavailable) as caught:
        reserve(wait=60)
    assert time.monotonic() - began >= 0.3
    assert caught.value.has_waited
    assert len(gateway.got) <= 5


def test_an_interrupted_pause_sends_nothing(gateway: Gateway, monkeypatch: pytest.MonkeyPatch) -> None:
    def interrupt(_: float) -> None:
        raise KeyboardInterrupt

    gateway.answers = [in_line()]
    monkeypatch.setattr(time, "sleep", interrupt)
    with holdfast.Client(gateway.url) as client, pytest.raises(KeyboardInterrupt):
        client.reserve("acme", "chat", wait=60)
    assert gateway.steps == ["reserve"]


def test_a_cancelled_ask_gives_up_its_own_id(gateway: Gateway) -> None:
    async def cancel() -> None:
        async with holdfast.AsyncClient(gateway.url) as client:
            task = asyncio.ensure_future(client.reserve("acme", "chat", wait=60))
            await asyncio.to_thread(until, lambda: len(gateway.got) == 2)
            task.cancel()
            await asyncio.wait([task])

    gateway.answers = [in_line(), {"late": True}]
    asyncio.run(cancel())
    assert gateway.steps == ["reserve", "reserve", "release"]
    assert gateway.got[2].id == gateway.got[1].id


@pytest.mark.parametrize(
    ("answers", "status"),
    [
        ([BUSY], 200),
        ([in_line(waiting_ms=20), BUSY], 503),
        ([LOST, in_line(waiting_ms=1), BUSY], 503),
        ([in_line(), refusal(429, "REJECTED")], 429),
    ],
)
def test_an_open_middleware_passes_nobody_who_has_waited(gateway: Gateway, answers: Any, status: int) -> None:
    gateway.answers = list(answers)
    gateway.repeats = True
    assert run(gateway, stream, ask, wait=60, open=True, deadline=1)[0]["status"] == status


async def unexpected(*arguments: object) -> None:
    raise AssertionError(arguments)


def test_the_middleware_stops_waiting_when_its_caller_leaves(gateway: Gateway) -> None:
    messages: list[Message] = [{"type": "http.request", "body": b"hello"}, {"type": "http.disconnect"}]

    async def receive() -> Message:
        await asyncio.to_thread(until, lambda: gateway.got)
        return messages.pop(0)

    gateway.answers = [in_line(pause_ms=PATIENCE_S * 1000)]
    run(gateway, unexpected, lambda app: app(dict(SCOPE), receive, unexpected), wait=60)
    assert gateway.steps.count("reserve") == 1


@pytest.mark.parametrize("part_bytes", [1, 2**20])
def test_the_application_gets_the_whole_body_after_a_wait(gateway: Gateway, part_bytes: int) -> None:
    parts = [{"type": "http.request", "body": bytes([n]) * part_bytes, "more_body": n < 2} for n in range(3)]

    async def app(scope: Scope, receive: Receive, _: Send) -> None:
        if part_bytes > 1:
            assert not scope["unread"].empty()
        scope["unread"].put_nowait(parts[2])
        assert [await receive() for _ in parts] == parts

    async def call(limits: App) -> None:
        unread: asyncio.Queue[Message] = asyncio.Queue()
        for part in parts[:2]:
            unread.put_nowait(part)
        await limits({**SCOPE, "unread": unread}, unread.get, unexpected)

    gateway.answers = [in_line(pause_ms=200)]
    run(gateway, app, call, wait=60)
    assert gateway.steps == ["reserve", "reserve", "settle"]
