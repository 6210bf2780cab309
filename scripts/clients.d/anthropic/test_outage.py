"""The SDK does not notice that the first of two upstreams fails, unless content has already arrived."""

import anthropic
import outage
import pytest
from tenants import UPSTREAM

HELLO = {"max_tokens": 20, "messages": [{"role": "user", "content": "Hello"}]}


@pytest.mark.parametrize("model", outage.MODELS)
def test_every_call_is_answered_and_charged_once(tenant, model):
    direct = tenant.client(UPSTREAM).messages.create(model=model, **HELLO)
    client = tenant.client(outage.GATEWAY, max_retries=0)
    whole = client.messages.create(model=model, **HELLO)
    with client.messages.stream(model=model, **HELLO) as stream:
        assert [event.type for event in stream].count("message_start") == 1
        streamed = stream.get_final_message()

    assert whole.content[0].text == streamed.content[0].text == direct.content[0].text
    assert outage.failed_attempts(model) == 2
    assert outage.charged(tenant) == sum(usage.input_tokens + usage.output_tokens for usage in (whole.usage, streamed.usage))


def test_a_stream_that_is_cut_after_content_raises(tenant):
    client = tenant.client(outage.GATEWAY, max_retries=0)
    with client.messages.stream(model="large", **HELLO, extra_body=outage.CUT_AFTER_CONTENT) as stream:
        assert next(stream.text_stream).startswith("large")
        with pytest.raises(anthropic.APIStatusError):
            stream.until_done()
