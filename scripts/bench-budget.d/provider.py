"""A mock of OpenAI's chat completions that counts what it would bill. It knows nothing of the gateway before it."""

import dataclasses
import json
import math
import re
import select
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

# The prices of a token in millionths of a dollar, which are also dollars for a million tokens.
INPUT_PRICE, OUTPUT_PRICE = 2.5, 15.0
BYTES_PER_TOKEN = 4
TOKENS_PER_S = 2_000
TOKENS_PER_EVENT = 50
EVENTS_MAX = 20  # longer answers are written faster, since a nearly spent budget lets only a few run at once
PROMPT_TOKENS = 1_000
DOCUMENT_PATH, DOCUMENT_TOKENS = "/report.pdf", 150_000  # a prompt that links this document is so much larger
INPUT_MAX = 200_000


@dataclasses.dataclass(frozen=True)
class Question:
    """What the model does with a prompt. The prompt says so itself, since every gateway passes it on."""

    number: int
    tokens: int
    hidden: int  # the first tokens are reasoning, which is billed and not sent

    def prompt(self) -> str:
        return f"Question {self.number}: {self.tokens} tokens, {self.hidden} hidden.{' why' * PROMPT_TOKENS}"

    @staticmethod
    def of(prompt: str) -> "Question | None":
        found = re.search(r"Question (\d+): (\d+) tokens, (\d+) hidden", prompt)
        return Question(*map(int, found.groups())) if found else None


class Provider(ThreadingHTTPServer):
    request_queue_size = 1_024

    def __init__(self, address: str) -> None:
        host, _, port = address.rpartition(":")
        super().__init__((host, int(port)), Completion)
        self.lock = threading.Lock()
        self.costs: dict[int, float] = {}  # in dollars, by the number of the question
        self.running = 0

    def bill(self, question: Question, micros: float) -> None:
        with self.lock:
            self.costs[question.number] = self.costs.get(question.number, 0) + micros / 1e6

    def total(self) -> float:
        with self.lock:
            return sum(self.costs.values())


class Completion(BaseHTTPRequestHandler):
    server: Provider

    def do_POST(self) -> None:
        try:
            body = json.loads(self.rfile.read(int(self.headers["Content-Length"] or 0)))
            prompt = json.dumps(body["messages"])
        except (ValueError, LookupError, TypeError):
            prompt = ""
        if not self.path.endswith("/chat/completions") or not (question := Question.of(prompt)):
            self.send_error(400, "this mock answers only the chats of bench-budget")
            return
        with self.server.lock:
            self.server.running += 1
        try:
            self.answer(body, question, len(prompt) // BYTES_PER_TOKEN + prompt.count(DOCUMENT_PATH) * DOCUMENT_TOKENS)
        except OSError:
            pass  # The gateway has left, so the model stops.
        finally:
            with self.server.lock:
                self.server.running -= 1

    def answer(self, body: dict[str, Any], question: Question, prompt_tokens: int) -> None:
        tokens = min(question.tokens, body.get("max_completion_tokens") or body.get("max_tokens") or question.tokens)
        hidden, is_stream = min(question.hidden, tokens), bool(body.get("stream"))
        head = {"id": f"chatcmpl-{question.number}", "created": int(time.time()), "model": body.get("model")}
        chunk = head | {"object": "chat.completion.chunk"}
        self.server.bill(question, prompt_tokens * INPUT_PRICE)
        if is_stream:
            self.begin("text/event-stream")
        haste = math.ceil(tokens / (EVENTS_MAX * TOKENS_PER_EVENT)) or 1
        for written in range(0, tokens, TOKENS_PER_EVENT * haste):
            step = min(TOKENS_PER_EVENT * haste, tokens - written)
            # The gateway sends nothing more, so the socket becomes readable only when it is closed.
            if select.select([self.connection], [], [], step / (TOKENS_PER_S * haste))[0]:
                return
            self.server.bill(question, step * OUTPUT_PRICE)
            if is_stream and (visible := min(step, written + step - hidden)) > 0:
                self.event(chunk | {"choices": [{"index": 0, "delta": {"role": "assistant", "content": " yes" * visible}}]})
        usage = {"prompt_tokens": prompt_tokens, "completion_tokens": tokens, "total_tokens": prompt_tokens + tokens}
        reported = {"usage": usage | {"completion_tokens_details": {"reasoning_tokens": hidden}}}
        end = {"index": 0, "finish_reason": "stop" if tokens == question.tokens else "length"}
        if is_stream:
            self.event(chunk | {"choices": [end | {"delta": {}}]})
            if (body.get("stream_options") or {}).get("include_usage"):
                self.event(chunk | {"choices": []} | reported)
            self.wfile.write(b"data: [DONE]\n\n")
        else:
            message = {"message": {"role": "assistant", "content": " yes" * (tokens - hidden)}}
            self.begin("application/json")
            self.wfile.write(json.dumps(head | {"object": "chat.completion", "choices": [end | message]} | reported).encode())

    def begin(self, content_type: str) -> None:
        self.send_response(200)
        self.send_header("Content-Type", content_type)
        self.end_headers()

    def event(self, data: object) -> None:
        self.wfile.write(f"data: {json.dumps(data)}\n\n".encode())

    def log_message(self, format: str, *args: Any) -> None:
        pass
