"""Every kind of answer arrives as the provider sent it, and is charged with its usage."""

import asyncio
import os

import openai
import pytest
from tenants import GATEWAY, arrived, until

HELLO = {"model": "large", "messages": [{"role": "user", "content": "Hello"}]}


def test_a_chat_completion(tenant):
    raw = tenant.client().chat.completions.with_raw_response.create(**HELLO)
    completion = raw.parse()
    assert completion.choices[0].message.content.startswith("large counts tokens")
    assert int(raw.headers["x-quota-used"]) == completion.usage.total_tokens == tenant.used()


@pytest.mark.parametrize("asked", [True, False])
def test_a_stream_tells_its_usage_only_if_asked(tenant, asked):
    client = tenant.client()
    whole = client.chat.completions.create(**HELLO)
    options = {"stream_options": {"include_usage": True}} if asked else {}
    chunks = list(client.chat.completions.create(**HELLO, stream=True, **options))
    text = "".join(choice.delta.content or "" for chunk in chunks for choice in chunk.choices)
    assert text == whole.choices[0].message.content
    assert [chunk.usage for chunk in chunks if chunk.usage] == ([whole.usage] if asked else [])
    # The chunk with the usage has no choices. Clients that did not request it may fail on that.
    assert [bool(chunk.choices) for chunk in chunks].count(False) == asked
    assert tenant.used() == 2 * whole.usage.total_tokens


def test_keep_alives_change_nothing_of_a_stream(tenant):
    client = tenant.client(gateway=os.environ["HASTY_GATEWAY"])
    slow = {"stand_in_delay_ms": "100", "stand_in_tokens_per_s": "50"}
    whole = client.chat.completions.create(**HELLO).choices[0].message.content
    chunks = client.chat.completions.create(**HELLO, stream=True, metadata=slow)
    assert "".join(choice.delta.content or "" for chunk in chunks for choice in chunk.choices) == whole
    with client.responses.stream(model="large", input="Hello", metadata=slow) as stream:
        assert stream.get_final_response().output_text == whole
    with pytest.raises(openai.APIError, match="as ordered"):
        list(client.chat.completions.create(**HELLO, stream=True, metadata={**slow, "stand_in_status": "400"}))


def test_a_responses_stream_that_is_refused_after_keep_alives_raises_the_reason(tenant):
    responses = tenant.client(gateway=os.environ["HASTY_GATEWAY"]).responses
    refused = {"model": "large", "input": "Hello", "metadata": {"stand_in_delay_ms": "500", "stand_in_status": "400"}}
    with pytest.raises(openai.APIError, match="as ordered"):
        list(responses.create(**refused, stream=True))
    with pytest.raises(openai.APIError, match="as ordered"), responses.stream(**refused) as stream:
        stream.get_final_response()
    assert tenant.statuses == [200, 200]


def test_a_stream_that_is_cancelled_pays_for_the_whole_answer(tenant):
    pace = {"stand_in_tokens": "100", "stand_in_tokens_per_s": "50"}
    with tenant.client().chat.completions.create(**HELLO, stream=True, metadata=pace) as stream:
        for _, chunk in zip(range(10), stream):
            assert chunk.choices
    until("the rest is given back", lambda: tenant.quota()["held"] == 0)
    assert 100 < tenant.used() < 120
    assert until("the answer has ended", lambda: arrived()["ended"]) != "hung_up"


def test_twenty_streams_at_once(tenant):
    async def stream(client, tokens):
        wanted = {"max_tokens": tokens, "stream": True, "stream_options": {"include_usage": True}}
        chunks = [chunk async for chunk in await client.chat.completions.create(**HELLO, **wanted)]
        assert chunks[-1].usage.completion_tokens == tokens
        return chunks[-1].usage.total_tokens

    async def all_of_them():
        async with openai.AsyncOpenAI(base_url=f"{GATEWAY}/v1", api_key=tenant.key) as client:
            return await asyncio.gather(*(stream(client, 10 + number) for number in range(20)))

    assert sum(asyncio.run(all_of_them())) == tenant.used()


def test_embeddings(tenant):
    answer = tenant.client().embeddings.create(model="embedding", input=["one", "two"])
    assert len(answer.data) == 2 and answer.data[0].embedding != answer.data[1].embedding
    assert answer.usage.total_tokens == tenant.used()


def test_responses(tenant):
    client = tenant.client()
    whole = client.responses.create(model="large", input="Hello")
    assert whole.output_text.startswith("large counts tokens")
    events = list(client.responses.create(model="large", input="Hello", stream=True))
    assert "".join(event.delta for event in events if event.type == "response.output_text.delta") == whole.output_text
    assert events[-1].type == "response.completed" and events[-1].response.usage == whole.usage
    assert tenant.used() == 2 * whole.usage.total_tokens


def test_a_background_response(tenant):
    client = tenant.client()
    pace = {"stand_in_tokens_per_s": "50"}
    queued = client.responses.create(model="large", input="Hello", background=True, metadata=pace)
    assert queued.status == "queued"

    def ended():
        response = client.responses.retrieve(queued.id)
        return response if response.status == "completed" else None

    usage = until("it has ended", ended).usage
    until("it is settled", lambda: tenant.quota()["held"] == 0)
    assert tenant.used() == usage.total_tokens


def test_models(tenant):
    assert "large" in [model.id for model in tenant.client().models.list()]
