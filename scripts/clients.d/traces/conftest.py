"""Gateways with their own variables, and a collector that is as strict as a real one."""

import gzip
import json
import os
import socket
import subprocess
import threading
import urllib.error
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

import pytest
import tenants
from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest, ExportTraceServiceResponse

PROMPT = "a private prompt"


def to(collector, **more):
    return {"OTEL_EXPORTER_OTLP_ENDPOINT": collector.url, "OTEL_BSP_SCHEDULE_DELAY": "20", **more}


def values(attributes):
    assert len({one.key for one in attributes}) == len(attributes), "a key appears twice"
    return {one.key: getattr(one.value, one.value.WhichOneof("value")) for one in attributes}


class Collector(ThreadingHTTPServer):
    def __init__(self):
        super().__init__(("127.0.0.1", 0), Receiver)
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.spans, self.raw, self.headers, self.status = [], b"", None, 200
        self.response = ExportTraceServiceResponse()
        self.is_awake = threading.Event()
        self.is_awake.set()

    def trace(self, reply):
        """The span of a request, and its stages in the order of their beginnings."""
        has_id = lambda span: span.fields.get("holdfast.request_id") == reply.id  # noqa: E731
        request = tenants.until("the trace has arrived", lambda: next(filter(has_id, self.spans), None))
        stages = [span for span in self.spans if span.raw.parent_span_id == request.raw.span_id]
        return request, sorted(stages, key=lambda span: span.raw.start_time_unix_nano)


class Receiver(BaseHTTPRequestHandler):
    def do_POST(self):
        body, collector = self.rfile.read(int(self.headers["Content-Length"])), self.server
        collector.is_awake.wait()
        if self.headers["Content-Encoding"] == "gzip":
            body = gzip.decompress(body)
        is_right = (self.path, self.headers["Content-Type"]) == ("/v1/traces", "application/x-protobuf")
        status = collector.status if is_right else 404
        if status == 200:
            collector.raw, collector.headers = collector.raw + body, self.headers
            for group in ExportTraceServiceRequest.FromString(body).resource_spans:
                collector.resource = values(group.resource.attributes)
                for span in (span for scope in group.scope_spans for span in scope.spans):
                    seconds = (span.end_time_unix_nano - span.start_time_unix_nano) / 1e9
                    fields = values(span.attributes)
                    collector.spans.append(SimpleNamespace(raw=span, name=span.name, fields=fields, seconds=seconds))
        response = collector.response.SerializeToString()
        self.send_response(status)
        self.send_header("Content-Type", "application/x-protobuf")
        self.send_header("Content-Length", str(len(response)))
        self.end_headers()
        self.wfile.write(response)

    def log_message(self, *_):
        pass


class Gateway:
    def __init__(self, folder, settings, stderr, variables):
        with socket.create_server(("127.0.0.1", 0)) as free:
            self.address = f"127.0.0.1:{free.getsockname()[1]}"
        if "[[upstreams]]" not in settings:
            settings += f'\n[upstream]\nurl = "{tenants.UPSTREAM}"'
        own = f'name = "{folder.name}"\ndata_dir = "{folder}/data"\ndev_identity = true\nrequests.not_ready_ms = 0\n'
        (folder / "gateway.toml").write_text(own + settings)
        self.log = folder / "log"
        command = [tenants.HOLDFAST, "gateway", "--config", folder / "gateway.toml", "--listen", self.address]
        with self.log.open("w") as log:
            self.process = subprocess.Popen(command, stderr=stderr or log, env=os.environ | variables)
        tenants.until("the gateway is ready", self.is_ready)

    def is_ready(self):
        assert self.process.poll() is None, self.log.read_text()
        try:
            return self.ask("/readyz").status == 200
        except OSError:
            return False

    def ask(self, path, body=None, headers=None):
        data = body and json.dumps(body).encode()
        headers = {"Content-Type": "application/json", "X-Tenant": "traced", **(headers or {})}
        request = urllib.request.Request(f"http://{self.address}{path}", data, headers)
        try:
            answer = urllib.request.urlopen(request, timeout=tenants.PATIENCE_S)
        except urllib.error.HTTPError as error:
            answer = error
        with answer:
            text, headers = answer.read().decode(), answer.headers
            return SimpleNamespace(status=answer.status, headers=headers, id=headers["X-Holdfast-Request-Id"], text=text)

    def chat(self, headers=None, orders=None, **fields):
        orders = {"stand_in_prompt_tokens": 100, "stand_in_tokens": 20, **(orders or {})}
        messages = [{"role": "user", "content": PROMPT}]
        body = {"model": "large", "max_tokens": 50, "messages": messages, "metadata": orders, **fields}
        return self.ask("/v1/chat/completions", body, headers)

    def metric(self, name):
        lines = self.ask("/metrics").text.splitlines()
        return next(int(line.split()[1]) for line in lines if line.startswith(f"holdfast_gateway_{name} "))

    def stop(self):
        self.process.terminate()
        assert self.process.wait(tenants.PATIENCE_S) == 0


@pytest.fixture
def collector():
    with Collector() as collector:
        threading.Thread(target=collector.serve_forever, args=[0.02], daemon=True).start()
        yield collector
        collector.is_awake.set()
        collector.shutdown()


@pytest.fixture
def start(tmp_path_factory):
    started = []

    def start(settings="", stderr=None, **variables):
        started.append(Gateway(tmp_path_factory.mktemp("traced"), settings, stderr, variables))
        return started[-1]

    yield start
    for gateway in started:
        gateway.stop()


@pytest.fixture(scope="session")
def poor():
    """The headers of a tenant whose budget refuses every chat."""
    command = [tenants.HOLDFAST, "limit", "set", "money", "0.000001 USD", "--tenant", "poor"]
    subprocess.run(command, check=True)
    return {"X-Tenant": "poor"}
