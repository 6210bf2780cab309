"""Unpacks packages of conda-forge and Debian into the tools folder. Nothing is installed on the machine itself."""

import fcntl
import os
import re
import shutil
import tempfile
from collections.abc import Callable, Sequence
from pathlib import Path

from .commands import Unsupported, log, run
from .folders import TOOLS

INSTALL_TIMEOUT_S = 1800


def require(*programs: str) -> None:
    if missing := [program for program in programs if not shutil.which(program)]:
        raise Unsupported(f"this machine lacks {', '.join(missing)}")


def install_once(name: str, packages: Sequence[str], fill: Callable[[Path], object]) -> Path:
    """Has `fill` create the folder TOOLS/name, unless an earlier run has completed it with the same packages."""
    folder = TOOLS / name
    TOOLS.mkdir(parents=True, exist_ok=True)
    with (TOOLS / f"{name}.installed").open("a+") as record:
        fcntl.flock(record, fcntl.LOCK_EX)
        record.seek(0)
        if not folder.exists() or record.read().split() != list(packages):
            log(f"  installing {' '.join(packages)}")
            record.truncate(0)
            shutil.rmtree(folder, ignore_errors=True)
            fill(folder)
            record.write("\n".join(packages))
    return folder


def add_to_path(*folders: Path) -> None:
    os.environ["PATH"] = os.pathsep.join([*map(str, folders), os.environ["PATH"]])


def install_conda(name: str, *packages: str) -> Path:
    """Makes an environment with these packages, and puts its programs on the PATH."""

    def create(folder: Path) -> None:
        require("micromamba")
        run("micromamba", "create", "--yes", "--prefix", folder, "--channel", "conda-forge", *packages, timeout_s=INSTALL_TIMEOUT_S)

    folder = install_once(name, packages, create)
    add_to_path(folder / "bin")
    return folder


def install_debs(name: str, *packages: str) -> Path:
    """Unpacks these packages and the dependencies that the machine lacks, and puts their programs on the PATH."""

    def unpack(folder: Path) -> None:
        require("apt-get", "dpkg-deb")
        simulation = run("apt-get", "install", "--simulate", "--no-install-recommends", *packages)
        needed = {*packages, *re.findall(r"^Inst (\S+)", simulation, re.MULTILINE)}
        with tempfile.TemporaryDirectory() as downloads:
            run("apt-get", "download", *needed, cwd=Path(downloads), timeout_s=INSTALL_TIMEOUT_S)
            for package in Path(downloads).glob("*.deb"):
                run("dpkg-deb", "--extract", package, folder)

    folder = install_once(name, packages, unpack)
    add_to_path(folder / "usr/bin", folder / "usr/sbin")
    return folder


def install_debian(name: str, *packages: str) -> Path:
    """Makes the root folder of a minimal Debian 12 with these packages."""

    def bootstrap(folder: Path) -> None:
        scripts = install_debs("debootstrap", "debootstrap", "debian-archive-keyring") / "usr/share"
        keyring = scripts / "keyrings/debian-archive-keyring.gpg"
        # What the installers mount or start ends with these namespaces.
        contained = ["unshare", "--mount", "--pid", "--fork", "env", f"DEBOOTSTRAP_DIR={scripts}/debootstrap", "DEBIAN_FRONTEND=noninteractive"]
        run(*contained, "debootstrap", "--variant=minbase", f"--keyring={keyring}", "bookworm", folder, timeout_s=INSTALL_TIMEOUT_S)
        no_services = folder / "usr/sbin/policy-rc.d"
        no_services.write_text("#!/bin/sh\nexit 101\n")
        no_services.chmod(0o755)
        for arguments in (["update"], ["install", "--yes", "--no-install-recommends", *packages]):
            run(*contained, "chroot", folder, "apt-get", *arguments, timeout_s=INSTALL_TIMEOUT_S)
        no_services.unlink()

    return install_once(name, packages, bootstrap)
