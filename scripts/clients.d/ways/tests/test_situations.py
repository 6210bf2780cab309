"""One table of situations for all middlewares, on real servers. After each, the books equal what the handlers did, and nothing is held.

Each service has `GET /work/WAY`, which uses 5 credits and ends its response in that way. It adds a byte to the file CUSTOMER.done. With
`?pause=MOMENT`, it makes CUSTOMER.paused at that moment, and waits for CUSTOMER.go. With `?hold=`, it holds another amount than 30.
"""

import itertools
import os
import shutil
import signal
import socket
import subprocess
import sys
import time
import uuid
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import httpx
import pytest
from processes import REPOSITORY, WORK, Server, free_port
from tenants import HOLDFAST, until
from ways import APPS, link_node_packages

MARKS = WORK / "marks"
# Less than the plan's `usage_deadline`, after which the ledger would end a forgotten reservation by itself.
SETTLED_S = 30
SERVERS = ["gunicorn", "uvicorn", "express", "axum"]
WAYS = {"express": ["json", "error", "file", "download", "stream", "pipeline", "write"], "axum": ["json", "error", "stream"]}
STREAMS = ["stream", "pipeline", "write"]

http = httpx.Client(timeout=60, verify=False, limits=httpx.Limits(max_connections=None, max_keepalive_connections=0))
numbers = itertools.count(1)


class Holdfast(Server):
    """`holdfast up --plan api`."""

    def __init__(self):
        ports = {name: free_port() for name in ("GATEWAY", "CLIENT", "PEER", "HTTP")}
        self.node = f"127.0.0.1:{ports['CLIENT']}"
        self._metrics = f"http://127.0.0.1:{ports['HTTP']}/metrics"
        self.variables = {name: None for name in os.environ if name.startswith("HOLDFAST_")}
        self.variables["HOLDFAST_DIR"] = str(WORK / "situations")
        listens = {f"HOLDFAST_{name}_LISTEN": f"127.0.0.1:{port}" for name, port in ports.items()}
        super().__init__("up", ports["GATEWAY"], [HOLDFAST, "up", "--plan", "api"], **self.variables, **listens)

    def run(self, *arguments):
        variables = {"HOLDFAST_DIR": self.variables["HOLDFAST_DIR"]}
        done = subprocess.run([HOLDFAST, "--deadline=30s", *arguments], env=variables, capture_output=True, text=True)
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    def has_line(self):
        headers = {"authorization": f"Bearer {(WORK / 'situations/admin.key').read_text().strip()}"}
        return 'holdfast_line_places{limit="parallel"} 1' in http.get(self._metrics, headers=headers).raise_for_status().text

    @contextmanager
    def hang(self):
        self.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self.send_signal(signal.SIGCONT)

    @contextmanager
    def down(self):
        self.kill()
        try:
            yield
        finally:
            self.start()
            self.wait_until_ready()


@pytest.fixture(scope="module")
def ledger():
    MARKS.mkdir()
    started = Holdfast()
    try:
        started.wait_until_ready()
        until("a key can be made", lambda: (WORK / "situations/admin.key").exists())
        started.key = started.run("key", "create", "service", "--gateway")
        yield started
    finally:
        started.kill()


def start_service(kind, ledger, is_open=False):
    port = free_port()
    app = "credits_asgi:open_app" if is_open else "credits_asgi:app"
    workers = ["--preload", "--workers=2", "--worker-class=uvicorn_worker.UvicornWorker", "--graceful-timeout=1"]
    commands = {
        "gunicorn": [sys.executable, "-m", "gunicorn", app, *workers, f"--bind=127.0.0.1:{port}"],
        "uvicorn": [sys.executable, "-m", "uvicorn", app, "--root-path=/api", "--timeout-graceful-shutdown=1", "--port", port],
        "express": ["node", "credits_express.mjs", port, "open" if is_open else "closed"],
        "axum": [Path(HOLDFAST).parent / "examples/credits", port, ledger.node],
    }
    if kind == "express":
        link_node_packages()
        shutil.copy(APPS / "credits_express.mjs", WORK)
    variables = {"HOLDFAST_URL": ledger.url, "HOLDFAST_API_KEY": ledger.key, "PYTHONPATH": f"{REPOSITORY / 'sdk/python/src'}:{APPS}"}
    service = Server(kind, port, commands[kind], MARKS=str(MARKS), HOME=str(WORK), **variables)
    service.kind = kind
    return service


