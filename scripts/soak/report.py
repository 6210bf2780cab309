"""The figures and problems of a run."""

import contextlib
import json
import subprocess
from collections.abc import Iterator

from loopback import Failed


class Report:
    def __init__(self) -> None:
        self.figures: dict[str, float | str] = {}
        self.problems: list[str] = []
        self.is_growth_judged = False

    def require(self, situation: str, count: int) -> None:
        """Records how often a planned situation has occurred. Without it, the run proves less than it claims."""
        self.figures[situation] = count
        if not count:
            self.problems.append(f"never occurred: {situation}")

    @contextlib.contextmanager
    def noting_failure(self) -> Iterator[None]:
        """A run is long, so one failed step must not cost the results of the others."""
        try:
            yield
        except (Failed, OSError, subprocess.SubprocessError) as error:
            self.problems.append(str(error))

    def format_json(self) -> str:
        return json.dumps({"ok": not self.problems, "growth_judged": self.is_growth_judged, "figures": self.figures, "problems": self.problems})

    def format_table(self) -> str:
        lines = [f"{name:55}{value}" for name, value in self.figures.items()]
        lines += [f"failed: {problem}" for problem in self.problems]
        if not self.problems:
            lines.append("pass" if self.is_growth_judged else "pass, but too short to judge growth")
        return "\n".join(lines)
