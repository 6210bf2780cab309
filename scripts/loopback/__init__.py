"""A cluster of processes on loopback, for the benchmarks and other scripts."""

import contextlib
import json
import os
import pathlib
import socket
import subprocess
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from typing import Any

ROOT = pathlib.Path(__file__).resolve().parents[2]
TARGET = ROOT / os.environ.get("CARGO_TARGET_DIR", "target")
PORTS = ("client", "peer", "http")
WARM_UP_S = 2  # of `holdfast bench`
PATIENCE_S = 600


class Failed(Exception):
    """The script cannot go on."""


def free_addresses(count: int) -> Iterator[str]:
    """Ports below those of outgoing connections, which could take the port of a killed member."""
    for port in range(20_000 + os.getpid() % 10_000, 32_000):
        with contextlib.suppress(OSError), socket.create_server(("127.0.0.1", port)) as server:
            server.close()
            yield f"127.0.0.1:{port}"
            if (count := count - 1) == 0:
                return


def answer(process: subprocess.Popen[str]) -> Any:
    """The JSON document of a command."""
    output, errors = process.communicate(timeout=PATIENCE_S)
    if process.returncode:
        raise Failed(f"{process.args!r} failed: {output}{errors}")
    return json.loads(output)


class Cluster:
    """Members 1 to 3, and addresses for member 4. `stack` ends all processes."""

    founders: tuple[int, ...] = (1, 2, 3)

    def __init__(self, program: pathlib.Path, plan: str, stack: contextlib.ExitStack) -> None:
        self.program, self.stack = program, stack
        TARGET.mkdir(exist_ok=True)
        # Not in /tmp, which may be in memory.
        self.folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(dir=TARGET, prefix="cluster.")))
        free = free_addresses(4 * len(PORTS))
        self.addresses = {node: {port: next(free) for port in PORTS} for node in (1, 2, 3, 4)}
        self.nodes: dict[int, subprocess.Popen[str]] = {}
        for node in self.founders:
            self.start(node, "--bootstrap")
        for node in self.founders:
            self.wait_until_applied(node, 1)
        (self.folder / "plan.yaml").write_text(plan)
        answer(self.command("plan", "apply", self.folder / "plan.yaml"))

    def spawn(self, *words: object, output: Any) -> subprocess.Popen[str]:
        process = subprocess.Popen([self.program, *map(str, words)], stdout=output, stderr=output, text=True)
        self.stack.enter_context(process)
        self.stack.callback(process.kill)
        return process

    def command(self, *words: object) -> subprocess.Popen[str]:
        endpoints = ",".join(self.addresses[node]["client"] for node in self.nodes if node != 4)
        return self.spawn(*words, "--json", "--endpoints", endpoints, output=subprocess.PIPE)

    def advertise_peer(self, node: int) -> str:
        """The address at which the other nodes reach a node."""
        return self.addresses[node]["peer"]

    def start(self, node: int, *flags: str) -> None:
        lines = [f"node_id = {node}", f"data_dir = {json.dumps(str(self.folder / str(node)))}"]
        lines += [f'{port}.listen = "{address}"' for port, address in self.addresses[node].items()]
        lines += [f'peer.advertise = "{self.advertise_peer(node)}"']
        for founder in self.founders if "--bootstrap" in flags else ():
            addresses = self.addresses[founder] | {"peer": self.advertise_peer(founder)}
            lines += ["[[members]]", f"id = {founder}", *(f'{port} = "{at}"' for port, at in addresses.items())]
        config = self.folder / f"{node}.toml"
        config.write_text("\n".join(lines))
        with open(self.folder / f"{node}.log", "a") as log:
            self.nodes[node] = self.spawn("serve", "--config", config, *flags, output=log)

    def kill(self, node: int) -> None:
        process = self.nodes.pop(node)
        process.kill()
        process.wait()

    def leader(self) -> int:
        return int(answer(self.command("status"))["leader"])

    def follower(self) -> int:
        return self.leader() % 3 + 1

    def metric(self, node: int, name: str, **labels: str) -> float:
        """The sum of the series that have these labels."""
        without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with without_proxy.open(f"http://{self.addresses[node]['http']}/metrics", timeout=PATIENCE_S) as page:
            lines = page.read().decode().splitlines()
        for label, value in labels.items():
            lines = [line for line in lines if f'{label}="{value}"' in line]
        return sum(float(line.split()[-1]) for line in lines if line.startswith((f"{name} ", f"{name}{{")))

    def wait_until_applied(self, node: int, index: float) -> None:
        give_up = time.monotonic() + PATIENCE_S
        while time.monotonic() < give_up and self.nodes[node].poll() is None:
            with contextlib.suppress(OSError):
                if self.metric(node, "holdfast_has_leader") and self.metric(node, "holdfast_applied_index") >= index:
                    return
            time.sleep(0.02)
        raise Failed(f"node {node} did not catch up: {(self.folder / f'{node}.log').read_text()[-2000:]}")

    def restart(self, node: int) -> float:
        """Starts a killed member. Returns the seconds until it has caught up."""
        index = self.metric(self.leader(), "holdfast_applied_index")
        began = time.monotonic()
        self.start(node)
        self.wait_until_applied(node, index)
        return time.monotonic() - began


class SingleNode(Cluster):
    founders = (1,)
