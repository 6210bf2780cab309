"""Reservations from their beginning to their end, with `Client`."""

import logging
import socket
import threading
import time
from collections.abc import Iterator
from contextlib import suppress
from email.utils import formatdate
from typing import Any

import pytest
from conftest import PATIENCE_S, until
from gateway import Gateway, now, refusal

import holdfast
from holdfast import _background, _held
from holdfast._calls import Pause

LOST = {"lost": True}
NO_LEADER = refusal(503, "NO_LEADER", effect="none")


@pytest.fixture
def client(gateway: Gateway) -> Iterator[holdfast.Client]:
    with holdfast.Client(gateway.url, deadline=PATIENCE_S) as client:
        yield client


def test_work_that_settles(gateway: Gateway, client: holdfast.Client) -> None:
    with client.reserve("acme", "chat.generate", tokens=600, user="ada") as reservation:
        assert (reservation.state, reservation.reserved) == ("STARTED", {"requests": 1, "tokens": 600})
        reservation.settle(tokens=212)
    assert gateway.steps == ["reserve", "settle"]
    reserve, settle = gateway.got
    wanted = {
        "route": "chat.generate",
        "amounts": {"tokens": 600},
        "tenant": "acme",
        "user": "ada",
        "start": {},
    }
    assert reserve.document == wanted
    assert settle.document == {"used": {"tokens": 212}}
    assert (reservation.has_ended, gateway.used("tokens")) == (True, 212)


def test_work_that_only_counts_as_a_request_needs_no_settlement(
    gateway: Gateway, client: holdfast.Client
) -> None:
    with client.reserve("acme", "search"):
        pass
    assert gateway.got[-1].document == {"used": {}}


@pytest.mark.parametrize("breaks", [False, True])
def test_work_without_a_settlement_counts_as_held(
    gateway: Gateway, client: holdfast.Client, breaks: bool
) -> None:
    with suppress(KeyError), client.reserve("acme", "chat.generate", tokens=600):
        if breaks:
            raise KeyError
    assert gateway.got[-1].document == {"used": {}, "estimated": True}
    assert gateway.used("tokens") == 600


def test_what_was_not_started_is_released(gateway: Gateway, client: holdfast.Client) -> None:
    with client.reserve("acme", "chat.generate", start=False) as reservation:
        assert reservation.state == "RESERVED"
    assert gateway.steps == ["reserve", "release"]
    with client.reserve("acme", "chat.generate", start=False) as reservation:
        reservation.start("op-1")
        reservation.release()
    assert gateway.steps[2:] == ["reserve", "start", "settle"]
    assert gateway.used("requests") == 0


def test_what_another_process_has_started_is_left_to_it(gateway: Gateway, client: holdfast.Client) -> None:
    with client.reserve("acme", "batch", tokens=600, start=False) as reservation:
        client.get(reservation.id).start("worker-1")
    assert gateway.steps[-1] == "release"
    assert [receipt["state"] for receipt in gateway.open()] == ["STARTED"]


def test_a_start_without_an_answer_is_given_up(gateway: Gateway, client: holdfast.Client) -> None:
    with client.reserve("acme", "chat.generate", start=False) as reservation:
        gateway.answers, gateway.repeats, reservation._seconds = [LOST], True, 0.1
        with pytest.raises(holdfast.Unknown):
            reservation.start()
        # The gateway had started it.
        gateway.decide(gateway.got[-1])
        gateway.answers, reservation._seconds = [], PATIENCE_S
    assert gateway.steps[-2:] == ["release", "settle"]
    assert (gateway.open(), gateway.used("requests")) == ([], 0)


@pytest.mark.parametrize("status", [401, 404])
def test_a_proxy_cannot_refuse_a_settlement(
    gateway: Gateway, client: holdfast.Client, monkeypatch: pytest.MonkeyPatch, status: int
) -> None:
    monkeypatch.setattr(_held, "INSIST_PAUSE_S", 0.01)
    with client.reserve("acme", "chat.generate", tokens=600) as reservation:
        gateway.answers = [{"status": status, "text": "<html>"}] * 3
        with pytest.raises(holdfast.Invalid):
            reservation.settle(tokens=212)
    until(lambda: not gateway.open())
    assert gateway.used("tokens") == 212


