"""A cluster on loopback whose members seem to be far apart."""

import contextlib
import pathlib
import queue
import socket
import threading
import time

from . import Cluster

# Data on its way, with the time at which it arrives. Empty data ends the connection.
Packets = queue.SimpleQueue[tuple[float, bytes]]


class DistantCluster(Cluster):
    """The members reach each other through proxies, which add `round_trip_ms`. Clients reach them directly."""

    def __init__(self, program: pathlib.Path, plan: str, stack: contextlib.ExitStack) -> None:
        self.round_trip_ms = 0
        self.proxies: dict[int, str] = {}
        super().__init__(program, plan, stack)

    def advertise_peer(self, node: int) -> str:
        if node not in self.proxies:
            listener = self.stack.enter_context(socket.create_server(("127.0.0.1", 0)))
            threading.Thread(target=self.accept, args=(listener, node), daemon=True).start()
            self.proxies[node] = f"127.0.0.1:{listener.getsockname()[1]}"
        return self.proxies[node]

    def accept(self, listener: socket.socket, node: int) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self.connect, args=(listener.accept()[0], node), daemon=True).start()

    def connect(self, near: socket.socket, node: int) -> None:
        host, _, port = self.addresses[node]["peer"].rpartition(":")
        with contextlib.suppress(OSError), near, socket.create_connection((host, int(port))) as far:
            back = threading.Thread(target=self.pass_on, args=(far, near), daemon=True)
            back.start()
            self.pass_on(near, far)
            back.join()

    def pass_on(self, source: socket.socket, target: socket.socket) -> None:
        """Another thread goes on reading meanwhile, so the delay does not limit the throughput."""
        packets = Packets()
        threading.Thread(target=self.receive, args=(source, packets), daemon=True).start()
        with contextlib.suppress(OSError):
            target.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while True:
                arrival, data = packets.get()
                if not data:
                    break
                time.sleep(max(0, arrival - time.monotonic()))
                target.sendall(data)
            target.shutdown(socket.SHUT_WR)

    def receive(self, source: socket.socket, packets: Packets) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(65_536):
                packets.put((time.monotonic() + self.round_trip_ms / 2 / 1000, data))
        packets.put((0, b""))
