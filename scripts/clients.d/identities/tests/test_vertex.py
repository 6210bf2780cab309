"""Claude on Vertex AI: the gateway sends what Anthropic's client for Vertex sends."""

import anthropic
import pytest
import tenants
from aws_sources import AwsEnvironment
from gateways import PROMPT, SPARE, VERSION
from google_sources import GoogleMetadata
from mocks import json_response

MODEL = "claude-haiku-4-5@20251001"
CALLS = [
    lambda client: client.messages.create(model=MODEL, **PROMPT),
    lambda client: list(client.messages.create(model=MODEL, stream=True, **PROMPT)),
    lambda client: client.messages.count_tokens(model=MODEL, messages=PROMPT["messages"]),
    lambda client: client.beta.messages.create(model=MODEL, betas=["one", "two"], stream=False, **PROMPT),
    lambda client: client.beta.messages.count_tokens(model=MODEL, messages=PROMPT["messages"]),
]


@pytest.fixture
def vertex(cloud):
    return cloud(GoogleMetadata)[1]


def vertex_client(vertex):
    token = vertex.service.issue().token
    return anthropic.AnthropicVertex(base_url=f"{vertex.url}/v1", project_id="acme", region="europe-west1", access_token=token)


def test_the_mock_serves_the_official_sdk(vertex):
    client = vertex_client(vertex)
    assert all(call(client) for call in CALLS)


def test_requests_equal_those_of_the_official_sdk(vertex, gateway, key):
    gateway.start(vertex.upstream())
    direct = vertex_client(vertex)
    proxied = anthropic.Anthropic(base_url=gateway.url, api_key=key, max_retries=0)
    for call in CALLS:
        call(direct)
        call(proxied)
        expected, actual = vertex.requests[-2:]
        assert actual.target == expected.target
        assert actual.json() == expected.json()
        assert actual.headers["anthropic-beta"] == expected.headers["anthropic-beta"]


def test_the_version_of_2023_gets_its_name_at_vertex(vertex, gateway):
    gateway.start(vertex.upstream())
    assert gateway.message().status == 200
    assert gateway.message(anthropic_version="vertex-2023-10-16").status == 200
    assert gateway.ask("/v1/messages", {"model": MODEL, **PROMPT}).status == 200
    assert [request.json()["anthropic_version"] for request in vertex.requests] == 3 * ["vertex-2023-10-16"]


def test_a_model_that_does_not_fit_into_the_path_is_refused(vertex, gateway):
    gateway.start(vertex.upstream())
    for model in ["a/b", "../a", "a:predict", "a?b", "a#b", "a%2Fb", "a b", "a;b", "café", ""]:
        assert gateway.message(model=model).status in (400, 404), model
    assert vertex.requests == []
    assert gateway.booked_micros() == 0


def test_an_alias_is_resolved_in_messages_and_counts(vertex, gateway):
    gateway.start(vertex.upstream(aliases={"team/fast": MODEL}))
    assert gateway.message(model="team/fast").status == 200
    assert vertex.requests[-1].target.endswith(f"/{MODEL}:rawPredict")
    assert gateway.ask("/v1/messages/count_tokens", {"model": "team/fast", "messages": PROMPT["messages"]}, VERSION).status == 200
    assert vertex.requests[-1].json()["model"] == MODEL
    assert gateway.booked_micros() == 200


@pytest.mark.parametrize("has_spare", [True, False])
def test_other_paths_never_go_to_vertex(vertex, gateway, has_spare):
    gateway.start(vertex.upstream(), *([SPARE] if has_spare else []))
    batch = {"requests": [{"custom_id": "one", "params": {"model": MODEL, **PROMPT}}]}
    assert gateway.ask("/v1/messages/batches", batch, VERSION).status == (200 if has_spare else 404)
    for path in ["/v1/models", f"/v1/models/{MODEL}", "/v1/messages/batches", "/v1/files"]:
        assert gateway.ask(path, headers=VERSION).status < 500, path
    assert vertex.requests == []


def test_a_failover_to_bedrock_sends_and_signs_an_ordinary_body(vertex, cloud, gateway):
    _, bedrock = cloud(AwsEnvironment)
    vertex.fault = lambda _: json_response({"error": {"code": 429, "status": "RESOURCE_EXHAUSTED", "message": "full"}}, 429)
    gateway.start(vertex.upstream(aliases={"fast": MODEL}), bedrock.upstream(name="aws", aliases={"fast": "anthropic.claude-haiku-4-5"}))
    assert gateway.message(model="fast").status == 200
    assert len(vertex.requests) == 1
    assert bedrock.requests[0].json() == {"model": "anthropic.claude-haiku-4-5", **PROMPT}
    assert gateway.booked_micros() == 200


def test_a_token_file_works_in_place_of_an_identity(vertex, gateway):
    file = gateway.folder / "vertex.token"
    file.write_text(vertex.service.issue().token + "\n")
    gateway.start(vertex.upstream(identity=None, api_key_file=str(file)))
    assert gateway.message().status == 200
    renewed = vertex.service.issue()
    file.write_text(renewed.token + "\n")
    tenants.until("the new token is sent", lambda: gateway.message().status == 200 and vertex.credentials[-1] == renewed)


def test_a_caller_can_neither_choose_a_tier_nor_hide_the_usage(vertex, gateway):
    gateway.start(vertex.upstream())
    names = ["X-Vertex-AI-LLM-Shared-Request-Type", "X-Goog-FieldMask", "X-Ms-Service-Tier", "X-Amzn-Bedrock-PerformanceConfig-Latency"]
    assert gateway.message(dict.fromkeys(names, "priority")).status == 200
    assert "priority" not in str(vertex.requests[0].headers)
    for query in ["fields=content", "beta=true&%24userProject=other"]:
        assert gateway.ask(f"/v1/messages?{query}", {"model": MODEL, **PROMPT}, VERSION).status == 400


def test_large_values_arrive_unchanged(vertex, gateway):
    gateway.start(vertex.upstream())
    large = {"system": "wörd " * 300_000, "messages": [{"role": "user", "content": '"a", ' * 2000}]}
    assert gateway.message(**large).status == 200
    assert vertex.requests[0].json() == PROMPT | large | {"anthropic_version": "vertex-2023-10-16"}
