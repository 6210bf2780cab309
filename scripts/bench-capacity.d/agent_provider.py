"""A mock provider that streams slow answers, as messages of Anthropic or as chats of OpenAI. It knows only its own quota."""

import json
import math
import threading
import time
from http.server import ThreadingHTTPServer
from typing import Any

from agent_quotas import Quota, Turn
from quota_provider import BYTES_PER_TOKEN, Handler

MESSAGES_PATH = "/v1/messages"
CHATS_PATH = "/v1/chat/completions"
# An answer has few events, so that a scene needs little CPU.
PIECES = 5


def write_messages(turn: Turn) -> list[dict[str, str]]:
    """A conversation whose last message begins with the orders for the answer."""
    orders = f"{turn.answer_tokens} {turn.answer_s:.3f} "
    question = {"role": "user", "content": orders.ljust(turn.new_tokens * BYTES_PER_TOKEN, ".")}
    if not turn.cached_tokens:
        return [question]
    half = " why" * (turn.cached_tokens // 2)
    return [{"role": "user", "content": half}, {"role": "assistant", "content": half}, question]


def read_turn(body: Any) -> Turn:
    """All messages but the last are in the cache."""
    *earlier, question = (message["content"] for message in body["messages"])
    answer_tokens, answer_s, _ = question.split(" ", 2)
    max_tokens = int(body.get("max_completion_tokens") or body["max_tokens"])
    cached_tokens = sum(map(len, earlier)) // BYTES_PER_TOKEN
    return Turn(cached_tokens, len(question) // BYTES_PER_TOKEN, max_tokens, min(int(answer_tokens), max_tokens), float(answer_s))


def write_event(kind: str, **fields: object) -> str:
    return f"event: {kind}\ndata: {json.dumps({'type': kind, **fields})}\n\n"


def write_message_stream(model: str, turn: Turn, text: str) -> tuple[str, str, str]:
    """The start of a stream, one piece of its text, and its end."""
    usage = {"input_tokens": 0, "cache_creation_input_tokens": turn.new_tokens, "cache_read_input_tokens": turn.cached_tokens}
    message = {"id": "msg_1", "type": "message", "role": "assistant", "model": model, "content": [], "usage": {**usage, "output_tokens": 1}}
    start = write_event("message_start", message=message)
    start += write_event("content_block_start", index=0, content_block={"type": "text", "text": ""})
    end = write_event("content_block_stop", index=0)
    end += write_event("message_delta", delta={"stop_reason": "end_turn"}, usage={**usage, "output_tokens": turn.answer_tokens})
    return start, write_event("content_block_delta", index=0, delta={"type": "text_delta", "text": text}), end + write_event("message_stop")


def write_chat_stream(model: str, turn: Turn, text: str) -> tuple[str, str, str]:
    def write_chunk(**fields: object) -> str:
        return f"data: {json.dumps({'id': 'chatcmpl-1', 'object': 'chat.completion.chunk', 'model': model, **fields})}\n\n"

    def write_choice(finish_reason: str | None, **delta: str) -> str:
        return write_chunk(choices=[{"index": 0, "delta": delta, "finish_reason": finish_reason}])

    details = {"cached_tokens": turn.cached_tokens}
    usage = {"prompt_tokens": turn.cached_tokens + turn.new_tokens, "prompt_tokens_details": details, "completion_tokens": turn.answer_tokens}
    end = write_choice("stop") + write_chunk(choices=[], usage=usage) + "data: [DONE]\n\n"
    return write_choice(None, role="assistant"), write_choice(None, content=text), end


class AgentProvider(ThreadingHTTPServer):
    request_queue_size = 1_024

    def __init__(self, quota: Quota) -> None:
        super().__init__(("127.0.0.1", 0), Stream)
        self.quota = quota
        self.lock = threading.Lock()
        self.attempts = 0
        self.refusals = 0

    def admit(self, turn: Turn) -> float:
        with self.lock:
            retry_after_s = self.quota.admit(turn, time.monotonic())
            self.attempts += 1
            self.refusals += retry_after_s > 0
            return retry_after_s

    def count_output(self, tokens: int) -> None:
        with self.lock:
            self.quota.count_output(tokens, time.monotonic())


class Stream(Handler):
    server: AgentProvider

    def do_POST(self) -> None:
        try:
            body = self.read_json()
            turn = read_turn(body)
        except (ValueError, LookupError, TypeError):
            self.send_error(400, "this mock answers only the turns of bench-capacity")
            return
        if retry_after_s := self.server.admit(turn):
            self.send_response(429)
            self.send_header("Retry-After", str(math.ceil(retry_after_s)))
            self.send_json({"type": "error", "error": {"type": "rate_limit_error", "message": "Rate limit reached"}})
            return

        piece_tokens = turn.answer_tokens // PIECES
        write_stream = write_message_stream if self.path == MESSAGES_PATH else write_chat_stream
        start, piece, end = write_stream(body["model"], turn, " yes" * piece_tokens)
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream")
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(start.encode())
        for _ in range(PIECES):
            time.sleep(turn.answer_s / PIECES)
            self.server.count_output(piece_tokens)
            self.wfile.write(piece.encode())
        self.wfile.write(end.encode())
