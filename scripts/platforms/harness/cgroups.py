"""A sandbox's control groups.

With cgroup v1 they lie below the caller's groups, whose limits therefore still hold. With cgroup v2, a group that has processes cannot
pass controllers to its children. So the sandbox's group lies beside the caller's, and keeps its own processes in a leaf.
"""

import os
from pathlib import Path
from typing import NamedTuple

from .commands import run

ROOT = Path("/sys/fs/cgroup")
LEAF = "harness"


class Hierarchy(NamedTuple):
    controllers: str  # empty for cgroup v2
    mount_point: Path
    own_group: Path

    def place_group(self, name: str) -> Path:
        if self.mount_point == ROOT and self.own_group != ROOT:
            return self.own_group.with_name(name)
        return self.own_group / name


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
        leaf = group / LEAF if (group / LEAF).exists() else group
        (leaf / "cgroup.procs").write_text(str(os.getpid()))


def delegate(group: Path) -> None:
    """Moves the group's processes into its leaf, so that they compete with containers as one, and passes its controllers on."""
    is_v2 = (group / "cgroup.controllers").exists()
    if not is_v2 and not (group / "cpu.shares").exists():
        return
    (group / LEAF).mkdir()
    for pid in (group / "cgroup.procs").read_text().split():
        (group / LEAF / "cgroup.procs").write_text(pid)
    if is_v2:
        for controller in (group / "cgroup.controllers").read_text().split():
            (group / "cgroup.subtree_control").write_text(f"+{controller}")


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
