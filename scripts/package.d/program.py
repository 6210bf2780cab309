"""The program: builds it for earlier releases of glibc, takes its debug information apart, and checks what it needs."""

import os
import pathlib
import re
import subprocess
import sys

HERE = pathlib.Path(__file__).parent
BYTES_MAX = 45_000_000
SYSTEM = "macos" if sys.platform == "darwin" else "linux"
# macOS has its own name for this architecture.
MACHINE = os.uname().machine.replace("arm64", "aarch64")
# Only there does Rust link with lld, which glibc.c and the limit on the size need.
HAS_LLD = (SYSTEM, MACHINE) == ("linux", "x86_64")
GLIBC_MAX = (2, 28) if HAS_LLD else (2, 34)


def ask(*command, **options):
    """What a command prints. Its environment has none of the program's variables, so that they are not in its help."""
    clean = {name: value for name, value in os.environ.items() if not name.startswith("HOLDFAST_")}
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, env=clean, **options).stdout.decode()


def build(target, more_flags=()):
    """Builds the program with line numbers for backtraces, in a folder of its own: other builds stay as they are."""
    target.mkdir(parents=True, exist_ok=True)
    links = []
    if HAS_LLD:
        earlier = target / "glibc.o"
        subprocess.run(["cc", "-c", "-O2", "-fPIC", "-fvisibility=hidden", "-o", earlier, HERE / "glibc.c"], check=True)
        # Until glibc 2.34, threads and dlsym were in libraries of their own. The linker would leave them out as unused.
        links = [earlier, "-Wl,--push-state,--no-as-needed", "-l:libpthread.so.0", "-l:libdl.so.2", "-Wl,--pop-state"]
        # Each crate has its own copies of generic functions. If functions have the same machine code, lld keeps only one.
        # So a backtrace can name another function with the same code.
        links.append("-Wl,--icf=all")
    home = os.environ.get("CARGO_HOME", os.path.expanduser("~/.cargo"))
    flags = [f"--remap-path-prefix={home}=/cargo", f"--remap-path-prefix={pathlib.Path.cwd()}=/holdfast", *more_flags]
    # Cargo prefers this variable to RUSTFLAGS, and paths in it may have spaces.
    own = {"CARGO_PROFILE_DIST_DEBUG": "line-tables-only", "CARGO_ENCODED_RUSTFLAGS": "\x1f".join(flags)}
    # Cargo would hash the path of .cargo/compile into the program, which would then differ between two clones.
    own["RUSTC_WORKSPACE_WRAPPER"] = ""
    if SYSTEM == "macos":
        # A release has no file with debug information for macOS.
        own |= {"CARGO_PROFILE_DIST_DEBUG": "false", "CARGO_PROFILE_DIST_STRIP": "symbols"}
    # With CARGO_BUILD_TARGET, the program would be in another folder.
    environment = {name: value for name, value in os.environ.items() if name != "CARGO_BUILD_TARGET"} | own
    command = ["cargo", "rustc", "--locked", "--profile", "dist", "--package", "holdfast-cli", "--bin", "holdfast"]
    arguments = [word for link in links for word in ("-C", f"link-arg={link}")]
    # Link-time optimisation copies only short functions into other crates. LLVM's limit of 100 instructions makes the program too large.
    arguments += ["-C", "llvm-args=-import-instr-limit=20"]
    # For the same reason, it inlines as little as the level "s" does, and unrolls no loop of unknown length.
    arguments += ["-C", "llvm-args=-inlinedefault-threshold=50", "-C", "llvm-args=-unroll-runtime=false"]
    subprocess.run([*command, "--target-dir", target, "--", *arguments], check=True, env=environment)
    return target / "dist/holdfast"


def strip(program, into, debug):
    """Copies the program without its debug information, which goes to the file `debug`. Debuggers find it beside the program."""
    subprocess.run(["objcopy", "--only-keep-debug", "--compress-debug-sections=zlib", program, debug], check=True)
    debug.chmod(0o644)
    subprocess.run(["objcopy", "--strip-all", f"--add-gnu-debuglink={debug.name}", program.resolve(), into.resolve()],
                   check=True, cwd=debug.parent)


def glibc_needed(program):
    """The versions of glibc's functions that the program needs, the newest first, each with the functions."""
    needed = {}
    for line in ask("objdump", "-T", program).splitlines():
        if found := re.search(r"\*UND\*.*\(?GLIBC_([0-9.]+)\)?\s+(\S+)$", line):
            version = tuple(int(part) for part in found[1].split("."))
            needed.setdefault(version, []).append(found[2])
    return sorted(needed.items(), reverse=True)


def dotted(version):
    return ".".join(map(str, version))


def check(program, needed):
    """Everything that must not be released: a program that is too large, or that older machines cannot start."""
    size = program.stat().st_size
    if HAS_LLD and size > BYTES_MAX:
        yield f"the program has {size / 1e6:.1f} MB, more than {BYTES_MAX / 1e6:.0f} MB"
    newer = [f"{name} ({dotted(version)})" for version, names in needed if version > GLIBC_MAX for name in sorted(names)]
    if newer:
        yield (
            f"the program needs glibc {dotted(needed[0][0])}, but must run with {dotted(GLIBC_MAX)}. At fault: {', '.join(newer)}. "
            "Without --binary, this script builds a program that needs none of those in scripts/package.d/glibc.c"
        )
