"""The SDK does not notice that the first of two upstreams fails, unless content has already arrived."""

import openai
import outage
import pytest
from tenants import UPSTREAM

HELLO = [{"role": "user", "content": "Hello"}]


def chat_text(chunks):
    return "".join(choice.delta.content or "" for chunk in chunks for choice in chunk.choices)


def response_text(events):
    return "".join(event.delta for event in events if event.type == "response.output_text.delta")


@pytest.mark.parametrize("model", outage.MODELS)
def test_every_call_is_answered_and_charged_once(tenant, model):
    direct = tenant.client(gateway=UPSTREAM).responses.create(model=model, input=HELLO)
    client = tenant.client(gateway=outage.GATEWAY, max_retries=0)
    chat = client.chat.completions.create(model=model, messages=HELLO)
    chunks = list(client.chat.completions.create(model=model, messages=HELLO, stream=True, stream_options={"include_usage": True}))
    response = client.responses.create(model=model, input=HELLO)
    events = list(client.responses.create(model=model, input=HELLO, stream=True))

    texts = [chat.choices[0].message.content, chat_text(chunks), response.output_text, response_text(events)]
    assert texts == 4 * [direct.output_text]
    assert [event.type for event in events].count("response.created") == 1
    assert outage.failed_attempts(model) == 4
    answers = [chat, chunks[-1], response, events[-1].response]
    assert outage.charged(tenant) == sum(answer.usage.total_tokens for answer in answers)


def test_a_stream_that_is_cut_after_content_raises(tenant):
    client = tenant.client(gateway=outage.GATEWAY, max_retries=0)
    cut = {"model": "large", "stream": True, **outage.CUT_AFTER_CONTENT}
    for stream, text in [
        (client.chat.completions.create(messages=HELLO, **cut), chat_text),
        (client.responses.create(input=HELLO, **cut), response_text),
    ]:
        received = []
        with pytest.raises(openai.APIError) as failed:
            for event in stream:
                received.append(event)
        assert text(received).startswith("large")
        assert failed.value.code == "upstream_failed"
