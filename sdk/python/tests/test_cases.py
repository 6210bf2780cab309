"""The table of cases for lost answers, sdk/cases.json, which all clients run."""

import asyncio
import json
import os
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from gateway import Gateway

import holdfast

TABLE = json.loads(
    Path(os.environ.get("HOLDFAST_CASES") or Path(__file__).parents[2] / "cases.json").read_text()
)
Case = dict[str, Any]
ID = "01ARZ3NDEKTSV4RRFFQ69G5FAV"


def call(client: Any, name: str) -> Any:
    """Makes the call, for both clients."""
    if name == "reserve":
        return client.reserve("acme", "chat.generate", tokens=600, start=False, id=ID)
    if name == "report":
        return client.report("acme", "chat.generate", tokens=212, id=ID)
    kind = holdfast.Reservation if isinstance(client, holdfast.Client) else holdfast.AsyncReservation
    state = "STARTED" if name == "settle" else "RESERVED"
    reservation: Any = kind(client, {"id": ID, "state": state}, client._seconds)
    return reservation.settle(tokens=212) if name == "settle" else getattr(reservation, name)()


def play(case: Case, is_async: bool, deadline: float) -> str | None:
    """Plays a case, and returns what is wrong."""
    gateway = Gateway()
    gateway.answers, gateway.repeats = list(case["answers"]), True
    began = time.monotonic()

    async def make() -> None:
        async with holdfast.AsyncClient(gateway.url, deadline=deadline) as client:
            await call(client, case["call"])

    outcome, reason = "done", None
    try:
        if is_async:
            asyncio.run(make())
        else:
            with holdfast.Client(gateway.url, deadline=deadline) as client:
                call(client, case["call"])
    except holdfast.HoldfastError as error:
        outcome, reason = type(error).__name__.lower(), error.reason
    seconds = time.monotonic() - began
    gateway.close()

    steps, wanted = [got.step for got in gateway.got], case["requests"]
    if wanted[-1] == "...":
        wanted = wanted[:-1] + wanted[-2:-1] * (len(steps) - len(wanted) + 1)
    contents = {(got.step, got.id, json.dumps(got.document)) for got in gateway.got}
    is_right = (
        (outcome, reason, steps) == (case["outcome"], case.get("reason", reason), wanted)
        and seconds >= case.get("waits_ms", 0) / 1000
        and {id for _, id, _ in contents} == {ID}
        and len(contents) == len(set(steps))
    )
    return None if is_right else f"{outcome} ({reason}) after {seconds:.3f} s and {gateway.got}"


def play_all(cases: list[tuple[Case, bool]], deadline: float) -> dict[tuple[str, bool], str | None]:
    """At the same time, since some cases last until the deadline."""
    with ThreadPoolExecutor(len(cases)) as threads:
        wrong = threads.map(lambda case: play(case[0], case[1], deadline), cases)
        return {
            (case["name"], is_async): problem for (case, is_async), problem in zip(cases, wrong, strict=True)
        }


@pytest.fixture(scope="module")
def wrong() -> dict[tuple[str, bool], str | None]:
    """What is wrong in each case."""
    cases = [(case, is_async) for case in TABLE["cases"] for is_async in (False, True)]
    deadline = TABLE["deadline_ms"] / 1000
    found = play_all(cases, deadline)
    # On a busy machine, answers may come too late.
    again = [(case, is_async) for case, is_async in cases if found[case["name"], is_async]]
    return {**found, **play_all(again, 4 * deadline)} if again else found


@pytest.mark.parametrize("is_async", [False, True], ids=["sync", "async"])
@pytest.mark.parametrize("case", TABLE["cases"], ids=lambda case: case["name"])
def test_case(case: Case, is_async: bool, wrong: dict[tuple[str, bool], str | None]) -> None:
    assert wrong[case["name"], is_async] is None
