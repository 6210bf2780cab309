"""Compares the usage record with what the callers saw."""

import json
import pathlib
from collections import Counter
from collections.abc import Iterator

# A tenant and one of its users.
Payer = tuple[str, str]


class Bounds:
    """The tokens that each user may be charged. The two bounds are equal unless one of the user's requests was interrupted.

    A user sends only a few requests, so an interrupted one cannot hide a wrong booking among all the others.
    """

    def __init__(self) -> None:
        self.tokens_min = Counter[Payer]()
        self.tokens_max = Counter[Payer]()

    def add(self, payer: Payer, tokens_min: int, tokens_max: int) -> None:
        self.tokens_min[payer] += tokens_min
        self.tokens_max[payer] += tokens_max

    def check_bookings(self, booked: Counter[Payer]) -> Iterator[str]:
        for payer in sorted(booked.keys() | self.tokens_max.keys()):
            if not self.tokens_min[payer] <= booked[payer] <= self.tokens_max[payer]:
                yield f"{'/'.join(payer)} has {booked[payer]} tokens instead of {self.tokens_min[payer]} to {self.tokens_max[payer]}"


class UsageTotals:
    """The sums of an export of the usage record."""

    def __init__(self, export: pathlib.Path) -> None:
        self.rows_by_kind = Counter[str]()
        self.tokens_by_payer = Counter[Payer]()
        self.tokens_by_tenant = Counter[str]()
        self.waits_by_tenant = Counter[str]()
        with export.open() as lines:
            for row in map(json.loads, lines):
                tenant = row.get("tenant", "")
                self.rows_by_kind[row["kind"]] += 1
                self.tokens_by_payer[tenant, row.get("user", "")] += row.get("tokens", 0)
                self.tokens_by_tenant[tenant] += row.get("tokens", 0)
                if row.get("waited_ms"):
                    self.waits_by_tenant[tenant] += 1
