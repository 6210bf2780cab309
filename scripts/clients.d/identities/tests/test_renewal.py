"""The life of a credential. Tests of timing use Azure, whose tokens may be as short-lived as a test needs."""

import time

import pytest
from aws_sources import AwsContainer, AwsWebIdentity
from azure_sources import AzureAppService, AzureInstance, AzureWorkload
from gateways import SPARE
from google_sources import GoogleExternalAccount, GoogleMetadata
from mocks import Response, json_response
from tenants import until

ATTEMPT_S = 10


def refuse_with(status):
    return lambda _: json_response({"error": {"message": "refused"}}, status)


def test_a_silent_service_delays_readiness_by_one_attempt_and_no_request(cloud, gateway):
    service, provider = cloud(AzureInstance)
    service.is_awake.clear()
    gateway.spawn(provider.upstream(other_models=False), SPARE | {"models": ["claude-sonnet-*"]})
    first = until("the first attempt", lambda: service.requests)[0]
    until("the gateway is ready", gateway.is_ready)
    assert ATTEMPT_S - 2 < time.monotonic() - first.arrived_s < ATTEMPT_S + 5
    assert gateway.expiry_s() == 0

    until("the second attempt", lambda: len(service.requests) == 2)
    assert gateway.message().status in (502, 503)
    assert gateway.booked_micros() == 0
    assert gateway.message(model="claude-sonnet-4-5").status == 200
    assert gateway.failures() == 1, "the requests have waited for the second attempt"
    assert gateway.is_ready()
    assert provider.requests == []

    service.is_awake.set()
    until("there is a credential", gateway.expiry_s)
    assert gateway.message().status == 200


def test_renewal_starts_at_half_life_and_the_old_credential_serves_until_it_expires(cloud, gateway):
    service, provider = cloud(AzureAppService)
    service.life_s = 5
    gateway.spawn(provider.upstream())
    [old] = until("the first credential", lambda: service.issued)
    service.is_awake.clear()
    until("the renewal", lambda: len(service.requests) == 2)
    assert service.requests[1].arrived_s - service.requests[0].arrived_s > 1.5
    assert gateway.message().status == 200
    booked = gateway.booked_micros()

    until("the credential has expired", lambda: not service.valid_credentials())
    assert gateway.message().status in (502, 503)
    assert gateway.booked_micros() == booked
    assert len(provider.requests) == 1

    service.life_s = 3600
    service.is_awake.set()
    until("there is a new credential", lambda: gateway.expiry_s() > old.expiry_s + 60)
    assert gateway.message().status == 200
    assert provider.credentials == service.issued


def test_a_failed_attempt_is_repeated_after_a_pause(cloud, gateway):
    service, provider = cloud(AzureInstance)
    service.fault = lambda request: Response(500, "") if len(service.requests) == 1 else service.respond(request)
    gateway.start(provider.upstream())
    until("there is a credential", gateway.expiry_s)
    first, second = service.requests
    assert second.arrived_s - first.arrived_s >= 0.5
    assert gateway.failures() == 1


@pytest.mark.parametrize("kind", [AwsContainer, AzureAppService])
def test_a_credential_that_arrives_expired_is_not_used(cloud, gateway, kind):
    service, provider = cloud(kind)
    service.life_s = -60
    gateway.start(provider.upstream(), SPARE)
    assert gateway.message().status == 200
    assert gateway.failures() >= 1
    assert provider.requests == []


@pytest.mark.parametrize("kind", [AwsWebIdentity, AwsContainer, GoogleExternalAccount, AzureWorkload])
def test_refusals_start_one_renewal_which_reads_the_rotated_token_file(cloud, gateway, kind):
    service, provider = cloud(kind)
    gateway.start(provider.upstream())
    service.rotate_token_file()
    service.life_s = 3000
    provider.fault = refuse_with(provider.refusal_status)
    assert gateway.message().status != 200
    until("there is a new credential", lambda: 0 < gateway.expiry_s() < time.time() + 3100)
    for _ in range(3):
        assert gateway.message().status != 200
    provider.fault = None
    assert gateway.message().status == 200
    assert provider.credentials == [service.issued[1]]
    assert len(service.requests) == 2


def test_403_starts_no_renewal_outside_aws(cloud, gateway):
    service, provider = cloud(GoogleMetadata)
    gateway.start(provider.upstream())
    provider.fault = refuse_with(403)
    assert gateway.message().status != 200
    provider.fault = None
    assert gateway.message().status == 200
    assert len(service.requests) == 1


def test_equal_identities_share_one_credential_also_across_a_reload(cloud, gateway):
    service, provider = cloud(AzureInstance)
    gateway.start(provider.upstream(models=["a"]), provider.upstream(name="second", models=["b"]))
    assert [gateway.message(model=model).status for model in "ab"] == [200, 200]
    assert gateway.expiry_s() == gateway.expiry_s("second")
    gateway.reload(provider.upstream(models=["c"]), provider.upstream(name="third", models=["d"]))
    assert [gateway.message(model=model).status for model in "cd"] == [200, 200]
    assert len(service.requests) == 1


def test_a_reload_fetches_the_credential_of_a_changed_identity(cloud, gateway):
    _, provider = cloud(AzureInstance)
    gateway.start(provider.upstream())
    provider.service, _ = cloud(AzureInstance)
    gateway.reload(provider.upstream())
    until("there is a credential", gateway.expiry_s)
    assert gateway.message().status == 200
    assert provider.credentials == provider.service.issued
