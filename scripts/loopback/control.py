"""Waits for a state of a cluster, or brings it about."""

import time
from collections.abc import Callable

from . import Cluster, Failed


def until(what: str, is_so: Callable[[], object], patience_s: float = 60, pause_s: float = 0.02) -> None:
    give_up = time.monotonic() + patience_s
    while not is_so():
        if time.monotonic() > give_up:
            raise Failed(f"gave up waiting until {what}")
        time.sleep(pause_s)


def move_leader(cluster: Cluster, node: int, patience_s: float = 60) -> None:
    def leads() -> bool:
        # A node that has just started may be refused at first.
        cluster.command("member", "move-leader", node).communicate()
        return cluster.leader() == node

    until(f"node {node} leads", leads, patience_s)
