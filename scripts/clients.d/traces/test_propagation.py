"""The trace context that a provider gets."""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import pytest
from conftest import to
from opentelemetry.proto.trace.v1.trace_pb2 import Span

TRACE, PARENT = "1a" * 16, "2b" * 8
CALLER = {"traceparent": f"00-{TRACE}-{PARENT}-00", "tracestate": "shop=7", "baggage": "cart=9"}


class Overloaded(BaseHTTPRequestHandler):
    def do_POST(self):
        self.rfile.read(int(self.headers["Content-Length"]))
        self.server.contexts.append({name: ",".join(self.headers.get_all(name)) for name in CALLER if name in self.headers})
        self.send_error(503)

    def log_message(self, *_):
        pass


@pytest.fixture
def provider():
    """Two upstreams that fail, so each request makes two attempts."""
    with ThreadingHTTPServer(("127.0.0.1", 0), Overloaded) as server:
        url = f"http://127.0.0.1:{server.server_port}"
        server.settings = "".join(f'[[upstreams]]\nname = "{name}"\nurl = "{url}/{name}"\n' for name in ["one", "two"])
        server.contexts = []
        threading.Thread(target=server.serve_forever, args=[0.02], daemon=True).start()
        yield server
        server.shutdown()


@pytest.mark.parametrize(
    ("sent", "parent", "kept"),
    [(CALLER, PARENT, CALLER), ({}, "", {}), (CALLER | {"traceparent": "00-wrong"}, "", {"baggage": "cart=9"})],
    ids=["valid", "absent", "invalid"],
)
def test_each_exported_attempt_is_the_parent_at_its_provider(start, collector, provider, sent, parent, kept):
    request, stages = collector.trace(start(provider.settings, **to(collector)).chat(sent))
    (trace,) = {span.raw.trace_id.hex() for span in collector.spans}
    assert (request.raw.parent_span_id.hex(), trace == TRACE) == (parent, bool(parent))
    attempts = [stage.raw.span_id.hex() for stage in stages if stage.raw.kind == Span.SPAN_KIND_CLIENT]
    assert len(set(attempts)) == 2
    assert provider.contexts == [kept | {"traceparent": f"00-{trace}-{attempt}-01"} for attempt in attempts]
    assert not [name for name in [b"holdfast.span_id", b"holdfast.parent_"] if name in collector.raw]


@pytest.mark.parametrize("variables", [{"OTEL_TRACES_EXPORTER": "none"}, {"OTEL_TRACES_SAMPLER": "parentbased_always_off"}])
def test_a_request_that_is_not_exported_keeps_its_context(start, collector, provider, variables):
    # The access log makes spans too.
    gateway = start(f"access_log = true\n{provider.settings}", **to(collector, **variables))
    gateway.chat(CALLER)
    gateway.chat()
    gateway.stop()
    assert provider.contexts == [CALLER, CALLER, {}, {}]
    assert not collector.spans
