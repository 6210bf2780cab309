"""Compares Holdfast's books with the mock provider's."""

import json
from collections import Counter

from . import provider
from .commands import log, run, wait_until


def assert_exact(*holdfast: str, served_before: Counter[str] | None = None) -> None:
    """`holdfast` is the command that runs the program as an admin. `served_before` is what earlier installations have used."""
    served = provider.count_served() - (served_before or Counter())
    assert served["requests"] > 0, "the provider has served nothing"

    def compare() -> bool:
        lines = json.loads(run(*holdfast, "usage", "report", "--json"))["lines"]
        booked = {name: sum(int(line[name]) for line in lines) for name in served}
        assert booked == dict(served), f"booked {booked}, served {dict(served)}"
        return True

    # A gateway may settle a request after it has answered.
    wait_until("the booked usage equals what the provider has served", compare, timeout_s=90)
    run(*holdfast, "audit")
    run(*holdfast, "usage", "verify")
    log(f"    booked as served: {dict(served)}; the audit is clean")