def test_a_settlement_without_an_answer_is_repeated_as_it_is(
    gateway: Gateway, client: holdfast.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_held, "INSIST_PAUSE_S", 0.01)
    with client.reserve("acme", "chat.generate", tokens=600) as reservation:
        gateway.answers, gateway.repeats, reservation._seconds = [LOST], True, 0.1
        with pytest.raises(holdfast.Unknown) as lost:
            reservation.settle(tokens=212)
        reservation._seconds = PATIENCE_S
        assert lost.value.id == reservation.id
    gateway.answers = []
    until(lambda: not gateway.open())
    assert gateway.used("tokens") == 212
    assert {str(got.document) for got in gateway.got if got.step == "settle"} == {"{'used': {'tokens': 212}}"}


def test_a_reserve_without_an_answer_is_given_back(
    gateway: Gateway, client: holdfast.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_held, "INSIST_PAUSE_S", 0.01)
    client._seconds = 0.1
    gateway.answers, gateway.repeats = [LOST], True
    with pytest.raises(holdfast.Unknown) as lost:
        client.reserve("acme", "chat.generate")
    client._seconds = PATIENCE_S
    # The gateway had admitted it.
    reserve = gateway.got[0]
    gateway.decide(reserve)
    assert [receipt["id"] for receipt in gateway.open()] == [lost.value.id]
    gateway.answers = []
    until(lambda: not gateway.open())
    assert gateway.used("requests") == 0


def test_a_wrong_settlement_does_not_end_the_reservation(gateway: Gateway, client: holdfast.Client) -> None:
    with client.reserve("acme", "chat.generate", tokens=600) as reservation:
        gateway.answers = [refusal(400, "INVALID")]
        with pytest.raises(holdfast.Invalid):
            reservation.settle(tokens=212)
    assert gateway.used("tokens") == 600


def test_a_reservation_is_renewed_while_its_work_lasts(gateway: Gateway, client: holdfast.Client) -> None:
    gateway.answers = [
        {"body": {"started_at_ms": now(), "expires_at_ms": now() + 300}},
        LOST,
        {"body": {}},
        {"body": {}},
    ]
    with client.reserve("acme", "chat.generate"):
        until(lambda: gateway.steps.count("renew") == 3)
        gateway.answers, gateway.repeats = [{"body": {"state": "SETTLED"}}], True
        assert gateway.got[-1].document["hold_ttl_ms"] in range(290, 311)
    assert gateway.steps[-1] == "settle"
    until(lambda: client._process.background._thread is None)


def test_a_reservation_that_was_renewed_for_hours_is_renewed_in_time(
    gateway: Gateway, client: holdfast.Client
) -> None:
    id = client.reserve("acme", "batch").id
    gateway.receipts[id].update(started_at_ms=now() - 36_000_000, expires_at_ms=now() + 900)
    with client.get(id):
        until(lambda: "renew" in gateway.steps)


def test_a_start_shortens_the_time_between_renewals(gateway: Gateway, client: holdfast.Client) -> None:
    with client.reserve("acme", "batch", start=False) as reservation:
        gateway.answers = [{"body": {"started_at_ms": now(), "expires_at_ms": now() + 900}}]
        reservation.start(usage_deadline=0.9)
        until(lambda: "renew" in gateway.steps)


def test_one_thread_renews_all_reservations(gateway: Gateway, client: holdfast.Client) -> None:
    before = threading.active_count()
    reservations = [client.reserve("acme", "chat.generate").__enter__() for _ in range(20)]
    # The gateway of the test has a thread for the client's connection.
    assert threading.active_count() <= before + 2
    for reservation in reservations:
        reservation.__exit__(None, None, None)
    assert not gateway.open()
    assert not client._process.background._jobs


def test_a_refusal(gateway: Gateway, client: holdfast.Client) -> None:
    gateway.limit = 0
    with (
        pytest.raises(holdfast.Rejected, match="REJECTED") as refused,
        client.reserve("acme", "chat.generate"),
    ):
        pytest.fail("the work must not begin")
    error = refused.value
    assert (error.limit, error.level, error.unit, error.remaining) == ("total", "tenant", "requests", 0)
    assert (error.retry_after, error.headers["ratelimit"]) == (30, '"total";r=0;t=30')
    assert gateway.steps == ["reserve"]


