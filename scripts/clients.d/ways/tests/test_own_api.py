"""Follows docs/guides/own-api.md in a shell. Only the ports differ, and the packages are installed already."""

import csv
import json
import os
import re
import subprocess
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from datetime import datetime
from pathlib import Path

import httpx
import pytest
from processes import REPOSITORY, free_port
from tenants import HOLDFAST, until

PAGE = (REPOSITORY / "docs/guides/own-api.md").read_text()
PATIENCE_S = 60
ULID = re.compile(r"\b[0-9A-Z]{26}\b")
END_MARK = "exit status: "
# What runs in place of the commands that need a registry.
INSTALLS = {
    'python3 -m venv venv && venv/bin/pip install "$sdk/python" fastapi uvicorn': (
        f'ln -s "{sys.prefix}" venv && export PYTHONPATH="$sdk/python/src"'
    ),
    'npm init --yes && npm install "$sdk/typescript" express': (
        'mkdir node_modules && ln -s "$sdk/typescript" node_modules/holdfast && ln -s "$NODE_PACKAGES/express" node_modules'
    ),
}


class Reader:
    """Somebody with a new home folder, who pastes the page into a shell."""

    def __init__(self, home: Path) -> None:
        ports = {"8080": free_port(), "3000": free_port()}
        self.gateway = f"http://127.0.0.1:{ports['8080']}"
        self.service = f"http://127.0.0.1:{ports['3000']}"
        page = re.sub(r"\b(8080|3000)\b", lambda found: str(ports[found[0]]), PAGE)
        self.unread = dict(section.split("\n", 1) for section in re.split(r"\n##+ ", page) if "```" in section)
        self.folder = home / "renderer"
        # Of servers that the shell's jobs have started.
        self.pids: list[int] = []
        checkout = home / "checkout"
        checkout.mkdir()
        (checkout / "sdk").symlink_to(REPOSITORY / "sdk")
        (checkout / "holdfast").symlink_to(HOLDFAST)
        environment = {
            "HOME": str(home),
            "PATH": f"{checkout}:{os.environ['PATH']}",
            "HOLDFAST_DEADLINE": "30s",
            "HOLDFAST_GATEWAY_LISTEN": self.gateway.removeprefix("http://"),
            **{f"HOLDFAST_{name}_LISTEN": f"127.0.0.1:{free_port()}" for name in ("CLIENT", "PEER", "HTTP")},
            **{name: os.environ[name] for name in ("NODE_PACKAGES", "PYTHONPYCACHEPREFIX")},
        }
        self._http = httpx.Client(timeout=PATIENCE_S, headers={"connection": "close"})
        self._shell = subprocess.Popen(
            ["bash", "-o", "pipefail"], cwd=checkout, env=environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )

    def run(self, command: str, status: int = 0) -> str:
        print(f"{{ {command}\n}} </dev/null; printf '\\n{END_MARK}%s\\n' $?", file=self._shell.stdin, flush=True)
        output = ""
        for line in self._shell.stdout:
            if line.startswith(END_MARK):
                assert int(line.removeprefix(END_MARK)) == status, f"{command}\n{output}"
                return output.strip()
            output += line
        raise AssertionError(f"the shell has ended at: {command}")

    def start(self, command: str, url: str, status: int) -> None:
        """Starts a server, and waits until the URL answers with this status."""
        self.run(f"{command} >&2 &")

        def is_ready() -> bool:
            self.run("kill -0 $!")
            try:
                return self._http.get(url).status_code == status
            except httpx.TransportError:
                return False

        until(f"{url} answers", is_ready, PATIENCE_S)

    def follow(self, heading: str) -> None:
        section = self.unread.pop(heading)
        for name, code in re.findall(r"Save this as `(\S+)`:\n\n```\w+\n(.*?)```", section, re.DOTALL):
            (self.folder / name).write_text(code)
        for command, shown in re.findall(r"^\$ (.*)\n((?:[^$`].*\n)*)", section, re.MULTILINE):
            if command.startswith("holdfast up"):
                self.start(command, f"{self.gateway}/readyz", 200)
            elif command.endswith("&"):
                self.start(command.removesuffix("&"), f"{self.service}/billing", 401)
            elif " install " in command:
                self.run(INSTALLS[command])
            else:
                output = self.run(command)
                if shown:
                    assert re.fullmatch(re.escape(shown.strip()).replace("…", ".*"), output), f"{command}\n{output}"
                    self.wait_for_settlements("acme")

    def notify(self, status: int = 0, **event: object) -> str:
        """Gives an event to the guide's handler of payments."""
        return self.run(f"notify '{json.dumps(event)}' 2>&1", status)

    def wait_for_settlements(self, customer: str) -> None:
        """A middleware settles after the response."""
        url = f"{self.gateway}/api/quota/{customer}"
        headers = {"authorization": f"Bearer {(self.folder / 'service.key').read_text().strip()}"}

        def is_settled() -> bool:
            quota = self._http.get(url, headers=headers)
            return quota.is_success and not any(limit["held"] for limit in quota.json()["limits"])

        until(f"{customer} holds nothing", is_settled, PATIENCE_S)

    def call(self, key: str, method: str, path: str, service: str | None = None) -> httpx.Response:
        return self._http.request(method, (service or self.service) + path, headers={"x-api-key": key})

    def close(self) -> None:
        self._http.close()
        self._shell.communicate(f"kill -9 $(jobs -p) {' '.join(map(str, self.pids))}; wait\n", timeout=PATIENCE_S)


