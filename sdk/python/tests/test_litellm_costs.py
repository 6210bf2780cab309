"""Whatever LiteLLM reports as the cost of a call is in the ledger: its own proxy, with a real cluster."""

import json
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from typing import Any

import httpx
import pytest
from conftest import PATIENCE_S, until
from litellm_proxy import KEY, Handler, Provider, running_proxy
from test_cluster import PROGRAM, Cluster, running_cluster

import holdfast

pytest.importorskip("litellm", reason="LiteLLM is not installed")

PLAN = """
schema: admissionBudget.v1
currency: USD
routes:
  - name: all
    match: { route: "*" }
limits:
  money: { scope: tenant, unit: micros, period: { limit: 1_000_000_000, every: lifetime } }
"""
AUTHENTICATION = '''
from litellm.proxy._types import UserAPIKeyAuth

async def check(request, api_key):
    """A key names its team."""
    return UserAPIKeyAuth(api_key=api_key, team_id=api_key.split("sk-")[-1], user_role="proxy_admin")
'''
MODELS: dict[str, dict[str, Any]] = {
    "painter": {"model": "openai/dall-e-3", "input_cost_per_image": 0.04},
    "speaker": {"model": "openai/tts-1"},
    "listener": {"model": "openai/whisper-1", "input_cost_per_second": 0.001, "output_cost_per_second": 0},
    "ranker": {"model": "cohere/rerank-v3.5", "input_cost_per_query": 0.002},
    "mini": {"model": "openai/gpt-4o-mini"},
}
NOW = int(time.time())
BATCH = {
    "id": "batch_1",
    "object": "batch",
    "endpoint": "/v1/chat/completions",
    "input_file_id": "file-in",
    "output_file_id": "file-out",
    "completion_window": "24h",
    "status": "completed",
    "created_at": NOW,
}
LINE = {
    "model": "gpt-4o-mini",
    "usage": {"prompt_tokens": 10**6, "completion_tokens": 0, "total_tokens": 10**6},
}
RESPONSE = {"id": "resp_1", "object": "response", "created_at": NOW, "model": "gpt-4o-mini", "output": []}
MESSAGE = {
    "id": "msg_1",
    "type": "message",
    "role": "assistant",
    "model": "claude-haiku-4-5",
    "content": [{"type": "text", "text": "Hello"}],
    "stop_reason": "end_turn",
    "usage": {"input_tokens": 1000, "output_tokens": 100},
}
ANSWERS: dict[str, dict[str, Any]] = {
    "/generations": {"created": NOW, "data": [{"b64_json": "AA=="}] * 2},
    "/speech": {},
    "/transcriptions": {"text": "Hello", "duration": 30.0},
    "/rerank": {
        "id": "r",
        "results": [{"index": 0, "relevance_score": 1.0}],
        "meta": {"billed_units": {"search_units": 1}},
    },
    "/messages": MESSAGE,
    "/tool": {},
    "/batches": {**BATCH, "status": "validating", "output_file_id": None},
    "/batch_1": BATCH,
    "/content": {"id": "1", "custom_id": "1", "response": {"status_code": 200, "body": LINE}},
    "/responses": {**RESPONSE, "background": True, "status": "queued"},
    "/resp_1": {
        **RESPONSE,
        "background": True,
        "status": "completed",
        "usage": {"input_tokens": 10**6, "output_tokens": 0, "total_tokens": 10**6},
    },
}
HELLO = {"model": "claude-haiku-4-5", "max_tokens": 200, "messages": [{"role": "user", "content": "Hello"}]}
CALLS: dict[str, tuple[str, dict[str, Any], int]] = {
    "images": ("/v1/images/generations", {"json": {"model": "painter", "prompt": "A cat", "n": 2}}, 80_000),
    "speech": ("/v1/audio/speech", {"json": {"model": "speaker", "input": "Hello", "voice": "ash"}}, 75),
    "transcription": (
        "/v1/audio/transcriptions",
        {"data": {"model": "listener"}, "files": {"file": ("a.mp3", b"sound")}},
        30_000,
    ),
    "rerank": ("/v1/rerank", {"json": {"model": "ranker", "query": "a", "documents": ["a"]}}, 2_000),
    "provider": ("/anthropic/v1/messages", {"json": HELLO}, 1_500),
    "chosen-id": ("/anthropic/v1/messages", {"json": {**HELLO, "litellm_call_id": "mine"}}, 1_500),
    "no-model": ("/tool", {"json": {"query": "a"}}, 250_000),
}
"""The path, the request and the cost in micros. Each has a tenant of its name."""

Start = Callable[[], AbstractContextManager[str]]


class ByPath(Handler):
    """Answers by the end of the path."""

    def do_POST(self) -> None:  # noqa: N802
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.played.asked.append(self.path)
        answer = ANSWERS.get(self.path[self.path.rindex("/") :])
        self.give(400 if answer is None else 200, json.dumps(answer or {}))

    def do_GET(self) -> None:  # noqa: N802
        self.do_POST()


