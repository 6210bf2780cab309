"""What `gateway --check` says about identities."""

import botocore.session
import pytest
from aws_sources import ROLE, AwsContainer, AwsEnvironment, AwsInstance, AwsWebIdentity
from azure_sources import AzureAppService, AzureInstance, AzureSecret, AzureWorkload
from google_sources import GoogleExternalAccount, GoogleMetadata, GoogleServiceAccount
from mocks import SECOND_ADDRESS, Mock, new_secret

SERVICES = [AwsWebIdentity, AwsContainer, AwsInstance, GoogleMetadata, GoogleServiceAccount, AzureWorkload, AzureInstance, AzureAppService]


def assert_refused(gateway, upstream, word):
    status, output = gateway.check(upstream)
    assert status != 0, output
    assert word in output


@pytest.mark.parametrize("kind", SERVICES)
@pytest.mark.parametrize("origin", ["setting", "variable"])
def test_check_prints_the_endpoint_and_calls_nothing(cloud, gateway, kind, origin):
    service, provider = cloud(kind)
    identity = service.identity()
    if origin == "variable":
        gateway.variables |= service.sdk_variables()
        del identity["endpoint"]
    status, output = gateway.check(provider.upstream(identity=identity))
    assert status == 0, output
    assert service.url in output
    assert service.requests == provider.requests == []


@pytest.mark.parametrize(
    ("kind", "setting", "value"),
    [
        (AzureInstance, "source", None),
        (AzureInstance, "source", "azure"),
        (AzureInstance, "clientid", "a"),
        (AzureInstance, "endpoint", "not a URL"),
        (AzureInstance, "region", "eu-west-1"),
        (AzureInstance, "tenant_id", "a"),
        (AzureWorkload, "tenant_id", None),
        (AzureWorkload, "client_id", None),
        (AzureWorkload, "token_file", None),
        (AwsWebIdentity, "role_arn", None),
        (AwsWebIdentity, "token_file", None),
        (AwsInstance, "role_arn", ROLE),
        (AwsInstance, "assume_role_arn", "models"),
        (AwsInstance, "external_id", "without-a-role"),
        (AzureSecret, "scope", "api://models"),
        (AzureSecret, "assume_role_arn", ROLE),
        (AzureSecret, "client_secret", new_secret("pasted")),
        (AzureSecret, "client_secret_env", new_secret("pasted")),
        (AzureSecret, "client_secret_file", new_secret("pasted")),
        (AwsContainer, "scope", "a"),
        (AwsEnvironment, "region", None),
        (GoogleMetadata, "service", "bedrock"),
        (GoogleMetadata, "credentials_file", "key.json"),
        (GoogleServiceAccount, "credentials_file", None),
    ],
)
def test_a_wrong_missing_or_unused_setting_is_named(cloud, gateway, kind, setting, value):
    service, provider = cloud(kind)
    # For an unknown source, the message lists the known ones.
    word = service.source if (setting, value) == ("source", "azure") else setting
    assert_refused(gateway, provider.upstream(identity=service.identity() | {setting: value}), word)


@pytest.mark.parametrize(
    ("settings", "word"),
    [
        ({"api_key_env": "IDS_SECRET"}, "api_key"),
        ({"dialect": "openai"}, "dialect"),
        ({"hosted": "elsewhere"}, "vertex"),
    ],
)
def test_a_conflict_in_the_upstream_is_named(cloud, gateway, settings, word):
    _, vertex = cloud(GoogleMetadata)
    assert_refused(gateway, vertex.upstream(**settings), word)


def test_the_url_of_vertex_ends_in_a_location(cloud, gateway):
    _, vertex = cloud(GoogleMetadata)
    assert_refused(gateway, vertex.upstream(url=f"{vertex.url}/v1/projects/acme"), "locations")


@pytest.mark.parametrize("kind", [AwsWebIdentity, GoogleExternalAccount, AzureWorkload])
def test_a_public_token_service_needs_https_beyond_loopback(cloud, gateway, serve, kind):
    service, provider = cloud(kind)
    identity = service.identity() | {"endpoint": serve(Mock(SECOND_ADDRESS)).url}
    assert_refused(gateway, provider.upstream(identity=identity), "https")


def test_each_partition_of_aws_has_the_token_service_that_botocore_knows(cloud, gateway):
    service, provider = cloud(AwsWebIdentity)
    for partition in botocore.session.Session().get_data("partitions")["partitions"]:
        region = next(name for name in partition["regions"] if name[-1].isdigit())
        _, output = gateway.check(provider.upstream(identity=service.identity() | {"endpoint": None, "region": region}))
        assert f"https://sts.{region}.{partition['outputs']['dnsSuffix']}" in output.split()
