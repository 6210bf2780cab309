"""A part is the test of one platform. This module runs its scenarios inside the sandbox."""

import importlib
import os
import socket
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Protocol, cast

from . import provider, release
from .commands import Unsupported, log
from .folders import HOME
from .sandbox import HOSTNAME

SKIPPED = 77


class Part(Protocol):
    """What the module or package of a part defines."""

    SCENARIOS: Sequence[Callable[[], None]]
    """They run in this order, and each may build on those before it."""

    def install(self) -> None:
        """Fetches the tools. Only this runs outside the sandbox, which inherits its PATH."""

    def start(self) -> None:
        """Starts the platform in a new sandbox."""


def import_part(name: str) -> Part:
    return cast(Part, importlib.import_module(name.replace("-", "_")))


def run_scenarios(part: Part, program: Path, names: list[str]) -> None:
    assert socket.gethostname() == HOSTNAME, "only scripts/platforms/run may run this"
    os.chdir(HOME)
    release.copy_program(program)
    started = Path("/run/platform-started")
    if not started.exists():
        log("  starting the platform")
        provider.start()
        part.start()
        started.touch()
    scenarios = [scenario for scenario in part.SCENARIOS if scenario.__name__ in names]
    for number, scenario in enumerate(scenarios, 1):
        log(f"  [{number}/{len(scenarios)}] {scenario.__name__}")
        began = time.monotonic()
        scenario()
        log(f"    passed in {time.monotonic() - began:.0f} s")


if __name__ == "__main__":
    try:
        run_scenarios(import_part(sys.argv[1]), Path(sys.argv[2]), sys.argv[3:])
    except Unsupported as reason:
        log(f"  {reason}")
        sys.exit(SKIPPED)
