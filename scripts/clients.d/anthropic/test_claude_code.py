"""Requests as Claude Code makes them: with `ANTHROPIC_BASE_URL` and `ANTHROPIC_AUTH_TOKEN`."""

import anthropic
from tenants import GATEWAY, arrived

BETAS = ["claude-code-20250219", "interleaved-thinking-2025-05-14", "context-management-2025-06-27"]
CACHED = {"cache_control": {"type": "ephemeral"}}
READ = {"name": "Read", "description": "Reads a file.", "input_schema": {"type": "object", "properties": {"path": {"type": "string"}}}}
ASKED = {
    "model": "claude-sonnet-4-5-20250929",
    "system": [
        {"type": "text", "text": "You are Claude Code, Anthropic's official CLI for Claude.", **CACHED},
        {"type": "text", "text": "Be concise.", **CACHED},
    ],
    "messages": [{"role": "user", "content": [{"type": "text", "text": "What is in README.md?", **CACHED}]}],
    "tools": [READ],
    "betas": BETAS,
    "extra_query": {"beta": "true"},
}


def test_a_stream_with_thinking(tenant, monkeypatch):
    monkeypatch.delenv("ANTHROPIC_API_KEY", raising=False)
    monkeypatch.setenv("ANTHROPIC_BASE_URL", GATEWAY)
    monkeypatch.setenv("ANTHROPIC_AUTH_TOKEN", tenant.key)
    client = anthropic.Anthropic(default_headers={"x-app": "cli"})
    counted = client.beta.messages.count_tokens(**ASKED)

    stream = client.beta.messages.stream(
        **ASKED,
        max_tokens=32_000,
        thinking={"type": "enabled", "budget_tokens": 31_999},
        extra_body={
            "context_management": {"edits": [{"type": "clear_thinking_20251015", "keep": "all"}]},
            "metadata": {"user_id": "user_0_account__session_0", "stand_in_tokens": "30", "stand_in_reasoning_tokens": "10"},
        },
    )
    with stream as events:
        message = events.get_final_message()
    assert [block.type for block in message.content] == ["thinking", "text"]
    assert message.content[0].signature
    assert (message.usage.input_tokens, message.usage.output_tokens) == (counted.input_tokens, 30)
    assert tenant.used() == counted.input_tokens + 30

    request = arrived()
    assert (request["path"], request["query"], request["max_tokens"]) == ("/v1/messages", "beta=true", 32_000)
    assert {"system", "tools", "thinking", "context_management"} <= set(request["fields"])
    assert request["headers"]["anthropic-beta"] == ",".join(BETAS)
    assert tenant.key not in str(request["headers"])
