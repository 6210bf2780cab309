"""The client for Azure sends `api-key`, `api-version` and its own paths. The gateway takes them as the usual ones."""

import openai
import pytest
from tenants import GATEWAY, Tenant, arrived

HELLO = {"model": "large", "messages": [{"role": "user", "content": "Hello"}]}


def client(key, **options):
    return openai.AzureOpenAI(**{"azure_endpoint": GATEWAY, "api_version": "2024-10-21", "api_key": key, **options})


@pytest.mark.parametrize("options", [{}, {"azure_deployment": "small"}, {"api_version": "preview"}])
def test_answers_are_charged(tenant, options):
    azure = client(tenant.key, **options)
    model = options.get("azure_deployment", "large")
    whole = azure.chat.completions.create(**HELLO)
    assert whole.choices[0].message.content.startswith(f"{model} counts tokens")
    sent = arrived()
    assert (sent["path"], sent["query"], sent["model"]) == ("/v1/chat/completions", "", model)
    chunks = list(azure.chat.completions.create(**HELLO, stream=True))
    text = "".join(choice.delta.content or "" for chunk in chunks for choice in chunk.choices)
    assert text == whole.choices[0].message.content
    assert tenant.used() == 2 * whole.usage.total_tokens


@pytest.mark.parametrize("options", [{}, {"azure_deployment": "embedding"}])
def test_other_calls(tenant, options):
    azure = client(tenant.key, **options)
    vectors = azure.embeddings.create(model="embedding", input="Hello")
    answer = azure.responses.create(model="large", input="Hello")
    assert answer.output_text.startswith("large counts tokens")
    azure.responses.create(model="large", input="And now?", previous_response_id=answer.id)
    assert "large" in [model.id for model in azure.models.list()]
    assert tenant.used() > vectors.usage.total_tokens + answer.usage.total_tokens


def test_a_refusal():
    azure = client(Tenant("hurried-azure").key, max_retries=0)
    azure.chat.completions.create(**HELLO)
    with pytest.raises(openai.RateLimitError, match="rate") as refused:
        azure.chat.completions.create(**HELLO)
    assert 1 <= int(refused.value.response.headers["retry-after"]) <= 5


def test_a_wrong_key():
    with pytest.raises(openai.AuthenticationError):
        client("hf_wrong").chat.completions.create(**HELLO)


def test_a_base_url_with_the_usual_path(tenant):
    azure = openai.AzureOpenAI(base_url=f"{GATEWAY}/v1", api_key=tenant.key, api_version="preview")
    answer = azure.responses.create(model="large", input="Hello")
    assert answer.usage.total_tokens == tenant.used()
