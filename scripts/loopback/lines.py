"""Reads from a cluster's metrics who waits in line."""

from collections import Counter

from . import Cluster
from .control import until


class Lines:
    """The lines of some limits. The nodes count waits under all rules that have lines, which the usage record does not."""

    def __init__(self, cluster: Cluster, limits: list[str]) -> None:
        self.cluster = cluster
        self.limits = limits
        self.waits_at_stopped_nodes = Counter[str]()

    def read_waits(self, node: int, limit: str) -> int:
        return round(self.cluster.metric(node, "holdfast_waits_total", limit=limit, result="admitted"))

    def save_waits(self, node: int) -> None:
        """Call this before a node stops, since its counters then begin again."""
        for limit in self.limits:
            self.waits_at_stopped_nodes[limit] += self.read_waits(node, limit)

    def count_waits(self, limit: str) -> int:
        """The requests that were admitted after a wait."""
        return self.waits_at_stopped_nodes[limit] + sum(self.read_waits(node, limit) for node in self.cluster.nodes)

    def wait_until_moving(self) -> None:
        """Waits until each line has admitted a further request, and others still stand in it."""
        before = {limit: self.count_waits(limit) for limit in self.limits}

        def is_moving(limit: str) -> bool:
            is_occupied = any(self.cluster.metric(node, "holdfast_line_places", limit=limit) for node in self.cluster.nodes)
            return is_occupied and self.count_waits(limit) > before[limit]

        until("requests wait in each line, and are admitted", lambda: all(map(is_moving, self.limits)), pause_s=0.2)
