"""Makes a request of LiteLLM's proxy cheaper, as the plan says for the tier of its reservation."""

from collections.abc import Mapping
from typing import Any

from .._held import log

BOUNDS = ("max_tokens", "max_completion_tokens", "max_output_tokens")

RESPONSES_BOUND_MIN = 16
"""OpenAI's Responses API refuses a lower bound."""


def degrade(request: dict[str, Any], call_type: str, cheaper: Mapping[str, Any]) -> None:
    """Changes the request. `cheaper` is the member `degrade` of a receipt."""
    for field in cheaper.get("without") or ():
        request.pop(field, None)
    most, model = cheaper.get("max_tokens"), cheaper.get("model")
    if most and "responses" in call_type:
        _bound(request, "max_output_tokens", max(most, RESPONSES_BOUND_MIN))
    elif most and ("completion" in call_type or "messages" in call_type):
        _bound(request, "max_tokens", most)
    if model and _is_served(model):
        request["model"] = model
    elif model:
        log.warning(
            "the plan degrades to the model %s, which LiteLLM lacks; the request keeps its own", model
        )


def _bound(request: dict[str, Any], usual: str, most: int) -> None:
    for field in [field for field in BOUNDS if request.get(field) is not None] or [usual]:
        asked = request.get(field)
        if not (isinstance(asked, int) and 0 < asked <= most):
            request[field] = most
    # Anthropic refuses a request whose thinking does not fit into its bound.
    thinking = request.get("thinking")
    budget = thinking.get("budget_tokens") if isinstance(thinking, dict) else None
    if isinstance(budget, int) and budget >= most:
        del request["thinking"]


def _is_served(model: str) -> bool:
    # LiteLLM's server imports this module.
    from litellm.proxy import proxy_server  # noqa: PLC0415

    router = proxy_server.llm_router
    return router is not None and bool(router.get_model_list(model))
