"""What differs with `AsyncClient`: cancelled tasks."""

import asyncio
import time
from collections.abc import Awaitable, Callable

import pytest
from conftest import PATIENCE_S
from gateway import Gateway, now

import holdfast
from holdfast import _held

LOST = {"lost": True}


def run(
    gateway: Gateway, work: Callable[[holdfast.AsyncClient], Awaitable[None]], deadline: float = 5
) -> None:
    async def whole() -> None:
        async with holdfast.AsyncClient(gateway.url, deadline=PATIENCE_S) as client:
            await work(client)

    asyncio.run(whole())


async def until(is_so: Callable[[], object]) -> None:
    end = time.monotonic() + PATIENCE_S
    while not is_so():
        assert time.monotonic() < end
        await asyncio.sleep(0.005)


def test_work_that_settles(gateway: Gateway) -> None:
    async def work(client: holdfast.AsyncClient) -> None:
        async with client.reserve("acme", "chat.generate", tokens=600) as reservation:
            await reservation.settle(tokens=212)
        async with client.reserve("acme", "chat.generate", tokens=600) as reservation:
            pass
        await reservation.correct(tokens=100)
        held = await client.reserve("acme", "chat.generate", start=False)
        await held.start()
        await held.renew(60)
        await held.release()

    run(gateway, work)
    assert gateway.steps == [
        *["reserve", "settle", "reserve", "settle", "correct", "reserve", "start", "renew", "settle"]
    ]
    assert gateway.used("tokens") == 312


def test_a_cancelled_reserve_is_given_back(gateway: Gateway) -> None:
    async def work(client: holdfast.AsyncClient) -> None:
        gateway.answers = [{"late": True}]
        task = asyncio.ensure_future(client.reserve("acme", "chat.generate")._send())
        await until(lambda: gateway.got)
        gateway.decide(gateway.got[0])
        task.cancel()
        with pytest.raises(asyncio.CancelledError):
            await task

    run(gateway, work)
    assert gateway.steps == ["reserve", "release", "settle"]
    assert (gateway.open(), gateway.used("requests")) == ([], 0)


@pytest.mark.parametrize("times", [1, 3])
def test_cancelled_work_counts_as_held(gateway: Gateway, times: int) -> None:
    """A server cancels a request again and again until it has ended."""

    async def work(client: holdfast.AsyncClient) -> None:
        begun = asyncio.Event()

        async def answer() -> None:
            async with client.reserve("acme", "chat.generate", tokens=600):
                begun.set()
                await asyncio.sleep(PATIENCE_S)

        task = asyncio.create_task(answer())
        await begun.wait()
        for _ in range(times):
            task.cancel()
            await asyncio.sleep(0)
        with pytest.raises(asyncio.CancelledError):
            await task

    run(gateway, work)
    assert gateway.used("tokens") == 600


def test_a_lost_end_is_repeated_in_the_background(gateway: Gateway, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(_held, "INSIST_PAUSE_S", 0.01)

    async def work(client: holdfast.AsyncClient) -> None:
        async with client.reserve("acme", "chat.generate", tokens=600) as reservation:
            gateway.answers, gateway.repeats, reservation._seconds = [LOST], True, 0.1
        gateway.answers, reservation._seconds = [], PATIENCE_S
        await until(lambda: not gateway.open())

    run(gateway, work)
    assert gateway.used("tokens") == 600


def test_closing_names_what_may_be_held(gateway: Gateway, caplog: pytest.LogCaptureFixture) -> None:
    async def work(client: holdfast.AsyncClient) -> None:
        async with client.reserve("acme", "chat.generate") as reservation:
            gateway.answers, gateway.repeats = [LOST], True
            client._seconds = reservation._seconds = 0.1
        await client.close()
        assert reservation.id in caplog.records[-1].getMessage()

    run(gateway, work)


def test_a_reservation_is_renewed_while_its_work_lasts(gateway: Gateway) -> None:
    async def work(client: holdfast.AsyncClient) -> None:
        gateway.answers = [{"body": {"started_at_ms": now(), "expires_at_ms": now() + 100}}]
        async with client.reserve("acme", "chat.generate"):
            await until(lambda: gateway.steps.count("renew") > 0)
        tasks = asyncio.all_tasks() - {asyncio.current_task()}
        await asyncio.wait(tasks, timeout=PATIENCE_S) if tasks else None
        assert not asyncio.all_tasks() - {asyncio.current_task()}

    run(gateway, work)


def test_parallel_callers_get_exactly_the_limit(gateway: Gateway) -> None:
    gateway.limit = 20
    outcomes: list[str] = []

    async def work(client: holdfast.AsyncClient) -> None:
        async def caller() -> None:
            try:
                async with client.reserve("acme", "chat.generate"):
                    outcomes.append("admitted")
            except holdfast.Rejected:
                outcomes.append("rejected")

        await asyncio.gather(*(caller() for _ in range(50)))

    run(gateway, work)
    assert (outcomes.count("admitted"), outcomes.count("rejected")) == (20, 30)
