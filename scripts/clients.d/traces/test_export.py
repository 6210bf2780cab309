"""Exported traces, decoded by OpenTelemetry's own package."""

import socket

import pytest
import tenants
from conftest import PROMPT, to
from opentelemetry.proto.trace.v1.trace_pb2 import Span, Status

TRACE, PARENT = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"


def traceparent(flag, trace=TRACE):
    return {"traceparent": f"00-{trace}-{PARENT}-{flag}"}


def has(span, wanted):
    assert {name: span.fields.get(name) for name in wanted} == wanted


def test_a_trace_continues_the_callers_and_has_each_stage(start, collector, poor):
    gateway = start(**to(collector, OTEL_EXPORTER_OTLP_HEADERS="Authorization=Bearer%20hidden", OTEL_SERVICE_NAME="llm"))
    reply = gateway.chat(traceparent("00") | {"X-User": "kim"}, {"stand_in_delay_ms": 200}, stream=True)
    request, stages = collector.trace(reply)
    assert [stage.name for stage in stages if stage.name != "start"] == ["receive", "reserve", "chat large", "settle"]
    assert {span.raw.trace_id.hex() for span in [request, *stages]} == {TRACE}
    assert (request.raw.parent_span_id.hex(), request.raw.kind) == (PARENT, Span.SPAN_KIND_SERVER)
    has(request, {"holdfast.reservation": reply.id, "holdfast.cost": 0.001, "holdfast.currency": "USD"})
    has(request, {"holdfast.tenant": "traced", "holdfast.user": "kim", "http.response.status_code": 200})
    attempt, settle = stages[-2:]
    has(attempt, {"gen_ai.operation.name": "chat", "gen_ai.provider.name": "openai", "gen_ai.request.model": "large"})
    has(attempt, {"gen_ai.usage.input_tokens": 100, "gen_ai.usage.output_tokens": 20, "gen_ai.response.model": "large"})
    assert 0.2 <= attempt.fields["gen_ai.response.time_to_first_chunk"] <= attempt.seconds <= request.seconds
    has(settle, {"holdfast.tokens": 120, "holdfast.micros": 1_000, "holdfast.estimated": False})

    request, stages = collector.trace(gateway.chat(poor | {"traceparent": "00-wrong"}))
    has(request, {"holdfast.limit": "money", "http.response.status_code": 429})
    assert (request.raw.parent_span_id, stages[-1].fields["holdfast.outcome"]) == (b"", "refused")
    assert (collector.headers["Authorization"], collector.resource["service.name"]) == ("Bearer hidden", "llm")
    assert PROMPT.encode() not in collector.raw and "hidden" not in gateway.log.read_text()


def test_each_attempt_and_a_fallback_have_their_spans(start, collector):
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        away = f'[[upstreams]]\nname = "away"\nmodels = ["large"]\nurl = "http://127.0.0.1:{closed.getsockname()[1]}"'
        there = f'[[upstreams]]\nname = "there"\nmodels = ["small"]\nurl = "{tenants.UPSTREAM}"'
        gateway = start(f'log_level = "debug"\nfallbacks.large = ["small"]\n{away}\n{there}', **to(collector))
        reply = gateway.chat()
    request, stages = collector.trace(reply)
    failed, *_, answered = (stage for stage in stages if stage.raw.kind == Span.SPAN_KIND_CLIENT)
    has(failed, {"holdfast.upstream": "away", "holdfast.outcome": "unreachable", "gen_ai.usage.input_tokens": None})
    assert (failed.raw.status.code, answered.raw.status.code) == (Status.STATUS_CODE_ERROR, Status.STATUS_CODE_UNSET)
    has(request, {"holdfast.reservation": reply.id, "holdfast.model": "small", "holdfast.outcome": "done"})
    has(request, {"holdfast.asked_model": "large", "holdfast.attempts": 2, "holdfast.marks": "fallback"})
    # Neither log lines nor the spans of libraries are exported.
    assert len(collector.spans) == len(stages) + 1 and not any(span.raw.events for span in collector.spans)


def test_the_trace_of_a_background_response_ends_with_its_request(start, collector):
    gateway = start(**to(collector))
    body = {"model": "large", "input": "Hello", "background": True, "max_output_tokens": 2_000}
    reply = gateway.ask("/v1/responses", body | {"metadata": {"stand_in_tokens": 2_000, "stand_in_tokens_per_s": 1}})
    assert collector.trace(reply)[0].fields["holdfast.outcome"] == "done"
    assert gateway.metric("background_responses") == 1


def test_no_caller_decides_the_sampling_by_a_ratio(start, collector):
    gateway = start(**to(collector, OTEL_TRACES_SAMPLER="traceidratio", OTEL_TRACES_SAMPLER_ARG="0.5"))
    # By their ids, a ratio would take all requests of the first trace, and none of the second.
    callers = {"0" * 31 + "1": "01", "f" * 32: "00"}
    for trace, flag in [*callers.items()] * 40:
        gateway.ask("/nowhere", headers=traceparent(flag, trace))
    gateway.stop()
    traces = [span.raw.trace_id.hex() for span in collector.spans]
    assert all(0 < traces.count(trace) < 40 for trace in callers), traces


