"""Checks amounts, and gives them the names of the API."""

import math
import operator
from collections.abc import Mapping
from contextlib import suppress
from decimal import Decimal
from numbers import Integral, Real

from ._errors import Invalid

AMOUNT_MAX = 2**64 - 1
FLOAT_EXACT_MAX = 2**53 - 1
FLOAT_NOISE = 1e-9
UNITS = frozenset({"units", "tokens", "requests", "slots", "micros"})


def encode_amounts(field: str, amounts: Mapping[str, object]) -> dict[str, int]:
    """Amounts to hold. A hold of 0 tokens is no hold, and the ledger would refuse it."""
    return {
        unit: amount for unit, amount in _encode(field, amounts).items() if (unit, amount) != ("tokens", 0)
    }


def encode_usage(used: Mapping[str, object]) -> dict[str, int]:
    """Amounts that were used."""
    return _encode("used", used)


def _round_up(amount: object) -> object:
    """Leaves a wrong amount as it is, so that the error shows it."""
    if isinstance(amount, (Real, Decimal)) and not isinstance(amount, Integral):
        with suppress(ValueError, OverflowError):
            if 0 <= float(amount) <= FLOAT_EXACT_MAX:
                return math.ceil(amount - FLOAT_NOISE) if isinstance(amount, float) else math.ceil(amount)
    return amount


def _encode(field: str, amounts: Mapping[str, object]) -> dict[str, int]:
    """A fraction is rounded up."""
    if "units" in amounts and "tokens" in amounts:
        raise Invalid(f"{field} has both units and tokens, which are the same; keep one", reason="INVALID")
    document = {}
    for unit, amount in amounts.items():
        if unit not in UNITS:
            advice = "write units for the plan's own unit, or requests, slots or micros"
            raise Invalid(f"{field}.{unit} is an unknown unit; {advice}", reason="INVALID")
        try:
            # Integers of other libraries are exact, too. True is none, and a float may be rounded.
            number = -1 if isinstance(amount, bool) else operator.index(_round_up(amount))  # type: ignore[arg-type]
        except TypeError:
            number = -1
        if not 0 <= number <= AMOUNT_MAX:
            rule = "an amount is a number from 0 to 2^53 - 1, or an int below 2^64"
            raise Invalid(f"{field}.{unit} is {amount!r}; {rule}", reason="INVALID")
        document["tokens" if unit == "units" else unit] = number
    return document
