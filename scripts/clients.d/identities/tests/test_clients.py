"""Callers use the ordinary SDKs, and pay the listed model's price for 100 tokens of input and 20 of output."""

import anthropic
import openai
import pytest
from aws_sources import AwsContainer
from azure_sources import AzureWorkload
from gateways import PROMPT
from google_sources import GoogleMetadata


@pytest.mark.parametrize(
    ("kind", "model", "micros"),
    [
        (AwsContainer, "eu.anthropic.claude-sonnet-4-5-20250929-v1:0", 600),
        (AwsContainer, "global.anthropic.claude-haiku-4-5-20251001-v1:0", 200),
        (GoogleMetadata, "claude-sonnet-4-5@20250929", 600),
        (AzureWorkload, "claude-haiku-4-5", 200),
    ],
)
def test_anthropics_sdk_works_at_the_listed_price(cloud, gateway, key, kind, model, micros):
    _, provider = cloud(kind)
    gateway.start(provider.upstream())
    client = anthropic.Anthropic(base_url=gateway.url, api_key=key, max_retries=0)
    assert client.messages.create(model=model, **PROMPT).content[0].text
    assert gateway.booked_micros() == micros
    with client.messages.stream(model=model, **PROMPT) as stream:
        assert stream.get_final_text()
    assert client.messages.count_tokens(model=model, messages=PROMPT["messages"]).input_tokens == 100
    assert gateway.booked_micros() == 2 * micros


@pytest.mark.parametrize(("kind", "model"), [(AwsContainer, "openai.gpt-oss-120b-1:0"), (AzureWorkload, "gpt-oss-120b")])
def test_openais_sdk_works_at_the_listed_price(cloud, gateway, key, kind, model):
    _, provider = cloud(kind)
    gateway.start(provider.upstream("openai"))
    client = openai.OpenAI(base_url=f"{gateway.url}/v1", api_key=key, max_retries=0)
    assert client.chat.completions.create(model=model, **PROMPT).choices[0].message.content
    chunks = list(client.chat.completions.create(model=model, stream=True, **PROMPT))
    assert any(choice.delta.content for chunk in chunks for choice in chunk.choices)
    assert client.responses.create(model=model, input="Hello", max_output_tokens=50).output_text
    assert gateway.booked_micros() == 3 * 27