def test_an_attempt_that_was_started_after_all_is_found(gateway: Gateway, client: holdfast.Client) -> None:
    """The second attempt is refused, since the first one takes the last place."""
    gateway.answers = [LOST, refusal(429, "REJECTED"), refusal(409, "WRONG_STATE", state="STARTED")]
    with client.reserve("acme", "chat.generate") as reservation:
        assert reservation.state == "STARTED"
    assert gateway.steps == ["reserve", "reserve", "release", "reserve", "settle"]


def test_an_earlier_request_with_the_same_key_keeps_its_reservation(
    gateway: Gateway, client: holdfast.Client
) -> None:
    first = client.reserve("acme", "chat.generate", key="order-7")
    gateway.answers = [{"body": {"id": first.id}}]
    with client.reserve("acme", "chat.generate", key="order-7") as second:
        assert (second.id, second.is_repeated) == (first.id, True)
    assert len(gateway.open()) == 1


def test_what_an_earlier_request_with_the_same_key_only_held_is_started_once(
    gateway: Gateway, client: holdfast.Client
) -> None:
    first = client.reserve("acme", "chat.generate", key="order-7", start=False)
    gateway.answers = [{"body": {"id": first.id, "state": "RESERVED"}}]
    with client.reserve("acme", "chat.generate", key="order-7") as second:
        assert (second.id, second.state, second.is_repeated) == (first.id, "STARTED", False)
    start = gateway.got[2]
    assert (start.step, start.document) == ("start", {"operation": gateway.got[1].id})
    assert not gateway.open()


