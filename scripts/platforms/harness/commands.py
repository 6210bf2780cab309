"""Runs commands, and waits for conditions."""

import shlex
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import TypeVar

from .folders import LOGS

T = TypeVar("T")


class Unsupported(Exception):
    """The machine lacks or refuses something that a platform needs. Its test is skipped."""


def log(text: str) -> None:
    print(f"{time.strftime('%H:%M:%S')} {text}", flush=True)


def attempt(*command: str | Path, stdin: str = "", cwd: Path | None = None, timeout_s: float = 600) -> subprocess.CompletedProcess[str]:
    """Runs a command that may fail."""
    return subprocess.run(command, input=stdin, cwd=cwd, timeout=timeout_s, capture_output=True, text=True, errors="replace")


def succeeds(*command: str | Path) -> bool:
    return attempt(*command).returncode == 0


def run(*command: str | Path, stdin: str = "", cwd: Path | None = None, timeout_s: float = 600) -> str:
    """Runs a command that must succeed, and returns its standard output."""
    done = attempt(*command, stdin=stdin, cwd=cwd, timeout_s=timeout_s)
    assert done.returncode == 0, f"{shlex.join(map(str, command))} ended with status {done.returncode}:\n{done.stdout}{done.stderr}"
    return done.stdout


def shell(line: str, cwd: Path | None = None, timeout_s: float = 600) -> str:
    """Shows and runs what a reader would type. It must succeed."""
    log(f"    $ {line}")
    return run("bash", "-e", "-o", "pipefail", "-c", line, cwd=cwd, timeout_s=timeout_s)


def spawn(name: str, *command: str | Path, cwd: Path | None = None) -> subprocess.Popen[bytes]:
    """Starts a server in a sandbox. It writes to NAME.log, and ends with the sandbox."""
    with (LOGS / f"{name}.log").open("ab") as output:
        return subprocess.Popen(command, cwd=cwd, stdin=subprocess.DEVNULL, stdout=output, stderr=output, start_new_session=True)


def wait_until(expectation: str, probe: Callable[[], T | None], timeout_s: float = 180) -> T:
    """Returns the first true result of `probe`. A failed assertion or connection counts as "not yet"."""
    deadline = time.monotonic() + timeout_s
    while True:
        failure = None
        try:
            if result := probe():
                return result
        except (AssertionError, OSError) as error:
            failure = error
        if time.monotonic() > deadline:
            raise AssertionError(f"not within {timeout_s} s: {expectation}") from failure
        time.sleep(1)
