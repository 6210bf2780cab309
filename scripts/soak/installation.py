"""The processes of a soak: three nodes, two gateways and the mock provider."""

import contextlib
import pathlib
import shutil
import socket
import subprocess
import time
from typing import NamedTuple

from loopback import PATIENCE_S, Cluster, Failed
from loopback.control import until
from loopback.gateways import Gateways

# Small and short, so that logs, caches and backups have their full size before the warm-up ends.
NODE_SETTINGS = [
    "storage.segment_bytes=1048576",
    "storage.log_cache_bytes=1048576",
    "snapshot.log_bytes=1048576",
    "snapshot.entries_kept=500",
    "history.retention_ms=300000",
    "backup.every_ms=60000",
    "backup.keep=3",
    # Slower than the default, so that a starved machine causes fewer elections.
    "raft.heartbeat_ms=250",
    "raft.election_ms_min=1000",
    "raft.election_ms_max=2000",
]
GATEWAY_SETTINGS = ["dev_identity=true", "upstream.name=mock"]


def is_listening(address: str) -> bool:
    host, _, port = address.rpartition(":")
    with socket.socket() as probe:
        return probe.connect_ex((host, int(port))) == 0


class Nodes(Cluster):
    """A cluster with scheduled backups, whose commands outlast the elections of a starved machine."""

    def backups(self, node: int) -> pathlib.Path:
        return self.folder / f"backups-{node}"

    def start(self, node: int, *flags: str) -> None:
        self.backups(node).mkdir(exist_ok=True)
        settings = [*NODE_SETTINGS, f"backup.dir={self.backups(node)}"]
        super().start(node, *flags, *(f"--set={setting}" for setting in settings))

    def command(self, *words: object) -> subprocess.Popen[str]:
        return super().command(*words, "--deadline=60s")

    def leader(self) -> int:
        give_up = time.monotonic() + PATIENCE_S
        while time.monotonic() < give_up:
            # During an election, the command fails or its leader is null.
            with contextlib.suppress(Failed, TypeError):
                return super().leader()
            time.sleep(1)
        raise Failed("the cluster has no leader")


class Server(NamedTuple):
    name: str
    process: subprocess.Popen[str]
    folders: list[pathlib.Path]


class Installation:
    """`stack` ends all processes, and saves their logs and data in `evidence`."""

    def __init__(self, program: pathlib.Path, evidence: pathlib.Path, stack: contextlib.ExitStack) -> None:
        plan = pathlib.Path(__file__).with_name("plan.yaml").read_text()
        self.cluster = Nodes(program, plan, stack)
        stack.callback(self.save_files, evidence)
        provider = self.cluster.addresses[4]["http"]
        with open(self.cluster.folder / "provider.log", "w") as log:
            self.cluster.spawn("stand-in", "--listen", provider, output=log)
        until("the provider listens", lambda: is_listening(provider), PATIENCE_S)
        self.gateways = Gateways(self.cluster, f"http://{provider}", GATEWAY_SETTINGS, stack, count=2)

    def servers(self) -> list[Server]:
        servers = []
        for node, process in sorted(self.cluster.nodes.items()):
            servers.append(Server(f"node {node}", process, [self.cluster.folder / str(node), self.cluster.backups(node)]))
        for index, address in enumerate(self.gateways.addresses):
            folder = self.cluster.folder / self.gateways.name(address)
            servers.append(Server(f"gateway {index + 1}", self.gateways.processes[index], [folder]))
        return servers

    def assert_running(self) -> None:
        for server in self.servers():
            if server.process.poll() is not None:
                raise Failed(f"{server.name} has ended by itself, with status {server.process.returncode}")

    def save_files(self, evidence: pathlib.Path) -> None:
        for node in list(self.cluster.nodes):
            self.cluster.kill(node)
        for path in list(self.cluster.folder.iterdir()):
            shutil.move(path, evidence)
