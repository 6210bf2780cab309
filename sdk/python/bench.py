"""Measures what a reservation costs a program: the time that one caller waits, or the CPU time of a service's middleware.

Start `holdfast dev --no-traffic --port-base 8080 --plan scripts/plans/bench.yaml`, then run this file.
"""

import argparse
import asyncio
import json
import os
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import aiohttp

import holdfast

ROUNDS = 2_000
SDKS = Path(__file__).resolve().parents[1]
LIMITERS = ("none", "redis", "holdfast")
SERVICE_RUNS = 3
CALLERS = 16
REQUESTS_PER_CALLER = 300
START_S_MAX = 30

Figures = dict[str, dict[str, float]]


def measure_waits(url: str) -> Figures:
    """The median and the 99th percentile of each step."""
    times_ms: dict[str, list[float]] = {"reserve": [], "settle": [], "both": []}
    with holdfast.Client(url) as client:
        for _ in range(ROUNDS):
            began = time.perf_counter()
            with client.reserve("acme", "bench", tokens=10) as reservation:
                started = time.perf_counter()
                reservation.settle(tokens=7)
            ended = time.perf_counter()
            durations_s = (started - began, ended - started, ended - began)
            for times, seconds in zip(times_ms.values(), durations_s, strict=True):
                times.append(seconds * 1000)
    return {
        step: {"p50_ms": statistics.median(times), "p99_ms": statistics.quantiles(times, n=100)[-1]}
        for step, times in times_ms.items()
    }


async def load_service(port: int) -> float:
    """The service's CPU time for one request, in ms. An equal load warms it up first."""
    async with aiohttp.ClientSession(f"http://127.0.0.1:{port}", raise_for_status=True) as session:

        async def call() -> float:
            for _ in range(REQUESTS_PER_CALLER):
                async with session.get("/") as response:
                    cpu_s = float(await response.read())
            return cpu_s

        before_s, after_s = [max(await asyncio.gather(*(call() for _ in range(CALLERS)))) for _ in range(2)]
    return (after_s - before_s) * 1000 / (CALLERS * REQUESTS_PER_CALLER)


def wait_for_port(port: int, service: subprocess.Popen[bytes]) -> None:
    """Ends the program if the service does not begin to listen."""
    gives_up_at = time.monotonic() + START_S_MAX
    while service.poll() is None and time.monotonic() < gives_up_at:
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                return
        time.sleep(0.1)
    sys.exit("the service has not started; see its messages above")


def measure_service(command: list[str], variables: dict[str, str]) -> float:
    """As `load_service`, in a new process. The command takes a port as its last argument."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port: int = free.getsockname()[1]
    with subprocess.Popen([*command, str(port)], env={**os.environ, **variables}) as service:  # noqa: S603
        try:
            wait_for_port(port, service)
            return asyncio.run(load_service(port))
        finally:
            service.terminate()


def prepare_service(framework: str, folder: str) -> list[str]:
    """The command of a service."""
    if framework == "asgi":
        options = [
            "--factory",
            "--lifespan=off",
            "--log-level=warning",
            f"--app-dir={SDKS / 'python/bench.d'}",
        ]
        return [sys.executable, "-m", "uvicorn", "service:make_app", *options, "--port"]
    install = ["npm", "install", "--silent", "express", "redis", str(SDKS / "typescript")]
    subprocess.run(install, cwd=folder, check=True)  # noqa: S603
    return ["node", shutil.copy(SDKS / "typescript/bench/service.mjs", folder)]


def measure_middleware(framework: str, url: str, redis_url: str) -> Figures:
    """The CPU time of a request behind each limiter, and how much the limiter adds. Medians of alternating runs."""
    runs_ms: dict[str, list[float]] = {limiter: [] for limiter in LIMITERS}
    with tempfile.TemporaryDirectory() as folder:
        command = prepare_service(framework, folder)
        for run in range(SERVICE_RUNS):
            print(f"run {run + 1} of {SERVICE_RUNS}", file=sys.stderr)
            for limiter, times in runs_ms.items():
                variables = {"LIMITER": limiter, "HOLDFAST_URL": url, "REDIS_URL": redis_url}
                times.append(measure_service(command, variables))
    cpu_ms = {limiter: statistics.median(times) for limiter, times in runs_ms.items()}
    return {limiter: {"cpu_ms": ms, "added_ms": ms - cpu_ms["none"]} for limiter, ms in cpu_ms.items()}


def main() -> None:
    """Prints the figures."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--url", default="http://127.0.0.1:8080", help="the gateway")
    parser.add_argument(
        "--middleware",
        choices=["asgi", "express"],
        help="compare its CPU time with that of two calls to Redis. asgi needs the packages uvicorn and redis, express needs npm",
    )
    parser.add_argument(
        "--redis", default="redis://127.0.0.1:6379", help="a Redis server; the key `bench` is written"
    )
    parser.add_argument("--json", action="store_true", help="print one JSON object")
    given = parser.parse_args()
    url: str = given.url
    figures = (
        measure_middleware(given.middleware, url, given.redis) if given.middleware else measure_waits(url)
    )
    if given.json:
        print(json.dumps(figures))
        return
    for row, figure in figures.items():
        print(
            f"{row:8}",
            *(f"{name.removesuffix('_ms')} {ms:6.2f} ms" for name, ms in figure.items()),
            sep="   ",
        )


if __name__ == "__main__":
    main()
