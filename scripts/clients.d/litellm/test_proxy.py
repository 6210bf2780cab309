"""The client talks to LiteLLM's proxy, which has a key of the gateway."""

import json
import os
import socket
import subprocess
import sys
from pathlib import Path

import openai
import pytest
from tenants import GATEWAY, PATIENCE_S, Tenant, get, until

HELLO = {"messages": [{"role": "user", "content": "Hello"}], "max_tokens": 20}
PROXY_KEY = "sk-only-for-this-test-0123456789abcdef"


@pytest.fixture(scope="module")
def proxy():
    """The proxy's address, and the tenants whose keys it uses. The name of a model is provider and tenant."""
    tenants = {name: Tenant(f"proxy-{name}") for name in ["openai", "anthropic", "spent"]}
    tenants["spent"].spend_all()
    models = []
    for name, tenant in tenants.items():
        provider = "anthropic" if name == "anthropic" else "openai"
        address = GATEWAY if name == "anthropic" else f"{GATEWAY}/v1"
        upstream = {"model": f"{provider}/large", "api_base": address, "api_key": tenant.key}
        models.append({"model_name": name, "litellm_params": upstream})
    config = Path(os.environ["WORK"], "litellm.yaml")
    config.write_text(json.dumps({"model_list": models, "general_settings": {"master_key": PROXY_KEY}}))

    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    program = Path(sys.executable).parent / "litellm"
    process = subprocess.Popen([program, "--config", config, "--host", "127.0.0.1", "--port", str(port)])

    def is_ready():
        assert process.poll() is None, "the proxy has ended"
        try:
            return get(f"http://127.0.0.1:{port}/health/liveliness")
        except OSError:
            return None

    try:
        until("the proxy is ready", is_ready, 6 * PATIENCE_S)
        yield openai.OpenAI(base_url=f"http://127.0.0.1:{port}/v1", api_key=PROXY_KEY, max_retries=0), tenants
    finally:
        process.terminate()
        process.wait()


@pytest.mark.parametrize("provider", ["openai", "anthropic"])
def test_answers_and_streams(proxy, provider):
    client, tenants = proxy
    answer = client.chat.completions.create(model=provider, **HELLO)
    assert answer.choices[0].message.content.startswith("large counts tokens")
    usage = {"include_usage": True}
    chunks = list(client.chat.completions.create(model=provider, **HELLO, stream=True, stream_options=usage))
    text = "".join(choice.delta.content or "" for chunk in chunks for choice in chunk.choices)
    assert text == answer.choices[0].message.content
    assert tenants[provider].used() == answer.usage.total_tokens + chunks[-1].usage.total_tokens


def test_a_refusal_reaches_the_client(proxy):
    client, _ = proxy
    with pytest.raises(openai.RateLimitError, match="total"):
        client.chat.completions.create(model="spent", **HELLO)
