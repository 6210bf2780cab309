"""Sets up Docker and Podman in the sandbox. Their sockets, images and firewall rules exist only there."""

import platform
import resource
import shlex
import shutil
from pathlib import Path

from harness import tools
from harness.commands import Unsupported, spawn, succeeds, wait_until
from harness.folders import BIN, HOME, LOGS, TOOLS

ENGINES = TOOLS / "engines"
COMPOSE = TOOLS / "compose"


def install() -> None:
    tools.install_conda(COMPOSE.name, "docker-compose")
    podman = ["podman", "conmon", "containernetworking-plugins", "golang-github-containers-common"]
    tools.install_debs(ENGINES.name, "docker.io", "containerd", "runc", "iptables", *podman)


def start() -> None:
    for name in ("iptables", "ip6tables"):
        add_command(name, ENGINES / "usr/sbin/xtables-nft-multi", name)
    start_docker()
    configure_podman()


def add_command(name: str, *command: str | Path) -> None:
    """Lets an unpacked program find the libraries that were unpacked with it."""
    libraries = ENGINES / f"usr/lib/{platform.machine()}-linux-gnu"
    words = ["env", f"LD_LIBRARY_PATH={libraries}", f"XTABLES_LIBDIR={libraries}/xtables", *map(str, command)]
    (BIN / name).write_text(f'#!/bin/sh\nexec {shlex.join(words)} "$@"\n')
    (BIN / name).chmod(0o755)


def start_docker() -> None:
    plugins = HOME / ".docker/cli-plugins"
    plugins.mkdir(parents=True)
    (plugins / "docker-compose").symlink_to(COMPOSE / "bin/docker-compose")
    # The containerd that Docker starts by itself would create a folder in the machine's /opt.
    Path("/run/containerd.toml").write_text('version = 2\ndisabled_plugins = ["io.containerd.internal.v1.opt", "io.containerd.grpc.v1.cri"]\n')
    spawn("containerd", "containerd", "--config=/run/containerd.toml")
    wait_until("containerd answers", lambda: succeeds("ctr", "version"))
    Path("/run/dockerd.json").write_text('{"containerd": "/run/containerd/containerd.sock"}')
    daemon = spawn("dockerd", "dockerd", "--config-file=/run/dockerd.json")
    wait_until("Docker answers", lambda: daemon.poll() is not None or succeeds("docker", "version"))
    if daemon.poll() is not None:
        raise Unsupported(f"Docker does not start on this machine: {(LOGS / 'dockerd.log').read_text()[-500:]}")


def configure_podman() -> None:
    add_command("podman", ENGINES / "usr/bin/podman")
    shutil.copytree(ENGINES / "etc/containers", "/etc/containers", dirs_exist_ok=True)
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    _, processes_max = resource.getrlimit(resource.RLIMIT_NPROC)
    Path("/etc/containers/containers.conf").write_text(f"""
[containers]
# Containers stay within the limits that this test was given.
default_ulimits = ["nofile={files_max}:{files_max}", "nproc={processes_max}:{processes_max}"]
seccomp_profile = "{ENGINES}/usr/share/containers/seccomp.json"

[network]
network_backend = "cni"
cni_plugin_dirs = ["{ENGINES}/usr/lib/cni"]

[engine]
runtime = "runc"
# The sandbox has no systemd, and shares /dev/shm with the machine.
cgroup_manager = "cgroupfs"
events_logger = "file"
lock_type = "file"
""")
