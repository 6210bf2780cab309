"""The gateway books what llama.cpp itself has counted."""

import json
import os
import re

import httpx
import pytest
from processes import Server, free_port, start_gateway
from tenants import until

CONTEXT = 512
QUESTION = {"model": "smol", "temperature": 0, "messages": [{"role": "user", "content": "What is the capital of France?"}]}


def start_model(*options):
    port = free_port()
    usual = ["--model", os.environ["MODEL"], "--port", port, "--ctx-size", CONTEXT, "--parallel", 1, "--metrics", "--no-cache-prompt"]
    return Server("llama", port, [os.environ["LLAMA_SERVER"], *usual, *options])


@pytest.fixture(scope="module")
def servers():
    chats, embeddings = start_model(), start_model("--embeddings", "--pooling", "mean", "--batch-size", 64, "--ubatch-size", 64)
    upstream = '[[upstreams]]\nname = "{0}"\nmodels = ["{0}"]\nurl = "{1}"\ndialect = "both"\n'
    gateway = start_gateway("before-llama", upstream.format("smol", chats.url) + upstream.format("vectors", embeddings.url))
    try:
        for server in (chats, embeddings, gateway):
            server.wait_until_ready()
        yield chats, gateway
    finally:
        for server in (chats, embeddings, gateway):
            server.kill()


@pytest.fixture
def http(servers, tenant):
    with httpx.Client(base_url=servers[1].url, headers={"Authorization": f"Bearer {tenant.key}"}, timeout=300) as client:
        yield client


@pytest.fixture
def counted(servers):
    """The tokens that the server has processed and written during the test."""

    def total():
        page = httpx.get(f"{servers[0].url}/metrics").text
        return sum(map(int, re.findall(r"^llamacpp:(?:prompt_tokens|tokens_predicted)_total (\d+)$", page, re.MULTILINE)))

    before = total()
    return lambda: total() - before


def booked(tenant):
    until("nothing is held", lambda: tenant.quota()["held"] == 0, 300)
    return tenant.used()


@pytest.mark.parametrize("stream", [False, True])
@pytest.mark.parametrize("path", ["/v1/chat/completions", "/v1/messages"])
def test_an_answer_pays_the_servers_count(http, tenant, counted, path, stream):
    answer = http.post(path, json={**QUESTION, "max_tokens": 40, "stream": stream})
    assert answer.status_code == 200 and "Paris" in answer.text, answer.text
    assert booked(tenant) == counted() > 0


def test_cached_tokens_count_too(http, tenant, counted):
    http.post("/v1/chat/completions", json={**QUESTION, "max_tokens": 40}).raise_for_status()
    once = counted()
    http.post("/v1/chat/completions", json={**QUESTION, "max_tokens": 40, "cache_prompt": True}).raise_for_status()
    assert counted() < booked(tenant) == 2 * once


def test_the_body_of_curl_and_no_limit_are_understood(http, tenant, counted):
    body, form = json.dumps({**QUESTION, "max_tokens": -1}), {"Content-Type": "application/x-www-form-urlencoded"}
    assert "Paris" in http.post("/v1/chat/completions", content=body, headers=form).text
    assert booked(tenant) == counted()


def test_a_caller_who_hangs_up_pays_the_whole_answer(http, tenant, counted):
    with http.stream("POST", "/v1/chat/completions", json={**QUESTION, "max_tokens": 100, "stream": True, "ignore_eos": True}) as answer:
        next(answer.iter_lines())
    assert booked(tenant) == counted() > 100


def test_an_input_that_is_too_long_gets_the_reason_and_pays_no_tokens(http, tenant):
    long = "word " * CONTEXT
    chat = http.post("/v1/chat/completions", json={**QUESTION, "messages": [{"role": "user", "content": long}]})
    assert chat.status_code == 400 and "context size" in chat.text, chat.text
    for _ in range(6):
        vectors = http.post("/v1/embeddings", json={"model": "vectors", "input": "word " * 100})
        assert vectors.status_code == 400 and "too large" in vectors.text, vectors.text
    short = http.post("/v1/embeddings", json={"model": "vectors", "input": "word"}).raise_for_status()
    assert booked(tenant) == short.json()["usage"]["total_tokens"]
