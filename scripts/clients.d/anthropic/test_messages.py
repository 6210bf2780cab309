import os

import anthropic
import pytest
from conftest import Tenant
from tenants import ECHO_GATEWAY

HELLO = {"model": "large", "max_tokens": 20, "messages": [{"role": "user", "content": "Hello"}]}


def total(usage):
    return usage.input_tokens + usage.output_tokens


def test_a_message(tenant):
    raw = tenant.client().messages.with_raw_response.create(**HELLO)
    message = raw.parse()
    assert message.content[0].text.startswith("large counts tokens")
    assert int(raw.headers["x-quota-used"]) == total(message.usage) == tenant.used()


def test_a_stream(tenant):
    with tenant.client().messages.stream(**HELLO) as stream:
        text = "".join(stream.text_stream)
        message = stream.get_final_message()
    assert text == message.content[0].text and text.startswith("large counts tokens")
    assert total(message.usage) == tenant.used()


def test_keep_alives_change_nothing_of_a_stream(tenant):
    client = tenant.client(os.environ["HASTY_GATEWAY"])
    slow = {"stand_in_delay_ms": "100", "stand_in_tokens_per_s": "50"}
    with client.messages.stream(**HELLO, metadata=slow) as stream:
        assert "".join(stream.text_stream) == client.messages.create(**HELLO).content[0].text
    with pytest.raises(anthropic.APIStatusError, match="as ordered"):
        list(client.messages.create(**HELLO, stream=True, metadata={**slow, "stand_in_status": "400"}))


@pytest.mark.parametrize("stream", [False, True])
def test_a_tool_is_called(tenant, stream):
    @anthropic.beta_tool
    def add(a: int, b: int) -> str:
        """Adds two numbers."""
        return str(a + b)

    asked = {**HELLO, "messages": [{"role": "user", "content": '{"a": 1, "b": 2}'}]}
    # Sends the result of the tool by itself.
    runner = tenant.client(ECHO_GATEWAY).beta.messages.tool_runner(**asked, tools=[add], stream=stream)
    assert runner.until_done().content[0].text == "3"
    assert tenant.used() == 2 * 15


def test_tokens_are_counted_for_free(tenant):
    client = tenant.client()
    counted = client.messages.count_tokens(model="large", messages=HELLO["messages"])
    assert tenant.used() == 0
    assert counted.input_tokens == client.messages.create(**HELLO).usage.input_tokens


def test_over_a_rate_it_waits_as_long_as_it_is_told():
    hurried = Tenant("hurried")
    client = hurried.client()
    client.messages.create(**HELLO)
    client.messages.create(**HELLO)
    assert hurried.statuses == [200, 429, 200]

    with pytest.raises(anthropic.RateLimitError) as refused:
        client.with_options(max_retries=0).messages.create(**HELLO)
    error = refused.value
    assert (error.type, error.body["error"]["limit"]) == ("rate_limit_error", "rate")
    assert "rate" in error.api_message
    assert 1 <= int(error.response.headers["retry-after"]) <= 5


def test_a_total_that_is_spent_is_not_asked_for_again(tenant):
    tenant.spend_all()
    with pytest.raises(anthropic.RateLimitError):
        tenant.client().messages.create(**HELLO)
    assert tenant.statuses == [429]


def test_a_providers_failure_is_tried_again_and_costs_nothing(tenant):
    failing = {"metadata": {"stand_in_status": "529"}}
    with pytest.raises(anthropic.InternalServerError):
        tenant.client(max_retries=1).messages.create(**HELLO, extra_body=failing)
    assert len(tenant.statuses) == 2
    assert tenant.used() == 0


def test_a_wrong_key(tenant):
    with pytest.raises(anthropic.AuthenticationError):
        tenant.client().with_options(api_key="hf_wrong").messages.create(**HELLO)
    assert tenant.statuses == [401]
