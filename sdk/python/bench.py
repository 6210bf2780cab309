"""Measures what a reservation costs a program: the time that one caller waits, or the CPU time of a service's middleware.

Start `holdfast dev --no-traffic --port-base 8080 --plan sdk/python/bench.d/plan.yaml`, then run this file.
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
REQUESTS = 4_800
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


async def load_service(port: int, callers: int, statuses: set[int]) -> dict[str, float]:
    """The service's CPU time for one request, and the median time that a caller waits. An equal load warms it up first."""
    async with aiohttp.ClientSession(f"http://127.0.0.1:{port}") as session:
        waits_ms: list[float] = []

        async def call() -> None:
            for _ in range(REQUESTS // callers):
                began = time.perf_counter()
                async with session.get("/") as response:
                    body = await response.text()
                waits_ms.append((time.perf_counter() - began) * 1000)
                if response.status not in statuses:
                    sys.exit(f"the service has answered with status {response.status}: {body}")

        async def load() -> float:
            waits_ms.clear()
            await asyncio.gather(*(call() for _ in range(callers)))
            async with session.get("/cpu") as response:
                return float(await response.text())

        before_s, after_s = await load(), await load()
    return {"cpu_ms": (after_s - before_s) * 1000 / len(waits_ms), "wait_ms": statistics.median(waits_ms)}


def wait_for_port(port: int, service: subprocess.Popen[bytes]) -> None:
    """Ends the program if the service does not begin to listen."""
    gives_up_at = time.monotonic() + START_S_MAX
    while service.poll() is None and time.monotonic() < gives_up_at:
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                return
        time.sleep(0.1)
    sys.exit("the service has not started; see its messages above")


def measure_service(command: list[str], variables: dict[str, str], callers: int) -> dict[str, float]:
    """As `load_service`, in a new process. The command takes a port as its last argument."""
    with socket.create_server(("127.0.0.1", 0)) as free:
        port: int = free.getsockname()[1]
    with subprocess.Popen([*command, str(port)], env={**os.environ, **variables}) as service:  # noqa: S603
        try:
            wait_for_port(port, service)
            statuses = {200, 429} if variables["SCENE"] == "refused" else {200}
            return asyncio.run(load_service(port, callers, statuses))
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


def measure_middleware(framework: str, variables: dict[str, str], callers: int) -> Figures:
    """The figures of a request behind each limiter, and the CPU time that the limiter adds. Medians of alternating runs."""
    runs: dict[str, list[dict[str, float]]] = {limiter: [] for limiter in LIMITERS}
    with tempfile.TemporaryDirectory() as folder:
        command = prepare_service(framework, folder)
        for run in range(SERVICE_RUNS):
            print(f"run {run + 1} of {SERVICE_RUNS}", file=sys.stderr)
            for limiter, results in runs.items():
                results.append(measure_service(command, {**variables, "LIMITER": limiter}, callers))
    medians = {
        limiter: {name: statistics.median(result[name] for result in results) for name in results[0]}
        for limiter, results in runs.items()
    }
    bare_ms = medians["none"]["cpu_ms"]
    return {limiter: {**row, "added_ms": row["cpu_ms"] - bare_ms} for limiter, row in medians.items()}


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
        "--redis",
        default="redis://127.0.0.1:6379",
        help="a Redis server; keys that begin with `bench:` are written",
    )
    parser.add_argument("--callers", type=int, default=16, help="how many call the middleware at once")
    parser.add_argument(
        "--scene",
        choices=["usual", "refused", "labels", "tenants"],
        default="usual",
        help="for the middleware: a limit refuses, a request has labels and details, or there are 1 000 tenants",
    )
    parser.add_argument("--json", action="store_true", help="print one JSON object")
    given = parser.parse_args()
    url: str = given.url
    variables = {"HOLDFAST_URL": url, "REDIS_URL": given.redis, "SCENE": given.scene}
    figures = (
        measure_middleware(given.middleware, variables, given.callers)
        if given.middleware
        else measure_waits(url)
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
