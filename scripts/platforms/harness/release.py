"""Packs the program under test with the code of scripts/package, but without manual pages, lists of parts and compression."""

import contextlib
import importlib
import platform
import sys
import time
from pathlib import Path
from types import ModuleType

from .commands import run
from .folders import BIN, RELEASE, REPOSITORY

PROGRAM = BIN / "holdfast"


def import_packer(name: str) -> ModuleType:
    """Imports a module of scripts/package.d."""
    folder = str(REPOSITORY / "scripts/package.d")
    if folder not in sys.path:
        sys.path.append(folder)
    return importlib.import_module(name)


def copy_program(source: Path) -> None:
    """Makes `source` the sandbox's command `holdfast`."""
    stripped = PROGRAM.with_suffix(".new")
    run("strip", "-o", stripped, source)
    stripped.replace(PROGRAM)


def read_version() -> str:
    return run(PROGRAM, "--version").split()[-1]


def pack_image() -> Path:
    """Writes the archive of the image localhost/holdfast:VERSION."""
    version = read_version()
    archive = RELEASE / f"holdfast-{version}-image-{platform.machine()}.tar"
    with contextlib.chdir(REPOSITORY):
        archive.write_bytes(import_packer("image").image(PROGRAM, [], b"{}", b"", version, int(time.time()), level=0))
    return archive


def pack_deb() -> Path:
    glibc = max(version for version, _ in import_packer("program").glibc_needed(PROGRAM))
    with contextlib.chdir(REPOSITORY):
        name, content = import_packer("debian").package(PROGRAM, [], b"{}", b"", read_version(), glibc, int(time.time()), level=0)
    package = Path(RELEASE, name)
    package.write_bytes(content)
    return package