@pytest.fixture(scope="module")
def provider() -> Provider:
    return Provider(ByPath)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    if not PROGRAM:
        pytest.skip("HOLDFAST_BIN does not name a program")
    with running_cluster(tmp_path_factory.mktemp("cluster"), PLAN) as running:
        yield running


@pytest.fixture(scope="module")
def start(tmp_path_factory: pytest.TempPathFactory, cluster: Cluster, provider: Provider) -> Iterator[Start]:
    at = {"api_base": provider.url, "api_key": KEY}
    models = [{"model_name": name, "litellm_params": {**model, **at}} for name, model in MODELS.items()]
    tool = {"path": "/tool", "target": f"{provider.url}/tool", "cost_per_request": 0.25, "auth": True}

    def started() -> AbstractContextManager[str]:
        folder = tmp_path_factory.mktemp("litellm")
        (folder / "teams.py").write_text(AUTHENTICATION)
        general: dict[str, Any] = {"custom_auth": "teams.check", "pass_through_endpoints": [tool]}
        return running_proxy(folder, cluster.url, provider, more_models=models, **general)

    with pytest.MonkeyPatch.context() as patch:
        for name, url in (("ANTHROPIC", provider.url.removesuffix("/v1")), ("OPENAI", provider.url)):
            patch.setenv(f"{name}_API_BASE", url)
            patch.setenv(f"{name}_API_KEY", KEY)
        yield started


@pytest.fixture(scope="module")
def proxy(start: Start) -> Iterator[str]:
    with start() as url:
        yield url


def ask(proxy: str, team: str, path: str, **request: Any) -> httpx.Response:
    headers = {"Authorization": f"Bearer sk-{team}"}
    return httpx.request(
        "POST" if request else "GET", proxy + path, headers=headers, timeout=PATIENCE_S, **request
    )


def rows(cluster: Cluster, team: str, count: int) -> list[int]:
    """The micros of the team's rows in the usage record, when there are so many."""
    with holdfast.Client(cluster.url) as client:
        until(lambda: len(client.usage_rows(tenant=team)["rows"]) >= count)
        return [
            round(float(row.get("cost", 0)) * 10**6)
            for row in client.usage_rows(tenant=team, order="oldest")["rows"]
        ]


@pytest.mark.parametrize("team", CALLS)
def test_litellms_cost_is_booked(proxy: str, cluster: Cluster, provider: Provider, team: str) -> None:
    path, request, micros = CALLS[team]
    answer = ask(proxy, team, path, **request)
    assert answer.is_success, answer.text
    assert rows(cluster, team, 1) == [micros]

    with holdfast.Client(cluster.url) as client:
        client.report(team, "other", micros=1_000_000_000 - micros)
    asked = len(provider.asked)
    assert ask(proxy, team, path, **request).status_code == 429
    assert len(provider.asked) == asked


def test_litellm_holds_the_price_of_pictures(proxy: str, cluster: Cluster) -> None:
    with holdfast.Client(cluster.url) as client:
        client.report("poor", "other", micros=1_000_000_000 - 79_999)
    path, request, _ = CALLS["images"]
    assert ask(proxy, "poor", path, **request).status_code == 429


def test_litellm_passes_an_error_through_for_nothing(proxy: str, cluster: Cluster) -> None:
    assert ask(proxy, "wrong", "/anthropic/v1/unknown", json=HELLO).status_code == 400
    assert rows(cluster, "wrong", 1) == [0]


def test_litellms_cost_of_a_batch_is_booked_once(proxy: str, cluster: Cluster, start: Start) -> None:
    batch = {name: BATCH[name] for name in ("endpoint", "input_file_id", "completion_window")}
    assert ask(proxy, "batch", "/v1/batches", json=batch).is_success
    assert rows(cluster, "batch", 1) == [0]
    for _ in range(2):
        assert ask(proxy, "batch", "/v1/batches/batch_1").is_success
    assert rows(cluster, "batch", 2) == [0, 75_000]
    path, request, micros = CALLS["rerank"]
    with start() as other:
        assert ask(other, "batch", "/v1/batches/batch_1").is_success
        # LiteLLM reports in order.
        assert ask(other, "batch", path, **request).is_success
        assert rows(cluster, "batch", 3) == [0, 75_000, micros]


def test_litellms_cost_of_a_background_response_corrects_its_estimate(proxy: str, cluster: Cluster) -> None:
    made = ask(proxy, "later", "/v1/responses", json={"model": "mini", "input": "Hello", "background": True})
    assert rows(cluster, "later", 1) != [0]
    for _ in range(2):
        assert ask(proxy, "later", f"/v1/responses/{made.json()['id']}").is_success
    path, request, micros = CALLS["rerank"]
    assert ask(proxy, "later", path, **request).is_success
    until(lambda: micros in rows(cluster, "later", 3))
    assert cluster.used("later") == {"money": 150_000 + micros}
