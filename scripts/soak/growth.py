"""Decides whether a curve is flat, by comparing its first and its last quarter.

Most curves are saw teeth, whose mean depends on where a window cuts them. So troughs are compared with troughs, and peaks with peaks.
"""

import enum
from typing import NamedTuple

MIB = 1 << 20


class Resource(enum.StrEnum):
    MEMORY = "memory"
    FILES = "open files"
    THREADS = "threads"
    DISK = "disk"


# A level may rise by this share, or by the resource's step if that is more.
RISE_SHARE_MAX = 0.1
STEPS = {
    Resource.MEMORY: 4 * MIB,  # two huge pages
    Resource.FILES: 8,  # connections of running requests, and idle ones in pools
    Resource.THREADS: 4,  # the runtime's threads for blocking work
    Resource.DISK: 2 * MIB,  # a segment of the log, and as much for snapshots and backups, whose size follows the load
}


class Levels(NamedTuple):
    trough: int
    peak: int


def find_levels(window: list[int]) -> Levels:
    """Leaves out a tenth of the samples at each end, so that one stall or burst decides nothing."""
    ordered = sorted(window)
    outliers = len(ordered) // 10
    return Levels(ordered[outliers], ordered[-1 - outliers])


class Trend(NamedTuple):
    early: Levels
    late: Levels
    grows: bool

    def __str__(self) -> str:
        return f"{self.early.trough}..{self.early.peak}, then {self.late.trough}..{self.late.peak}"


def find_trend(resource: Resource, curve: list[int]) -> Trend:
    def rises(before: int, after: int) -> bool:
        return after - before > max(STEPS[resource], RISE_SHARE_MAX * before)

    quarter = max(1, len(curve) // 4)
    early = find_levels(curve[:quarter])
    late = find_levels(curve[-quarter:])
    grows = rises(early.trough, late.trough)
    # The peaks of files and threads only show how many requests a busy machine has kept waiting.
    if resource in (Resource.MEMORY, Resource.DISK):
        grows = grows or rises(early.peak, late.peak)
    return Trend(early, late, grows)
