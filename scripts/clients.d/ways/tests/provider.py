"""A model provider that knows what it has really served, and the service that authenticates callers."""

import json
import re
import threading
from collections import defaultdict
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

TOKENS = 200
USAGE = {"prompt_tokens": 10, "completion_tokens": TOKENS - 10, "total_tokens": TOKENS}


class Provider(ThreadingHTTPServer):
    """The text of a request names its tenant. Each answer uses 200 tokens."""

    request_queue_size = 128

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.models = defaultdict(list)
        self.last_headers = {}
        self.may_answer = threading.Event()
        self.may_answer.set()
        threading.Thread(target=self.serve_forever, daemon=True).start()

    @contextmanager
    def busy(self):
        """Requests arrive, but get no answer before the end of the block."""
        self.may_answer.clear()
        try:
            yield
        finally:
            self.may_answer.set()

    def handle_error(self, *_):
        """Callers may be killed."""


class Handler(BaseHTTPRequestHandler):
    def do_POST(self):
        asked = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.models[asked["messages"][-1]["content"]].append(asked["model"])
        self.server.last_headers = self.headers
        self.server.may_answer.wait()
        if asked["model"] == "llama-8b" and asked.get("max_tokens") == 999:
            return self.give("application/json", json.dumps({"error": {"message": "This model's maximum context length is 998 tokens."}}), 400)
        about = {"id": "chatcmpl-1", "created": 1, "model": asked["model"]}
        text = {"role": "assistant", "content": "Hello"}
        if not asked.get("stream"):
            choice = {"index": 0, "message": text, "finish_reason": "stop"}
            whole = {**about, "object": "chat.completion", "choices": [choice], "usage": USAGE}
            return self.give("application/json", json.dumps(whole))
        chunks = [
            {"choices": [{"index": 0, "delta": text, "finish_reason": None}]},
            {"choices": [{"index": 0, "delta": {}, "finish_reason": "stop"}]},
        ]
        if asked.get("stream_options", {}).get("include_usage"):
            chunks.append({"choices": [], "usage": USAGE})
        events = [json.dumps({**about, "object": "chat.completion.chunk", **chunk}) for chunk in chunks]
        self.give("text/event-stream", "".join(f"data: {event}\n\n" for event in [*events, "[DONE]"]))

    def give(self, kind, body, status=200):
        self.send_response(status)
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_):
        pass


class Authenticator(ThreadingHTTPServer):
    """Its tokens are TENANT.USER, or TENANT. without a user."""

    request_queue_size = 128

    def __init__(self):
        super().__init__(("127.0.0.1", 0), TokenHandler)
        threading.Thread(target=self.serve_forever, daemon=True).start()


class TokenHandler(Handler):
    def do_POST(self):
        sent = self.headers["Authorization"] or self.headers["X-Api-Key"] or self.headers["Api-Key"] or ""
        token = re.fullmatch(r"(?:Bearer )?([\w-]+)[.](\w*)", sent)
        self.send_response(200 if token else 401)
        for name, value in zip(("X-Tenant", "X-User"), token.groups() if token else (), strict=False):
            if value:
                self.send_header(name, value)
        self.send_header("Content-Length", "0")
        self.end_headers()

    do_GET = do_POST
