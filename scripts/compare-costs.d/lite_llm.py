"""LiteLLM's own cost of a case. It needs the package, which has no types here."""

import importlib
import importlib.metadata
import os
import re
from pathlib import Path
from typing import Any, cast

from grid import Case, answer


class LiteLlm:
    def __init__(self) -> None:
        # Otherwise it loads the newest price list from the internet.
        os.environ["LITELLM_LOCAL_MODEL_COST_MAP"] = "True"
        self.package = cast(Any, importlib.import_module("litellm"))
        self.package.suppress_debug_info = True
        self.calculator = cast(Any, importlib.import_module("litellm.cost_calculator"))
        self.version = importlib.metadata.version("litellm")
        self.price_list = Path(self.package.__file__).with_name("model_prices_and_context_window_backup.json")

    def micros(self, case: Case) -> float:
        """What its proxy would book, in millionths of a dollar."""
        if case.form == "pieces":
            return self.of_pieces(case) * 1e6
        package, said = self.package, answer(case)
        common = {"model": case.key, "custom_llm_provider": case.entry["litellm_provider"], "data_residency": case.options.get("region")}
        call_type = {"responses": "responses", "embeddings": "embedding"}.get(case.form, "completion")
        if case.form == "messages":
            usage = package.AnthropicConfig().calculate_usage(said["usage"], None)
            response = package.ModelResponse(model=case.model, usage=usage)
        elif case.form == "responses":
            response = package.ResponsesAPIResponse(**said)
        elif case.form == "embeddings":
            response = package.EmbeddingResponse(model=case.model, usage=package.Usage(**said["usage"]))
        else:
            # OpenAI splits cache writes by lifetime only in the Responses API. In a chat, LiteLLM has its own names for them.
            details = said["usage"]["prompt_tokens_details"]
            if details.pop("cache_write_tokens_details", None):
                details["cache_creation_token_details"] = {
                    "ephemeral_30m_input_tokens": case.count("cache_write"),
                    "ephemeral_12h_input_tokens": case.count("cache_write_hour"),
                }
            response = package.ModelResponse(**said)
        tier = case.options.get("service_tier")
        if tier == "batch":
            usage = self.calculator.get_usage_object(response)
            return float(sum(self.calculator.batch_cost_calculator(usage=usage, **common))) * 1e6
        return float(package.completion_cost(response, call_type=call_type, service_tier=tier, **common)) * 1e6

    def of_pieces(self, case: Case) -> float:
        common: dict[str, Any] = {"model": case.model, "custom_llm_provider": case.provider}
        if case.count("images"):
            response = self.package.ImageResponse(data=[{"url": "."}] * case.count("images"))
            common |= {"call_type": "image_generation", "n": case.count("images")}
            if variant := re.match(r"(?:(\w+)/)?(\d+-x-\d+)/", case.key):
                common |= {"quality": variant[1], "size": variant[2]}
            return float(self.package.completion_cost(response, **common))
        if case.count("characters"):
            return float(self.package.completion_cost(prompt="a" * case.count("characters"), call_type="speech", **common))
        response = self.package.TranscriptionResponse(text=".")
        response.duration = case.count("seconds")
        return float(self.package.completion_cost(response, call_type="transcription", **common))
