"""The Helm chart on a real Kubernetes with one machine."""

from . import guards, scenarios
from .cluster import install, start

__all__ = ["SCENARIOS", "install", "start"]

SCENARIOS = [*scenarios.SCENARIOS, *guards.SCENARIOS]
