"""The usages that are compared, and the answers in which providers report them."""

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

Entry = dict[str, Any]  # of LiteLLM's price list
Json = dict[str, Any]

PROMPT = ("input", "cached", "cached_audio", "cache_write", "cache_write_hour", "audio_input", "image_input", "video_input")
COMPLETION = ("output", "reasoning", "audio_output", "image_output", "video_output")

# Each token is counted under one name only. The numbers are large, so that a wrong price is more than a millionth.
PLAIN = {"input": 12_345, "output": 6_789}
SHAPES = {
    "plain": PLAIN,
    "cached": {**PLAIN, "cached": 20_480},
    "cache writes": {**PLAIN, "cached": 2_048, "cache_write": 10_007},
    "long cache writes": {**PLAIN, "cache_write": 3_001, "cache_write_hour": 10_007},
    "reasoning": {**PLAIN, "reasoning": 9_973},
    "audio": {**PLAIN, "audio_input": 4_001, "audio_output": 3_001},
    "cached audio": {**PLAIN, "cached": 2_048, "cached_audio": 4_096},
    "image tokens": {**PLAIN, "image_input": 5_003, "image_output": 1_120},
    "video tokens": {**PLAIN, "video_input": 5_003, "video_output": 2_003},
    "searches": {**PLAIN, "searches": 3},
}

# The beginning of the names of entries for one quality and size of pictures.
VARIANT = r"^(\w+/)?\d+-x-\d+/"

# For models without a price for tokens: what is counted, by the mode.
PIECES = {"image_generation": {"images": 3}, "audio_speech": {"characters": 4_001}, "audio_transcription": {"seconds": 601}}

# What each API can report.
COUNTED = {
    "chat": {*PROMPT, *COMPLETION, "searches"},
    "responses": {"input", "cached", "cache_write", "cache_write_hour", "output", "reasoning", "searches"},
    "messages": {"input", "cached", "cache_write", "cache_write_hour", "output", "searches"},
    "embeddings": {"input"},
}
TIERS = [{"service_tier": tier} for tier in ("flex", "priority", "fast", "ultrafast", "batch")]
OPTIONS: dict[str, list[dict[str, str]]] = {
    "openai": [{}, *TIERS, {"region": "eu"}, {"region": "eu", "service_tier": "priority"}],
    "gemini": [{}, *TIERS],
    "anthropic": [
        {},
        {"service_tier": "priority"},
        {"service_tier": "batch"},
        {"speed": "fast"},
        {"inference_geo": "us"},
        {"speed": "fast", "inference_geo": "us"},
    ],
}


@dataclass(frozen=True)
class Case:
    """One usage of one model."""

    key: str  # the model's name in the list
    entry: Entry = field(repr=False)
    form: str
    shape: str
    counts: dict[str, int]
    options: dict[str, str]

    @property
    def provider(self) -> str:
        return provider_of(self.entry)

    @property
    def model(self) -> str:
        return re.sub(VARIANT, "", self.key.removeprefix(f"{self.provider}/"))

    def count(self, *names: str) -> int:
        return sum(self.counts.get(name, 0) for name in names)

    def __str__(self) -> str:
        return ", ".join([self.key, self.form, self.shape, *(f"{name}={value}" for name, value in self.options.items())])


def provider_of(entry: Entry) -> str:
    return str(entry.get("litellm_provider", "")).removeprefix("text-completion-")


def thresholds(entry: Entry) -> list[int]:
    """The lengths of the prompt above which the entry has other prices."""
    return sorted({int(found[1]) * 1_000 for name in entry if (found := re.search(r"_above_(\d+)k_tokens", name))})


def forms_of(entry: Entry) -> list[str]:
    if entry.get("mode") == "embedding":
        return ["embeddings"]
    if provider_of(entry) == "anthropic":
        return ["messages"]
    is_both = provider_of(entry) == "openai" and entry.get("mode") in ("chat", "responses")
    return ["chat", "responses"] if is_both else ["chat"]


