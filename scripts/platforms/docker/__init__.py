"""The image under Docker, Docker Compose and Podman."""

from .engines import install, start
from .scenarios import SCENARIOS

__all__ = ["SCENARIOS", "install", "start"]
