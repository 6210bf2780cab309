"""Debian machines in the sandbox. Each boots systemd in a container, has an address of the manual's examples, and lets root in by SSH."""

import os
import platform
import shutil
import signal
from pathlib import Path

from harness import cgroups, sandbox, tools
from harness.commands import Unsupported, log, run, spawn, succeeds, wait_until
from harness.folders import HOME, LOGS, TOOLS

DEBIAN = TOOLS / "debian"
NSPAWN = TOOLS / "nspawn"
MACHINES = Path("/var/lib/machines")
SSH = HOME / "ssh"
ROUTER = "10.0.0.254"
SSH_OPTIONS = """
BatchMode yes
ConnectTimeout 20
LogLevel ERROR
# The default key exchange takes much longer than most commands.
KexAlgorithms curve25519-sha256
StrictHostKeyChecking no
UserKnownHostsFile /dev/null
"""


def install() -> None:
    tools.install_debian(DEBIAN.name, "systemd-sysv", "dbus", "sudo", "curl", "openssh-server")
    tools.install_debs(NSPAWN.name, "systemd-container", "libsystemd-shared", "openssh-client")


def start() -> None:
    run("ip", "address", "add", f"{ROUTER}/24", "dev", sandbox.BRIDGE)
    # By default, a bridge takes its MAC address from its ports, and so changes it when machines come and go.
    run("ip", "link", "set", sandbox.BRIDGE, "address", "02:00:00:00:00:fe")
    SSH.mkdir()
    run("ssh-keygen", "-t", "ed25519", "-N", "", "-f", SSH / "id_ed25519")
    shutil.copy(SSH / "id_ed25519.pub", SSH / "authorized_keys")
    (SSH / "config").write_text(SSH_OPTIONS)


class Machine:
    def __init__(self, number: int) -> None:
        self.name = f"machine{number}"
        self.address = f"10.0.0.{number}"
        self.folder = MACHINES / self.name
        self.root = self.folder / "root"
        self.ssh = ("ssh", "-F", str(SSH / "config"), "-i", str(SSH / "id_ed25519"), f"root@{self.address}")

    def run(self, script: str) -> str:
        """Runs commands in root's home folder. Each must succeed."""
        return run(*self.ssh, f"set -e -o pipefail\n{script}")

    def type(self, *commands: str) -> str:
        """Shows commands, and runs them in one shell."""
        for command in commands:
            log(f"    {self.address}$ {command}")
        return self.run("\n".join(commands))

    def write(self, path: str, content: str) -> None:
        run(*self.ssh, f"cat > {path}", stdin=content)

    def read_property(self, unit: str, name: str) -> str:
        return self.run(f"systemctl show --value --property={name} {unit}").strip()

    def create(self) -> None:
        """Boots a newly installed Debian, in place of any earlier machine with this address."""
        if self.folder.exists():
            self.power_off()
            run("umount", self.root)
            shutil.rmtree(self.folder)
        else:
            self.connect()
        sandbox.mount_overlay(DEBIAN, self.folder, self.root)
        shutil.copytree(SSH, self.root / "root/.ssh", dirs_exist_ok=True)
        files = {"hostname": f"{self.name}\n", "hosts": f"127.0.0.1 localhost {self.name}\n", "resolv.conf": "", "machine-id": os.urandom(16).hex() + "\n"}
        for name, content in files.items():
            (self.root / "etc" / name).write_text(content)
        # Debian's timers look for updates and trim disks.
        (self.root / "etc/systemd/system/timers.target").symlink_to("/dev/null")
        self.boot()

    def connect(self) -> None:
        run("ip", "netns", "add", self.name)
        run("ip", "link", "add", self.name, "up", "master", sandbox.BRIDGE, "type", "veth", "peer", "eth0", "netns", self.name)
        setup = ["link set lo up", "link set eth0 up", f"address add {self.address}/24 dev eth0", f"route add {sandbox.ADDRESS} via {ROUTER}"]
        run("ip", "-netns", self.name, "-batch", "-", stdin="\n".join(setup) + "\n")

    def list_groups(self) -> list[Path]:
        """The control groups in which systemd tracks its services. Two machines cannot share them."""
        return [hierarchy.mount_point / self.name for hierarchy in cgroups.list_hierarchies() if hierarchy.controllers in ("", "name=systemd")]

    def boot(self) -> None:
        for group in self.list_groups():
            cgroups.create(group)
        join_groups = "".join(f"echo $$ > {group}/cgroup.procs\n" for group in self.list_groups())
        libraries = NSPAWN / f"usr/lib/{platform.machine()}-linux-gnu"
        # `journalctl --directory` reads this folder after the test.
        journal = LOGS / f"{self.name}-journal"
        journal.mkdir(exist_ok=True)
        container = spawn(
            self.name, "sh", "-ec", f'{join_groups}exec "$@"', "sh", "env", f"LD_LIBRARY_PATH={libraries}/systemd:{libraries}",
            "systemd-nspawn", f"--machine={self.name}", f"--directory={self.root}", f"--network-namespace-path=/run/netns/{self.name}",
            f"--bind={journal}:/var/log/journal", "--link-journal=no", "--resolv-conf=off", "--keep-unit", "--register=no", "--boot",
        )
        (self.folder / "pid").write_text(str(container.pid))
        wait_until(f"{self.name} boots", lambda: container.poll() is not None or succeeds(*self.ssh, "true"))
        if container.poll() is not None:
            raise Unsupported(f"systemd does not boot on this machine: {(LOGS / f'{self.name}.log').read_text()[-500:]}")

    def power_off(self) -> None:
        """Shuts down in order, as the power button would."""
        os.kill(int((self.folder / "pid").read_text()), signal.SIGTERM)
        groups = self.list_groups()
        wait_until(f"{self.name} is off", lambda: not any(members.read_text() for members in groups[0].rglob("cgroup.procs")))
        wait_until(f"the control groups of {self.name} are removed", lambda: all(map(cgroups.remove, groups)))

    def reboot(self) -> None:
        log(f"    rebooting {self.address}")
        self.power_off()
        self.boot()
