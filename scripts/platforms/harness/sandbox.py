"""Namespaces in which a platform can act as if it owned the machine.

A sandbox has its own processes, control groups, /etc, /run, /var/lib and /var/log, and a network without a route out. The kernel's
machine-wide settings are read-only there. This keeps well-meaning programs from changing the machine. It is no defence against others.
"""

import json
import os
import shutil
import signal
import socket
import subprocess
import sys
from pathlib import Path

from . import cgroups
from .commands import Unsupported, attempt, run, wait_until
from .folders import BIN, HOME, LOGS, RELEASE, ROOT, SANDBOXES
from .tools import require

HOSTNAME = "sandbox"
BRIDGE = "sandbox0"
ADDRESS = "10.200.0.1"
NAMESPACES = ("--net", "--mount", "--pid", "--uts", "--ipc", "--cgroup")


def check_machine() -> None:
    if sys.platform != "linux" or os.geteuid() != 0:
        raise Unsupported("a sandbox needs root on Linux")
    require("unshare", "nsenter", "mount", "ip", "strip")
    trial = attempt("unshare", *NAMESPACES, "--fork", "true")
    if trial.returncode != 0:
        raise Unsupported(f"this machine refuses namespaces: {trial.stderr.strip()}")


class Sandbox:
    """A sandbox as seen from outside. Its state is in a folder, so that a later run can use it again."""

    def __init__(self, name: str) -> None:
        self.folder = SANDBOXES / name
        self.logs = self.folder / "log"
        self.init_command = [sys.executable, "-B", "-m", __name__, str(self.folder)]

    def find_init(self) -> int | None:
        """The id of the sandbox's first process, if it still runs."""
        try:
            pid = int((self.folder / "pid").read_text())
            arguments = Path(f"/proc/{pid}/cmdline").read_text().split("\0")
        except OSError:
            return None
        return pid if arguments[1:-1] == self.init_command[1:] else None

    def read_groups(self) -> list[Path]:
        record = self.folder / "cgroups.json"
        return list(map(Path, json.loads(record.read_text()))) if record.exists() else []

    def start(self) -> None:
        self.stop()
        shutil.rmtree(self.folder, ignore_errors=True)
        self.logs.mkdir(parents=True)
        groups = [hierarchy.place_group(f"holdfast-{self.folder.name}-{os.getpid()}") for hierarchy in cgroups.list_hierarchies()]
        (self.folder / "cgroups.json").write_text(json.dumps(groups, default=str))
        try:
            for group in groups:
                cgroups.create(group)
        except OSError as error:
            raise Unsupported(f"this machine refuses a control group: {error}") from error
        unshare = subprocess.Popen(
            ["unshare", *NAMESPACES, "--fork", "--kill-child", *self.init_command],
            cwd=Path(__file__).parent.parent,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
            preexec_fn=lambda: cgroups.join(groups),
        )
        assert unshare.stdout
        first_line = unshare.stdout.readline()
        if first_line != "ready\n":
            raise Unsupported(f"this machine refuses a sandbox: {first_line}{unshare.stdout.read()}")
        for group in groups:
            cgroups.delegate(group)

    def execute(self, *command: str | Path) -> int:
        """Runs a command inside, and returns its status. The caller's credentials, proxies and clusters stay outside."""
        init = self.find_init()
        assert init, f"the sandbox {self.folder.name} does not run"
        groups = self.read_groups()
        variables = {"PATH": f"{BIN}:{os.environ['PATH']}", "HOME": str(HOME), "LANG": "C.UTF-8", "PLATFORMS_DIR": str(ROOT)}
        entry = ["nsenter", f"--target={init}", *NAMESPACES, "env", f"--chdir={HOME}"]
        return subprocess.call([*entry, *command], env=variables, preexec_fn=lambda: cgroups.join(groups))

    def stop(self) -> None:
        """Ends all of its processes, and deletes its files except the logs."""
        if init := self.find_init():
            os.kill(init, signal.SIGKILL)
        wait_until("the sandbox's processes end", lambda: all(cgroups.remove(group) for group in self.read_groups()))
        for name in ("lib", "etc"):
            shutil.rmtree(self.folder / name, ignore_errors=True)


def mount_overlay(lower: Path, changes: Path, target: Path) -> None:
    """Shows `lower` at `target`. What is written there goes to the folder `changes`."""
    for folder in (changes / "upper", changes / "work", target):
        folder.mkdir(parents=True, exist_ok=True)
    run("mount", "--types", "overlay", "--options", f"lowerdir={lower},upperdir={changes}/upper,workdir={changes}/work", "none", target)


def isolate_files(folder: Path) -> None:
    run("mount", "--types", "proc", "none", "/proc")
    # The settings under `net` belong to the network namespace.
    for settings in Path("/proc/sys").iterdir():
        if settings.name != "net":
            run("mount", "--bind", "--read-only", settings, settings)
    hierarchies = cgroups.list_hierarchies()
    run("mount", "--types", "sysfs", "--read-only", "none", "/sys")
    cgroups.mount(hierarchies)
    run("mount", "--types", "tmpfs", "--options", "mode=755", "none", "/run")
    mount_overlay(Path("/etc"), folder / "etc", Path("/etc"))
    (folder / "lib").mkdir()
    run("mount", "--bind", folder / "log", LOGS)
    run("mount", "--bind", folder / "lib", "/var/lib")
    BIN.mkdir(parents=True)
    RELEASE.mkdir()
    # Container engines need shared mounts. `unshare` has cut the link to the machine's mounts before.
    run("mount", "--make-rshared", "/")


def create_network() -> None:
    socket.sethostname(HOSTNAME)
    for name, content in {"hosts": f"127.0.0.1 localhost\n{ADDRESS} {HOSTNAME}\n", "resolv.conf": f"nameserver {ADDRESS}\n"}.items():
        Path("/etc", name).unlink(missing_ok=True)
        Path("/etc", name).write_text(content)
    run("ip", "link", "set", "lo", "up")
    run("ip", "link", "add", BRIDGE, "up", "type", "bridge")
    run("ip", "address", "add", f"{ADDRESS}/24", "dev", BRIDGE)
    # Virtual addresses need a route before a firewall rule can translate them. This one leads nowhere.
    run("ip", "route", "add", "default", "dev", BRIDGE)


def run_init(folder: Path) -> None:
    """The sandbox's first process. When it ends, the kernel ends all others."""
    assert os.getpid() == 1, "only Sandbox.start may run this"
    # /proc is still the machine's, so it tells the id that this process has outside.
    (folder / "pid").write_text(os.readlink("/proc/self"))
    isolate_files(folder)
    create_network()
    # This makes the kernel reap orphans.
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    print("ready", flush=True)
    while True:
        signal.pause()


if __name__ == "__main__":
    run_init(Path(sys.argv[1]))
