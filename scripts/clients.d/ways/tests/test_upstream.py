"""LiteLLM behind our gateway, by the recipe of the manual."""

from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import Tenant, http
from processes import file, start_gateway
from provider import TOKENS
from tenants import until
from ways import Gateway, recipe, replaced, start_litellm

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def behind(provider):
    upstream, config, callback = (recipe("guides/your-gateway.md", "LiteLLM as an upstream", n) for n in range(3))
    file("plain_requests.py", callback)
    secret = {"LITELLM_MASTER_KEY": "sk-only-for-this-test-0123456789abcdef"}
    litellm = start_litellm(replaced(config, {"http://vllm.internal:8000": provider.url}), **secret)
    gateway = start_gateway("before-litellm", replaced(upstream, {"http://litellm.internal:4000": litellm.url}), **secret)
    try:
        for server in (litellm, gateway):
            server.wait_until_ready()
        yield Gateway([gateway], provider)
    finally:
        for server in (litellm, gateway):
            server.kill()


@pytest.fixture
def tenant(request, behind):
    with ThreadPoolExecutor(1) as threads:
        yield Tenant(request.function.__name__[:40], behind, threads)


def test_both_apis_reach_one_model_and_pay_its_usage(tenant, behind):
    for stream in (False, True):
        tenant.ask(stream=stream)
        message = {"model": "large", "max_tokens": 540, "stream": stream, "messages": [{"role": "user", "content": tenant.name}]}
        answer = http.post(f"{behind.servers[0].url}/v1/messages", json=message, headers=behind.headers(tenant.name, None))
        assert answer.status_code == 200 and "Hello" in answer.text, answer.text
    assert (tenant.models, tenant.used()) == (["llama-70b"] * 4, 4 * TOKENS)


def test_a_caller_gets_only_the_model_that_it_pays_for(tenant):
    assert tenant.send(model="small,large").result().status_code == 404
    tenant.ask(model="small", extra_body={"model": "llama-70b"})
    for orders in [
        {"fallbacks": [{"small": ["large"]}]},
        {"context_window_fallbacks": [{"small": ["large"]}]},
        {"router_settings_override": {"fallbacks": [{"small": ["large"]}]}},
    ]:
        assert tenant.send(model="small", max_tokens=999, **orders).result().status_code == 400
    assert tenant.models == ["llama-8b"] * 4


def test_a_caller_cannot_set_a_timeout(tenant, behind):
    with behind.provider.busy():
        orders = [{"timeout": 0.001}, {"request_timeout": 0.001}, {"headers": {"x-litellm-timeout": "0.001"}}]
        answers = [tenant.send(**order) for order in orders]
        until("the provider works on a request", lambda: tenant.models)
    assert [answer.result().status_code for answer in answers] == [200] * 3