def test_a_start_of_a_found_reservation_without_an_answer_is_given_up(
    gateway: Gateway, client: holdfast.Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(_held, "INSIST_PAUSE_S", 0.01)
    first = client.reserve("acme", "chat.generate", key="order-7", start=False)
    client._seconds = 0.5
    gateway.answers, gateway.repeats = [{"body": {"id": first.id, "state": "RESERVED"}}, LOST], True
    with pytest.raises(holdfast.Unknown):
        client.reserve("acme", "chat.generate", key="order-7")
    client._seconds = PATIENCE_S
    # The gateway had started it.
    start = next(got for got in gateway.got if got.step == "start")
    gateway.decide(start)
    gateway.receipts[first.id]["operation"] = start.document["operation"]
    gateway.answers = []
    until(lambda: not gateway.open())
    assert gateway.used("requests") == 0


def test_an_id_that_has_ended_runs_nothing(gateway: Gateway, client: holdfast.Client) -> None:
    with client.reserve("acme", "chat.generate") as first:
        pass
    with pytest.raises(holdfast.Invalid, match="has ended: SETTLED") as refused:
        client.reserve("acme", "chat.generate", id=first.id)
    assert (refused.value.reason, refused.value.state) == ("WRONG_STATE", "SETTLED")


def test_another_process_goes_on(gateway: Gateway, client: holdfast.Client) -> None:
    id = client.reserve("acme", "batch", tokens=10, start=False).id
    with client.get(id) as reservation:
        reservation.start("worker-1")
        reservation.settle(tokens=7)
    assert gateway.used("tokens") == 7
    client.cancel(client.reserve("acme", "batch").id)
    client.cancel(client.reserve("acme", "batch", start=False).id)
    assert (gateway.open(), gateway.used("requests")) == ([], 1)


def test_a_wrong_clock_does_no_harm(gateway: Gateway, client: holdfast.Client) -> None:
    ahead = {"headers": {"Date": formatdate(time.time() + 86_400, usegmt=True)}}
    gateway.answers = [{**refusal(400, "ID_TOO_OLD"), **ahead}]
    client.reserve("acme", "chat.generate").release()
    first, second = (got.id for got in gateway.got[:2])
    assert first < second
    client.reserve("acme", "chat.generate").release()
    assert gateway.got[-1].id > second


@pytest.mark.parametrize("amount", [-0.5, -1, 2**64, True, "600", None])
def test_what_is_no_amount_is_not_sent(gateway: Gateway, client: holdfast.Client, amount: Any) -> None:
    with pytest.raises(holdfast.Invalid, match=r"amounts\.tokens is"):
        client.reserve("acme", "chat.generate", tokens=amount)
    assert not gateway.got


def test_large_amounts_are_exact(gateway: Gateway, client: holdfast.Client) -> None:
    most = 2**64 - 1
    with client.reserve("acme", "chat.generate", tokens=most) as reservation:
        assert reservation.reserved["tokens"] == most
        reservation.settle(tokens=most - 1)
    assert gateway.used("tokens") == most - 1


@pytest.mark.parametrize("id", ["", "order-7", "../../admin/quota/set", "81ARZ3NDEKTSV4RRFFQ69G5FAV"])
def test_what_is_no_id_is_not_sent(gateway: Gateway, client: holdfast.Client, id: str) -> None:
    for ask in (client.get, client.cancel, lambda id: client.reserve("acme", "chat", id=id)):
        with pytest.raises(holdfast.Invalid, match="is not a ULID"):
            ask(id)
    assert not gateway.got


@pytest.mark.parametrize(
    "url", ["127.0.0.1:8080", "ftp://gateway", "http://", "http://[::1", "http://user:secret@gateway"]
)
def test_what_is_no_address(url: str) -> None:
    with pytest.raises(holdfast.Invalid, match="address") as refused:
        holdfast.Client(url)
    assert "secret" not in str(refused.value)


def test_the_environment_names_gateway_and_key(gateway: Gateway, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOLDFAST_URL", f"{gateway.url}/v1/")
    monkeypatch.setenv("HOLDFAST_API_KEY", "hf_test_secret")
    with holdfast.Client() as client:
        client.report(None, "chat.generate", tokens=5)
    assert gateway.got[0].headers["authorization"] == "Bearer hf_test_secret"
    assert gateway.used("tokens") == 5


def test_a_gateway_that_is_not_there_has_done_nothing() -> None:
    # The port is bound, but no program listens on it.
    with socket.socket() as silent:
        silent.bind(("127.0.0.1", 0))
        with holdfast.Client(f"http://127.0.0.1:{silent.getsockname()[1]}", deadline=0.1) as client:
            with pytest.raises(holdfast.Unavailable) as nobody:
                client.reserve("acme", "chat.generate")
            assert nobody.value.reason == "UNREACHABLE"
            assert not client._process.background._jobs


@pytest.mark.parametrize("status", [302, 401, 404])
def test_another_program_at_the_address(gateway: Gateway, client: holdfast.Client, status: int) -> None:
    gateway.answers = [{"status": status, "text": "", "headers": {"Location": "/login"}}]
    with pytest.raises(holdfast.Invalid, match=f"HTTP {status}"):
        client.reserve("acme", "chat.generate")


def test_closing_names_what_may_be_held(gateway: Gateway, caplog: pytest.LogCaptureFixture) -> None:
    with (
        holdfast.Client(gateway.url, deadline=PATIENCE_S) as client,
        client.reserve("acme", "chat.generate") as reservation,
    ):
        gateway.answers, gateway.repeats = [NO_LEADER], True
        client._seconds = reservation._seconds = 0.1
    assert reservation.id in caplog.records[-1].getMessage()
    assert caplog.records[-1].levelno == logging.WARNING


def test_a_job_that_breaks_does_not_stop_others(caplog: pytest.LogCaptureFixture) -> None:
    done: list[str] = []

    def job(seconds: float) -> Any:
        yield Pause(seconds)
        if not done:
            done.append("broken")
            raise KeyError
        done.append("whole")

    background = _background.Background(lambda _: None)
    background.put(("end", "first"), job(0.01))
    background.put(("end", "second"), job(0.1))
    until(lambda: done == ["broken", "whole"])
    assert "gives up the end of the reservation first" in caplog.text


def test_a_job_that_pauses_does_not_hold_up_others() -> None:
    done: list[str] = []

    def job(name: str, seconds: float) -> Any:
        yield Pause(seconds)
        done.append(name)

    background = _background.Background(lambda _: None)
    background.put(("end", "late"), job("late", 60))
    background.put(("end", "soon"), job("soon", 0.01))
    until(lambda: done == ["soon"])
    assert background.finish(0.01) == [("end", "late")]
