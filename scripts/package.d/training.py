"""Profile-guided optimisation: builds the program with counters, runs loads on it, and builds it again with their counts."""

import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile

import program

# Options of `holdfast bench --dev`. Code that no load runs is optimised for size.
LOADS = [
    "--mix started --clients 8192",
    "--three-levels --accounts 100000",
    "--clients 64 --storm 16 --tls",
    "--http",
    "--http --stream --answer-tokens 200",
    "--http --prompt-bytes 200000 --clients 8",
    "--json-api",
]


def llvm_version(*command: str) -> str:
    found = re.search(r"LLVM version:? (\d+)", subprocess.run(command, capture_output=True, text=True, check=False).stdout)
    return found[1] if found else ""


def find_merger() -> str:
    """The llvm-profdata that can read the counts of this compiler."""
    wanted = llvm_version("rustc", "-vV")
    of_rustup = pathlib.Path(program.ask("rustc", "--print", "target-libdir").strip()).with_name("bin")
    for folder in [str(of_rustup), *os.get_exec_path()]:
        if (merger := shutil.which("llvm-profdata", path=folder)) and llvm_version(merger, "--version") == wanted:
            return merger
    sys.exit(f"package: --pgo needs llvm-profdata of LLVM {wanted}; run `rustup component add llvm-tools`, or put it on the PATH")


def build(target: pathlib.Path) -> pathlib.Path:
    merger = find_merger()
    # Build scripts and macros get counters too. Without a folder, they would write their counts beside the sources.
    counting = program.build(target, [f"-Cprofile-generate={target}/counts-of-the-build"])
    with tempfile.TemporaryDirectory(dir=target) as folder:
        clean = {name: value for name, value in os.environ.items() if not name.startswith("HOLDFAST_")}
        clean["LLVM_PROFILE_FILE"] = f"{folder}/%p.profraw"
        for load in LOADS:
            print(f"training: {load}", file=sys.stderr)
            bench = ["bench", "--dev", "--warm-up-ms", "0", "--seconds", "6", *load.split()]
            subprocess.run([counting, *bench], check=True, env=clean, stdout=subprocess.DEVNULL)
        merged = pathlib.Path(folder, "merged.profdata")
        subprocess.run([merger, "merge", "--output", merged, *pathlib.Path(folder).glob("*.profraw")], check=True)
        built: pathlib.Path = program.build(target, [f"-Cprofile-use={merged}"])
    return built
