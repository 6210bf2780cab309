"""Outages of the ledger, and several gateways."""

import asyncio
from collections.abc import Iterator

import pytest
from conftest import PATIENCE_S
from gateway import Gateway, refusal

import holdfast

LOST = {"lost": True}
NO_LEADER = refusal(503, "NO_LEADER", effect="none")
JOURNALED = refusal(504, "OUTCOME_UNKNOWN", effect="unknown", journaled=True)
ON_SHARD = {"body": {}, "headers": {"X-Holdfast-Shard": "1"}}


@pytest.fixture
def other() -> Iterator[Gateway]:
    other = Gateway()
    yield other
    other.close()


def test_a_settlement_that_the_gateway_has_stored_is_done(gateway: Gateway) -> None:
    with holdfast.Client(gateway.url, deadline=PATIENCE_S) as client:
        with client.reserve("acme", "chat", tokens=600) as reservation:
            gateway.answers = [JOURNALED]
            reservation.settle(tokens=200)
        assert reservation.has_ended
        assert reservation.receipt["journaled"] is True
    assert gateway.steps == ["reserve", "settle"]


def test_the_client_moves_on_and_stays_with_the_gateway_that_answers(
    gateway: Gateway, other: Gateway, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def work() -> None:
        async with holdfast.AsyncClient(deadline=PATIENCE_S) as client:
            for _ in range(2):
                async with client.reserve("acme", "chat", tokens=600) as reservation:
                    reservation.use(tokens=200)

    monkeypatch.setenv("HOLDFAST_URL", f"{gateway.url}/v1, {other.url},")
    gateway.answers = [NO_LEADER]
    asyncio.run(work())
    assert (gateway.steps, other.used("tokens")) == (["reserve"], 400)


def test_an_attempt_without_an_answer_is_closed_if_the_next_gateway_refuses(
    gateway: Gateway, other: Gateway
) -> None:
    gateway.answers, other.answers = [LOST], [refusal(429, "REJECTED"), {"body": {"state": "RELEASED"}}]
    with (
        holdfast.Client([gateway.url, other.url], deadline=PATIENCE_S) as client,
        pytest.raises(holdfast.Rejected),
    ):
        client.reserve("acme", "chat", tokens=600)
    assert other.steps == ["reserve", "release"]


def test_a_reservation_on_a_shard_stays_with_its_gateway(gateway: Gateway, other: Gateway) -> None:
    with holdfast.Client([gateway.url, other.url], deadline=PATIENCE_S) as client:
        gateway.answers = [ON_SHARD, NO_LEADER, LOST, {"body": {"state": "SETTLED"}}]
        on_shard = client.reserve("acme", "chat", tokens=600)
        client.reserve("beta", "chat", tokens=1).release()
        on_shard.settle(tokens=200)
    assert on_shard.state == "SETTLED"
    assert gateway.steps == ["reserve", "reserve", "settle", "settle"]
    assert [got.step for got in other.got if got.id == on_shard.id] == ["settle"]
