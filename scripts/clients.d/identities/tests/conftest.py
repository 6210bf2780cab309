"""Every test also fails if a mock has refused a request, or if a secret is in the gateway's log or in one of its answers."""

import json
import subprocess
import sys
import threading

import pytest

pytest.register_assert_rewrite("mocks", "gateways", "providers", "signatures", "aws_sources", "azure_sources", "google_sources")

import tenants  # noqa: E402
from gateways import Gateway, assert_no_secret  # noqa: E402
from mocks import LOOPBACK, SECOND_ADDRESS  # noqa: E402
from providers import Bedrock, Provider, Vertex  # noqa: E402


def refuse_other_hosts(event, arguments):
    """Stops an SDK that turns to one of its default addresses, before it opens a connection."""
    if event == "socket.getaddrinfo" and arguments[0] not in (LOOPBACK, SECOND_ADDRESS):
        raise PermissionError(f"{arguments[0]} is not a mock")


def pytest_configure():
    links = json.loads(subprocess.check_output(["ip", "-json", "address"]))
    addresses = {(link["ifname"], address["local"]) for link in links for address in link["addr_info"]}
    if addresses - {("lo", "::1")} != {("lo", LOOPBACK), ("lo", SECOND_ADDRESS)}:
        raise pytest.UsageError("these tests run only in their own network namespace; run scripts/clients clouds")
    sys.addaudithook(refuse_other_hosts)


@pytest.fixture
def serve():
    """Runs a mock until the test ends."""
    mocks = []

    def serve(mock):
        threading.Thread(target=mock.serve_forever, args=[0.01], daemon=True).start()
        mocks.append(mock)
        return mock

    yield serve
    for mock in mocks:
        mock.is_awake.set()
        mock.shutdown()
        mock.server_close()
    if violations := [violation for mock in mocks for violation in mock.violations]:
        pytest.fail(f"a mock has refused {violations[0]}", pytrace=False)


@pytest.fixture
def gateway(tmp_path_factory, serve):
    """A gateway that is not started yet. It stops before the mocks do."""
    gateway = Gateway(tmp_path_factory.mktemp("cloud"))
    yield gateway
    if gateway.process:
        gateway.stop()
        assert_no_secret(gateway.log())


@pytest.fixture
def cloud(serve, gateway):
    """Starts a token service and the provider of its cloud, and returns both."""

    def cloud(kind, host=LOOPBACK):
        service = serve(kind(gateway.folder, host))
        gateway.variables |= service.variables()
        provider = {"aws": Bedrock, "google": Vertex, "azure": Provider}[service.source.partition("-")[0]]
        return service, serve(provider(service))

    return cloud


@pytest.fixture
def key(gateway):
    """An API key of the gateway's tenant."""
    return tenants.Tenant(gateway.tenant).key