@contextmanager
def running(service):
    try:
        service.wait_until_ready()
        yield service
    finally:
        service.stop()


@pytest.fixture(scope="module")
def services(ledger):
    with ExitStack() as stack:
        yield {kind: stack.enter_context(running(start_service(kind, ledger))) for kind in SERVERS}


@pytest.fixture(params=SERVERS)
def service(request, services):
    return services[request.param]


class Customer:
    def __init__(self, ledger, service, name=None):
        self._ledger, self._service = ledger, service
        self.name = name or f"customer-{next(numbers)}"

    def get(self, path="/work/json", headers=None, **parameters):
        return http.get(self._service.url + path, params=parameters, headers={"x-customer": self.name, **(headers or {})})

    @contextmanager
    def connect(self, path, requests=1):
        """Sends requests on one connection, and hangs up after the block."""
        with socket.create_connection(("127.0.0.1", httpx.URL(self._service.url).port)) as connection:
            connection.sendall(f"GET {path} HTTP/1.1\r\nhost: service\r\nx-customer: {self.name}\r\n\r\n".encode() * requests)
            yield
        # No server tells when it has noticed. If it is late, the test checks an easier case.
        time.sleep(0.1)

    def mark(self, kind):
        return MARKS / f"{self.name}.{kind}"

    @contextmanager
    def pause_work(self, requests):
        """Sends requests whose handlers go on after the block."""
        with ThreadPoolExecutor(requests) as threads:
            try:
                yield [threads.submit(self.get, pause="work") for _ in range(requests)]
            finally:
                self.mark("go").touch()

    def count_work(self):
        return self.mark("done").stat().st_size if self.mark("done").exists() else 0

    def read_limits(self):
        quota = http.get(f"{self._ledger.url}/api/quota/{self.name}", headers={"authorization": f"Bearer {self._ledger.key}"})
        return {limit["id"]: limit for limit in quota.raise_for_status().json()["limits"]}

    def check_books(self, requests):
        def is_settled():
            limits = self.read_limits()
            is_free = not any(limit["held"] for limit in limits.values())
            return is_free and (self.count_work(), limits["month"]["used"]) == (requests, 5 * requests)

        until(f"{self.name} has paid for {requests} requests, and holds nothing", is_settled, SETTLED_S)


def list_endings():
    for kind in SERVERS:
        for way in WAYS.get(kind, ["json", "error", "file", "stream"]):
            for moment in [None, "lookup", "work", *["body"] * (way in STREAMS)]:
                yield kind, way, moment


@pytest.mark.parametrize(("kind", "way", "hang_up"), list(list_endings()))
def test_every_reservation_ends(ledger, services, kind, way, hang_up):
    customer = Customer(ledger, services[kind])
    if hang_up is None:
        assert customer.get(f"/work/{way}").status_code == (500 if way == "error" else 200)
    else:
        with customer.connect(f"/work/{way}?pause={hang_up}"):
            until("the request has paused", customer.mark("paused").exists)
        customer.mark("go").touch()
    # axum drops a request whose caller has left.
    customer.check_books(0 if (kind, hang_up) == ("axum", "lookup") else 1)


def test_a_request_that_is_queued_on_its_connection_ends_too(ledger, services):
    customer = Customer(ledger, services["express"])
    with customer.connect("/work/json?pause=work", requests=2):
        until("both handlers run", lambda: customer.mark("paused").exists() and customer.mark("paused").stat().st_size == 2)
    customer.mark("go").touch()
    customer.check_books(2)


def test_a_caller_that_leaves_the_line_pays_nothing(ledger, service):
    customer = Customer(ledger, service)
    with customer.pause_work(2) as answers:
        until("both slots are taken", lambda: customer.read_limits()["parallel"]["held"] == 2)
        with customer.connect("/work/json"):
            until("the request waits", ledger.has_line)
        until("its place has lapsed", lambda: not ledger.has_line())
    assert [answer.result().status_code for answer in answers] == [200, 200]
    customer.check_books(2)


