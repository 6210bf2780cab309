"""The Debian package on machines that boot systemd."""

from . import cluster, growth, one_server
from .machines import install, start

__all__ = ["SCENARIOS", "install", "start"]

SCENARIOS = [*one_server.SCENARIOS, *growth.SCENARIOS, *cluster.SCENARIOS]
