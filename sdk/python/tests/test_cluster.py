"""Against `holdfast dev`, whose leader is killed meanwhile. HOLDFAST_BIN names the program."""

import asyncio
import json
import os
import re
import shlex
import signal
import subprocess
import sys
import threading
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import httpx
import pytest
from conftest import until
from litellm_proxy import Provider, admitted, chat, running_proxy

import holdfast

# The nodes may be slow on a busy machine.
DEADLINE_S = 120
PROGRAM = os.environ.get("HOLDFAST_BIN")
DOCS = Path(__file__).parents[3] / "docs/guides/sdk.md"
PLAN = """
schema: admissionBudget.v1
routes:
  - name: all
    match: { route: "*" }
    degrade: { heavy: { model: { usual: other }, max_tokens: 8, without: [tools] } }
labels:
  run: { from: caller }
limits:
  run-cap: { scope: tenant+run, unit: tokens, period: { limit: 100, every: lifetime } }
  tokens: { scope: tenant, unit: tokens, period: { limit: 1_000_000_000, every: lifetime } }
  requests: { scope: tenant, unit: requests, period: { limit: 1_000_000, every: lifetime } }
tenants:
  narrow: { limits: { requests: 100 } }
  no-team: { limits: { requests: 100 } }
"""


class Cluster:
    """`ready` is the line that `holdfast dev --json` prints."""

    def __init__(self, ready: dict[str, Any]) -> None:
        self.url = f"http://{ready['gateway']['addr']}"
        self._nodes = ready["nodes"]
        self.endpoints = ",".join(node["client"] for node in self._nodes)

    def used(self, tenant: str) -> dict[str, int]:
        """What the tenant has used of each limit. Nothing may be held any more."""
        assert self.held(tenant) == 0
        return {limit["id"]: limit["used"] for limit in self._limits(tenant)}

    def held(self, tenant: str) -> int:
        """What the tenant holds, over all limits."""
        return sum(limit["held"] for limit in self._limits(tenant))

    def _limits(self, tenant: str) -> list[dict[str, Any]]:
        answer = httpx.get(f"{self.url}/api/quota/{tenant}", timeout=DEADLINE_S).raise_for_status()
        return list(answer.json()["limits"])

    def kill_leader(self) -> None:
        command = [str(PROGRAM), "status", "--json", "--endpoints", self.endpoints]
        status = json.loads(subprocess.run(command, check=True, capture_output=True).stdout)
        leader = next(member["id"] for member in status["members"] if member["role"] == "leader")
        os.kill(next(node["pid"] for node in self._nodes if node["id"] == leader), signal.SIGKILL)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    if not PROGRAM:
        pytest.skip("HOLDFAST_BIN does not name a program")
    with running_cluster(tmp_path_factory.mktemp("cluster"), PLAN) as running:
        yield running


@contextmanager
def running_cluster(folder: Path, plan: str) -> Iterator[Cluster]:
    (folder / "plan.yaml").write_text(plan)
    command = [str(PROGRAM), "dev", "--json", "--no-traffic", "--stop-with-stdin"]
    command += ["--plan", str(folder / "plan.yaml"), "--data", str(folder / "data")]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as program:
        assert program.stdin is not None
        assert program.stdout is not None
        try:
            ready = program.stdout.readline()
            assert ready, "holdfast dev did not become ready"
            yield Cluster(json.loads(ready))
        finally:
            program.stdin.close()


def test_the_quick_start_runs_as_written(cluster: Cluster) -> None:
    found = re.search(r"```python\n(.*?)```", DOCS.read_text(), re.DOTALL)
    assert found is not None
    program = found[1].replace("http://127.0.0.1:8080", cluster.url)
    assert cluster.url in program
    printed = subprocess.run(
        [sys.executable, "-c", program], check=True, capture_output=True, text=True
    ).stdout
    assert "SETTLED" in printed
    assert cluster.used("acme") == {"tokens": 212, "requests": 1}


def test_parallel_callers_get_exactly_the_limit(cluster: Cluster) -> None:
    outcomes: Counter[str] = Counter()

    def caller(client: holdfast.Client) -> None:
        for _ in range(3):
            try:
                with client.reserve("narrow", "chat.generate"):
                    outcomes["admitted"] += 1
            except holdfast.Rejected as refused:
                outcomes[f"rejected by {refused.limit}"] += 1

    with holdfast.Client(cluster.url, deadline=DEADLINE_S) as client, ThreadPoolExecutor(50) as threads:
        list(threads.map(caller, [client] * 50))
    assert outcomes == {"admitted": 100, "rejected by requests": 50}
    assert cluster.used("narrow")["requests"] == 100


def test_details_come_back_from_the_usage_record(cluster: Cluster) -> None:
    details = {"model": "large-2", "provider_id": "req 7&", "tokens": {"output": 5}}
    with holdfast.Client(cluster.url, deadline=DEADLINE_S) as client:
        client.reserve("reader", "chat.generate", tokens=9).settle(tokens=7, details=details)
        page = client.usage_rows(
            ["tokens>=7", "tokens<=7"], provider_id="req 7&", from_="2020-01-01", legs=True
        )
        assert [row["answered_model"] for row in page["rows"]] == ["large-2"]
        (line,) = client.usage_report(["tenant"], tenant="reader")["lines"]
        assert (line["by"], line["output_tokens"]) == ({"tenant": "reader"}, 5)
        with pytest.raises(holdfast.Invalid, match="tenent"):
            client.usage_rows(tenent="reader")


