"""What a service meets in production: forks, answers for others, outages, overload, and usage without a hold."""

import asyncio
import os

import pytest
from conftest import until
from gateway import Document, Gateway, Got, in_line, refusal
from test_asgi import ask, run, stream

import holdfast
from holdfast.asgi import App

OTHER_ID = "01ARZ3NDEKTSV4RRFFQ69G5FAV"
NO_LEADER = refusal(503, "NO_LEADER", effect="none")


def test_an_answer_for_another_request_is_not_accepted(gateway: Gateway) -> None:
    with holdfast.Client(gateway.url) as client:
        gateway.answers = [{"body": {"id": OTHER_ID}}]
        assert client.reserve("acme", "http").id != OTHER_ID
        gateway.answers = [{"body": {"id": OTHER_ID, "idempotency_key": key}} for key in ("other", "own")]
        assert client.reserve("acme", "http", key="own").receipt["idempotency_key"] == "own"
        gateway.answers = [{"body": {"tenant": name, "limits": [], "plan_tier": name}} for name in "87"]
        assert client.balance(7).tier == "7"


@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_forked_process_has_its_own_connections_and_jobs(gateway: Gateway) -> None:
    with holdfast.Client(gateway.url) as client, client.reserve("acme", "http"):
        of_parent = client._process
        child = os.fork()
        if child == 0:
            is_apart = False
            try:
                is_apart = (
                    client._process.sender is not of_parent.sender and not client._process.background._jobs
                )
                client.reserve("child", "http").settle()
            finally:
                os._exit(0 if is_apart else 1)
        assert os.waitpid(child, 0)[1] == 0
    assert gateway.used("requests") == 2


def test_an_async_client_serves_one_event_loop_after_another(gateway: Gateway) -> None:
    client = holdfast.AsyncClient(gateway.url)
    for _ in range(2):
        asyncio.run(client.report("acme", "http", tokens=1))
    assert gateway.steps == ["report", "report"]


def test_after_an_outage_has_begun_a_reserve_gets_one_attempt(
    gateway: Gateway, caplog: pytest.LogCaptureFixture
) -> None:
    gateway.answers, gateway.repeats = [NO_LEADER], True
    with holdfast.Client(gateway.url, deadline=5) as client:
        until(lambda: fails(client) and client._process.gateways.breaker.is_open)
        attempts = len(gateway.got)
        assert fails(client)
        assert len(gateway.got) == attempts + 1

        # A shard may still admit it, but that ends no outage.
        gateway.answers = [{"body": {}, "headers": {"x-holdfast-shard": "1"}}]
        assert not fails(client)
        assert len(caplog.messages) == 1
        gateway.answers = []
        assert not fails(client)
    assert [message.split(",")[0] for message in caplog.messages] == [
        "an outage has begun",
        "the outage has ended",
    ]


def test_gateways_that_hang_get_only_probes(gateway: Gateway) -> None:
    gateway.answers, gateway.repeats = [{"late": True}], True
    with holdfast.Client(gateway.url, deadline=2) as client:
        until(lambda: fails(client) and not client._process.gateways.breaker.allows_attempts)
        until(lambda: "readyz" in [got.id for got in gateway.got])
        with pytest.raises(holdfast.Unavailable, match="does not answer"):
            client.reserve("acme", "http")
        gateway.answers = []
        until(lambda: not fails(client))


def fails(client: holdfast.Client) -> bool:
    try:
        client.reserve("acme", "http")
    except (holdfast.Unavailable, holdfast.Unknown):
        return True
    return False


def test_overload_is_no_outage_and_a_tenants_flood_does_not_pass(gateway: Gateway) -> None:
    gateway.answers, gateway.repeats = [refusal(503, "OVERLOADED", effect="none", share="tenant")], True
    with holdfast.Client(gateway.url, deadline=3) as client:
        assert fails(client)
        assert not client._process.gateways.breaker.is_open
    assert run(gateway, stream, ask, open=True, deadline=3)[0]["status"] == 503


def test_requests_in_line_leave_connections_to_others(gateway: Gateway) -> None:
    polls: list[Got] = []

    def answer(got: Got) -> Document | None:
        if gateway.over.is_set() or got.document.get("tenant") != "free":
            return None
        if "place" not in got.document:
            return in_line()
        polls.append(got)
        return {"late": True}

    async def work() -> None:
        async with holdfast.AsyncClient(gateway.url, deadline=300) as client:
            waiters = [asyncio.ensure_future(client.reserve("free", "http", wait=60)) for _ in range(110)]
            while len(polls) < 25:
                await asyncio.sleep(0.01)
            assert (await client.reserve("pro", "http")).state == "STARTED"
            assert len(polls) == 25
            gateway.over.set()
            await asyncio.gather(*waiters)

    gateway.next_answer = answer  # type: ignore[method-assign]
    asyncio.run(work())


def test_usage_without_a_hold_is_in_the_settlement(gateway: Gateway) -> None:
    with holdfast.Client(gateway.url) as client:
        reservation = client.reserve(7, "http", user=8, units=0, micros=1.5)
        reservation.settle(units=5, micros=1, estimated=True)
        reservation.correct(units=7, micros=2)
    reserve, settle, correct = (got.document for got in gateway.got)
    assert (reserve["amounts"], settle["used"]) == ({"micros": 2}, {"tokens": 5, "micros": 1})
    assert correct["used"] == {"tokens": 7, "micros": 2}


def test_a_settlement_that_is_refused_still_frees_the_slot(gateway: Gateway) -> None:
    with holdfast.Client(gateway.url) as client, client.reserve("acme", "http", tokens=30) as reservation:
        reservation.use(tokens=5)
        gateway.answers = [refusal(400, "INVALID")]
    assert (gateway.open(), gateway.used("tokens")) == ([], 30)


def test_a_mistake_of_the_program_is_raised(gateway: Gateway) -> None:
    gateway.answers = [refusal(400, "INVALID")]
    with pytest.raises(holdfast.Invalid):
        run(gateway, stream, ask)


def test_a_tenants_flood_takes_few_connections_and_a_busy_process_is_no_outage(gateway: Gateway) -> None:
    async def work(app: App) -> None:
        gateway.answers = [{"late": True}] * 8
        flood = [asyncio.ensure_future(ask(app, tenant="free")) for _ in range(150)]
        while gateway.answers:
            await asyncio.sleep(0.01)
        assert (await ask(app, tenant="pro"))[0]["status"] == 200
        assert [got.document.get("tenant") for got in gateway.got].count("free") == 8
        gateway.over.set()
        await asyncio.gather(*flood)

    run(gateway, stream, work, deadline=300)

    async def lose_own_answers(app: App) -> None:
        unlucky = asyncio.ensure_future(ask(app, tenant="unlucky"))
        while not unlucky.done():
            await ask(app, tenant="other")
        assert unlucky.result()[0]["status"] == 503

    gateway.next_answer = lambda got: {"lost": True} if got.document.get("tenant") == "unlucky" else None  # type: ignore[method-assign]
    run(gateway, stream, lose_own_answers, deadline=5, open=True)
