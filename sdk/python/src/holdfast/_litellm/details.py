"""What LiteLLM's callback tells the usage record. It takes only names and numbers, never a prompt or an answer."""

from collections.abc import Mapping
from typing import Any

TEXT_BYTES_MAX = 256


def details_of_success(report: Mapping[str, Any], response: object) -> dict[str, Any]:
    """`report` is LiteLLM's `standard_logging_object`. LiteLLM does not say the price of each class, so there are no prices."""
    if report.get("cache_hit"):
        return _known(model=_name(report.get("model")), upstream="cache", status=200)
    headers = _member(_member(report, "hidden_params"), "additional_headers")
    ids = [_member(headers, f"llm_provider-{name}") for name in ("request-id", "x-request-id")]
    return _known(
        model=_name(report.get("model")),
        upstream=_name(report.get("custom_llm_provider")),
        status=200,
        provider_id=_name(ids[0] or ids[1] or report.get("id")),
        tokens=_classes(report, _member(response, "usage")),
    )


def details_of_failure(exception: BaseException) -> dict[str, Any]:
    """The text of an exception may quote the prompt, so it is left out."""
    status = getattr(exception, "status_code", None)
    return _known(
        model=_name(getattr(exception, "model", None)),
        upstream=_name(getattr(exception, "llm_provider", None)),
        status=status if isinstance(status, int) and 100 <= status <= 599 else None,
    )


def _classes(report: Mapping[str, Any], usage: object) -> dict[str, int]:
    """Each token in one class. LiteLLM counts cached tokens within the prompt, and reasoning within the completion."""
    of_prompt = _member(usage, "prompt_tokens_details") or _member(usage, "input_tokens_details")
    of_completion = _member(usage, "completion_tokens_details") or _member(usage, "output_tokens_details")
    prompt = {
        "cached": _member(of_prompt, "cached_tokens"),
        "cache_write": _member(usage, "cache_creation_input_tokens"),
        "audio_input": _member(of_prompt, "audio_tokens"),
    }
    completion = {
        "reasoning": _member(of_completion, "reasoning_tokens"),
        "audio_output": _member(of_completion, "audio_tokens"),
    }
    classes = {}
    for rest, whole, parts in (
        ("input", "prompt_tokens", prompt),
        ("output", "completion_tokens", completion),
    ):
        left = _count(report.get(whole))
        for name, tokens in parts.items():
            classes[name] = min(_count(tokens), left)
            left -= classes[name]
        classes[rest] = left
    return _known(**classes) if sum(classes.values()) <= _count(report.get("total_tokens")) else {}


def _member(of: object, name: str) -> object:
    return of.get(name) if isinstance(of, Mapping) else getattr(of, name, None)


def _count(value: object) -> int:
    return max(value, 0) if isinstance(value, int) else 0


def _name(value: object) -> str | None:
    return (
        value
        if isinstance(value, str) and value.isprintable() and len(value.encode()) <= TEXT_BYTES_MAX
        else None
    )


def _known(**members: Any) -> dict[str, Any]:
    return {name: value for name, value in members.items() if value}
