import os
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

import httpx
import pytest
from processes import Server, file, free_port, holdfast, start_gateway
from provider import Provider
from tenants import GATEWAY, until
from ways import WAYS, LiteLlm

PLAN = Path(__file__).parents[1] / "plan.yaml"
http = httpx.Client(timeout=120, verify=False)


def pytest_configure(config):
    config.addinivalue_line("markers", "slow: runs only with scripts/clients --slow")


def pytest_runtest_setup(item):
    if item.get_closest_marker("slow") and os.environ["CLIENTS_SLOW"] != "yes":
        pytest.skip("needs --slow")


@pytest.fixture(scope="session")
def provider():
    return Provider()


@pytest.fixture(scope="session")
def gateways(provider):
    started = []
    for number in range(3):
        envoy_port = free_port()
        settings = f"""envoy_listen = "127.0.0.1:{envoy_port}"
            access.mode = "open"
            requests.front_keys = ["front"]
            upstream.url = "{provider.url}"
            envoy.deadline_ms = 10000
            envoy.counts = [{{ key = "usage", value = "tokens", unit = "tokens" }}]"""
        started.append(start_gateway(f"gateway-{number}", settings))
        started[-1].envoy_port = envoy_port
    try:
        for gateway in started:
            gateway.wait_until_ready()
        yield started
    finally:
        for gateway in started:
            gateway.kill()


@pytest.fixture(
    scope="session",
    params=[pytest.param(way, id=way.__name__, marks=[pytest.mark.slow] * (way is LiteLlm)) for way in WAYS],
)
def way(request, gateways, provider):
    started = request.param(gateways, provider)
    try:
        for server in started.servers:
            server.wait_until_ready()
        yield started
    finally:
        started.stop()


class Tenant:
    """A new tenant. Each of its requests asks for about 600 tokens."""

    def __init__(self, name, way, threads):
        self.name, self._way, self._threads = name, way, threads
        self.models = way.provider.models[name]

    def send(self, at=0, user=None, stream=False, headers=None, **fields):
        """Begins a request at one of the three servers."""
        body = {"model": "large", "max_tokens": 540, "messages": [{"role": "user", "content": self.name}], **fields}
        if stream:
            body.update(stream=True, **self._way.more_fields)
        url, headers = self._way.servers[at].url, {**self._way.headers(self.name, user), **(headers or {})}
        return self._threads.submit(http.post, f"{url}/v1/chat/completions", json=body, headers=headers)

    def ask(self, **options):
        """The answer to a request, which must be whole."""
        answer = self.send(**options).result()
        assert answer.status_code == 200 and "Hello" in answer.text, answer.text
        assert not options.get("stream") or "data: [DONE]" in answer.text, answer.text
        return answer

    def set_used(self, tokens):
        http.post(f"{GATEWAY}/admin/quota/set", json={"tenantId": self.name, "used": tokens}).raise_for_status()

    def rows(self):
        return http.get(f"{GATEWAY}/api/usage/rows", headers={"X-Tenant": self.name}).raise_for_status().json()["rows"]

    def line(self, limit="tokens", user=None, tenant=None):
        quota = http.get(f"{GATEWAY}/api/quota/{tenant or self.name}", params={"user": user} if user else {})
        return next(line for line in quota.raise_for_status().json()["limits"] if line["id"] == limit)

    def used(self, limit="tokens", user=None):
        """What is booked when nothing is held any more."""
        until(f"{self.name} holds nothing", lambda: self.line(limit, user)["held"] == 0)
        return self.line(limit, user)["used"]


@pytest.fixture
def tenant(request, way):
    with ThreadPoolExecutor(20) as threads:
        yield Tenant(f"{type(way).__name__}-{request.function.__name__.split('_')[1]}".lower(), way, threads)


@pytest.fixture
def change_route():
    """Adds lines to the plan's route, for one test."""

    def change(*lines):
        text = PLAN.read_text().replace("limits:", "".join(f"    {line}\n" for line in lines) + "limits:")
        holdfast("plan", "apply", file("changed.yaml", text))

    yield change
    holdfast("plan", "apply", PLAN)


@pytest.fixture(scope="session")
def without_majority():
    """Kills two of the three nodes, and starts them again after the block."""
    pids = [int(pid) for pid in os.environ["NODE_PIDS"].split()][:2]
    lines = [Path(f"/proc/{pid}/cmdline").read_text().split("\0")[:-1] for pid in pids]
    commands = [[word for word in line if word != "--stop-with-stdin"] for line in lines]
    nodes = []

    @contextmanager
    def outage():
        while pids:
            os.kill(pids.pop(), signal.SIGKILL)
        while nodes:
            nodes.pop().kill()
        try:
            yield
        finally:
            nodes.extend(Server("node", number, command) for number, command in enumerate(commands))
            until("the ledger answers", lambda: http.get(f"{GATEWAY}/api/quota/nobody").is_success)

    yield outage
    for node in nodes:
        node.kill()