def test_bad_input_changes_nothing(cluster: Cluster) -> None:
    with holdfast.Client(cluster.url, deadline=DEADLINE_S) as client:
        for amounts in ({"tokns": 5}, {"requests": 0}):
            with pytest.raises(holdfast.Invalid):
                client.reserve("careless", "chat.generate", **amounts)  # type: ignore[arg-type]
        reservation = client.reserve("careless", "chat.generate", tokens=600)
        with pytest.raises(holdfast.Invalid) as other:
            client.reserve("careless", "chat.generate", tokens=601, id=reservation.id)
        assert other.value.reason == "CONFLICT"
        reservation.settle(tokens=212)
        with pytest.raises(holdfast.Invalid) as other:
            client._run(reservation._settle({"tokens": 213}, estimated=False))
        assert other.value.reason == "CONFLICT"
        reservation.settle(tokens=212)
    assert cluster.used("careless") == {"tokens": 212, "requests": 1}


def test_corrections_reports_keys_and_clocks(cluster: Cluster) -> None:
    with holdfast.Client(cluster.url, deadline=DEADLINE_S) as client:
        with client.reserve("thorough", "chat.generate", tokens=600) as reservation:
            pass
        reservation.correct(tokens=100)
        reported = client.report("thorough", "chat.generate", tokens=5)
        assert client.report("thorough", "chat.generate", tokens=5, id=reported["id"])["state"] == "SETTLED"
        first = client.reserve("thorough", "chat.generate", tokens=9, key="order-7", start=False)
        with client.reserve("thorough", "chat.generate", tokens=9, key="order-7") as second:
            assert (second.id, second.state) == (first.id, "STARTED")
            second.settle(tokens=1)
        for wrong_by in (86_400, 30, -7_200):
            client._clock._ahead = wrong_by
            client.reserve("thorough", "chat.generate").release()
            assert abs(client._clock._ahead) < 20
            client._clock._ahead = wrong_by
            client.report("thorough", "chat.generate", requests=0, tokens=1)
        client.cancel(client.reserve("thorough", "chat.generate").id)
    assert cluster.used("thorough") == {"tokens": 109, "requests": 3}


def test_a_run_stops_at_its_cap_and_goes_on_after_a_raise(cluster: Cluster) -> None:
    run = {"run": "it's r1"}
    with holdfast.Client(cluster.url, deadline=DEADLINE_S) as client:
        assert client.report("agent", "chat.generate", tokens=30, labels=run)["labels"] == run
        optional = {**run, "undeclared": "x"}
        with client.reserve(
            "agent", "chat.generate", tokens=60, optional_labels=optional, quota=True
        ) as held:
            held.settle(tokens=60)
        line = next(line for line in held.receipt["quota"] if line["id"] == "run-cap")
        assert (held.labels, line["labels"], line["remaining"]) == (run, run, 10)
        with pytest.raises(holdfast.Invalid, match="the plan has no label undeclared"):
            client.reserve("agent", "chat.generate", tokens=1, labels=optional)
        with pytest.raises(holdfast.Rejected) as refused:
            client.reserve("agent", "chat.generate", tokens=11, labels=run)
        assert (refused.value.limit, refused.value.labels) == ("run-cap", run)
        words = shlex.split(refused.value.raise_command or "")
        assert words[:4] == ["holdfast", "limit", "set", "run-cap"]
        command = [str(PROGRAM), *words[1:4], "200", *words[5:], "--endpoints", cluster.endpoints]
        subprocess.run(command, check=True)
        client.reserve("agent", "chat.generate", tokens=11, labels=run).release()


def test_optional_labels_give_a_tenant_no_other_key(cluster: Cluster, tmp_path: Path) -> None:
    """In a cluster of its own, since the other tests have no keys."""
    with running_cluster(tmp_path, PLAN) as own:
        command = [
            str(PROGRAM),
            "key",
            "create",
            "mine",
            "--tenant",
            "agent",
            "--json",
            "--endpoints",
            own.endpoints,
        ]
        secret = json.loads(subprocess.run(command, check=True, capture_output=True).stdout)["secret"]
        with holdfast.Client(own.url, secret, deadline=DEADLINE_S) as client:
            receipt = client.report(None, "chat", tokens=1, optional_labels={"key": "theirs", "run": "r1"})
            assert receipt["labels"] == {"key": "mine", "run": "r1"}
            with pytest.raises(holdfast.Invalid, match="two values"):
                client.report(None, "chat", tokens=1, labels={"run": "r1"}, optional_labels={"run": "r2"})


