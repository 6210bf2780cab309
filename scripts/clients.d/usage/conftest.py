"""A record with rows of many kinds, with odd names and huge amounts."""

import json
import os
import subprocess
import urllib.request
from typing import Any

import pytest
import tenants

FORMULA = '=cmd|"a",b;-1'
BACKSLASHES = "\\N \\. \\u0000 元"
LARGEST = 2**64 - 1


def run(*words: object, **variables: str) -> subprocess.CompletedProcess[str]:
    command = [tenants.HOLDFAST, "--json", *map(str, words)]
    return subprocess.run(command, capture_output=True, text=True, env={**os.environ, **variables}, timeout=120)


def holdfast(*words: object, **variables: str) -> Any:
    """The JSON document of a command that must succeed."""
    done = run(*words, **variables)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def chat(tenant: str, model: str, centre: str) -> None:
    body = {"model": model, "max_tokens": 50, "messages": [{"role": "user", "content": "Hello"}]}
    headers = {"Content-Type": "application/json", "X-Tenant": tenant, "X-User": "u17", "X-Cost-Centre": centre}
    request = urllib.request.Request(f"{tenants.GATEWAY}/v1/chat/completions", json.dumps(body).encode(), headers)
    with urllib.request.urlopen(request, timeout=tenants.PATIENCE_S) as answer:
        answer.read()


def reported(*by: str) -> dict[tuple[str | None, ...], Any]:
    """The lines of `usage report` that have usage, by their values."""
    lines = holdfast("usage", "report", "--by", ",".join(by))["lines"]
    return {tuple(line["by"][name] for name in by): line for line in lines}


@pytest.fixture(scope="session", autouse=True)
def rows() -> None:
    for tenant, model, centre in [("web", "large", "4711"), ("web", "small", "4711"), ("agents", "large", "0815")] * 3:
        chat(tenant, model, centre)
    for name in FORMULA, BACKSLASHES:
        options = ["--route", "chat", "--user", name, "--label", f"cost-centre={name}", "--region", "eu"]
        holdfast("report", name, *options, "--amount", "tokens=7", "--amount", "micros=1500")
    holdfast("report", "huge", "--route", "chat", "--amount", f"tokens={LARGEST}", "--amount", f"micros={LARGEST}")
    held = holdfast("reserve", "web", "--route", "chat", "--amount", "tokens=900", "--amount", "micros=9000")["id"]
    holdfast("start", held, "--operation", "op")
    holdfast("settle", held, "--operation", "op", "--estimated", "--actual", "tokens=900", "--actual", "micros=9000")
    holdfast("correct", held, "--operation", "op", "--actual", "tokens=100", "--actual", "micros=1000")
    holdfast("adjust", "money", "--tenant", "web", "--charge", "2 USD", "--reason", 'a "late" bill,\n=1+1\tend')
    holdfast("release", holdfast("reserve", "web", "--route", "chat", "--amount", "micros=1")["id"])
    tenants.until("the gateway has settled", lambda: not holdfast("reservations")["reservations"])
