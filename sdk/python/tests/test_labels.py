"""Labels in the clients and the middleware, and the names that LiteLLM's callback gives."""

import asyncio
import json
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from gateway import Gateway, refusal
from test_asgi import ask, run

import holdfast
from holdfast._litellm import names
from holdfast.asgi import Receive, Scope, Send, header

HASH = "0123456789abcdef" * 4


def test_labels_are_sent_only_if_there_are_some(gateway: Gateway) -> None:
    async def with_asyncio() -> None:
        async with holdfast.AsyncClient(gateway.url) as client:
            await client.reserve("acme", "chat", labels={"run": "r1"}, optional_labels={"app": "a"})
            await client.report("acme", "chat", labels={"run": "r1"}, optional_labels={"app": "a"})

    with holdfast.Client(gateway.url) as client:
        client.reserve("acme", "chat", labels={"run": "r1", "job": None}, optional_labels={"app": "a"})
        client.report("acme", "chat", labels={"run": "r1"}, optional_labels={"app": "a"})
        asyncio.run(with_asyncio())
        client.reserve("acme", "chat", labels={"run": None}, optional_labels={})
    sent = [{name: value for name, value in got.document.items() if "labels" in name} for got in gateway.got]
    assert sent == [{"labels": {"run": "r1"}, "optional_labels": {"app": "a"}}] * 4 + [{}]


@pytest.mark.parametrize("labels", [{"run": 7}, {7: "r1"}, ["run"], "run=r1"])
def test_labels_that_are_not_text_are_refused(gateway: Gateway, labels: Any) -> None:
    with holdfast.Client(gateway.url) as client, pytest.raises(holdfast.Invalid, match="labels"):
        client.reserve("acme", "chat", labels=labels)
    assert not gateway.got


async def empty(scope: Scope, receive: Receive, send: Send) -> None:
    await send({"type": "http.response.start", "status": 204, "headers": []})


def test_the_middleware_derives_labels(gateway: Gateway) -> None:
    run(
        gateway,
        empty,
        ask,
        labels=lambda scope: {"run": header(scope, "x-tenant"), "job": header(scope, "x-job")},
    )
    assert gateway.got[0].document["labels"] == {"run": "acme"}


@pytest.mark.parametrize(("ceiling", "status"), [("label_values", 503), ("accounts", 204)])
def test_ever_new_labels_do_not_pass_an_open_middleware(gateway: Gateway, ceiling: str, status: int) -> None:
    gateway.answers = [refusal(503, "OVERLOADED", effect="none", ceiling=ceiling, retry_after_ms=3_600_000)]
    assert run(gateway, empty, ask, open=True)[0]["status"] == status


def test_a_refused_new_value_is_not_repeated(gateway: Gateway) -> None:
    gateway.answers = [refusal(503, "OVERLOADED", effect="none", ceiling="label_values")]
    with holdfast.Client(gateway.url) as client, pytest.raises(holdfast.Unavailable):
        client.reserve("acme", "chat", labels={"run": "r1"})
    assert gateway.steps == ["reserve"]


def key(**given: object) -> SimpleNamespace:
    return SimpleNamespace(**{"team_id": None, "user_id": None, "key_alias": None, "api_key": HASH, **given})


def test_names_are_those_of_the_import() -> None:
    cases = json.loads((Path(__file__).parents[2] / "litellm-names.json").read_text(encoding="utf-8"))
    texts = [case["text"] for case in cases]
    assert [{"text": text, "name": names.name(text), "plain": names.plain(text)} for text in texts] == cases
    assert names.name("half \ud800").startswith("half-")


def test_a_secret_is_never_a_name() -> None:
    secret = "sk-9f8e7d"
    for api_key, name in ((HASH, "key-0123456789ab"), ("9f8e7d", None)):
        careless = key(key_alias=secret, api_key=api_key, end_user_id=secret)
        labels = names.labels_of(careless, {"tags": [secret]})
        assert (labels["key"], names.user_of(careless)) == (name, name)
        assert "9f8e7d" not in str(labels)


def test_a_request_cannot_push_out_or_change_the_labels_of_its_key() -> None:
    given = key(key_alias="ci", org_id="shop", metadata={"tags": ["night"]}, team_metadata={"tags": ["web"]})
    forged = {"user_api_key_alias": "x", "user_api_key_org_id": "x", "tags": [7, "", *map(str, range(99))]}
    labels = names.labels_of(given, {"metadata": forged, "litellm_metadata": "text", "tags": None})
    assert (
        labels.items()
        >= {"key": "ci", "org": "shop", "tag": "night", "tag.web": "yes", "tag.0": "yes"}.items()
    )
    assert len(labels) == 16