@pytest.fixture
def reader(tmp_path: Path) -> Iterator[Reader]:
    reader = Reader(tmp_path)
    yield reader
    reader.close()


@pytest.mark.parametrize(("framework", "language"), [("FastAPI", "Python"), ("Express", "JavaScript")])
def test_the_guide_works_as_written(reader: Reader, framework: str, language: str) -> None:
    for heading in ("Start Holdfast", "Create two keys", f"With {framework}", "Call it as a customer"):
        reader.follow(heading)

    assert reader.call("unknown", "POST", "/render?pages=1").status_code == 401
    assert reader.call("beta-secret", "GET", "/missing").status_code == 404
    for method, path in (("GET", "/docs"), ("GET", "/billing/"), ("OPTIONS", "/render"), ("POST", "/render/")):
        assert reader.call("beta-secret", method, path).status_code != 429
    assert reader.call("beta-secret", "POST", "/render?pages=99").status_code == 422
    reader.wait_for_settlements("beta")
    paid = reader.call("beta-secret", "POST", "/render?pages=1")
    assert paid.headers["x-ratelimit-remaining-credits"] == "970"
    listing = "holdfast usage list --tenant beta --where tokens=3"
    until("the request is listed", lambda: ULID.search(reader.run(listing)), PATIENCE_S)
    refund = re.findall(r"`(holdfast usage refund .*?)`", PAGE)[0]
    reader.run(refund.replace("ID", ULID.findall(reader.run(listing))[0]))
    reader.wait_for_settlements("beta")
    assert reader.call("beta-secret", "GET", "/billing").json()["remaining"] == 1000

    for heading in (f"In {language}", "Try it", "Change the plan"):
        reader.follow(heading)
    for _ in range(2):
        reader.notify(type="pack", customer="buyer", credits=5000, id="pi_1")
    assert "6 000" in " ".join(reader.run("holdfast quota buyer").split())
    assert len(reader.unread) == 2, "only the other language's sections are left"

    reader.notify(type="subscription", customer="acme", tier="free")
    reader.run("cp service.key payments.key")
    assert "operator" in reader.notify(status=1, type="subscription", customer="acme", tier="pro")
    refusal = reader.call("acme-secret", "POST", "/render?pages=1")
    assert refusal.status_code == 429
    assert refusal.json()["detail"].endswith("upgrade at https://example.com/prices")

    reader.run("kill $!")
    until("the service has ended", lambda: reader.run("kill -0 $! 2>/dev/null || echo ended") == "ended", PATIENCE_S)


@pytest.mark.parametrize("framework", ["FastAPI", "Express"])
def test_a_customer_uses_all_its_slots_at_two_processes(reader: Reader, framework: str) -> None:
    section = reader.unread[f"With {framework}"]
    for heading in ("Start Holdfast", "Create two keys", f"With {framework}"):
        reader.follow(heading)
    first = reader.service
    reader.service = f"http://127.0.0.1:{free_port()}"
    section = section.replace(str(httpx.URL(first).port), str(httpx.URL(reader.service).port))
    reader.unread["Another process"] = re.sub(r"\$ .* install .*\n", "", section)
    reader.follow("Another process")

    def work(services: list[str]) -> list[int]:
        return [reader.call("beta-secret", "POST", "/render?pages=1", service).status_code for service in services * 12]

    with ThreadPoolExecutor(2) as workers:
        assert list(workers.map(work, [[first, reader.service], [reader.service, first]])) == [[200] * 24] * 2


