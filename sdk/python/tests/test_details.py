"""Details for the usage record, in the clients and in LiteLLM's callback."""

import asyncio
from types import SimpleNamespace

import pytest
from gateway import Gateway, refusal

import holdfast
from holdfast._litellm.details import details_of_failure, details_of_success

DETAILS = {"model": "large", "tokens": {"input": 2, "output": 5}}


def sent(gateway: Gateway) -> list[object]:
    return [got.document.get("details") for got in gateway.got if got.step != "reserve"]


def test_details_go_with_each_booking(gateway: Gateway) -> None:
    async def with_asyncio() -> None:
        async with holdfast.AsyncClient(gateway.url) as client:
            async with client.reserve("acme", "chat", tokens=9) as reservation:
                reservation.describe(DETAILS)
            await reservation.correct(tokens=7, details=DETAILS)
            await client.report("acme", "chat", tokens=7, details=DETAILS)

    with holdfast.Client(gateway.url) as client:
        reservation = client.reserve("acme", "chat", tokens=9)
        reservation.settle(tokens=7, estimated=True, details=DETAILS)
        reservation.correct(tokens=7, details=DETAILS)
        client.report("acme", "chat", tokens=7, details=DETAILS)
    asyncio.run(with_asyncio())
    assert sent(gateway) == [DETAILS] * 6


def test_wrong_details_do_not_leave_a_reservation_open(gateway: Gateway) -> None:
    wrong = refusal(400, "INVALID", detail="details: status must be from 100 to 599")
    with holdfast.Client(gateway.url) as client, client.reserve("acme", "chat", tokens=9) as reservation:
        gateway.answers.extend([wrong, wrong])
        with pytest.raises(holdfast.Invalid, match="status"):
            reservation.settle(tokens=7, details={"status": 7})
        reservation.describe({"status": 7})
        reservation.use(tokens=7)
    assert (reservation.state, gateway.used("tokens")) == ("SETTLED", 7)


def test_litellm_tells_names_and_classes_and_nothing_else() -> None:
    report = {
        "id": "chatcmpl-1",
        "model": "large",
        "custom_llm_provider": "openai",
        "messages": "a secret",
        "prompt_tokens": 10,
        "completion_tokens": 5,
        "total_tokens": 15,
    }
    usage = SimpleNamespace(
        prompt_tokens_details={"cached_tokens": 4}, completion_tokens_details={"reasoning_tokens": 9}
    )
    assert details_of_success(report, SimpleNamespace(usage=usage)) == {
        "model": "large",
        "upstream": "openai",
        "status": 200,
        "provider_id": "chatcmpl-1",
        "tokens": {"cached": 4, "input": 6, "reasoning": 5},
    }
    assert details_of_success({**report, "cache_hit": True, "model": "a\nb"}, None) == {
        "upstream": "cache",
        "status": 200,
    }
    assert details_of_failure(ValueError("a secret")) == {}
