"""Signatures. The mock has botocore recompute each one from the bytes that have arrived."""

from urllib.parse import parse_qsl, unquote

import anthropic
import pytest
from aws_sources import REGION, AwsEnvironment, AwsInstance
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from gateways import PROMPT, SPARE, VERSION, send
from mocks import Response, json_response
from providers import UNKNOWN_OPERATION


@pytest.fixture
def bedrock(cloud):
    return cloud(AwsEnvironment)[1]


def test_the_mock_serves_the_official_sdk(bedrock):
    bedrock.signing_name = "bedrock-mantle"
    credential = bedrock.service.credential
    client = anthropic.AnthropicBedrockMantle(
        base_url=f"{bedrock.url}/anthropic",
        aws_region=REGION,
        aws_access_key=credential.key_id,
        aws_secret_key=credential.secret_key,
        aws_session_token=credential.token,
    )
    assert client.messages.create(model="anthropic.claude-haiku-4-5", **PROMPT).usage.output_tokens == 20


def test_the_mock_refuses_a_request_that_was_changed_after_signing(bedrock):
    credential = bedrock.service.credential
    request = AWSRequest("GET", f"{bedrock.url}/openai/v1/models/a%3A0", {"Accept": "a"}, params={"after": "a b+c"})
    SigV4Auth(Credentials(credential.key_id, credential.secret_key, credential.token), "bedrock", REGION).add_auth(request)
    target = request.prepare().url.removeprefix(bedrock.url)
    headers = dict(request.headers)
    assert send(bedrock.url, target, headers=headers).status == 200
    assert send(bedrock.url, target.replace("%3A", ":"), headers=headers).status == 400
    assert send(bedrock.url, target.replace("%2B", "+"), headers=headers).status == 400
    assert send(bedrock.url, target, headers=headers | {"Accept": "b"}).status == 400
    bedrock.violations.clear()


def test_encoded_paths_and_empty_bodies_are_signed(bedrock, gateway):
    gateway.start(bedrock.upstream("openai"))
    assert gateway.ask("/v1/models").status == 200
    for name in ["gpt-oss-120b-1:0", "gpt-oss-120b-1%3A0", "a%3a0", "a%20b", "a+b@c~d", "caf%C3%A9", "profile/a", "profile%2Fa"]:
        assert gateway.ask(f"/v1/models/{name}").status == 200, name
        assert unquote(bedrock.requests[-1].path) == unquote(f"/openai/v1/models/{name}")


def test_queries_are_signed_and_keep_their_meaning(bedrock, gateway):
    gateway.start(bedrock.upstream())
    for query in ["beta=true", "a=b+c", "a=b%20c", "a=b%2Bc", "z=1&a=2&a=1", "a&b=", "a=b/c:d=e", "a-b=1&a=2&a%5B%5D=%c3%a9&aZ=%25", ""]:
        assert gateway.ask(f"/v1/messages?{query}", {"model": "claude-haiku-4-5", **PROMPT}, VERSION).status == 200, query
        arrived = parse_qsl(bedrock.requests[-1].query, keep_blank_values=True)
        assert sorted(arrived) == sorted(parse_qsl(query, keep_blank_values=True))


def test_a_large_body_is_signed(bedrock, gateway):
    gateway.start(bedrock.upstream())
    assert gateway.message(system="word " * 400_000).status == 200
    assert len(bedrock.requests[0].body) > 2_000_000


def test_headers_with_odd_spacing_are_signed(bedrock, gateway):
    gateway.start(bedrock.upstream())
    for space in ["", "   ", " \t"]:
        headers = {"Content-Type": f"application/json;{space}charset=utf-8", "anthropic-beta": f"one,{space}two"}
        assert gateway.message(headers).status == 200, headers


def test_a_callers_aws_headers_do_not_pass(bedrock, gateway):
    gateway.start(bedrock.upstream())
    names = ["X-Amz-Date", "X-Amz-Security-Token", "X-Amz-Content-Sha256", "X-Amz-Target", "X-Amzn-Bedrock-Service-Tier"]
    assert gateway.message(dict.fromkeys(names, "priority")).status == 200
    assert "priority" not in str(bedrock.requests[0].headers)


def test_the_configured_service_is_signed(bedrock, gateway):
    bedrock.signing_name = "bedrock-mantle"
    gateway.start(bedrock.upstream(identity=bedrock.service.identity() | {"service": "bedrock-mantle"}))
    assert gateway.message().status == 200


def test_a_permanent_key_needs_no_security_token(bedrock, gateway):
    bedrock.service.credential.token = None
    del gateway.variables["AWS_SESSION_TOKEN"]
    gateway.start(bedrock.upstream())
    assert gateway.message().status == 200


def test_a_denied_model_keeps_no_other_request_from_bedrock(bedrock, gateway):
    gateway.start(bedrock.upstream(other_models=False), SPARE | {"models": ["claude-haiku-*"]})
    headers = {"Content-Type": "application/json", "x-amzn-ErrorType": "AccessDeniedException:internal"}
    bedrock.fault = lambda _: Response(403, '{"Message": "User: arn:aws:sts::1:role is not authorized"}', headers)
    for _ in range(8):
        denied = gateway.message(model="claude-sonnet-4-6")
        assert denied.status == 403 and "arn:" not in denied.text
    bedrock.fault = None
    assert gateway.message().status == 200
    assert len(bedrock.requests) == 9


