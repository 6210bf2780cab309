"""Whose credential a provider gets, and that nobody else sees it. The fixtures search each answer and the log for secrets."""

import json

import pytest
from aws_sources import AwsContainer
from azure_sources import AzureInstance
from gateways import PROMPT
from google_sources import GoogleMetadata
from mocks import Response, json_response, new_secret
from tenants import until


def quote_credential(request):
    token = request.headers["X-Amz-Security-Token"] or request.headers["Authorization"].removeprefix("Bearer ")
    return {"type": "error", "error": {"type": "api_error", "message": f"cannot use '{token}' here"}}


@pytest.mark.parametrize("kind", [AwsContainer, GoogleMetadata, AzureInstance])
def test_a_credential_in_a_providers_error_is_hidden(cloud, gateway, kind):
    _, provider = cloud(kind)
    gateway.start(provider.upstream())
    for status in [400, 403, 401, 500]:
        provider.fault = lambda request, status=status: json_response(quote_credential(request), status)
        assert gateway.message().status >= 400
    assert len(provider.requests) == 4


@pytest.mark.parametrize("kind", [AwsContainer, AzureInstance])
def test_a_credential_in_an_error_event_is_hidden(cloud, gateway, kind):
    _, provider = cloud(kind)

    def break_off(request):
        answer = provider.respond(request)
        beginning = answer.text.partition("event: content_block_stop")[0]
        return Response(200, f"{beginning}event: error\ndata: {json.dumps(quote_credential(request))}\n\n", answer.headers)

    provider.fault = break_off
    gateway.start(provider.upstream())
    assert "event: error" in gateway.message(stream=True).text


def test_a_credential_is_hidden_although_it_was_replaced_during_the_request(cloud, gateway):
    service, provider = cloud(AzureInstance)
    gateway.start(provider.upstream())
    first_expiry_s = gateway.expiry_s()
    service.life_s *= 2

    def answer_after_renewal(request):
        provider.fault = lambda _: json_response({}, 401)
        gateway.message()
        until("there is a new credential", lambda: gateway.expiry_s() > first_expiry_s)
        return json_response(quote_credential(request), 400)

    provider.fault = answer_after_renewal
    assert "cannot use" in gateway.message().text


@pytest.mark.parametrize("kind", [AwsContainer, AzureInstance])
@pytest.mark.parametrize("has_credential", [True, False])
def test_a_tenants_own_key_wins(cloud, gateway, kind, has_credential):
    service, provider = cloud(kind)
    if not has_credential:
        service.fault = lambda _: Response(500, "")
    own_key = new_secret("own")
    gateway.variables["OWN_KEY"] = own_key
    gateway.start(provider.upstream("openai", tenant_keys={gateway.tenant: "OWN_KEY"}))
    chat = {"model": "gpt-oss-120b", **PROMPT}
    assert (gateway.ask("/v1/chat/completions", chat, {"X-Tenant": "another"}).status == 200) == has_credential

    provider.fault = provider.answer
    assert gateway.ask("/v1/chat/completions", chat).status == 200
    headers = provider.requests[-1].headers
    assert headers.get_all("Authorization") == [f"Bearer {own_key}"]
    assert "X-Amz-Security-Token" not in headers
