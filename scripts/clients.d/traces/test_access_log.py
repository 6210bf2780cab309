"""The access log of a real gateway."""

import http.client
import json
import socket
import subprocess
import urllib.request
from concurrent.futures import ThreadPoolExecutor, as_completed

import tenants
from conftest import PROMPT

AS_JSON = 'access_log = true\nlog_format = "json"\nlog_level = "error"\n'


def lines(gateway, count):
    def read():
        whole = gateway.log.read_text().rpartition("\n")[0].splitlines()
        found = [line for line in map(json.loads, whole) if line["target"] == "holdfast::access"]
        return len(found) >= count and found

    found = tenants.until(f"the log has {count} lines", read)
    assert len(found) == count, found
    return {line.get("id"): line for line in found}


def has(line, **wanted):
    assert {name: line.get(name) for name in wanted} == wanted


def test_each_request_has_one_line(start, poor):
    gateway, key = start(AS_JSON), tenants.Tenant("logged").key
    served = gateway.chat({"Authorization": f"Bearer {key}"})
    streamed = gateway.chat({"X-User": "kim"}, {"stand_in_delay_ms": 300}, stream=True)
    refused, unknown = gateway.chat(poor), gateway.chat({"Authorization": "Bearer hf_wrong"})
    quota, absent = gateway.ask("/api/quota/traced"), gateway.ask(f"/risk-team/{key}?key=hidden")
    by_id = lines(gateway, 6)

    has(by_id[served.id], status=200, outcome="done", tenant="logged", key="logged", model="large", attempts=1, limit=None)
    has(by_id[served.id], reservation=served.id, input_tokens=100, output_tokens=20, cost=0.001, currency="USD")
    assert served.headers["X-Holdfast-Cost"] == "0.001000 USD"
    times = by_id[streamed.id]
    assert times["user"] == "kim"
    assert 300 <= times["first_token_ms"] <= times["upstream_ms"]
    assert sum(times[f"{stage}_ms"] for stage in ["receive", "reserve", "upstream", "settle"]) <= times["total_ms"] + 0.3
    has(by_id[refused.id], status=429, outcome="insufficient_quota", tenant="poor", limit="money", cost=None, upstream=None)
    has(by_id[unknown.id], status=401, outcome="invalid_api_key", tenant=None)
    has(by_id[quota.id], status=200, method="GET", tenant="traced")
    has(by_id[absent.id], status=404, path="/risk-team/…")
    assert not [text for text in [PROMPT, key, "hf_wrong", "hidden"] if text in gateway.log.read_text()]


def test_a_line_shows_the_wait_for_a_slot_and_a_caller_who_has_left(start):
    stops = "finish_abandoned_streams = false"
    gateway = start(f'{AS_JSON}[[upstreams]]\nname = "narrow"\nurl = "{tenants.UPSTREAM}"\nslots = 1\nwaiting_max = 1\n{stops}')
    body = json.dumps({"model": "large", "messages": [], "max_tokens": 9, "metadata": {"stand_in_delay_ms": 20_000}})
    host, port = gateway.address.split(":")
    with ThreadPoolExecutor() as pool:
        with socket.create_connection((host, int(port))) as leaving:
            head = f"POST /v1/chat/completions HTTP/1.1\r\nHost: a\r\nX-Tenant: leaving\r\nContent-Length: {len(body)}"
            leaving.sendall(f"{head}\r\nContent-Type: application/json\r\n\r\n{body}".encode())
            tenants.until("it runs", lambda: gateway.metric("running") == 1)
            # Only one request may wait. So when one of two is refused, the other waits.
            answers = as_completed([pool.submit(gateway.chat, {"X-Tenant": "waiting"}) for _ in range(2)])
            refused = next(answers).result()
            assert refused.status == 503 and "too many requests wait" in refused.text
        by_id = lines(gateway, 3)
        del by_id[refused.id]
        line = by_id.pop(next(answers).result().id)
    assert line["wait_ms"] > 0 and line["reserve_ms"] > 0 and line["upstream"] == "narrow"
    ((reservation, left),) = by_id.items()
    has(left, status=None, outcome="hung_up", tenant="leaving", reservation=reservation, estimated=True)
    assert left["cost"] > 0


def test_the_outcome_says_who_has_ended_a_stream(start):
    gateway = start(AS_JSON)
    cut, failed = (gateway.chat(orders={f"stand_in_{order}_after": 5}, stream=True) for order in ["cut", "error"])
    orders = {"stand_in_tokens": 100, "stand_in_tokens_per_s": 50}
    body = json.dumps({"model": "large", "messages": [], "max_tokens": 500, "stream": True, "metadata": orders})
    url = f"http://{gateway.address}/v1/chat/completions"
    with urllib.request.urlopen(urllib.request.Request(url, body.encode(), {"X-Tenant": "traced"})) as left:
        left.readline()
    first = gateway.chat({"Idempotency-Key": "once"})
    lines(gateway, 4)
    assert gateway.chat({"Idempotency-Key": "once"}).id == first.id
    outcomes = {key: line["outcome"] for key, line in lines(gateway, 5).items()}
    left_id = left.headers["X-Holdfast-Request-Id"]
    assert outcomes == {cut.id: "broken_off", failed.id: "broken_off", left_id: "hung_up", first.id: "repeated"}


def test_a_callers_text_stays_text(start):
    gateway = start("access_log = true")
    replies = [
        gateway.chat(user='eve" status=500 x="\u202e'),
        gateway.chat(model="a\n\x1b[2J"),
        gateway.ask("/" + "a" * 5_000),
        gateway.chat({"traceparent": f"00-{'1' * 32}-{'2' * 16}-01"}, orders={"stand_in_status": 500}),
    ]
    gateway.stop()
    log = gateway.log.read_text()
    assert [log.count(f'holdfast::access: request id="{reply.id}"') for reply in replies] == [1] * 4
    assert "\x1b" not in log and "\u202e" not in log and 'eve" status' not in log and "a" * 300 not in log
    failed = replies[3].id
    assert f"WARN request{{trace_id={'1' * 32} holdfast.reservation={failed}}}:failure{{id={failed} tenant=" in log


def test_a_flood_and_a_log_that_nobody_reads_stop_no_request(start):
    gateway, sent = start('access_log = true\nlog_format = "json"', stderr=subprocess.PIPE), 0
    flood = http.client.HTTPConnection(gateway.address, timeout=10)
    while not gateway.metric("log_lines_dropped_total"):
        assert sent < 20_000
        for _ in range(500):
            flood.request("M" * 250, "/" + "a" * 250)
            flood.getresponse().read()
        sent += 500
    assert gateway.chat().status == 200
    assert gateway.chat(orders={"stand_in_status": 500}).status == 502
    tenants.until("both chats have ended", lambda: gateway.metric("running") == 0)
    dropped = gateway.metric("log_lines_dropped_total")

    # The lines that wait are written before the gateway ends, and the warning is among them.
    gateway.process.terminate()
    logged = [json.loads(line) for line in gateway.process.communicate(timeout=tenants.PATIENCE_S)[1].splitlines()]
    assert sent <= dropped + sum(line["target"] == "holdfast::access" for line in logged) <= sent + 2
    last = max(at for at, line in enumerate(logged) if line.get("status", 0) >= 400 and line.get("method") == "M" * 250)
    assert "WARN" in [line["level"] for line in logged[last:]]


def test_it_is_off_by_default(start):
    gateway = start('log_level = "debug"')
    reply = gateway.chat()
    gateway.stop()
    assert reply.status == 200 and "holdfast::access" not in gateway.log.read_text()
