"""A service that sells credits: `units`, balances and tiers. Its cluster has the plan of `holdfast up --plan api`."""

import asyncio
import math
from collections.abc import Iterator
from datetime import datetime
from decimal import Decimal
from fractions import Fraction
from pathlib import Path
from typing import Any

import httpx
import pytest
from gateway import Gateway
from test_cluster import DEADLINE_S, PROGRAM, running_cluster

import holdfast
from holdfast.asgi import Limits

PLAN = Path(__file__).parents[3] / "cli/plans/api.yaml"


@pytest.fixture(scope="module")
def url(tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    if not PROGRAM:
        pytest.skip("HOLDFAST_BIN does not name a program")
    with running_cluster(tmp_path_factory.mktemp("cluster"), PLAN.read_text()) as cluster:
        yield cluster.url


@pytest.mark.parametrize("usage", [3, 3.0, 3.0000000000000004, 2.000001, 2.1, Decimal("2.5"), Fraction(5, 2)])
def test_units_are_sent_as_tokens_and_rounded_up(gateway: Gateway, usage: Any) -> None:
    with holdfast.Client(gateway.url) as client:
        reservation = client.reserve("acme", "render", units=30, minimum={"units": 5})
        assert (reservation.reserved_units, reservation.used_units) == (30, None)
        reservation.settle(units=usage, estimated=True)
        assert reservation.used_units == 3
        reservation.correct(units=usage)
        client.report("acme", "render", tokens=usage)
    assert gateway.got[0].document["minimum"] == {"tokens": 5}
    assert [got.document["used"] for got in gateway.got[1:]] == [{"tokens": 3}] * 3


def test_a_wrong_usage_is_refused_in_the_callers_words(gateway: Gateway) -> None:
    amounts = [-0.5, math.nan, math.inf, 2.0**53, Decimal("sNaN"), True, "3", None]
    usages: list[dict[str, Any]] = [{"units": amount} for amount in amounts]
    usages.append({"credits": 3})
    with holdfast.Client(gateway.url) as client:
        for used in usages:
            with pytest.raises(holdfast.Invalid, match="units") as refusal:
                client.report("acme", "render", **used)
            assert "token" not in str(refusal.value)
        with pytest.raises(holdfast.Invalid, match="both units and tokens"):
            client.reserve("acme", "render", units=0, tokens=0)
    assert not gateway.got


@pytest.mark.parametrize("tenant", ["", ".", "..", None])
def test_a_tenant_cannot_change_the_path(gateway: Gateway, tenant: Any) -> None:
    with holdfast.Client(gateway.url) as client:
        with pytest.raises(holdfast.Invalid, match="tenant"):
            client.balance(tenant)
        with pytest.raises(holdfast.Invalid, match="tenant"):
            client.set_tier(tenant, "pro")
    assert not gateway.got


def test_a_change_of_tier_is_repeated_until_it_is_answered(gateway: Gateway) -> None:
    gateway.answers = [{"lost": True}, {"text": "a proxy's page"}, {"text": '{"changed": false}'}]
    with holdfast.Client(gateway.url) as client:
        assert client.set_tier("acme", None) == {"changed": False}
    assert [got.document for got in gateway.got] == [{"tier": None}] * 3


def test_a_balance_without_an_allowance_has_no_figures(gateway: Gateway) -> None:
    gateway.answers = [{"text": '{"tier": "NORMAL", "limits": []}'}]
    with holdfast.Client(gateway.url) as client:
        balance = client.balance("acme")
    assert (balance.tier, balance.unit, balance.remaining) == (None, None, None)


def test_a_customer_spends_its_credits_and_upgrades(url: str) -> None:
    tenant = "shop/ada?#%41"
    with holdfast.Client(url, deadline=DEADLINE_S) as client:
        client.reserve(tenant, "render", units=990).settle(units=989.5)
        with pytest.raises(holdfast.Rejected, match=r"credits.*upgrade your plan") as refusal:
            client.reserve(tenant, "render", units=30)
        assert refusal.value.unit_name == "credits"
        assert "token" not in str(refusal.value)
        balance = client.balance(tenant)
        assert (balance.tier, balance.unit, balance.used, balance.remaining) == ("free", "credits", 990, 10)
        assert balance.reset_at is not None

        assert client.set_tier(tenant, "pro")["changed"]
        assert not client.set_tier(tenant, "pro")["changed"]
        with client.reserve(tenant, "render", units=30):
            balance = client.balance(tenant)
        assert (balance.tier, balance.used, balance.held, balance.limit) == ("pro", 990, 30, 100_000)
        rate = next(limit for limit in balance.limits if limit.id == "rate")
        assert (rate.limit, rate.used) == (600, None)
        assert rate.refilling is not None

        with pytest.raises(holdfast.Invalid, match="gold"):
            client.set_tier(tenant, "gold")
        client.set_tier(tenant, None)
        assert client.balance(tenant).tier == "free"

        for payment in ("pi_1", "pi_1", "pi_2"):
            client.grant(tenant, "month", 5_000, key=payment)
        assert client.balance(tenant).remaining == 10_000
        with pytest.raises(holdfast.Invalid) as conflict:
            client.grant(tenant, "month", 9_000, key="pi_1")
        assert conflict.value.reason == "CONFLICT"


def test_a_subscription_has_an_anchor_credits_and_seats(tmp_path: Path) -> None:
    if not PROGRAM:
        pytest.skip("HOLDFAST_BIN does not name a program")
    seat = "limits:\n  seat: { scope: user, unit: credits, period: { limit: 50, every: month, starts_on: anchor } }\n"
    with (
        running_cluster(tmp_path, PLAN.read_text().replace("limits:\n", seat)) as cluster,
        holdfast.Client(cluster.url, deadline=DEADLINE_S) as client,
    ):
        with pytest.raises(holdfast.Invalid, match="its zone"):
            client.set_tier("acme", "pro", anchor=datetime.fromisoformat("2027-01-28T09:30"))
        client.set_tier("acme", "pro", anchor=datetime.fromisoformat("2027-01-28T10:30:00.5+01:00"))
        client.report("acme", "render", units=2_000)
        client.set_tier("acme", "free")
        assert "less than" in client.grant("acme", "month", 7, key="gift", lasting=False)["warning"]
        assert client.grant("acme", "month", 5_000, key="pi_1")["after"]["lasting"] == 5_000
        assert client.take("acme", "month", 1_000, key="dp_1")["after"]["remaining"] == 4_000
        assert "lasting" not in client.grant("acme", "rate", 1, key="rate")["after"]
        with pytest.raises(holdfast.Invalid, match="scope tenant"):
            client.grant("acme", "rate", 1, key="strict", lasting=True)
        balance = client.balance("acme")
        assert (balance.remaining, balance.lasting) == (4_000, 4_000)
        assert "-28T09:30:00" in str(balance.reset_at)
        assert str(balance.period_start) < str(balance.reset_at)

        for amount, limit in ((200, 200), (None, 50)):
            assert client.set_limit("acme", "seat", amount, user="ada b&c")["changed"]
            of_user = client.balance("acme", user="ada b&c")
            assert (of_user.limit, of_user.reset_at) == (limit, balance.reset_at)


def test_fastapi_leaves_errors_free_and_keeps_the_limits(url: str) -> None:
    fastapi = pytest.importorskip("fastapi")
    app = fastapi.FastAPI()

    def render(request: Any, speed: int) -> None:
        request.state.holdfast.use(units=5 / speed)

    render.__annotations__["request"] = fastapi.Request
    app.get("/render")(render)

    async def work() -> None:
        client = holdfast.AsyncClient(url, deadline=DEADLINE_S)
        app.add_middleware(
            Limits,
            client=client,
            tenant=lambda _: "acme",
            amounts=lambda _: {"units": 30},
            free=lambda status: status >= 400,
        )
        transport = httpx.ASGITransport(app, raise_app_exceptions=False)
        async with client, httpx.AsyncClient(transport=transport, base_url="http://app") as caller:
            statuses = {"/none": 404, "/render": 422, "/render?speed=0": 500, "/render?speed=2": 200}
            for path, status in statuses.items():
                response = await caller.get(path)
                assert response.status_code == status
            assert response.headers["x-ratelimit-limit-credits"] == "1000"
            assert "token" not in str(response.headers)
            balance = await client.balance("acme")
            assert (balance.used, balance.held) == (3, 0)

            async with client.reserve("acme", "http"), client.reserve("acme", "http"):
                assert (await caller.get("/none")).json()["limit"] == "parallel"
                await client.set_tier("acme", "pro")
                assert (await caller.get("/none")).status_code == 404
            await client.report("acme", "http", requests=10_000)
            assert (await caller.get("/none")).json()["limit"] == "rate"

    asyncio.run(work())
