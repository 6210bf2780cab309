"""A mock of OpenAI's chat completions with a quota of its own. It knows nothing of the gateways or the ledger."""

import dataclasses
import json
import math
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

BYTES_PER_TOKEN = 4
ANSWER_S = 0.2


class TokenQuota:
    """A token bucket that begins full. It gives nothing back for a short answer."""

    def __init__(self, tokens_per_s: float, burst: int) -> None:
        self.tokens_per_s = tokens_per_s
        self.burst = burst
        self.level = float(burst)
        self.refilled_at = time.monotonic()

    def take(self, tokens: int, now: float) -> float:
        """Returns 0, or takes nothing and returns the seconds until the request would fit."""
        self.level = min(self.burst, self.level + (now - self.refilled_at) * self.tokens_per_s)
        self.refilled_at = now
        if tokens > self.level:
            return (tokens - self.level) / self.tokens_per_s
        self.level -= tokens
        return 0


class SlotQuota:
    """A maximum of requests that run at once."""

    def __init__(self, slots: int) -> None:
        self.slots = slots
        self.ends: list[float] = []

    def take(self, tokens: int, now: float) -> float:
        self.ends = [end for end in self.ends if end > now]
        if len(self.ends) == self.slots:
            return self.ends[0] - now
        self.ends.append(now + ANSWER_S)
        return 0


@dataclasses.dataclass(frozen=True)
class Arrival:
    at: float
    tokens: int
    is_accepted: bool


class Provider(ThreadingHTTPServer):
    request_queue_size = 1_024

    def __init__(self, quota: TokenQuota | SlotQuota) -> None:
        super().__init__(("127.0.0.1", 0), Completion)
        self.quota = quota
        self.lock = threading.Lock()
        self.arrivals: list[Arrival] = []

    def admit(self, tokens: int) -> float:
        with self.lock:
            now = time.monotonic()
            retry_after_s = self.quota.take(tokens, now)
            self.arrivals.append(Arrival(now, tokens, retry_after_s == 0))
            return retry_after_s


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self) -> None:
        try:
            super().handle()
        except ConnectionError:
            pass  # Callers leave at the end of a scene.

    def read_json(self) -> Any:
        return json.loads(self.rfile.read(int(self.headers["Content-Length"] or 0)))

    def send_json(self, document: object) -> None:
        content = json.dumps(document).encode()
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    def log_message(self, format: str, *args: Any) -> None:
        pass


class Completion(Handler):
    server: Provider

    def do_POST(self) -> None:
        try:
            body = self.read_json()
            prompt_tokens = sum(len(message["content"]) for message in body["messages"]) // BYTES_PER_TOKEN
            max_tokens = int(body.get("max_completion_tokens") or body["max_tokens"])
        except (ValueError, LookupError, TypeError):
            self.send_error(400, "this mock answers only the chats of bench-capacity")
            return
        if retry_after_s := self.server.admit(prompt_tokens + max_tokens):
            self.send_response(429)
            self.send_header("Retry-After", str(math.ceil(retry_after_s)))
            self.send_json({"error": {"message": "Rate limit reached", "code": "rate_limit_exceeded"}})
            return
        time.sleep(ANSWER_S)
        tokens = max_tokens // 2
        choice = {"index": 0, "finish_reason": "stop", "message": {"role": "assistant", "content": " yes" * tokens}}
        usage = {"prompt_tokens": prompt_tokens, "completion_tokens": tokens, "total_tokens": prompt_tokens + tokens}
        self.send_response(200)
        self.send_json({"object": "chat.completion", "model": body.get("model"), "choices": [choice], "usage": usage})
