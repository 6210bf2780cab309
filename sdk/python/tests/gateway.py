"""A gateway for tests: it gives the answers that a test has written down, and otherwise keeps a small book of its own."""

import json
import threading
import time
from contextlib import suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, NamedTuple

Document = dict[str, Any]

HOLD_MS = 60_000
USAGE_MS = 900_000
UNITS = {"requests", "tokens", "micros", "slots"}
STEPS = {"start", "settle", "release", "renew", "correct"}


class Got(NamedTuple):
    """A request that the gateway got."""

    step: str
    id: str
    document: Document
    headers: dict[str, str]


class Gateway:
    """`limit` is how many requests each tenant may make."""

    def __init__(self, limit: int = 1_000_000) -> None:
        self.limit = limit
        self.answers: list[Document] = []
        """What the next requests get. If `repeats` is set, the last one stays."""
        self.repeats = False
        self.got: list[Got] = []
        self.lists: list[int] = []
        """The number of calls in each list."""
        self.receipts: dict[str, Document] = {}
        self.over = threading.Event()
        self.lock = threading.Lock()
        gateway = self

        class Handler(_Handler):
            played = gateway

        class Server(ThreadingHTTPServer):
            daemon_threads = True
            request_queue_size = 128

            def handle_error(self, *_: object) -> None:
                """Callers may hang up."""

        self._server = Server(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self._server.server_port}"
        threading.Thread(target=self._server.serve_forever, args=[0.01], daemon=True).start()

    def close(self) -> None:
        self.over.set()
        self._server.shutdown()
        self._server.server_close()

    @property
    def steps(self) -> list[str]:
        return [got.step for got in self.got]

    def open(self) -> list[Document]:
        """The receipts that still hold something."""
        with self.lock:
            return [it for it in self.receipts.values() if it["state"] in ("RESERVED", "STARTED")]

    def used(self, unit: str) -> int:
        with self.lock:
            return sum((receipt["actual"] or {}).get(unit, 0) for receipt in self.receipts.values())

    def next_answer(self, got: Got) -> Document | None:
        with self.lock:
            self.got.append(got)
            if not self.answers:
                return None
            return self.answers[0] if self.repeats and len(self.answers) == 1 else self.answers.pop(0)

    def decide(self, got: Got) -> Document:
        with self.lock:
            if got.step == "reserve":
                return self._reserve(got)
            if got.step == "report":
                used = {"requests": 1, **got.document["used"]}
                return {
                    "body": self.receipts.setdefault(
                        got.id, {**receipt(got.id, "SETTLED", {}), "actual": used}
                    )
                }
            found = self.receipts.get(got.id)
            if found is None:
                return refusal(404, "NOT_FOUND")
            return {"body": found} if got.step == "get" else self._change(got, found)

    def _reserve(self, got: Got) -> Document:
        document = got.document
        wrong = set(document["amounts"]) - UNITS
        if wrong:
            return refusal(400, "INVALID", detail=f"unknown unit {wrong}")
        if got.id not in self.receipts:
            tenant = document.get("tenant")
            admitted = [it for it in self.receipts.values() if it["tenant"] == tenant and it["counts"]]
            if len(admitted) >= self.limit:
                facts = {"limit": "total", "level": "tenant", "unit": "requests", "remaining": 0}
                headers = {
                    "Retry-After": "30",
                    "RateLimit": '"total";r=0;t=30',
                    "X-Quota-Used": str(self.limit),
                }
                return {**refusal(429, "REJECTED", retry_after_ms=30_000, **facts), "headers": headers}
            state = "STARTED" if "start" in document else "RESERVED"
            made = receipt(got.id, state, {"requests": 1, **document["amounts"]})
            self.receipts[got.id] = {
                **made,
                "tenant": tenant,
                "user": document.get("user"),
                "model": document.get("model"),
            }
        return {"body": self.receipts[got.id]}

    def _change(self, got: Got, found: Document) -> Document:
        step, state = got.step, found["state"]
        if step == "start" and state == "RESERVED":
            found.update(state="STARTED", started_at_ms=now(), expires_at_ms=now() + USAGE_MS)
        elif step == "release" and state in ("RESERVED", "RELEASED"):
            found.update(state="RELEASED", counts=False)
        elif step == "settle" and state in ("STARTED", "SETTLED"):
            estimated = got.document.get("estimated", False)
            rest = found["reserved"] if estimated else {"requests": found["reserved"]["requests"]}
            actual = {**rest, **got.document["used"]}
            if state == "SETTLED" and actual != found["actual"]:
                return refusal(409, "CONFLICT", state=state)
            found.update(state="SETTLED", actual=actual, estimated=estimated, counts=actual["requests"] > 0)
        elif step == "correct" and found["estimated"]:
            found.update(actual={**found["actual"], **got.document["used"]})
        elif step != "renew" or state not in ("RESERVED", "STARTED"):
            return refusal(409, "WRONG_STATE", state=state)
        return {"body": found}


