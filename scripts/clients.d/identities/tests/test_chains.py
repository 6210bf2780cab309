"""A credential of AWS gets another one: for a role in another account, or at Google."""

import boto3
import pytest
import tenants
from aws_sources import OTHER_ROLE, REGION, AwsContainer, AwsEnvironment, AwsInstance, AwsOtherAccount, AwsWebIdentity
from google_sources import GoogleFromAws, GoogleImpersonationFromAws
from mocks import SECOND_ADDRESS
from providers import Bedrock, Vertex


@pytest.fixture
def role(cloud, gateway, serve):
    return serve(AwsOtherAccount(gateway.folder, cloud(AwsInstance)[0]))


def test_the_mock_of_a_role_serves_the_official_sdk(role):
    key = role.trusted.issue()
    client = boto3.Session(key.key_id, key.secret_key, key.token, REGION).client("sts", endpoint_url=role.url)
    assumed = client.assume_role(RoleArn=OTHER_ROLE, RoleSessionName="test", ExternalId=role.external_id)
    assert assumed["Credentials"]["SessionToken"] == role.issued[0].token


@pytest.mark.parametrize("kind", [AwsInstance, AwsContainer, AwsWebIdentity, AwsEnvironment])
def test_each_source_assumes_a_role_only_for_its_upstream(cloud, gateway, serve, kind):
    source, own = cloud(kind)
    other = serve(Bedrock(serve(AwsOtherAccount(gateway.folder, source))))
    gateway.start(own.upstream(name="own", models=["claude-sonnet-*"]), other.upstream(models=["claude-haiku-*"]))
    assert [gateway.message().status, gateway.message(model="claude-sonnet-4-5").status] == [200, 200]
    assert other.credentials == other.service.issued


def test_a_refused_role_is_named_and_the_source_does_not_take_its_place(role, gateway, serve):
    bedrock = serve(Bedrock(role))
    gateway.start(bedrock.upstream(identity=role.identity() | {"external_id": "wrong"}))
    assert gateway.message().status == 502
    assert bedrock.requests == []
    line = "assume_role_arn cannot be assumed: 127.0.0.1 answers 403 (AccessDenied)"
    tenants.until("the refusal is logged", lambda: line in gateway.log())


def test_wrong_settings_of_a_role_are_named(role, gateway, serve):
    bedrock = serve(Bedrock(role))
    for key, value in [("sts_endpoint", f"http://{SECOND_ADDRESS}:1"), ("external_id", "a b")]:
        status, output = gateway.check(bedrock.upstream(identity=role.identity() | {key: value}))
        assert status != 0 and f"identity.{key}" in output and "must" in output


@pytest.mark.parametrize(("kind", "source"), [(GoogleFromAws, AwsEnvironment), (GoogleImpersonationFromAws, AwsInstance)])
def test_google_gets_the_same_proof_as_from_its_sdk(cloud, gateway, serve, monkeypatch, kind, source):
    google = serve(kind(gateway.folder, cloud(source)[0]))
    gateway.variables |= google.sdk_variables() | ({"AWS_REGION": REGION} if source is AwsEnvironment else {})
    for name, value in gateway.variables.items():
        monkeypatch.setenv(name, value)
    assert google.fetch_with_sdk() == google.issued[0].token
    gateway.start(serve(Vertex(google)).upstream())
    assert gateway.message().status == 200
