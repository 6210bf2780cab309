"""A job with more workers than its team has slots waits for a provider's quota, on the first plan of `holdfast up`."""

import contextlib
import json
import os
import re
import socket
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import openai
import pytest
from tenants import HOLDFAST, until

GUIDE = Path(__file__).parents[4] / "docs/guides/capacity.md"
WORKERS = 300
# The quota refills 800 000 tokens a minute, so the job needs about 20 s.
JOB_TOKENS = 850
BUSY_MODEL, IDLE_MODEL = "gpt-5-mini", "llama-3"
UPSTREAM = '[[upstreams]]\nname = "{}"\nurl = "{}"\nmodels = ["{}"]\n'


@contextlib.contextmanager
def running(*words, **options):
    """A program of Holdfast that stops at the end of the block, when its standard input closes."""
    with subprocess.Popen([HOLDFAST, *words, "--stop-with-stdin"], stdin=subprocess.PIPE, text=True, **options) as process:
        try:
            yield process
        finally:
            process.communicate()


@contextlib.contextmanager
def stand_in():
    """The base URL of a new provider."""
    with running("stand-in", "--listen", "127.0.0.1:0", stdout=subprocess.PIPE, stderr=subprocess.STDOUT) as process:
        ready = process.stdout.readline()
        assert "listening on " in ready, ready
        yield f"http://{ready.split()[-1]}/v1"


def free_addresses(count):
    with contextlib.ExitStack() as stack:
        listeners = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{listener.getsockname()[1]}" for listener in listeners]


class Server:
    """`holdfast up` in its own home folder. Its commands get no variable of the other tests' cluster."""

    def __init__(self, home):
        ports = [f"HOLDFAST_{port}_LISTEN" for port in ["GATEWAY", "CLIENT", "PEER", "HTTP"]]
        self.env = {"PATH": os.environ["PATH"], "HOME": str(home), **dict(zip(ports, free_addresses(len(ports)), strict=True))}
        self.url = f"http://{self.env['HOLDFAST_GATEWAY_LISTEN']}"

    def holdfast(self, *words, text=None):
        return subprocess.run([HOLDFAST, *words], env=self.env, input=text, check=True, stdout=subprocess.PIPE, text=True).stdout

    def is_ready(self):
        return subprocess.run(["curl", "-sf", f"{self.url}/readyz"], capture_output=True).returncode == 0

    def count(self, state):
        """The requests that are `waiting`, `running` or `ended` at all quotas."""
        return sum(rate[state] for rate in json.loads(self.holdfast("top", "rates", "--json"))["rates"])

    def client(self, user, **options):
        key = self.holdfast("key", "create", user, "--tenant", "web", "--user", user).strip()
        return openai.OpenAI(base_url=f"{self.url}/v1", api_key=key, **options)


@pytest.fixture
def server(tmp_path):
    """Has two providers. Its plan is the first one, with the guide's quota for OpenAI."""
    quota = re.search(r"^  openai-tokens:\n(?:    .*\n)+", GUIDE.read_text(), re.MULTILINE)[0]
    with stand_in() as busy, stand_in() as idle:
        server = Server(tmp_path)
        config = tmp_path / "up.toml"
        config.write_text(UPSTREAM.format("openai", busy, BUSY_MODEL) + UPSTREAM.format("local", idle, IDLE_MODEL))
        with running("up", "--config", config, env=server.env):
            until("holdfast up is ready", server.is_ready)
            server.holdfast("prices", "set", IDLE_MODEL, "--input", "0.10 USD", "--output", "0.40 USD")
            plan = server.holdfast("plan", "get").replace("\nlimits:\n", f"\nlimits:\n{quota}")
            assert quota in plan
            server.holdfast("plan", "apply", "-", text=plan)
            yield server


def chat(client, model, tokens, **options):
    """Returns the seconds until the answer, or the error."""
    began = time.monotonic()
    try:
        client.chat.completions.create(model=model, max_completion_tokens=tokens, messages=[{"role": "user", "content": "Hello"}], **options)
    except openai.APIError as error:
        return error
    return time.monotonic() - began


def errors_of(results):
    return [result for result in results if isinstance(result, openai.APIError)]


def test_a_job_that_waits_for_a_quota_loses_no_request_and_leaves_room_for_a_colleague(server):
    job, colleague = server.client("job"), server.client("ada", max_retries=0)
    # A gateway learns of a new key and a new plan a moment later.
    until("the colleague's key works", lambda: not errors_of([chat(colleague, IDLE_MODEL, 100)]))
    # The quota stands still until the whole job is in line, however slowly a busy machine sends it.
    server.holdfast("limit", "set", "openai-tokens", "1", "--burst", "800000", "--model", BUSY_MODEL)
    # It counts the maximum of each answer. Eight of these leave less of its burst than one request of the job needs.
    assert not errors_of([chat(job, BUSY_MODEL, 99_950) for _ in range(7)])

    with ThreadPoolExecutor(WORKERS + 1) as workers:
        # Requests wait for a quota that stands still only while a running request may return tokens.
        workers.submit(chat, job, BUSY_MODEL, 99_950, metadata={"stand_in_delay_ms": "30000"})
        until("the eighth request runs", lambda: server.count("running") == 1 and server.count("ended") == 7)
        requests = [workers.submit(chat, job, BUSY_MODEL, JOB_TOKENS) for _ in range(WORKERS)]
        until("the whole job waits", lambda: server.count("waiting") == WORKERS)
        server.holdfast("limit", "unset", "openai-tokens", "--model", BUSY_MODEL)
        until("the line moves", lambda: sum(request.done() for request in requests) >= WORKERS // 10)
        colleagues = [chat(colleague, model, JOB_TOKENS) for model in [IDLE_MODEL, BUSY_MODEL]]
        overtaken = sum(not request.done() for request in requests)
    results = [request.result() for request in requests]

    lost = errors_of(results)
    assert not lost, f"{len(lost)} requests are lost, such as {lost[0]}; the colleague got {colleagues}"
    assert not errors_of(colleagues)
    assert overtaken > WORKERS // 3, "the colleague does not wait for the end of the job"
    assert sum(seconds > 5 for seconds in results) > WORKERS // 2, "most requests have waited"


def test_a_job_that_begins_at_an_idle_quota_waits_for_the_slots_of_its_team(server):
    job, colleague = server.client("job", max_retries=0), server.client("ada", max_retries=0)
    until("the colleague's key works", lambda: not errors_of([chat(colleague, IDLE_MODEL, 100)]))
    slow = {"stand_in_delay_ms": "5000"}

    with ThreadPoolExecutor(WORKERS) as workers:
        requests = [workers.submit(chat, job, BUSY_MODEL, JOB_TOKENS, metadata=slow) for _ in range(WORKERS)]
        until("the first request has ended", lambda: any(request.done() for request in requests))
        colleagues = [chat(colleague, IDLE_MODEL, JOB_TOKENS)]

    lost = errors_of([request.result() for request in requests])
    assert not lost, f"{len(lost)} requests are lost, such as {lost[0]}"
    assert not errors_of(colleagues)
