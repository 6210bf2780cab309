"""Gateways in front of a cluster on loopback."""

import contextlib
import subprocess
import time
import urllib.request

from . import PATIENCE_S, Cluster, Failed, free_addresses


class Gateways:
    """Gateways of Holdfast. Each setting is KEY=VALUE. `stack` ends them."""

    def __init__(self, cluster: Cluster, upstream: str, settings: list[str], stack: contextlib.ExitStack, count: int = 3) -> None:
        self.cluster, self.upstream, self.settings, self.stack = cluster, upstream, settings, stack
        self.addresses = list(free_addresses(count))
        self.processes = [self.start(address) for address in self.addresses]

    def name(self, address: str) -> str:
        """The name of a gateway, and of its data directory."""
        return f"gateway-{address.rpartition(':')[2]}"

    def start(self, address: str) -> subprocess.Popen[str]:
        name = self.name(address)
        keys = [f"name={name}", f"data_dir={self.cluster.folder / name}", *self.settings]
        endpoints = ",".join(self.cluster.addresses[node]["client"] for node in self.cluster.nodes)
        words = ["gateway", "--listen", address, "--upstream", self.upstream, "--endpoints", endpoints]
        with open(log := self.cluster.folder / f"{name}.log", "a") as output:
            process = self.cluster.spawn(*words, *(f"--set={key}" for key in keys), output=output)
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        without_proxy = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        give_up = time.monotonic() + PATIENCE_S
        while time.monotonic() < give_up and process.poll() is None:
            with contextlib.suppress(OSError), without_proxy.open(f"http://{address}/readyz", timeout=PATIENCE_S):
                return process
            time.sleep(0.05)
        raise Failed(f"a gateway did not start: {log.read_text()[-2000:]}")

    def kill_and_restart(self) -> None:
        self.processes[0].kill()
        self.processes[0].wait()
        self.processes[0] = self.start(self.addresses[0])
