import anthropic
import openai
import pytest
from langchain_anthropic import ChatAnthropic
from langchain_core.messages import AIMessageChunk, HumanMessage, ToolMessage
from langchain_openai import ChatOpenAI
from tenants import ECHO_GATEWAY, GATEWAY

CHATS = {
    "openai": lambda gateway, **options: ChatOpenAI(base_url=f"{gateway}/v1", **options),
    "anthropic": lambda gateway, **options: ChatAnthropic(base_url=gateway, **options),
}


@pytest.fixture(params=CHATS)
def chat(request, tenant):
    """Makes a model for each provider."""
    options = {"model": "large", "api_key": tenant.key, "max_tokens": 20, "stream_usage": True}
    return lambda gateway: CHATS[request.param](gateway, **options)


def test_an_answer(tenant, chat):
    answer = chat(GATEWAY).invoke("Hello")
    assert answer.text.startswith("large counts tokens")
    assert answer.usage_metadata["total_tokens"] == tenant.used()


def test_a_stream_has_its_usage(tenant, chat):
    answer = sum(chat(GATEWAY).stream("Hello"), AIMessageChunk(""))
    assert answer.text.startswith("large counts tokens")
    assert answer.usage_metadata["total_tokens"] == tenant.used()


@pytest.mark.parametrize("stream", [False, True])
def test_a_tool_is_called(tenant, chat, stream):
    def add(a: int, b: int) -> int:
        """Adds two numbers."""
        return a + b

    model = chat(ECHO_GATEWAY).bind_tools([add])
    asked = [HumanMessage('{"a": 1, "b": 2}')]
    answer = sum(model.stream(asked), AIMessageChunk("")) if stream else model.invoke(asked)
    [call] = answer.tool_calls
    assert (call["name"], call["args"]) == ("add", {"a": 1, "b": 2})
    result = ToolMessage(str(add(**call["args"])), tool_call_id=call["id"])
    assert model.invoke([*asked, answer, result]).text == "3"
    assert tenant.used() == 2 * 15


def test_a_refusal(tenant, chat):
    tenant.spend_all()
    with pytest.raises((openai.RateLimitError, anthropic.RateLimitError), match="total"):
        chat(GATEWAY).invoke("Hello")
