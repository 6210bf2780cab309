"""A service behind Envoy that prints its port. The body of a request says how to answer: `tokens`, `bytes`, `events`, `seconds`, `cut`."""

from __future__ import annotations

import gzip
import json
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Service(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        self.give(404 if self.path.startswith("/api/") else 200, "application/json", "{}")

    def do_POST(self) -> None:
        asked = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        time.sleep(asked.get("seconds", 0))
        text = {"choices": [{"text": "x" * asked.get("bytes", 1)}]}
        usage = {"usage": {"total_tokens": asked["tokens"]}} if "tokens" in asked else {}
        if asked.get("cut"):
            # It repeats the caller's number at first, and never ends.
            events = [usage] + [text] * asked["events"]
            self.give(200, "text/event-stream", "".join(f"data: {json.dumps(event)}\n\n" for event in events), missing=1)
            self.close_connection = True
        elif "events" in asked:
            events = [text] * asked["events"] + ([usage] if usage else [])
            self.give(200, "text/event-stream", "".join(f"data: {json.dumps(event)}\n\n" for event in events))
        else:
            self.give(200, "application/json; charset=utf-8", json.dumps({**text, **usage}))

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
