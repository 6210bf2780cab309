"""A mock of OpenAI's chat completions that counts what it serves. It is a process of its own, so its counts last as long as the sandbox."""

import json
import random
import sys
import threading
import time
import urllib.request
from collections import Counter
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from .commands import spawn, wait_until
from .sandbox import ADDRESS

PORT = 9900
URL = f"http://{ADDRESS}:{PORT}/v1"
MODEL = "gpt-4o-mini"


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    served = Counter(requests=0, input_tokens=0, output_tokens=0)
    lock = threading.Lock()

    def do_GET(self) -> None:
        if self.path == "/v1/served":
            with self.lock:
                self.reply(200, self.served)
        elif self.path == "/v1/models":
            self.reply(200, {"object": "list", "data": [{"id": MODEL, "object": "model"}]})
        else:
            self.reply(404, {"error": {"message": "no such path"}})

    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        if self.path != "/v1/chat/completions" or request.get("stream"):
            self.reply(400, {"error": {"message": "the mock serves only chat completions without streaming"}})
            return
        # The prompt "wait 2.5" keeps the request open for that many seconds.
        prompt = str(request["messages"][-1]["content"])
        if prompt.startswith("wait "):
            time.sleep(float(prompt.removeprefix("wait ")))
        # The counts vary, so that a lost booking and a double one are unlikely to cancel out.
        input_tokens = random.randint(1, 8)
        output_tokens = random.randint(1, 16)
        with self.lock:
            self.served.update(requests=1, input_tokens=input_tokens, output_tokens=output_tokens)
        self.reply(200, {
            "id": f"chatcmpl-{random.getrandbits(64):x}",
            "object": "chat.completion",
            "created": int(time.time()),
            "model": request["model"],
            "choices": [{"index": 0, "message": {"role": "assistant", "content": "Hello from the mock."}, "finish_reason": "stop"}],
            "usage": {"prompt_tokens": input_tokens, "completion_tokens": output_tokens, "total_tokens": input_tokens + output_tokens},
        })

    def reply(self, status: int, document: object) -> None:
        body = json.dumps(document).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


def start() -> None:
    spawn("provider", sys.executable, "-B", "-m", __name__, cwd=Path(__file__).parent.parent)
    wait_until("the mock provider listens", count_served)


def count_served() -> Counter[str]:
    """The requests, input tokens and output tokens since the start."""
    with urllib.request.urlopen(f"{URL}/served", timeout=30) as response:
        return Counter(json.load(response))


if __name__ == "__main__":
    ThreadingHTTPServer((ADDRESS, PORT), Handler).serve_forever()
