"""The differences that scripts/compare-costs.d/README.md explains.

A difference counts as explained only if its reason applies, and if Holdfast's cost is what the manual's rules make of the list."""

import re
from dataclasses import dataclass, replace

from grid import PROMPT, Case, Entry, thresholds

# For each kind of token: its fields, and the kind whose price it has without them.
FIELDS = {
    "input": (["input_cost_per_token"], None),
    "output": (["output_cost_per_token"], None),
    "cached": (["cache_read_input_token_cost"], "input"),
    "cached_audio": (["cache_read_input_audio_token_cost"], "cached"),
    "cache_write": (["cache_creation_input_token_cost"], "input"),
    "cache_write_hour": (["cache_creation_input_token_cost_above_1hr", "cache_creation_input_token_cost_above_12hr"], "cache_write"),
    "audio_input": (["input_cost_per_audio_token"], "input"),
    "image_input": (["input_cost_per_image_token"], "input"),
    "video_input": (["input_cost_per_video_token"], "input"),
    "reasoning": (["output_cost_per_reasoning_token"], "output"),
    "audio_output": (["output_cost_per_audio_token"], "output"),
    "image_output": (["output_cost_per_image_token"], "output"),
    "video_output": (["output_cost_per_video_token"], "output"),
}
PARTS = {"cached_audio", "image_input", "video_input", "image_output", "video_output"}
ENDINGS = {"batch": "_batches", "fast": "_priority"}
KINDS = (
    "left_out",
    "pictures_by_tokens",
    "in_proportion",
    "no_batch_price",
    "free_cache_in_tier",
    "batch_classes",
    "search_per_prompt",
    "search_without_price",
    "preview_search_fee",
    "always_searches",
    "two_entries",
    "dated_entry",
    "long_write_in_tier",
)
# Dollars for a search with a text model for which the list has no fee.
USUAL_SEARCH_FEES = {"openai": 0.01, "anthropic": 0.01, "gemini": 0.014}
DATE = re.compile(r"-(\d{4}-\d\d-\d\d|\d\d-\d{4}|\d\d-\d\d|\d{8}|\d{3,4})$")
TEXT_MODES = ("chat", "completion", "responses", "realtime")


@dataclass
class Rates:
    """The prices of a case's tokens. It remembers whether one of them was not in the list."""

    case: Case
    is_derived: bool = False

    def listed(self, kind: str, long: str, tier: str) -> float | None:
        found = [self.case.entry.get(f"{name}{long}{tier}") for name in FIELDS[kind][0]]
        can_be_free = "write" not in kind and (kind != "cached" or FIELDS[kind][0][0] in self.case.entry)
        return max((price for price in found if price or (price == 0 and can_be_free)), default=None)

    def of(self, kind: str, long: str = "", tier: str = "") -> float:
        if (price := self.listed(kind, long, tier)) is not None:
            return price
        parent = FIELDS[kind][1]
        if parent and self.listed(kind, "", "") is None:
            return self.of(parent, long, tier)
        if not long and not tier:
            others = ["audio_input"] if kind == "input" else ["image_output", "audio_output"]
            return next((price for other in others if (price := self.listed(other, "", ""))), 0.0)
        if not tier and (not parent or kind in PARTS):
            return self.of(kind)
        self.is_derived = True
        main = "input" if kind in PROMPT else "output"
        if not tier:
            return self.of(kind) * self.of(parent or main, long) / self.of(parent or main)
        if long and (not parent or kind in PARTS or self.listed("input", long, tier) is None):
            return self.of(kind, long) * self.of(kind, "", tier) / (self.of(kind) or 1)
        if not parent:
            other = "output" if kind == "input" else "input"
            return self.of(kind) * self.of(other, "", tier) / (self.of(other) or 1)
        parent = main if kind in PARTS else parent
        if long:
            return self.of(kind, "", tier) * self.of(parent, long, tier) / self.of(parent, "", tier)
        return self.of(kind) * self.of(parent, "", tier) / self.of(parent)