@pytest.mark.parametrize("hold", ["none", "0", "7.5"])
def test_usage_needs_no_hold(ledger, service, hold):
    customer = Customer(ledger, service)
    assert [customer.get(hold=hold).status_code for _ in range(3)] == [200] * 3
    customer.check_books(3)


def test_a_customer_may_have_a_number_or_a_uuid(ledger, service):
    for name in (str(next(numbers)), str(uuid.uuid4())):
        customer = Customer(ledger, service, name)
        assert customer.get().status_code == 200
        customer.check_books(1)


def test_a_mistake_of_the_program_is_no_400(ledger, service):
    customer = Customer(ledger, service)
    assert customer.get(hold="wrong").status_code == 500
    assert Customer(ledger, service, "x" * 300).get().status_code == 500
    customer.check_books(0)


def test_a_refusal_is_fit_for_a_customer_or_the_services_own(ledger, service):
    customer = Customer(ledger, service)
    ledger.run("adjust", "month", "--tenant", customer.name, "--set-used", "1000", "--reason", "test")
    usual = customer.get(headers={"origin": "https://app.example"})
    assert usual.status_code == 429
    assert usual.json()["detail"] == "You have too few credits left. Try again later, or upgrade your plan"
    if service.kind in ("gunicorn", "uvicorn"):
        assert usual.headers["access-control-allow-origin"] == "*"
    own = customer.get(headers={"x-own-refusal": "yes"})
    assert (own.status_code, own.text) == (402, "pay for month")
    assert int(own.headers["retry-after"]) > 0
    assert own.headers["x-ratelimit-remaining-credits"] == "0"


@pytest.mark.parametrize("kind", ["gunicorn", "uvicorn", "express"])
def test_each_customer_sees_its_own_balance_for_free(ledger, services, kind):
    customers = [Customer(ledger, services[kind]) for _ in range(4)]
    for requests, customer in enumerate(customers):
        for _ in range(requests):
            customer.get()
        customer.check_books(requests)

    def read_used(number):
        return customers[number % 4].get("/billing", **({"sync": 1} if number % 3 else {})).json()["used"]

    with ThreadPoolExecutor(8) as threads:
        assert list(threads.map(read_used, range(120))) == [0, 5, 10, 15] * 30


def test_a_flood_is_refused_at_once_and_harms_no_other_customer(ledger, service):
    flooding, other = Customer(ledger, service), Customer(ledger, service)
    with flooding.pause_work(60) as answers:
        until("all but a few are refused", lambda: sum(answer.done() for answer in answers) >= 48)
        assert other.get().status_code == 200
    statuses = [answer.result().status_code for answer in answers]
    assert set(statuses) == {200, 429}
    flooding.check_books(statuses.count(200))
    other.check_books(1)


@pytest.mark.parametrize("state", ["down", "hang"])
def test_only_the_first_requests_of_an_outage_wait(ledger, services, state):
    def ask(service):
        customer = Customer(ledger, service)
        # The first requests of each worker wait. Without a circuit breaker, these 30 would need a minute or more.
        began = time.monotonic()
        statuses = {customer.get().status_code for _ in range(30)}
        return statuses, time.monotonic() - began < 30

    with ExitStack() as stack:
        opened = [stack.enter_context(running(start_service(kind, ledger, is_open=True))) for kind in ("uvicorn", "express")]
        everyone = [*opened, *services.values()]
        with getattr(ledger, state)(), ThreadPoolExecutor(len(everyone)) as threads:
            assert list(threads.map(ask, everyone)) == [({200}, True)] * 2 + [({503}, True)] * 4

        for service in everyone:
            # Each worker notices the end by itself.
            until("requests are counted again", lambda service=service: "x-quota-used" in Customer(ledger, service).get().headers)
        for service in opened:
            log = service.read_log()
            assert [log.count(words) for words in ("outage has begun", "outage has ended", "without a reservation")] == [1, 1, 0], log

    def holds_nothing():
        return "customer-" not in ledger.run("reservations")

    until("the attempts without an answer are cancelled", holds_nothing, SETTLED_S)
