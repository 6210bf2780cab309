"""The callback in LiteLLM's own proxy."""

import asyncio
from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

import httpx
import pytest
from conftest import PATIENCE_S, until
from gateway import BUSY, Gateway, in_line
from litellm_proxy import Provider, admitted, chat, running_proxy

import holdfast
from holdfast._litellm.degrade import degrade

pytest.importorskip(
    "litellm.proxy.proxy_server", reason="LiteLLM's proxy is not installed", exc_type=ImportError
)

PROMPT_TOKENS = 4
"""What is held for "user" and "Hello"."""


@pytest.fixture(scope="module")
def provider() -> Provider:
    return Provider()


@pytest.fixture(scope="module")
def gateway() -> Iterator[Gateway]:
    gateway = Gateway()
    yield gateway
    gateway.close()


@pytest.fixture(scope="module")
def proxy(tmp_path_factory: pytest.TempPathFactory, gateway: Gateway, provider: Provider) -> Iterator[str]:
    with running_proxy(tmp_path_factory.mktemp("litellm"), gateway.url, provider) as url:
        yield url


@pytest.fixture
def caller(proxy: str, gateway: Gateway) -> Iterator[httpx.Client]:
    gateway.receipts.clear()
    gateway.got.clear()
    gateway.limit = 1000
    with httpx.Client(base_url=proxy, timeout=PATIENCE_S) as caller:
        yield caller


def ended(gateway: Gateway) -> dict[str, Any]:
    """The receipt of the only reservation, when it has ended."""
    until(lambda: gateway.receipts and not gateway.open())
    (receipt,) = gateway.receipts.values()
    return receipt


@pytest.mark.parametrize("stream", [False, True])
@pytest.mark.parametrize("model", ["usual", "flaky"])
def test_a_request_is_settled_with_its_usage(
    caller: httpx.Client, gateway: Gateway, model: str, stream: bool
) -> None:
    """Also if the first attempt fails and the second one answers."""
    assert caller.post(**chat(model, stream=stream)).is_success
    receipt = ended(gateway)
    held = {"requests": 1, "tokens": PROMPT_TOKENS + 20, "micros": PROMPT_TOKENS * 1_000 + 20 * 2_000}
    assert receipt["reserved"] == held
    assert receipt["actual"] == {"requests": 1, "tokens": 15, "micros": 20_000}
    assert (receipt["tenant"], receipt["model"], receipt["estimated"]) == ("no-team", model, False)
    assert gateway.steps == ["reserve", "settle"]
    details = gateway.got[-1].document["details"]
    assert (details["upstream"], details["tokens"]) == ("openai", {"input": 10, "output": 5})
    assert details["model"]
    assert details["provider_id"]


@pytest.mark.parametrize(("model", "requests"), [("invalid", 1), ("broken", 0), ("unknown", 0)])
def test_a_failure_costs_no_tokens(caller: httpx.Client, gateway: Gateway, model: str, requests: int) -> None:
    """A request that the provider refuses counts. One that it could not serve does not."""
    assert caller.post(**chat(model)).is_error
    if model != "unknown" or gateway.receipts:
        assert ended(gateway)["actual"] == {"requests": requests, "tokens": 0, "micros": 0}


def test_a_stream_that_the_caller_leaves_is_settled(
    caller: httpx.Client, gateway: Gateway, provider: Provider
) -> None:
    provider.go.clear()
    with caller.stream("POST", **chat("slow", stream=True)) as response:
        next(response.iter_lines())
    provider.go.set()
    assert 0 < ended(gateway)["actual"]["tokens"] <= PROMPT_TOKENS + 20


def test_a_refusal_reaches_the_caller(caller: httpx.Client, gateway: Gateway, provider: Provider) -> None:
    gateway.limit, asked = 0, len(provider.asked)
    refused = caller.post(**chat("usual"))
    assert (refused.status_code, refused.headers["retry-after"]) == (429, "30")
    assert "REJECTED" in refused.json()["error"]["message"]
    assert len(provider.asked) == asked


def test_parallel_callers_get_exactly_the_budget(
    caller: httpx.Client, gateway: Gateway, provider: Provider
) -> None:
    gateway.limit, asked = 100, len(provider.asked)
    assert admitted(str(caller.base_url), lambda: not gateway.open()) == 100
    assert len(provider.asked) - asked == 100
    until(lambda: not gateway.open())
    assert gateway.used("tokens") == 1500


