"""The gateway and the official SDK get a credential from the same mock of each source."""

import pytest
import tenants
from aws_sources import AwsContainer, AwsEnvironment, AwsInstance, AwsWebIdentity
from azure_sources import AzureAppService, AzureInstance, AzureSecret, AzureWorkload
from google_sources import GoogleExternalAccount, GoogleImpersonation, GoogleMetadata, GoogleServiceAccount
from mocks import SECOND_ADDRESS, Mock, Response, json_response, new_secret

METADATA_SERVICES = [AwsContainer, AwsInstance, GoogleMetadata, AzureInstance, AzureAppService]
PUBLIC_SERVICES = [AwsWebIdentity, GoogleServiceAccount, GoogleExternalAccount, GoogleImpersonation, AzureWorkload, AzureSecret]
SERVICES = [*METADATA_SERVICES, *PUBLIC_SERVICES]


@pytest.mark.parametrize("kind", [*SERVICES, AwsEnvironment])
def test_the_mock_serves_the_official_sdk(cloud, monkeypatch, kind):
    service, _ = cloud(kind)
    for name, value in service.sdk_variables().items():
        monkeypatch.setenv(name, value)
    assert service.fetch_with_sdk() == service.issued[0].token


@pytest.mark.parametrize("kind", SERVICES)
def test_one_credential_is_fetched_before_readiness_and_serves_all_requests(cloud, gateway, kind):
    service, provider = cloud(kind)
    gateway.start(provider.upstream())
    [credential] = service.issued
    assert gateway.expiry_s() == pytest.approx(credential.expiry_s, abs=15)
    assert [gateway.message().status, gateway.message(stream=True).status] == [200, 200]
    assert provider.credentials == 2 * service.issued
    assert gateway.failures() == 0


@pytest.mark.parametrize("kind", [AwsWebIdentity, AwsContainer, GoogleServiceAccount, AzureWorkload])
def test_settings_default_to_the_variables_of_the_sdk(cloud, gateway, kind):
    service, provider = cloud(kind)
    gateway.variables |= service.sdk_variables()
    identity = service.identity() | dict.fromkeys(service.variable_names.keys() - {"endpoint"})
    gateway.start(provider.upstream(identity=identity))
    assert gateway.message().status == 200


@pytest.mark.parametrize("kind", [AwsWebIdentity, AwsContainer, AwsInstance, GoogleMetadata, AzureWorkload, AzureAppService])
def test_settings_override_variables(cloud, gateway, kind):
    other, _ = cloud(kind)
    gateway.variables |= other.sdk_variables()
    _, provider = cloud(kind)
    gateway.start(provider.upstream())
    assert gateway.message().status == 200
    assert other.requests == []


@pytest.mark.parametrize("kind", [GoogleServiceAccount, GoogleImpersonation])
def test_the_endpoint_overrides_the_address_in_googles_file(cloud, gateway, serve, kind):
    service, provider = cloud(kind)
    service.write_file(serve(Mock()).url + service.path)
    gateway.start(provider.upstream())
    assert gateway.message().status == 200


@pytest.mark.parametrize("kind", [AzureWorkload, AzureInstance])
def test_azure_is_asked_for_the_configured_scope(cloud, gateway, kind):
    service, provider = cloud(kind)
    service.resource = "https://ai.azure.com"
    gateway.start(provider.upstream(identity=service.identity() | {"scope": "https://ai.azure.com/.default"}))
    assert gateway.message().status == 200


def test_a_system_assigned_identity_needs_no_client_id(cloud, gateway):
    service, provider = cloud(AzureInstance)
    service.client_id = None
    gateway.start(provider.upstream())
    assert gateway.message().status == 200


@pytest.mark.parametrize("kind", METADATA_SERVICES)
def test_a_metadata_service_is_reached_without_the_proxy(cloud, gateway, serve, kind):
    _, provider = cloud(kind, SECOND_ADDRESS)
    gateway.variables |= dict.fromkeys(["HTTP_PROXY", "http_proxy", "HTTPS_PROXY"], serve(Mock()).url)
    gateway.start(provider.upstream())
    assert gateway.message().status == 200


def test_a_public_token_service_is_reached_through_the_proxy(cloud, gateway, serve):
    service, provider = cloud(AzureWorkload, SECOND_ADDRESS)
    proxy = serve(Mock())
    gateway.variables["HTTPS_PROXY"] = proxy.url
    gateway.start(provider.upstream())
    gateway.stop()
    assert (proxy.requests[0].method, proxy.requests[0].target) == ("CONNECT", service.url.removeprefix("https://"))
    assert service.requests == []
    proxy.violations.clear()


def test_a_service_with_an_unknown_certificate_gets_no_token(cloud, gateway):
    service, provider = cloud(AzureWorkload)
    del gateway.variables["SSL_CERT_FILE"]
    gateway.start(provider.upstream())
    assert gateway.failures() >= 1
    assert service.requests == []


@pytest.mark.parametrize("kind", [AwsWebIdentity, GoogleMetadata, AzureAppService])
def test_no_redirect_is_followed(cloud, gateway, serve, kind):
    service, provider = cloud(kind)
    elsewhere = serve(Mock())
    service.fault = lambda request: Response(307, "", {"Location": elsewhere.url + request.target})
    gateway.start(provider.upstream())
    assert gateway.failures() >= 1
    assert elsewhere.requests == []


def test_a_response_over_one_mebibyte_is_a_failure(cloud, gateway):
    service, provider = cloud(AzureInstance)
    service.fault = lambda request: Response(200, service.respond(request).text + " " * 2**20)
    gateway.start(provider.upstream())
    assert gateway.failures() >= 1
    assert gateway.expiry_s() == 0


@pytest.mark.parametrize("kind", [AwsWebIdentity, AwsContainer, AwsInstance, GoogleExternalAccount, AzureWorkload])
def test_a_refusal_is_logged_with_source_status_and_code_but_without_its_body(cloud, gateway, kind):
    service, provider = cloud(kind)
    echo = f"cannot use {service.subject_token}"
    refusal = json_response({"error": "AccessDenied", "error_description": echo}, 403)
    if kind is AwsWebIdentity:
        refusal = Response(403, f"<ErrorResponse><Error><Code>AccessDenied</Code><Message>{echo}</Message></Error></ErrorResponse>")
    service.fault = lambda _: refusal
    gateway.start(provider.upstream())
    assert gateway.message().status >= 500
    gateway.stop()
    assert any(service.source in line and "403" in line and "AccessDenied" in line for line in gateway.log().splitlines())


@pytest.mark.parametrize("kind", [AwsContainer, GoogleMetadata, AzureInstance])
def test_a_malformed_response_is_not_quoted(cloud, gateway, kind):
    service, provider = cloud(kind)
    fields = ["access_token", "expires_in", "expires_on", "AccessKeyId", "SecretAccessKey", "Token", "Expiration"]
    service.fault = lambda _: json_response(dict.fromkeys(fields, new_secret("token")))
    gateway.start(provider.upstream())
    assert gateway.message().status >= 500
    assert gateway.failures() >= 1


def test_a_client_secret_is_read_again_as_powershell_has_saved_it(cloud, gateway):
    service, provider = cloud(AzureSecret)
    service.token_file.write_text(new_secret("ended"))
    gateway.start(provider.upstream(identity=service.identity() | {"client_secret_file": str(service.token_file)}))
    tenants.until("the refusal is logged", lambda: "AADSTS7000215" in gateway.log())
    service.token_file.write_text(f'"{service.subject_token}"\r\n', encoding="utf-16")
    tenants.until("the new secret works", lambda: gateway.message().status == 200)
