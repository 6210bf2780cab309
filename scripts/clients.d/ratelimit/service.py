"""A service behind Envoy that prints its port. The body of a request says how to answer: `tokens`, `bytes`, `events`, `seconds`, `cut`."""

from __future__ import annotations

import gzip
import json
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any


class Service(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        self.give(404 if self.path.startswith("/api/") else 200, "application/json", "{}")

    def do_POST(self) -> None:
        asked = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        time.sleep(asked.get("seconds", 0))
        text = {"choices": [{"text": "x" * asked.get("bytes", 1)}]}
        usage = {"usage": {"total_tokens": asked["tokens"]}} if "tokens" in asked else {}
        if self.path == "/v1/responses":
            self.give_response(asked, usage)
        elif asked.get("cut"):
            # It repeats the caller's number at first, and never ends.
            events = [usage] + [text] * asked["events"]
            self.give(200, "text/event-stream", "".join(f"data: {json.dumps(event)}\n\n" for event in events), missing=1)
            self.close_connection = True
        elif "events" in asked:
            events = [text] * asked["events"] + ([usage] if usage else [])
            self.give(200, "text/event-stream", "".join(f"data: {json.dumps(event)}\n\n" for event in events))
        else:
            self.give(200, "application/json; charset=utf-8", json.dumps({**text, **usage}))

    def give_response(self, asked: dict[str, Any], usage: dict[str, Any]) -> None:
        """The Responses API, which repeats `tools`. A stream ends with the event `end`. With `stop`, it hangs after that text."""
        background = asked.get("background", False)
        status = asked.get("status", "queued" if background else "in_progress")
        first = {"id": "resp_1", "tools": asked.get("tools"), "status": status, "background": background, "usage": None}
        last = {**first, "status": asked.get("end", "completed"), **usage}
        if "events" not in asked:
            self.give(200, "application/json", json.dumps(last if usage else first, indent=2))
            return
        events: list[dict[str, Any]] = [{"type": "response.created", "response": first}]
        events += [{"type": "response.output_text.delta", "delta": "x"}] * asked["events"]
        events += [{"type": f"response.{last['status']}", "response": last}]
        text = "".join(f"event: {event['type']}\ndata: {json.dumps(event)}\n\n" for event in events) + ": end\n\n"
        if "stop" in asked:
            self.give(200, "text/event-stream", "".join(text.partition(asked["stop"])[:2]), missing=1)
        else:
            self.give(200, "text/event-stream", text + "data: [DONE]\n\n")

    def give(self, status: int, kind: str, text: str, missing: int = 0) -> None:
        body = text.encode()
        self.send_response(status)
        if "gzip" in self.headers.get("Accept-Encoding", ""):
            body = gzip.compress(body)
            self.send_header("Content-Encoding", "gzip")
        self.send_header("Content-Type", kind)
        self.send_header("Content-Length", str(len(body) + missing))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


if __name__ == "__main__":
    server = ThreadingHTTPServer(("127.0.0.1", 0), Service)
    print(server.server_port, flush=True)
    server.serve_forever()