def explain(case: Case, ours: int | None, theirs: float | None, entries: dict[str, Entry]) -> str | None:
    """The kind of a difference between Holdfast's and LiteLLM's cost in millionths. None: the import has left the model out."""
    entry = case.entry
    if ours is None or theirs is None:
        return None if entry.get("input_cost_per_token") or entry.get("output_cost_per_token") else "left_out"
    if case.form == "pieces":
        return "pictures_by_tokens" if entries.get(case.model, {}).get("output_cost_per_image_token") else None
    # A list can have a model with and without its provider's prefix. The import takes one of them.
    twins = [entries[key] for key in (case.model, f"{case.provider}/{case.model}") if entries.get(key, entry) != entry]
    if reasons := reasons_of(case, ours):
        return reasons[0]
    if reasons is not None and is_long_write_in_tier(case, theirs):
        return "long_write_in_tier"
    follows_one = any(reasons_of(replace(case, entry=one), ours) is not None for one in (entry, *twins))
    if twins and follows_one:
        return "two_entries"
    # A dated name and its plain name share one entry.
    plain = DATE.sub("", case.key)
    relatives = [other for key, other in entries.items() if key != case.key and key.startswith(plain) and DATE.sub("", key) == plain]
    return "dated_entry" if any(reasons_of(replace(case, entry=one), ours) is not None for one in relatives) else None


def is_long_write_in_tier(case: Case, theirs: float) -> bool:
    """Whether the case has a tier without prices, and `theirs` is its cost with long cache writes at the price of a short prompt."""
    entry, name = case.entry, case.options.get("service_tier")
    if not name or any(key.endswith(ENDINGS.get(name, f"_{name}")) for key in entry):
        return False
    fields = FIELDS["cache_write_hour"][0]
    short = {key: entry[field] for field in fields if field in entry for key in entry if re.fullmatch(rf"{field}_above_\d+k_tokens", key)}
    return reasons_of(replace(case, entry=entry | short), theirs) is not None


def reasons_of(case: Case, ours: float) -> list[str] | None:
    """The kinds of differences that apply. None if `ours` is not what the manual's rules make of the case's entry."""
    entry, options = case.entry, case.options
    name = options.get("service_tier", "")
    tier = ENDINGS.get(name, f"_{name}")
    tier = tier if f"input_cost_per_token{tier}" in entry or f"output_cost_per_token{tier}" in entry else ""
    long = max((tokens for tokens in thresholds(entry) if case.count(*PROMPT) > tokens), default=0)
    rates = Rates(case)
    tokens = {kind: count for kind, count in case.counts.items() if kind in FIELDS}
    dollars = sum(count * rates.of(kind, f"_above_{long // 1_000}k_tokens" if long else "", tier) for kind, count in tokens.items())
    dollars *= entry.get(f"regional_processing_uplift_multiplier_{options.get('region')}", 1)
    for option in ("speed", "inference_geo"):
        dollars *= entry.get("provider_specific_entry", {}).get(options.get(option), 1)
    fee = entry.get("search_context_cost_per_query", {}).get("search_context_size_medium")
    is_usual_fee = fee is None
    if fee is None:
        fee = USUAL_SEARCH_FEES.get(case.provider, 0) if entry.get("mode") in TEXT_MODES else 0
    is_preview_fee = case.provider == "openai" and fee > USUAL_SEARCH_FEES["openai"] and "-search-" not in case.model
    if is_preview_fee:
        fee = USUAL_SEARCH_FEES["openai"]
    always_searches = "-search-" in case.model and entry.get("mode") == "chat"
    dollars += fee * (1 if always_searches else case.count("searches"))
    # A derived price is rounded up to a millionth for a million tokens.
    if abs(ours - dollars * 1e6) > 1.001 + rates.is_derived * sum(tokens.values()) / 1e6:
        return None
    is_gemini_search = case.count("searches") and case.provider == "gemini"
    cached = FIELDS["cached"][0][0]
    reasons = {
        "always_searches": always_searches,
        "no_batch_price": name == "batch" and not tier,
        "free_cache_in_tier": case.count("cached", "cached_audio") and cached not in entry and entry.get(cached + tier) == 0,
        "batch_classes": name == "batch" and set(case.counts) - {"input", "output", "cached", "cache_write"},
        "search_without_price": case.count("searches") and is_usual_fee,
        "preview_search_fee": case.count("searches") and is_preview_fee,
        "search_per_prompt": is_gemini_search and entry.get("web_search_billing_unit") != "per_query",
        "in_proportion": rates.is_derived,
    }
    return [kind for kind, applies in reasons.items() if applies]
