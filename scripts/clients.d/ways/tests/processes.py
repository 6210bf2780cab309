"""Servers that a test can kill and start again."""

import os
import socket
import subprocess
from pathlib import Path

import httpx
from tenants import HOLDFAST, until

WORK = Path(os.environ["WORK"])
REPOSITORY = Path(__file__).parents[4]
# LiteLLM takes long to start on a busy machine.
READY_S = 300


def holdfast(*arguments):
    """The output of a command."""
    done = subprocess.run([HOLDFAST, "--deadline=30s", *map(str, arguments)], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return done.stdout.strip()


def free_port():
    """A port with a closed connection is in TIME_WAIT for a minute. Linux gives it to no other program, but a server can listen on it."""
    with socket.create_server(("127.0.0.1", 0)) as server, socket.create_connection(server.getsockname()):
        server.accept()[0].close()
        return server.getsockname()[1]


def file(name, text):
    (WORK / name).write_text(text)
    return WORK / name


class Server:
    """A process that listens on this port. A variable with the value None is removed from its environment."""

    def __init__(self, name, port, command, **environment):
        self.url = f"http://127.0.0.1:{port}"
        self._log = WORK / f"{name}-{port}.log"
        self._command = list(map(str, command))
        self._environment = {name: value for name, value in {**os.environ, **environment}.items() if value is not None}
        self.start()

    def start(self):
        with self._log.open("ab") as log:
            self._process = subprocess.Popen(self._command, env=self._environment, cwd=WORK, stdout=log, stderr=log)

    def wait_until_ready(self):
        def is_ready():
            assert self._process.poll() is None, self._log.read_text()[-3000:]
            try:
                # Only our gateway has this path. Any other answer shows that a server listens.
                return httpx.get(f"{self.url}/readyz", verify=False).status_code != 503
            except httpx.TransportError:
                return False

        until(f"{self._log.stem} is ready", is_ready, READY_S)

    def read_log(self):
        return self._log.read_text()

    def send_signal(self, number):
        self._process.send_signal(number)

    def kill(self):
        self._process.kill()
        self._process.wait()

    def stop(self):
        self._process.terminate()
        self._process.wait()


def start_gateway(name, settings, **environment):
    port = free_port()
    config = file(f"{name}.toml", f'name = "{name}"\ndata_dir = "{name}"\nlisten = "127.0.0.1:{port}"\nrequests.not_ready_ms = 0\n{settings}')
    return Server("gateway", port, [HOLDFAST, "gateway", "--config", config], **environment)
