"""An upstream's own headers, and those of callers that pass."""

import pytest
import tenants
from aws_sources import AwsEnvironment
from gateways import PROMPT, VERSION
from mocks import Response, json_response, new_secret

PROJECT = "X-Amzn-Bedrock-ProjectIdentifier"


@pytest.fixture
def bedrock(cloud):
    return cloud(AwsEnvironment)[1]


def test_only_harmless_and_named_headers_of_the_clouds_pass(bedrock, gateway):
    harmless = ["X-Amzn-Bedrock-GuardrailIdentifier", "X-Amzn-Trace-Id", "X-Ms-Client-Request-Id", "X-Goog-Api-Client"]
    named = ["X-Amz-Source-Arn", "X-Goog-User-Project"]
    others = [PROJECT, "X-Amzn-New", "X-Goog-Request-Params", "X-Vertex-New", "X-Ms-New", "X_Ms_New"]
    gateway.start(bedrock.upstream(pass_headers=named))
    assert gateway.message(dict.fromkeys(harmless + named + others, "mine")).status == 200
    arrived = [name for name, value in bedrock.requests[0].headers.items() if value == "mine"]
    assert sorted(arrived) == sorted(map(str.lower, harmless + named))
    for odd in ["", "a \t b", "é", '{"a":  "b"}']:
        assert gateway.message(dict.fromkeys(harmless + named, odd)).status == 200, odd


def test_own_headers_replace_the_callers_and_stay_with_their_upstream(bedrock, gateway, serve):
    spare = serve(type(bedrock)(bedrock.service))
    secret = gateway.variables["SUBSCRIPTION"] = new_secret("subscription")
    own = {"headers": {PROJECT: "platform", "X-Team": "platform"}, "headers_env": {"X-Subscription": "SUBSCRIPTION"}}
    gateway.start(bedrock.upstream(**own), spare.upstream(name="spare"))
    names = [PROJECT, "x-team", "x-subscription"]
    assert gateway.message(dict.fromkeys(names, "mine") | {"Connection": "x-team", "X_Team": "mine"}).status == 200
    assert "mine" not in bedrock.requests[0].headers.values()
    assert [bedrock.requests[0].headers.get_all(name) for name in names] == [["platform"], ["platform"], [secret]]
    bedrock.fault = lambda _: json_response({"error": {"message": f"{secret} has failed"}}, 500)
    assert gateway.message().status == 200
    assert not any(name in spare.requests[0].headers for name in names)


def test_a_file_is_followed_and_its_secrets_stay_hidden(bedrock, gateway):
    file = gateway.folder / "proxy.token"
    secrets = [new_secret("first"), new_secret("second")]
    file.write_text(f"Bearer {secrets[0]}\n")
    gateway.start(bedrock.upstream(headers_file={"X-Proxy": str(file)}))
    file.write_text(f"Bearer {secrets[1]}\r\n", encoding="utf-8-sig")
    tenants.until("the new value is sent", lambda: gateway.message() and bedrock.requests[-1].headers["X-Proxy"] == f"Bearer {secrets[1]}")
    bedrock.fault = lambda _: json_response({"error": {"message": " or ".join(secrets)}}, 400)
    assert "… or …" in gateway.message().text
    bedrock.fault = None
    gateway.reload(bedrock.upstream(headers={"X-Proxy": "none"}))
    gateway.message()
    assert bedrock.requests[-1].headers["X-Proxy"] == "none"


def test_a_repeated_secret_does_not_reach_the_caller(bedrock, gateway):
    secret = gateway.variables["SECRET"] = new_secret("a/b+c")
    quoted = gateway.variables["QUOTED"] = 'user="a"'
    gateway.start(bedrock.upstream(headers_env={"X-Proxy": "SECRET", "X-Login": "QUOTED"}))
    escaped = secret.replace("/", r"\/") + " or " + secret.replace("+", r"\u002B").replace("/", r"\/")
    bedrock.fault = lambda _: Response(400, f'{{"error": "{escaped}"}}', {"X-Proxy": secret, "X-Echo": f"got {secret}", "X-Other": "1"})
    answer = gateway.message()
    assert "… or …" in answer.text and answer.headers["X-Other"] == "1"
    assert bedrock.requests[0].headers["X-Login"] == quoted


