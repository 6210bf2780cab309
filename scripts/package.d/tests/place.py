"""Places to run the program in: a root directory with its own files and users."""

import contextlib
import os
import pathlib
import re
import signal
import socket
import ssl
import subprocess
import tempfile
import time
import urllib.error
import urllib.request

# Nodes that share a busy machine with other tests need more time to answer each other.
PATIENT = {"HOLDFAST_RAFT_HEARTBEAT_MS": "500", "HOLDFAST_RAFT_ELECTION_MS_MIN": "3000", "HOLDFAST_RAFT_ELECTION_MS_MAX": "5000",
           "HOLDFAST_DEADLINE": "60s", "HOLDFAST_GATEWAY_LEDGER_DEADLINE_MS": "60000"}


def mount(*arguments):
    subprocess.run(["mount", *map(str, arguments)], check=True)


@contextlib.contextmanager
def scratch():
    """A directory in memory. Its mounts end with this program's namespace."""
    place = pathlib.Path(tempfile.mkdtemp(prefix="holdfast-package-"))
    mount("-t", "tmpfs", "-o", "mode=755", "tmpfs", place)
    try:
        yield place
    finally:
        subprocess.run(["umount", "--lazy", place], check=True)
        place.rmdir()


def wait_for(condition, what, seconds=60):
    """Waits until `condition` returns something true, and returns it."""
    end = time.monotonic() + seconds
    while not (found := condition()):
        assert time.monotonic() < end, f"waited {seconds} s: {what}"
        time.sleep(0.02)
    return found


def answers(url):
    """Whether a probe succeeds. It looks at no certificate, as those of Kubernetes."""
    try:
        with urllib.request.urlopen(url, timeout=5, context=ssl._create_unverified_context()) as answer:
            return answer.status == 200
    except (OSError, urllib.error.URLError):
        return False


class Place:
    """Runs commands under `root` as `user` (a number)."""

    def __init__(self, root, user, folder, variables=()):
        self.root, self.user, self.folder, self.variables = pathlib.Path(root), user, folder, dict(variables)

    def start(self, command, environment=(), **options):
        """Starts a program. It finds nothing of this machine's environment."""

        def enter():
            os.chroot(self.root)
            os.chdir(self.folder)
            os.setgroups([])
            os.setgid(self.user)
            os.setuid(self.user)
            os.umask(0o077)

        own = {"PATH": "/usr/bin:/bin", "HOME": "/nonexistent", "HOLDFAST_LOG_LEVEL": "warn", "HOLDFAST_GATEWAY_LOG_LEVEL": "warn"}
        environment = own | self.variables | dict(environment)
        return subprocess.Popen(command, env=environment, preexec_fn=enter, text=True, **options)

    def ask(self, *command, environment=(), text=None):
        """What a command prints. If the cluster did not answer in time (exit codes 4 and 5), it is repeated, as a person would."""
        end = time.monotonic() + 180
        while True:
            process = self.start(command, environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE)
            said, complained = process.communicate(text, timeout=120)
            if process.returncode == 0:
                return said or complained
            late = process.returncode in (4, 5) and time.monotonic() < end
            assert late, f"{command} ended with {process.returncode}: {said}{complained}"

    def notified(self, command, environment=()):
        """Starts a service as systemd does for Type=notify, and returns it when it reports that it is ready."""
        place = self.root / "run/notify"
        place.unlink(missing_ok=True)
        listener = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        listener.bind(str(place))
        place.chmod(0o666)
        listener.settimeout(0.2)
        process = self.start(command, dict(environment) | {"NOTIFY_SOCKET": "/run/notify"})
        process.manager = listener  # open as long as the service runs

        def ready():
            assert process.poll() is None, f"{command} ended with {process.returncode}"
            with contextlib.suppress(TimeoutError):
                return b"READY=1" in listener.recv(4096)

        wait_for(ready, f"{command} reports that it is ready")
        return process


@contextlib.contextmanager
def provider(place):
    """Runs a mock provider, and gives the variables that lead `holdfast up` to it."""
    command = ["holdfast", "stand-in", "--listen", "127.0.0.1:9001", "--stop-with-stdin"]
    with place.start(command, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL):
        wait_for(lambda: answers("http://127.0.0.1:9001/v1/models"), "the mock provider answers")
        yield {"OPENAI_BASE_URL": "http://127.0.0.1:9001/v1"}


def chat(gateway, key):
    """Whether a chat request succeeds."""
    body = b'{"model": "gpt-5-mini", "max_tokens": 20, "messages": [{"role": "user", "content": "Hello"}]}'
    headers = {"Authorization": f"Bearer {key.strip()}", "Content-Type": "application/json"}
    return answers(urllib.request.Request(f"{gateway}/v1/chat/completions", body, headers))


def catches(process, number):
    """Whether the process handles a signal itself. A node is ready a moment earlier."""
    caught = re.search(r"SigCgt:\s*(\w+)", pathlib.Path(f"/proc/{process.pid}/status").read_text())
    return caught and int(caught[1], 16) >> (number - 1) & 1


def stop(process, seconds):
    """Asks a service to stop, and checks that it does so in order and in time."""
    wait_for(lambda: catches(process, signal.SIGTERM), f"{process.args} listens to signals")
    process.send_signal(signal.SIGTERM)
    code = process.wait(seconds)
    assert code == 0, f"{process.args} ended with {code}"
