"""Measures the time that a reservation adds to a program's work, with one caller.

Start `holdfast dev --no-traffic --port-base 8080 --plan scripts/plans/bench.yaml`, then run this file.
"""

import argparse
import json
import statistics
import time

import holdfast

ROUNDS = 2_000


def main() -> None:
    """Prints the median and the 99th percentile of each step."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--url", default="http://127.0.0.1:8080", help="the gateway")
    parser.add_argument("--json", action="store_true", help="print one JSON object")
    given = parser.parse_args()
    times_ms: dict[str, list[float]] = {"reserve": [], "settle": [], "both": []}
    with holdfast.Client(given.url) as client:
        for _ in range(ROUNDS):
            began = time.perf_counter()
            with client.reserve("acme", "bench", tokens=10) as reservation:
                started = time.perf_counter()
                reservation.settle(tokens=7)
            ended = time.perf_counter()
            for times, seconds in zip(times_ms.values(), (started - began, ended - started, ended - began)):
                times.append(seconds * 1000)
    figures = {
        step: {"p50_ms": statistics.median(times), "p99_ms": statistics.quantiles(times, n=100)[-1]}
        for step, times in times_ms.items()
    }
    if given.json:
        print(json.dumps(figures))
        return
    for step, figure in figures.items():
        print(f"{step:8} p50 {figure['p50_ms']:6.2f} ms   p99 {figure['p99_ms']:6.2f} ms")


if __name__ == "__main__":
    main()