def cases_of(key: str, entry: Entry) -> Iterator[Case]:
    pieces = PIECES.get(entry.get("mode", ""))
    if pieces and not any(price for name, price in entry.items() if name.endswith("_token")):
        yield Case(key, entry, "pieces", "by the piece", pieces, {})
    else:
        yield from token_cases(key, entry)


def token_cases(key: str, entry: Entry) -> Iterator[Case]:
    """All shapes with all options. Each shape also has a long prompt, and a plain one is exactly as long as each threshold."""
    shapes = dict(SHAPES)
    for tokens in thresholds(entry):
        shapes[f"prompt of {tokens}"] = {**PLAIN, "input": tokens}
        shapes |= {f"{name} above {tokens}": {**counts, "input": tokens + 1} for name, counts in SHAPES.items()}
    for form in forms_of(entry):
        for shape, counts in shapes.items():
            if form == "embeddings":
                counts = {name: count for name, count in counts.items() if name != "output"}
            # OpenAI reports searches as items of a response, and Gemini in the usage.
            is_reported = "searches" not in counts or (provider_of(entry), form) != ("openai", "chat")
            if is_reported and set(counts) <= COUNTED[form]:
                yield from (Case(key, entry, form, shape, counts, options) for options in OPTIONS[provider_of(entry)])


def question(case: Case) -> Json:
    """A line for `holdfast prices cost`."""
    if case.form == "pieces":
        # Any number in a usage counts if a price names it.
        return {"model": case.model, "answer": {"usage": {"prompt_tokens": 0, "completion_tokens": 0, **case.counts}}}
    return {"model": case.model, "form": case.form, "answer": answer(case)}


def answer(case: Case) -> Json:
    """The provider's whole answer."""
    count, options = case.count, {name: value for name, value in case.options.items() if name != "region"}
    prompt, completion, written = count(*PROMPT), count(*COMPLETION), count("cache_write", "cache_write_hour")
    searches = {"server_tool_use": {"web_search_requests": count("searches")}} if count("searches") else {}
    if case.form == "messages":
        lifetimes = {"ephemeral_5m_input_tokens": count("cache_write"), "ephemeral_1h_input_tokens": count("cache_write_hour")}
        usage = {"input_tokens": count("input"), "output_tokens": completion, "cache_read_input_tokens": count("cached")}
        more = {"cache_creation_input_tokens": written, "cache_creation": lifetimes, **searches, **options}
        return {"id": "msg_1", "type": "message", "role": "assistant", "model": case.model, "content": [], "usage": usage | more}

    def parts(**names: int) -> Json:
        return {f"{name}_tokens": number for name, number in names.items() if number}

    read = parts(cached=count("cached", "cached_audio"), cache_write=written, audio=count("audio_input", "cached_audio"))
    read |= parts(image=count("image_input"), video=count("video_input"))
    if count("cached_audio"):
        read["cached_tokens_details"] = parts(audio=count("cached_audio"))
    if count("cache_write_hour"):
        read["cache_write_tokens_details"] = parts(ttl_30m=count("cache_write"), ttl_12h=count("cache_write_hour"))
    made = parts(reasoning=count("reasoning"), audio=count("audio_output"), image=count("image_output"), video=count("video_output"))
    whole: Json = {"id": "1", "model": case.model, **options}
    total = {"total_tokens": prompt + completion}
    if case.form == "embeddings":
        return whole | {"object": "list", "data": [], "usage": {"prompt_tokens": prompt, **total}}
    if case.form == "responses":
        search = {"type": "web_search_call", "status": "completed", "action": {"type": "search", "query": "q"}}
        output = [{"id": f"ws_{number}", **search} for number in range(count("searches"))]
        details = {"input_tokens_details": read, "output_tokens_details": made}
        reported = {"input_tokens": prompt, "output_tokens": completion, **total, **details}
        return whole | {"object": "response", "created_at": 1, "status": "completed", "output": output, "usage": reported}
    details = {"prompt_tokens_details": read, "completion_tokens_details": made}
    reported = {"prompt_tokens": prompt, "completion_tokens": completion, **total, **details, **searches}
    choice = {"index": 0, "finish_reason": "stop", "message": {"role": "assistant", "content": "."}}
    return whole | {"object": "chat.completion", "choices": [choice], "usage": reported}
