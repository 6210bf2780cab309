"""LiteLLM's own proxy with the callback, and a stand-in for its provider."""

from __future__ import annotations

import asyncio
import json
import os
import socket
import subprocess
import sys
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import httpx
from conftest import until

# LiteLLM asks other machines for prices and more as soon as it is imported, unless these are set.
LISTS = ("MODEL_COST_MAP", "ANTHROPIC_BETA_HEADERS", "BLOG_POSTS", "POLICY_TEMPLATES", "AUTOROUTER_PRESETS")
os.environ.update({f"LITELLM_LOCAL_{name}": "True" for name in LISTS}, LITELLM_TELEMETRY_DISABLED="True")

KEY = "sk-only-for-this-test-0123456789abcdef"
USAGE = {"prompt_tokens": 10, "completion_tokens": 5, "total_tokens": 15}
STATUSES = {"invalid": 400, "broken": 500}
# The proxy takes long to start on a busy machine.
READY_S = 600
COSTS = {"input_cost_per_token": 0.001, "output_cost_per_token": 0.002}


class Provider:
    """Its models: `usual` and `other`; `flaky` fails every other time; `slow` waits for `go`; and those of STATUSES."""

    def __init__(self, handler: type[Handler] | None = None) -> None:
        self.asked: list[str] = []
        self.go = threading.Event()
        played = type("Played", (handler or Handler,), {"played": self})

        class Server(ThreadingHTTPServer):
            daemon_threads = True
            request_queue_size = 128

            def handle_error(self, *_: object) -> None:
                """Callers may hang up."""

        self.server = Server(("127.0.0.1", 0), played)
        self.url = f"http://127.0.0.1:{self.server.server_port}/v1"
        threading.Thread(target=self.server.serve_forever, daemon=True).start()


class Handler(BaseHTTPRequestHandler):
    played: Provider

    def do_POST(self) -> None:
        asked = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        model = asked["model"]
        self.played.asked.append(model)
        is_flaky = model == "flaky" and self.played.asked.count(model) % 2 == 1
        status = 500 if is_flaky else STATUSES.get(model, 200)
        if status != 200:
            self.give(status, json.dumps({"error": {"message": model, "type": "test"}}))
            return
        about = {"id": "chatcmpl-1", "created": 1, "model": model}
        if not asked.get("stream"):
            if model == "slow":
                self.played.go.wait()
            choice = {
                "index": 0,
                "message": {"role": "assistant", "content": "Hello"},
                "finish_reason": "stop",
            }
            self.give(
                200, json.dumps({**about, "object": "chat.completion", "choices": [choice], "usage": USAGE})
            )
            return
        self.send_response(200)
        self.send_header("Content-Type", "text/event-stream")
        self.end_headers()
        for word in ("One ", "two ", "three "):
            choice = {"index": 0, "delta": {"role": "assistant", "content": word}, "finish_reason": None}
            self.event({**about, "choices": [choice]})
            if model == "slow":
                self.played.go.wait()
        self.event({**about, "choices": [{"index": 0, "delta": {}, "finish_reason": "stop"}]})
        if asked.get("stream_options", {}).get("include_usage"):
            self.event({**about, "choices": [], "usage": USAGE})
        self.wfile.write(b"data: [DONE]\n\n")

    def event(self, document: dict[str, Any]) -> None:
        self.wfile.write(f"data: {json.dumps({**document, 'object': 'chat.completion.chunk'})}\n\n".encode())

    def give(self, status: int, body: str) -> None:
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_: object) -> None:
        pass


@contextmanager
def running_proxy(
    folder: Path,
    gateway: str,
    provider: Provider,
    costs: Mapping[str, float] = COSTS,
    more_models: Sequence[Mapping[str, Any]] = (),
    **general: Any,
) -> Iterator[str]:
    """The address of a proxy whose callback asks this gateway. `general` are its general settings."""
    names = ["usual", "other", "flaky", "slow", *STATUSES]
    models = [
        {
            "model_name": name,
            "litellm_params": {
                "model": f"openai/{name}",
                "api_base": provider.url,
                "api_key": "sk-test",
                **costs,
            },
        }
        for name in names
    ]
    settings = {"callbacks": "holdfast.litellm.callback", "num_retries": 1}
    document = {
        "model_list": [*models, *more_models],
        "litellm_settings": settings,
        "router_settings": {"disable_cooldowns": True},
        "general_settings": {"master_key": KEY, **general},
    }
    (folder / "litellm.yaml").write_text(json.dumps(document))
    with socket.create_server(("127.0.0.1", 0)) as free:
        port = free.getsockname()[1]
    url = f"http://127.0.0.1:{port}"
    environment = {
        **os.environ,
        "HOLDFAST_URL": gateway,
        "PYTHONPATH": os.pathsep.join(path for path in sys.path if path),
    }
    program = Path(sys.executable).parent / "litellm"
    command: list[str | Path] = [
        program,
        "--config",
        folder / "litellm.yaml",
        "--host",
        "127.0.0.1",
        "--port",
        str(port),
    ]
    with (folder / "litellm.log").open("wb") as log:
        process = subprocess.Popen(command, env=environment, cwd=folder, stdout=log, stderr=log)
    try:
        end = time.monotonic() + READY_S
        while not _is_ready(url):
            assert process.poll() is None, (folder / "litellm.log").read_text()[-3000:]
            assert time.monotonic() < end, f"the proxy is not ready after {READY_S} s"
            time.sleep(0.1)
        yield url
    finally:
        process.terminate()
        process.wait()


def _is_ready(url: str) -> bool:
    try:
        return httpx.get(f"{url}/health/liveliness").is_success
    except httpx.TransportError:
        return False


def chat(model: str, **more: object) -> dict[str, Any]:
    """The arguments of a request."""
    body = {"model": model, "max_tokens": 20, "messages": [{"role": "user", "content": "Hello"}], **more}
    return {"url": "/v1/chat/completions", "json": body, "headers": {"Authorization": f"Bearer {KEY}"}}


def admitted(proxy: str, is_settled: Callable[[], object]) -> int:
    """How many requests are answered until the budget refuses, with 50 callers at the same time."""
    answers = asyncio.run(_storm(proxy))
    # On a busy machine, the ledger may be too slow to admit a request. Its amounts come back, so somebody may still get them.
    until(is_settled)
    while httpx.post(**{**chat("usual"), "url": f"{proxy}/v1/chat/completions"}, timeout=READY_S).is_success:
        answers[200] += 1
    assert answers[429] > 0
    return answers[200]


async def _storm(proxy: str) -> Counter[int]:
    """How often 50 callers with 3 requests each get each status."""
    async with httpx.AsyncClient(base_url=proxy, timeout=READY_S) as callers:

        async def ask() -> list[int]:
            return [(await callers.post(**chat("usual"))).status_code for _ in range(3)]

        answers = await asyncio.gather(*(ask() for _ in range(50)))
    return Counter(status for answer in answers for status in answer)