class Clock:
    """The date of all programs that the reader starts from now on. It can jump ahead."""

    def __init__(self, reader: Reader, folder: Path, start: str) -> None:
        self._file = folder / "clock-offset"
        self._file.write_bytes(bytes(8))
        self.jump_to(start)
        library = folder / "shifted-clock.so"
        subprocess.run(["cc", "-shared", "-fPIC", "-o", library, Path(__file__).with_name("shifted_clock.c")], check=True)
        reader.run(f"export LD_PRELOAD={library} CLOCK_OFFSET_FILE={self._file}")

    def jump_to(self, date: str) -> None:
        with self._file.open("r+b") as file:
            file.write(int(datetime.fromisoformat(date).timestamp() - time.time()).to_bytes(8, sys.byteorder, signed=True))


@pytest.mark.parametrize(("framework", "language"), [("FastAPI", "Python"), ("Express", "JavaScript")])
def test_three_months_of_a_customer(reader: Reader, tmp_path: Path, framework: str, language: str) -> None:
    clock = Clock(reader, tmp_path, "2031-01-31T10:00Z")
    started = tmp_path / "started.json"
    reader.run(f"holdfast dev --json --no-traffic --plan {REPOSITORY}/cli/plans/api.yaml --data ~/data > {started} &")
    until("the cluster is ready", lambda: started.exists() and "\n" in started.read_text(), PATIENCE_S)
    cluster = json.loads(started.read_text().splitlines()[0])
    reader.pids += [node["pid"] for node in cluster["nodes"]] + [cluster["gateway"]["pid"]]
    reader.gateway = f"http://{cluster['gateway']['addr']}"
    reader.run("export HOLDFAST_ENDPOINTS=" + ",".join(node["client"] for node in cluster["nodes"]))
    reader.follow("Create two keys")
    reader.run(f"export HOLDFAST_URL={reader.gateway}")
    for heading in (f"With {framework}", f"In {language}"):
        reader.follow(heading)

    def render(count: int) -> tuple[int, str]:
        """Renders 12 pages for 30 credits, so many times. Returns what remains, and until when."""
        for _ in range(count):
            until("a request is served", lambda: reader.call("acme-secret", "POST", "/render?pages=12").is_success, PATIENCE_S)
        reader.wait_for_settlements("acme")
        billing = reader.call("acme-secret", "GET", "/billing").json()
        return billing["remaining"], billing["resets"][:16]

    def pass_to(date: str) -> None:
        clock.jump_to(date)

        def has_passed() -> bool:
            status = json.loads(reader.run("holdfast clock accept >/dev/null 2>&1; holdfast status --json || true"))
            times_ms = [member.get("clock_ms", 0) for member in status["members"]]
            return max(times_ms) / 1000 > datetime.fromisoformat(date).timestamp() - 5

        until(f"the ledger's time is {date}", has_passed, PATIENCE_S)

    reader.notify(type="subscription", customer="acme", tier="free", start="2031-01-31T09:30:00Z")
    assert render(33) == (10, "2031-02-28T09:30")
    assert reader.call("acme-secret", "POST", "/render?pages=1").status_code == 429
    reader.notify(type="pack", customer="acme", credits=5000, id="pay-1")
    assert render(3) == (4_920, "2031-02-28T09:30")

    pass_to("2031-02-28T09:31Z")
    assert render(1) == (5_890, "2031-03-31T09:30")
    reader.notify(type="subscription", customer="acme", tier="pro")
    members = json.loads(reader.run("holdfast status --json"))["members"]
    leader = next(member["id"] for member in members if member["role"] == "leader")
    reader.run(f"kill -9 {next(node['pid'] for node in cluster['nodes'] if node['id'] == leader)}")
    assert render(39) == (103_720, "2031-03-31T09:30")

    pass_to("2031-03-31T09:31Z")
    reader.notify(type="subscription", customer="acme", tier="free")
    assert render(2) == (5_860, "2031-04-30T09:30")
    report = reader.run("holdfast usage report --epoch-of month --by tenant --from 2031-01-01 --csv")
    lines = [(line["epoch"][:16], line["tenant"], line["credits"]) for line in csv.DictReader(report.splitlines())]
    assert lines == [("2031-01-01T00:00", "acme", "1080"), ("2031-02-28T09:30", "acme", "1200"), ("2031-03-31T09:30", "acme", "60")]
