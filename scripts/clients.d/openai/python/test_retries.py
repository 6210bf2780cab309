"""The SDK has its own rules for retries. The gateway's answers make it retry if that helps, and only then."""

import os
import signal
import subprocess

import openai
import pytest
from conftest import Tenant
from tenants import HOLDFAST, UPSTREAM, get, until

HELLO = {"model": "large", "messages": [{"role": "user", "content": "Hello"}]}


def test_over_a_rate_it_waits_as_long_as_it_is_told():
    hurried = Tenant("hurried")
    client = hurried.client(max_retries=2)
    client.chat.completions.create(**HELLO)
    client.chat.completions.create(**HELLO)
    # Only one refusal, so the SDK waited as long as the gateway said: its default of half a second is too short for one call
    # in 5 s.
    assert hurried.statuses == [200, 429, 200]

    with pytest.raises(openai.RateLimitError) as refused:
        client.with_options(max_retries=0).chat.completions.create(**HELLO)
    assert refused.value.code == "rate_limit_exceeded"
    assert (refused.value.body["level"], refused.value.body["limit"]) == ("tenant", "rate")
    assert 1 <= int(refused.value.response.headers["retry-after"]) <= 5


def test_it_gives_up_after_its_own_retries():
    narrow = Tenant("narrow")
    client = narrow.client(max_retries=1)
    endless = {"stand_in_tokens": "100000", "stand_in_tokens_per_s": "20"}
    with client.chat.completions.create(**HELLO, stream=True, metadata=endless) as stream:
        next(stream)
        with pytest.raises(openai.RateLimitError):
            client.chat.completions.create(**HELLO)
    assert narrow.statuses == [200, 429, 429]


def test_a_total_that_is_spent_is_not_asked_for_again(tenant):
    tenant.spend_all()
    with pytest.raises(openai.RateLimitError) as refused:
        tenant.client(max_retries=5).chat.completions.create(**HELLO)
    assert refused.value.code == "insufficient_quota"
    assert tenant.statuses == [429]


def test_a_provider_that_comes_back_answers_the_retry(tenant):
    def begin_again(response):
        """Starts the upstream again after the first 502."""
        if response.status_code == 502 and tenant.statuses.count(502) == 1:
            address = UPSTREAM.removeprefix("http://")
            command = [HOLDFAST, "stand-in", "--listen", address, "--stop-with-stdin"]
            # It ends with this process, since its standard input closes then.
            subprocess.Popen(command, stdin=subprocess.PIPE)
            until("the upstream serves again", is_back)

    def is_back():
        try:
            return get(f"{UPSTREAM}/v1/models")
        except OSError:
            return None

    client = tenant.client(begin_again, max_retries=2)
    key = {"Idempotency-Key": "one and the same"}
    os.kill(int(os.environ["UPSTREAM_PID"]), signal.SIGKILL)
    answer = client.chat.completions.create(**HELLO, extra_headers=key)
    assert tenant.statuses == [502, 200]
    assert tenant.used() == answer.usage.total_tokens

    # The same key returns the same answer; with another request it is an error.
    assert client.chat.completions.create(**HELLO, extra_headers=key) == answer
    assert tenant.used() == answer.usage.total_tokens
    with pytest.raises(openai.UnprocessableEntityError):
        client.chat.completions.create(**HELLO, max_tokens=5, extra_headers=key)
