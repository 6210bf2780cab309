"""Reads the examples of docs/guides/capacity.md, so that the scenes measure what an operator would copy."""

import pathlib
import re

PAGE = pathlib.Path(__file__).resolve().parents[2] / "docs/guides/capacity.md"


class MissingExample(Exception):
    """The page no longer has what a scene needs."""


def read_limit(limit_id: str, has_burst: bool = True) -> str:
    """The limit's lines, with their indentation."""
    found = re.search(rf"^  {limit_id}:.*\n(?:    .*\n)*", PAGE.read_text(), re.MULTILINE)
    if not found:
        raise MissingExample(f"{PAGE} has no limit {limit_id}")
    return found[0] if has_burst else re.sub(r", burst: [\d_]+", "", found[0])


def read_amount_per_minute(limit_id: str) -> int:
    found = re.search(r"amount: ([\d_]+), per: 1m\b", read_limit(limit_id))
    if not found:
        raise MissingExample(f"{PAGE} gives the limit {limit_id} no amount per minute")
    return int(found[1])


def read_retry_wait_ms(upstream: str) -> int:
    """The `retry_wait_ms_max` of this upstream's example, or else the first on the page."""
    setting = r"retry_wait_ms_max = (\d[\d_]*)"
    text = PAGE.read_text()
    found = re.search(rf'name = "{upstream}".*\n(?:\w.*\n)*?{setting}', text) or re.search(setting, text)
    if not found:
        raise MissingExample(f"{PAGE} sets no retry_wait_ms_max")
    return int(found[1])
