"""A sandbox's control groups. They lie below those of the process that starts it, whose limits therefore still hold."""

import os
from pathlib import Path
from typing import NamedTuple

from .commands import run

ROOT = Path("/sys/fs/cgroup")


class Hierarchy(NamedTuple):
    controllers: str  # empty for cgroup v2
    mount_point: Path
    own_group: Path


def list_hierarchies() -> list[Hierarchy]:
    unified = ROOT if (ROOT / "cgroup.controllers").exists() else ROOT / "unified"
    hierarchies = []
    for line in Path("/proc/self/cgroup").read_text().splitlines():
        _, controllers, group = line.split(":", 2)
        mount_point = ROOT / controllers.removeprefix("name=") if controllers else unified
        if mount_point.exists():
            hierarchies.append(Hierarchy(controllers, mount_point, mount_point / group.lstrip("/")))
    return hierarchies


def create(group: Path) -> None:
    group.mkdir()
    # In cgroup v1, a new cpuset is empty and accepts no process.
    for name in ("cpuset.cpus", "cpuset.mems"):
        if (group / name).exists():
            (group / name).write_text((group.parent / name).read_text())
    # By default, a whole platform would get as much of a busy machine as one process outside it.
    if (group / "cpu.shares").exists():
        (group / "cpu.shares").write_text(str(6 * 1024))


def join(groups: list[Path]) -> None:
    for group in groups:
        (group / "cgroup.procs").write_text(str(os.getpid()))


def remove(group: Path) -> bool:
    """Fails while the group has processes."""
    for folder, _, _ in os.walk(group, topdown=False):
        os.rmdir(folder)
    return True


def mount(hierarchies: list[Hierarchy]) -> None:
    """In a new cgroup namespace, makes the sandbox's groups the only visible ones."""
    run("mount", "--types", "tmpfs", "none", ROOT)
    for controllers, mount_point, _ in hierarchies:
        mount_point.mkdir(exist_ok=True)
        if controllers:
            options = f"none,{controllers}" if controllers.startswith("name=") else controllers
            run("mount", "--types", "cgroup", "--options", options, "none", mount_point)
        else:
            run("mount", "--types", "cgroup2", "none", mount_point)
