"""One scene for each promise. All ways play the same scenes."""

import re

import pytest
from conftest import http
from processes import REPOSITORY, holdfast
from provider import TOKENS
from tenants import until
from ways import WAYS, Front


def test_the_manual_says_yes_where_a_scene_shows_it():
    page = (REPOSITORY / "docs/guides/your-gateway.md").read_text()
    rows = re.findall(r"^\| \[(.*?)\]\(.*?\) ((?:\| (?:yes|no)\S* ){6})\|$", page, re.MULTILINE)
    table = {name: re.findall("yes|no", cells) for name, cells in rows}
    assert table == {way.row: ["no" if f"W{n}" in way.lacks else "yes" for n in range(1, 7)] for way in WAYS}


def test_w1_one_of_three_parallel_requests_runs(tenant, provider):
    holdfast("limit", "set", "tokens", 1000, "--tenant", tenant.name)
    with provider.busy():
        calls = [tenant.send(at) for at in range(3)]
        until("each request runs or is refused", lambda: len(tenant.models) + sum(call.done() for call in calls) == 3)
    answers = sorted((call.result() for call in calls), key=lambda answer: answer.status_code)
    assert [answer.status_code for answer in answers] == [200, 429, 429]
    assert len(tenant.models) == 1
    assert all(int(refused.headers["retry-after"]) <= 5 for refused in answers[1:])


def test_w2_the_real_usage_is_booked(tenant):
    holdfast("limit", "set", "tokens", 1000, "--tenant", tenant.name)
    for at, stream in enumerate([False, True, False]):
        tenant.ask(at=at, stream=stream)
        assert tenant.used() == (at + 1) * TOKENS
    assert tenant.send().result().status_code == 429


def test_w3_a_user_gets_five_requests_and_harms_no_neighbour(tenant):
    calls = [tenant.send(number % 3, "ada") for number in range(20)]
    assert sorted(call.result().status_code for call in calls) == [200] * 5 + [429] * 15
    tenant.ask(user="bob")
    assert len(tenant.models) == 6
    assert (tenant.used("person", "ada"), tenant.used("person", "bob")) == (5, 1)
    assert (tenant.used("requests"), tenant.used()) == (6, 6 * TOKENS)


def test_w4_callers_see_their_quota_and_get_the_cheaper_model(tenant, way):
    for tier in ("NORMAL", "DEGRADED_HEAVY"):
        for stream in (False, True):
            before, headers = tenant.used(), tenant.ask(stream=stream).headers
            assert (headers["x-quota-tier"], headers["x-quota-limit"]) == (tier, "100000")
            assert before <= int(headers["x-quota-used"]) <= before + 700
        tenant.set_used(96_000)
    assert tenant.models == ["large"] * 2 + ["large" if "W4" in way.lacks else "small"] * 2


@pytest.mark.slow
def test_w5_a_crash_books_the_hold_as_an_estimate(tenant, way, provider, change_route):
    change_route("usage_deadline: 6s", "settle_unknown_after: 1s")
    with provider.busy():
        tenant.send()
        until("the request runs", lambda: tenant.models)
        held = tenant.line()["held"]
        way.admitting[0].kill()
    assert held >= 540
    way.admitting[0].start()

    def is_booked():
        line = tenant.line()
        assert line["used"] + line["held"] == held, "the hold is never free"
        return line["held"] == 0

    until("the hold is booked", is_booked)
    way.admitting[0].wait_until_ready()
    assert [(row["tokens"], row["source"]) for row in until("it has a row", tenant.rows)] == [(held, "estimated")]


@pytest.mark.slow
def test_w6_an_outage_loses_nothing(tenant, way, gateways, provider, change_route, without_majority):
    change_route("on_unavailable: shard", "emergency: { per_gateway_max: { tokens: 3000 }, total_max: { tokens: 9000 } }")
    # Otherwise the gateway shares its shards with the tenants of earlier tests.
    gateways[0].stop()
    gateways[0].start()
    gateways[0].wait_until_ready()
    for _ in range(20):
        until("a request passes", lambda: tenant.send().result().is_success)

    def has_shard():
        line = tenant.line()
        return line["limit"] - line["used"] - line["held"] - line["remaining"] >= 1000

    until("the gateway has a shard", has_shard)
    before = tenant.used() // TOKENS + 1
    with provider.busy():
        running = tenant.send()
        until("the request runs", lambda: len(tenant.models) == before)
        with without_majority():
            provider.may_answer.set()
            assert running.result().status_code == 200 and "Hello" in running.result().text
            until("a shard admits a request", lambda: tenant.send().result().status_code == 200)
            while (answer := tenant.send().result()).status_code == 200:
                assert (len(tenant.models) - before) * TOKENS <= 3000
            assert answer.status_code == way.status_without_ledger, answer.text
    served = len(tenant.models)
    until("all requests are booked", lambda: tenant.line("requests")["used"] == served and tenant.line()["used"] >= served * TOKENS)
    if "W6" in way.lacks:
        assert served * TOKENS < tenant.used() <= before * TOKENS + 3000
    else:
        assert tenant.used() == served * TOKENS
    holdfast("audit")


def test_names_from_the_caller_do_not_pass_a_front_proxy(tenant, way):
    if not isinstance(way, Front):
        pytest.skip("it has no front key")
    names = {"X-Tenant": "victim", "X-User": "bob", "X-Holdfast-User": "bob"}
    assert tenant.send(headers={**names, "Authorization": "Bearer unknown"}).result().status_code == 401
    for user in ("ada", None):
        tenant.ask(user=user, headers=names, stream=True)
    assert [tenant.used("person", user) for user in ("ada", "bob")] == [1, 0]
    assert (tenant.used(), tenant.line(tenant="victim")["used"]) == (2 * TOKENS, 0)


def test_credentials_in_each_header_pass_a_front_proxy(tenant, way, provider):
    if not isinstance(way, Front):
        pytest.skip("it has no front key")
    url = f"{way.servers[0].url}/v1/chat/completions"
    body = {"model": "large", "max_tokens": 540, "messages": [{"role": "user", "content": tenant.name}]}
    token = f"{tenant.name}."
    for name, scheme in [("Authorization", "Bearer "), ("X-Api-Key", ""), ("Api-Key", "")]:
        statuses = [http.post(url, json=body, headers={name: scheme + sent}).status_code for sent in ("unknown", token)]
        assert statuses == [401, 200], name
        assert token not in str(provider.last_headers)
    assert tenant.used() == 3 * TOKENS