def test_litellms_proxy_admits_exactly_the_budget(cluster: Cluster, tmp_path: Path) -> None:
    pytest.importorskip("litellm", reason="LiteLLM is not installed")
    provider = Provider()
    with running_proxy(tmp_path, cluster.url, provider) as proxy:
        for used, stream in enumerate([False, True]):
            answer = httpx.post(
                **{**chat("usual", stream=stream), "url": f"{proxy}/v1/chat/completions"}, timeout=DEADLINE_S
            )
            told = [answer.headers[f"x-quota-{name}"] for name in ("used", "limit", "tier")]
            assert told == [str(15 * used + 24), "1000000000", "NORMAL"]
            until(lambda: cluster.held("no-team") == 0)
        assert admitted(proxy, lambda: cluster.held("no-team") == 0) == 98
        assert provider.asked[:2] == ["usual", "usual"]
        assert 1 <= provider.asked.count("other") <= 6, "from 95 % on"
        assert len(provider.asked) == 100
        until(lambda: cluster.held("no-team") == 0)
    assert cluster.used("no-team") == {"tokens": 1500, "requests": 100}


def test_nothing_is_counted_twice_or_forgotten_when_the_leader_dies(cluster: Cluster) -> None:
    """The last test: one node is missing afterwards."""
    settled: list[int] = []
    is_killed = threading.Event()

    def until_the_new_leader(round: int) -> bool:
        # Each caller also works for a while under the new leader.
        return not is_killed.is_set() or round % 20 != 0

    def in_threads(client: holdfast.Client) -> None:
        round = 0
        while until_the_new_leader(round := round + 1):
            with client.reserve("acme-threads", "chat.generate", tokens=600) as reservation:
                reservation.settle(tokens=round)
            settled.append(round)

    async def in_tasks() -> None:
        async def caller(client: holdfast.AsyncClient) -> None:
            round = 0
            while until_the_new_leader(round := round + 1):
                async with client.reserve("acme-threads", "chat.generate", tokens=600) as reservation:
                    await reservation.settle(tokens=round)
                settled.append(round)

        async with holdfast.AsyncClient(cluster.url, deadline=DEADLINE_S) as client:
            await asyncio.gather(*(caller(client) for _ in range(4)))

    with holdfast.Client(cluster.url, deadline=DEADLINE_S) as client, ThreadPoolExecutor(5) as threads:
        callers = [threads.submit(in_threads, client) for _ in range(4)]
        callers.append(threads.submit(asyncio.run, in_tasks()))
        try:
            until(lambda: len(settled) > 100)
            cluster.kill_leader()
        finally:
            is_killed.set()
        for caller in callers:
            caller.result()
    assert cluster.used("acme-threads") == {"tokens": sum(settled), "requests": len(settled)}


WAIT_PLAN = """
schema: admissionBudget.v1
routes:
  - name: all
    match: { route: "*" }
limits:
  tokens: { scope: tenant, unit: tokens, period: { limit: 1_000_000, every: lifetime } }
  paced: { scope: tenant, match: { route: paced }, unit: tokens, bucket: { amount: 100, per: 1s, burst: 10 }, wait_max: 2m }
  single: { scope: tenant, match: { route: single }, unit: slots, concurrency: 1, wait_max: 2m }
"""


@pytest.fixture(scope="module")
def paced_cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    if not PROGRAM:
        pytest.skip("HOLDFAST_BIN does not name a program")
    with running_cluster(tmp_path_factory.mktemp("paced"), WAIT_PLAN) as running:
        yield running


def test_threads_that_wait_lose_nothing(paced_cluster: Cluster) -> None:
    def work(client: holdfast.Client) -> None:
        with client.reserve("threads", "paced", tokens=10, wait=DEADLINE_S) as reservation:
            reservation.settle(tokens=10)

    with holdfast.Client(paced_cluster.url, deadline=DEADLINE_S) as client, ThreadPoolExecutor(4) as threads:
        list(threads.map(work, [client] * 12))
    assert paced_cluster.used("threads")["tokens"] == 120


def test_tasks_that_wait_lose_nothing(paced_cluster: Cluster) -> None:
    async def work(client: holdfast.AsyncClient, key: str) -> None:
        async with client.reserve("tasks", "paced", tokens=10, key=key, wait=DEADLINE_S) as reservation:
            await reservation.settle(tokens=10)

    async def run() -> None:
        async with holdfast.AsyncClient(paced_cluster.url, deadline=DEADLINE_S) as client:
            await asyncio.gather(*(work(client, f"job-{number}") for number in range(12)))

    asyncio.run(run())
    assert paced_cluster.used("tasks")["tokens"] == 120


def test_a_wait_that_ends_is_an_ordinary_refusal(paced_cluster: Cluster) -> None:
    client = holdfast.Client(paced_cluster.url, deadline=DEADLINE_S)
    with client, client.reserve("late", "single"), pytest.raises(holdfast.Rejected) as caught:
        client.reserve("late", "single", wait=0.5)
    assert caught.value.limit == "single"
    assert caught.value.has_waited
    assert (caught.value.retry_after or 0) >= 1
    assert "place" not in caught.value.problem
    assert paced_cluster.held("late") == 0