@pytest.mark.parametrize("status", [200, 400])
def test_the_headers_of_a_response_do_not_repeat_the_credential(bedrock, gateway, status):
    def repeat(request):
        secret = request.headers["X-Amz-Security-Token"] or request.headers["X-Api-Key"]
        return Response(status, '{"input_tokens": 7}', {"Content-Type": "application/json", "X-Echo": f"got {secret}", "X-Other": "1"})

    bedrock.respond = repeat
    gateway.variables["OWN"] = new_secret("own")
    gateway.start(bedrock.upstream(tenant_keys={"own": "OWN"}))
    for tenant in ["own", "other"]:
        headers = gateway.ask("/v1/messages/count_tokens", {"model": "claude-haiku-4-5", **PROMPT}, VERSION | {"X-Tenant": tenant}).headers
        assert "X-Other" in headers and "X-Echo" not in headers


def test_the_name_of_a_header_does_not_repeat_a_secret(bedrock, gateway):
    secret = gateway.variables["SECRET"] = new_secret("Mixed")
    gateway.start(bedrock.upstream(headers_env={"X-Proxy": "SECRET"}))
    bedrock.fault = lambda _: Response(400, "{}", {f"X-{secret}": "1"})
    assert secret.lower() not in str(gateway.message().headers).lower()


def test_a_tenants_key_takes_the_place_of_the_subscription_key(bedrock, gateway):
    name = "Ocp-Apim-Subscription-Key"
    gateway.variables |= {"SHARED": new_secret("shared"), "OWN": new_secret("own")}
    gateway.start(bedrock.upstream(headers_env={name: "SHARED"}, tenant_keys={gateway.tenant: "OWN"}))
    assert [gateway.message().status, gateway.message({"X-Tenant": "other"}).status] == [200, 200]
    assert [request.headers.get_all(name) for request in bedrock.requests] == [[gateway.variables[key]] for key in ["OWN", "SHARED"]]


def test_wrong_settings_are_named_without_their_values(bedrock, gateway):
    gateway.variables["EMPTY"] = ""
    for settings, words in [
        ({"headers": {"X-Team:": "a"}}, "without a colon"),
        ({"headers": {"X-Team": "a\r\nHost: b"}}, "one line"),
        ({"headers": {"X-Team": "${TEAM}"}}, "not expanded"),
        ({"headers_file": {"X-Team": "9f8hush7c6b5a4d3e2f1a0b9c8d7e6f5"}}, "not the secret itself"),
        ({"headers": f"X-Key: {new_secret('pasted')}"}, "must be a table"),
        ({"headers": {"Host": "a"}}, "handles itself"),
        ({"headers": {"Ocp-Apim-Subscription-Key": new_secret("pasted")}}, "move it to headers_env"),
        ({"headers": {"X-Team": "a"}, "headers_env": {"x-team": "IDS_SECRET"}}, "same header as headers.X-Team"),
        ({"headers_env": {"Authorization": "IDS_SECRET"}}, "API key or identity"),
        ({"headers_env": {"X-Team": "UNSET"}}, "UNSET is not set"),
        ({"headers_env": {"X-Team": "EMPTY"}}, "not empty"),
        ({"pass_headers": ["X-Goog-Api-Key"]}, "never pass"),
        ({"pass_headers": ["X-Amz-Date"]}, "handles itself"),
        ({"pass_headers": ["X-Ms-*"]}, "whole name"),
    ]:
        status, output = gateway.check(bedrock.upstream(**settings))
        assert status != 0 and words in output, output
