"""What all mocks share: a server that records its requests, and the credentials of a token service."""

import json
import threading
import time
import traceback
from dataclasses import dataclass, field
from email.message import Message
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from itertools import count
from urllib.parse import parse_qsl

LOOPBACK = "127.0.0.1"
SECOND_ADDRESS = "192.0.2.1"
# Part of every secret. Secrets are short plain words, so the gateway cannot recognise them by their shape.
SECRET_MARK = "hush"
serials = count(1)


def new_secret(kind):
    return f"{kind}.{SECRET_MARK}.{next(serials)}.of.mock"


def format_time(seconds):
    return time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(seconds))


def parse_fields(text):
    pairs = parse_qsl(text, keep_blank_values=True)
    assert len(dict(pairs)) == len(pairs), "a field appears twice"
    return dict(pairs)


@dataclass
class Request:
    method: str
    target: str
    headers: Message
    body: bytes
    arrived_s: float = field(default_factory=time.monotonic)

    @property
    def path(self):
        return self.target.partition("?")[0]

    @property
    def query(self):
        return self.target.partition("?")[2]

    def form(self):
        assert self.headers.get_content_type() == "application/x-www-form-urlencoded"
        return parse_fields(self.body.decode())

    def json(self):
        assert self.headers.get_content_type() == "application/json"
        return json.loads(self.body)


@dataclass
class Response:
    status: int
    text: str
    headers: dict | Message = field(default_factory=lambda: {"Content-Type": "text/plain"})


def json_response(document, status=200):
    return Response(status, json.dumps(document), {"Content-Type": "application/json"})


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        response = self.server.receive(Request(self.command, self.path, self.headers, body))
        content = response.text.encode()
        self.send_response(response.status)
        for name, value in response.headers.items():
            self.send_header(name, value)
        self.send_header("Content-Length", str(len(content)))
        self.end_headers()
        self.wfile.write(content)

    do_POST = do_PUT = do_DELETE = do_CONNECT = do_GET

    def log_message(self, *_):
        pass


class Mock(ThreadingHTTPServer):
    """A request that breaks an assertion of `respond` gets 400 and fails the test. This class itself expects no request."""

    def __init__(self, host=LOOPBACK):
        super().__init__((host, 0), Handler)
        self.url = f"http://{host}:{self.server_address[1]}"
        self.requests = []
        self.violations = []
        # A function that responds in place of `respond`.
        self.fault = None
        self.is_awake = threading.Event()
        self.is_awake.set()

    def server_bind(self):
        # The inherited method asks DNS for the host's name.
        self.socket.bind(self.server_address)
        self.server_address = self.socket.getsockname()

    def receive(self, request):
        self.requests.append(request)
        self.is_awake.wait()
        try:
            assert request.headers.get_all("Host") == [self.url.partition("//")[2]]
            return (self.fault or self.respond)(request)
        except Exception:
            self.violations.append(f"{request.method} {request.target}\n{traceback.format_exc(limit=-1)}")
            return json_response({"error": "invalid_request"}, 400)

    def respond(self, request):
        raise AssertionError("nothing may call this server")


@dataclass
class Credential:
    token: str | None
    expiry_s: int
    # Only AWS uses these.
    key_id: str
    secret_key: str


class TokenService(Mock):
    """A source of credentials. Each has a method `fetch_with_sdk`, which returns the token that the cloud's own SDK gets."""

    path = ""
    # For each key of `identity`, the variable in which the SDK expects its value.
    variable_names = {}

    def __init__(self, folder, host=LOOPBACK):
        super().__init__(host)
        self.life_s = 3600
        self.issued = []
        self.token_file = folder / f"token-{next(serials)}"
        self.rotate_token_file()

    def settings(self):
        return {}

    def identity(self):
        return {"source": self.source, "endpoint": self.url + self.path, **self.settings()}

    def variables(self):
        """The variables that have no key in `identity`."""
        return {}

    def sdk_variables(self):
        return self.variables() | {name: self.identity()[key] for key, name in self.variable_names.items()}

    def rotate_token_file(self):
        self.subject_token = new_secret("subject") + "+/="
        self.token_file.write_text(self.subject_token)

    def issue(self):
        expiry_s = int(time.time()) + self.life_s
        self.issued.append(Credential(new_secret("token") + "+/=", expiry_s, f"ASIA{next(serials):016}", new_secret("key")))
        return self.issued[-1]

    def valid_credentials(self):
        return [credential for credential in self.issued if time.time() < credential.expiry_s]