def test_an_unknown_operation_is_no_answer_and_costs_nothing(bedrock, gateway):
    bedrock.fault = lambda _: json_response(UNKNOWN_OPERATION)
    gateway.start(bedrock.upstream(models=["claude-*", "titan"]) | {"dialect": "both"})
    assert gateway.ask("/v1/models").status == 502
    assert gateway.ask("/v1/messages/count_tokens", {"model": "claude-haiku-4-5", **PROMPT}, VERSION).status == 404
    assert gateway.ask("/v1/models/claude-haiku-4-5").status == 404
    assert [gateway.message().status, gateway.message(stream=True).status] == [502, 502]
    assert gateway.ask("/v1/embeddings", {"model": "titan", "input": "Hello"}).status == 502
    assert gateway.booked_micros() == 0
    assert "check its URL" in gateway.test_upstream("cloud")


def test_without_a_list_the_configuration_describes_models_and_the_test_shows_the_reason(bedrock, gateway):
    def answer(request):
        if request.method == "GET":
            return json_response(UNKNOWN_OPERATION)
        return json_response({"message": f"Missing header beside {request.headers['X-Amz-Security-Token']}"}, 400)

    bedrock.fault = answer
    gateway.start(bedrock.upstream(models=["claude-*", "titan"]) | {"dialect": "both"})
    for path in ["/v1/models/titan", "/v1/models"]:
        assert '"id":"titan"' in gateway.ask(path).text
    assert "400: Missing header beside …" in send(gateway.url, "/api/admin/upstreams/cloud/test", "").text


def test_a_token_count_goes_to_an_upstream_that_has_one(bedrock, cloud, gateway):
    _, spare = cloud(AwsInstance)
    bedrock.fault = lambda _: json_response(UNKNOWN_OPERATION)
    spare.fault = lambda _: json_response({"input_tokens": 7})
    gateway.start(bedrock.upstream(), spare.upstream(name="spare"))
    assert gateway.ask("/v1/messages/count_tokens", {"model": "claude-haiku-4-5", **PROMPT}, VERSION).status == 200
    assert gateway.booked_micros() == 0


def test_a_failure_of_the_model_goes_to_the_next_upstream(bedrock, cloud, gateway):
    _, spare = cloud(AwsInstance)
    bedrock.fault = lambda _: json_response({"message": "the model has failed", "originalStatusCode": 500}, 424)
    gateway.start(bedrock.upstream(), spare.upstream(name="spare"))
    assert gateway.message().status == 200
    assert len(bedrock.requests) == 1
    assert gateway.booked_micros() == 200


@pytest.mark.parametrize(
    ("path", "status"),
    [("/v1/models/titan-2", 403), ("/v1/messages/count_tokens", 500), *(("/v1/embeddings", status) for status in (200, 403, 501))],
)
def test_a_path_that_fails_moves_no_chat_to_another_upstream(bedrock, cloud, gateway, path, status):
    _, spare = cloud(AwsInstance)
    bedrock.fault = spare.fault = lambda _: json_response(UNKNOWN_OPERATION) if status == 200 else Response(status, "")
    both = {"dialect": "both", "models": ["claude-*", "titan-*"]}
    gateway.start(bedrock.upstream() | both, spare.upstream(name="spare", models=["claude-haiku-*"]))
    for _ in range(8):
        gateway.ask(path, None if "models" in path else {"model": "titan-2", "input": "Hello", **PROMPT}, VERSION)
    assert len(bedrock.requests) == 8
    # This metric leaves out refusals of the credential.
    assert gateway.is_failing("cloud") == (path == "/v1/embeddings" and status != 403)
    bedrock.fault = spare.fault = None
    assert gateway.message().status == 200
    assert not spare.requests


def test_token_counts_do_not_hide_that_chats_fail(bedrock, cloud, gateway):
    _, spare = cloud(AwsInstance)
    bedrock.fault = lambda request: json_response({"input_tokens": 7}, 200 if "count" in request.path else 500)
    gateway.start(bedrock.upstream(), spare.upstream(name="spare"))
    for _ in range(8):
        gateway.ask("/v1/messages/count_tokens", {"model": "claude-haiku-4-5", **PROMPT}, VERSION)
        assert gateway.message().status == 200
    assert sum("count" not in request.path for request in bedrock.requests) < 8


@pytest.mark.parametrize("status", [403, 404, 405])
def test_a_model_is_described_by_any_upstream_that_names_it(bedrock, cloud, gateway, status):
    _, spare = cloud(AwsInstance)
    bedrock.fault = spare.fault = lambda request: Response(status if request.method == "GET" else 400, "")
    gateway.start(bedrock.upstream("openai", models=["tit*"]), spare.upstream("openai", name="spare", models=["titan"]))
    for path in ["/v1/models", "/v1/models/titan"]:
        assert '"id":"titan"' in gateway.ask(path).text

    bedrock.fault = lambda _: Response(404, "")
    spare.fault = lambda request: json_response({"data": []} if request.path.endswith("models") else {"id": "its own"})
    gateway.ask("/v1/models")
    spare.requests.clear()
    assert "its own" in gateway.ask("/v1/models/titan").text
    assert len(spare.requests) == 1


def test_a_wrong_url_shows_in_the_health_and_a_wrong_model_does_not(bedrock, gateway):
    gateway.start(bedrock.upstream(models=["claude-*"]))
    for response, is_failing in [(json_response({"error": {"message": "no such model"}}, 404), 0), (Response(404, "Not Found"), 1)]:
        bedrock.fault = lambda _, response=response: response
        assert [gateway.message().status for _ in range(3)] == [404] * 3
        assert gateway.is_failing("cloud") == is_failing
    assert gateway.test_upstream("cloud").endswith("check its URL")