@pytest.mark.parametrize(
    ("sampler", "ratio", "exported"),
    [
        ("parentbased_always_on", "", {"/sampled", "/alone"}),
        ("parentbased_always_off", "", {"/sampled"}),
        ("parentbased_traceidratio", "1", {"/sampled", "/alone"}),
        ("parentbased_traceidratio", "0", {"/sampled"}),
        ("always_on", "", {"/sampled", "/unsampled", "/alone"}),
        ("always_off", "", set()),
    ],
)
def test_only_a_parent_based_sampler_follows_the_callers_flag(start, collector, sampler, ratio, exported):
    gateway = start(**to(collector, OTEL_TRACES_SAMPLER=sampler, OTEL_TRACES_SAMPLER_ARG=ratio))
    # Only the lowest bit counts, and an invalid header is no parent.
    callers = {
        "/sampled": [traceparent("01"), traceparent("03")],
        "/unsampled": [traceparent("00"), traceparent("02")],
        "/alone": [{}, traceparent("01", "0" * 32)],
    }
    for path, variants in callers.items():
        for headers in variants:
            gateway.ask(path, headers=headers)
    gateway.stop()
    assert sorted(span.fields["url.path"] for span in collector.spans) == sorted([*exported] * 2)


def test_an_attempt_has_its_cache_and_reasoning_tokens(start, collector):
    gateway = start(f'[[upstreams]]\nname = "both"\ndialect = "both"\nurl = "{tenants.UPSTREAM}"', **to(collector))

    def usage(reply):
        (attempt,) = (stage for stage in collector.trace(reply)[1] if stage.raw.kind == Span.SPAN_KIND_CLIENT)
        prefix = "gen_ai.usage."
        return {name.removeprefix(prefix): count for name, count in attempt.fields.items() if name.startswith(prefix)}

    totals = {"input_tokens": 100, "output_tokens": 20}
    assert usage(gateway.chat()) == totals
    for stream in False, True:
        reply = gateway.chat(orders={"stand_in_cached_tokens": 60, "stand_in_reasoning_tokens": 5}, stream=stream)
        assert usage(reply) == totals | {"cache_read.input_tokens": 60, "reasoning.output_tokens": 5}

    orders = {"stand_in_prompt_tokens": 100, "stand_in_tokens": 20}
    orders |= {"stand_in_cache_write_tokens": 40, "stand_in_cache_write_hour_tokens": 10}
    body = {"model": "large", "max_tokens": 50, "messages": [{"role": "user", "content": PROMPT}], "metadata": orders}
    reply = gateway.ask("/v1/messages", body, {"anthropic-version": "2023-06-01"})
    assert usage(reply) == totals | {"cache_write.input_tokens": 40, "cache_creation.input_tokens": 40}


@pytest.mark.parametrize("variable", ["OTEL_EXPORTER_OTLP_COMPRESSION", "OTEL_EXPORTER_OTLP_TRACES_COMPRESSION"])
def test_spans_can_be_compressed(start, collector, variable):
    gateway = start(**to(collector, **{variable: "gzip"}))
    gateway.ask("/nowhere")
    gateway.stop()
    assert len(collector.spans) == 1
    assert collector.headers["Content-Encoding"] == "gzip"


@pytest.mark.parametrize("rejected", [0, 2])
def test_spans_that_a_partial_success_rejects_count_as_dropped(start, collector, rejected):
    collector.response.partial_success.rejected_spans = rejected
    collector.response.partial_success.error_message = "too old"
    gateway = start(**to(collector, OTEL_BSP_MAX_EXPORT_BATCH_SIZE="3", OTEL_BSP_SCHEDULE_DELAY="600000"))
    for _ in range(3):
        gateway.ask("/nowhere")
    tenants.until("the batch has arrived", lambda: len(collector.spans) == 3)
    tenants.until("they are counted", lambda: gateway.metric("spans_dropped_total") == rejected)
    gateway.stop()
    assert len(collector.spans) == 3, "the batch was sent again"
    assert ("has rejected some spans" in gateway.log.read_text()) == (rejected > 0)


def test_a_stuck_collector_delays_no_request_and_every_lost_span_is_counted(start, collector):
    gateway = start(**to(collector, OTEL_BSP_MAX_QUEUE_SIZE="4", OTEL_EXPORTER_OTLP_TIMEOUT="600000"))
    collector.is_awake.clear()
    assert {gateway.ask("/nowhere").status for _ in range(30)} == {404}
    assert gateway.metric("spans_dropped_total") >= 30 - 4 - 4 - 1
    collector.is_awake.set()
    tenants.until("all are counted", lambda: len(collector.spans) + gateway.metric("spans_dropped_total") == 30)

    collector.status = 401
    for count in 31, 32:
        gateway.ask("/nowhere")
        tenants.until("it is counted", lambda n=count: len(collector.spans) + gateway.metric("spans_dropped_total") == n)
    assert gateway.log.read_text().count("the collector takes no spans") == 1
    # It stops too.
    collector.is_awake.clear()
    assert gateway.chat().status == 200


def test_variables_for_another_program_do_not_stop_the_gateway(start, collector):
    gateway = start(**to(collector, OTEL_EXPORTER_OTLP_PROTOCOL="grpc"))
    assert gateway.chat().status == 200
    assert "exports no traces: set OTEL_EXPORTER_OTLP_PROTOCOL to http/protobuf" in gateway.log.read_text()
    gateway = start(**to(collector, OTEL_EXPORTER_OTLP_COMPRESSION="none", OTEL_RESOURCE_ATTRIBUTES="service.name=a,b=c"))
    collector.trace(gateway.chat())
    assert (collector.resource["service.name"], collector.resource["b"]) == ("a", "c")


def test_wrong_and_zero_values_do_not_stop_the_export(start, collector):
    odd = {"OTEL_TRACES_SAMPLER": "xray", "OTEL_EXPORTER_OTLP_TIMEOUT": "0", "OTEL_BSP_MAX_EXPORT_BATCH_SIZE": "0"}
    gateway = start(**to(collector, OTEL_EXPORTER_OTLP_PROTOCOL="http/json", **odd))
    collector.trace(gateway.chat())
    assert "ignores OTEL_TRACES_SAMPLER" in gateway.log.read_text()
