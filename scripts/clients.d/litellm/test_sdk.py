import litellm
import pytest
from tenants import GATEWAY

HELLO = {"messages": [{"role": "user", "content": "Hello"}], "max_tokens": 20}


@pytest.fixture(params=["openai", "anthropic"])
def gateway(request, tenant):
    """Names the gateway to the SDK as each provider."""
    address = {"openai": f"{GATEWAY}/v1", "anthropic": GATEWAY}[request.param]
    return {"model": f"{request.param}/large", "api_base": address, "api_key": tenant.key, **HELLO}


def test_an_answer(tenant, gateway):
    answer = litellm.completion(**gateway)
    assert answer.choices[0].message.content.startswith("large counts tokens")
    assert answer.usage.total_tokens == tenant.used()


def test_a_stream_has_its_usage(tenant, gateway):
    chunks = list(litellm.completion(**gateway, stream=True, stream_options={"include_usage": True}))
    answer = litellm.stream_chunk_builder(chunks)
    assert answer.choices[0].message.content.startswith("large counts tokens")
    assert answer.usage.total_tokens == tenant.used()


def test_a_refusal(tenant, gateway):
    tenant.spend_all()
    with pytest.raises(litellm.RateLimitError, match="total"):
        litellm.completion(**gateway)