def test_each_model_of_a_list_counts(caller: httpx.Client, gateway: Gateway) -> None:
    assert caller.post(**chat("usual, usual")).is_success
    until(lambda: [receipt["state"] for receipt in gateway.receipts.values()].count("SETTLED") == 1)
    assert [got.document["model"] for got in gateway.got if got.step == "reserve"] == ["usual", "usual"]


def test_a_request_that_nobody_reports_is_settled_and_corrected(monkeypatch: pytest.MonkeyPatch) -> None:
    from holdfast import litellm as ours  # noqa: PLC0415

    monkeypatch.setattr(ours, "GRACE_S", 0.01)
    monkeypatch.setattr(ours, "prices", lambda *_: (0.001, 0.002))
    gateway = Gateway()
    key = SimpleNamespace(team_id="research", user_id="default_user_id", key_alias="it's ci", api_key="")
    data = {"litellm_call_id": "1", **chat("usual")["json"]}

    async def run() -> None:
        async with holdfast.AsyncClient(gateway.url) as client:
            callback = ours.Callback(client=client)
            await asyncio.create_task(callback.async_pre_call_hook(key, None, data, "acompletion"))
            await callback.async_pre_call_deployment_hook(data, None)
            while gateway.steps != ["reserve", "settle"]:
                await asyncio.sleep(0.005)
            await asyncio.gather(*client._loop.ends)
            late = {"total_tokens": 15, "response_cost": 0.02}
            event = {"litellm_call_id": "1", "standard_logging_object": late}
            await callback.async_log_success_event(event, None, None, None)
            assert not callback._calls

    asyncio.run(run())
    gateway.close()
    receipt = ended(gateway)
    assert (receipt["tenant"], receipt["user"], receipt["estimated"]) == ("research", "it-s-ci", True)
    assert receipt["actual"] == {"requests": 1, "tokens": 15, "micros": 20_000}


@pytest.mark.parametrize(
    ("call_type", "asked", "wanted"),
    [
        ("acompletion", {"tools": [], "max_tokens": 5}, {"max_tokens": 5}),
        (
            "acompletion",
            {"max_completion_tokens": "900", "max_tokens": None},
            {"max_completion_tokens": 8, "max_tokens": None},
        ),
        ("anthropic_messages", {"max_tokens": 9000, "thinking": {"budget_tokens": 2000}}, {"max_tokens": 8}),
        ("aresponses", {}, {"max_output_tokens": 16}),
        ("aembedding", {}, {}),
    ],
)
def test_a_degraded_request_gets_the_bound_of_the_plan(
    call_type: str, asked: dict[str, Any], wanted: dict[str, Any]
) -> None:
    degrade(asked, call_type, {"model": "not-served", "max_tokens": 8, "without": ["tools"]})
    assert asked == wanted


def test_an_open_callback_passes_nobody_who_has_waited(monkeypatch: pytest.MonkeyPatch) -> None:
    from fastapi import HTTPException  # noqa: PLC0415

    from holdfast import litellm as ours  # noqa: PLC0415

    monkeypatch.setattr(ours, "prices", lambda *_: (0.0, 0.0))
    gateway = Gateway()
    gateway.answers = [in_line(waiting_ms=20), BUSY]
    gateway.repeats = True
    key = SimpleNamespace(team_id="web", user_id="ada", key_alias="ci", api_key="")

    async def run() -> None:
        async with holdfast.AsyncClient(gateway.url) as client:
            callback = ours.Callback(client=client, wait=60, open=True)
            await callback.async_pre_call_hook(key, None, chat("usual")["json"], "acompletion")

    with pytest.raises(HTTPException, match="503"):
        asyncio.run(run())
    gateway.close()


def test_a_program_can_write_its_own_refusal(monkeypatch: pytest.MonkeyPatch) -> None:
    from fastapi import HTTPException  # noqa: PLC0415

    from holdfast import litellm as ours  # noqa: PLC0415

    monkeypatch.setattr(ours, "prices", lambda *_: (0.001, 0.002))
    gateway = Gateway()
    gateway.limit = 0
    key = SimpleNamespace(team_id="research", user_id="ada", key_alias="ci", api_key="")
    data = {"litellm_call_id": "1", **chat("usual")["json"]}

    async def run() -> None:
        async with holdfast.AsyncClient(gateway.url) as client:
            callback = ours.Callback(
                client=client, refusal=lambda _, request: HTTPException(402, request["model"])
            )
            await callback.async_pre_call_hook(key, None, data, "acompletion")

    with pytest.raises(HTTPException) as refused:
        asyncio.run(run())
    gateway.close()
    assert (refused.value.status_code, refused.value.detail) == (402, "usual")
    assert refused.value.headers["retry-after"] == "30"