class _Handler(BaseHTTPRequestHandler):
    played: Gateway
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle_any(self) -> None:
        body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
        document = json.loads(body or b"{}")
        if self.path == "/v1/reservations/calls":
            self.answer_list(document)
        else:
            self.give(self.find_answer(self.command, self.path, document))

    def answer_list(self, calls: list[Document]) -> None:
        self.played.lists.append(len(calls))
        self.send_response(200)
        self.send_header("Connection", "close")
        self.end_headers()

        def answer_call(index: int, call: Document) -> None:
            answer = self.find_answer(call["method"], call["path"], call["body"] or {})
            if answer.get("late"):
                self.played.over.wait()
            elif not answer.get("lost"):
                headers = {name.lower(): value for name, value in answer.get("headers", {}).items()}
                line = {"index": index, "status": 200, **answer, "headers": headers}
                with suppress(OSError):
                    self.wfile.write(json.dumps(line).encode() + b"\n")

        threads = [threading.Thread(target=answer_call, args=call, daemon=True) for call in enumerate(calls)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()

    def find_answer(self, method: str, path: str, document: Document) -> Document:
        parts = path.partition("?")[0].strip("/").split("/")
        if parts == ["v1", "usage"]:
            step, id = "report", document["id"]
        elif parts[0] != "v1":
            step, id = "get", parts[-1]
        else:
            id = parts[2]
            step = parts[3] if len(parts) > 3 else {"PUT": "reserve", "GET": "get"}[method]
        got = Got(step, id, document, {name.lower(): value for name, value in self.headers.items()})
        answer = self.played.next_answer(got)
        if answer is None:
            answer = self.played.decide(got)
        elif isinstance(answer.get("body"), dict) and answer.get("status", 200) == 200:
            answer = {**answer, "body": {**receipt(id, "STARTED", {"requests": 1}), **answer["body"]}}
        return answer

    do_GET = do_PUT = do_POST = handle_any  # noqa: N815

    def give(self, answer: Document) -> None:
        if answer.get("late"):
            self.played.over.wait()
        if answer.get("late") or answer.get("lost"):
            self.close_connection = True
            return
        body = (answer["text"] if "text" in answer else json.dumps(answer["body"])).encode()
        self.send_response_only(answer.get("status", 200))
        for name, value in {"Date": self.date_time_string(), **answer.get("headers", {})}.items():
            self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if answer.get("cut"):
            body = body[: len(body) // 2]
            self.close_connection = True
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


def now() -> int:
    return int(time.time() * 1000)


def receipt(id: str, state: str, reserved: dict[str, int]) -> Document:
    since = now()
    is_started = state == "STARTED"
    return {
        "id": id,
        "state": state,
        "tenant": "acme",
        "tier": "NORMAL",
        "reserved": reserved,
        "actual": None,
        "estimated": False,
        "reserved_at_ms": since,
        "started_at_ms": since if is_started else None,
        "expires_at_ms": since + (USAGE_MS if is_started else HOLD_MS),
        "counts": True,
    }


def refusal(status: int, reason: str, **facts: object) -> Document:
    return {
        "status": status,
        "body": {"title": "", "status": status, "reason": reason, "detail": reason, **facts},
    }


PLACE = "01JZ0000000000000000000000"
BUSY = refusal(503, "NO_LEADER", effect="none", retry_after_ms=1000)


def in_line(*, pause_ms: int = 1, waiting_ms: int = 60_000) -> Document:
    return refusal(429, "REJECTED", place=PLACE, waiting_ms=waiting_ms, retry_after_ms=pause_ms)
