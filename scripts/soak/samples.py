"""Measures what a process uses, from /proc and from its folders."""

import contextlib
import os
import pathlib
from collections import Counter

from .growth import MIB, Resource
from .installation import Server

# These grow with each row by design, so they do not count as `Resource.DISK`.
USAGE_RECORD = "usage record"
USAGE_INDEX = "usage index"
USAGE_BACKUP = "usage rows beside backups"
GROWING_PARTS = (USAGE_RECORD, USAGE_INDEX, USAGE_BACKUP)

# A gateway rewrites its journal once 16 MiB of it are obsolete, and no setting changes that. One such saw tooth lasts about as long
# as a run, so the journal is judged by its maximum. The last MiB is for live entries.
JOURNAL = "journal"
JOURNAL_BYTES_MAX = 17 * MIB


def classify_file(relative: pathlib.Path) -> str:
    if relative.parts[0] in ("usage", "usage-sums"):
        return USAGE_RECORD
    if relative.parts[0] == "usage-index":
        return USAGE_INDEX
    if relative == pathlib.Path("journal/entries.log"):
        return JOURNAL
    if relative.suffix in (".rows", ".sums"):
        return USAGE_BACKUP
    return Resource.DISK


def measure(server: Server) -> Counter[str]:
    proc = pathlib.Path(f"/proc/{server.process.pid}")
    status = {}
    for line in (proc / "status").read_text().splitlines():
        name, _, value = line.partition(":")
        status[name] = value.removesuffix("kB")
    values = Counter[str]()
    # Without the pages of the program's file, which come and go with the machine's other work.
    values[Resource.MEMORY] = 1024 * (int(status["RssAnon"]) + int(status["VmSwap"]))
    values[Resource.THREADS] = int(status["Threads"])
    values[Resource.FILES] = len(os.listdir(proc / "fd"))
    for folder in server.folders:
        for parent, _, names in os.walk(folder):
            for name in names:
                file = pathlib.Path(parent, name)
                with contextlib.suppress(FileNotFoundError):
                    values[classify_file(file.relative_to(folder))] += file.stat().st_size
    return values
