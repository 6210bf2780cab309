"""A parent key makes and removes its children."""

import asyncio
import math
from pathlib import Path
from typing import Any

import httpx
import pytest
from gateway import Gateway
from test_cluster import DEADLINE_S, PROGRAM, running_cluster

import holdfast

PLAN = """
schema: admissionBudget.v1
routes: [{ name: all, match: { route: "*" } }]
labels:
  task: { from: credential, idle: 1d }
limits:
  task-cap: { scope: tenant+task, unit: tokens, period: { limit: 500, every: lifetime } }
"""


@pytest.mark.skipif(not PROGRAM, reason="HOLDFAST_BIN does not name a program")
def test_a_child_has_its_amount_until_it_is_removed(tmp_path: Path) -> None:
    with running_cluster(tmp_path, PLAN) as cluster:
        parent = {"id": "boss", "tenant": "acme", "forward_only": True, "makes_keys": "task"}
        secret = httpx.post(f"{cluster.url}/api/admin/keys", json=parent, timeout=DEADLINE_S).json()["secret"]

        def read_quota(child: Any) -> httpx.Response:
            headers = {"authorization": f"Bearer {child['secret']}"}
            return httpx.get(f"{cluster.url}/api/quota/acme", headers=headers, timeout=DEADLINE_S)

        with holdfast.Client(cluster.url, key=secret, deadline=DEADLINE_S) as client:
            child = client.create_key("t7", amounts={"task-cap": 20}, expires_in=600)
            assert (child["id"], read_quota(child).json()["limits"][0]["limit"]) == ("boss.t7", 20)
            assert [client.remove_key(child["id"])["changed"] for _ in range(2)] == [True, False]
            assert read_quota(child).status_code == 401
            with pytest.raises(holdfast.Invalid, match="at most 86400 s"):
                client.create_key("t7", expires_in=200_000)

        async def work() -> None:
            async with holdfast.AsyncClient(cluster.url, key=secret, deadline=DEADLINE_S) as client:
                child = await client.create_key(8)
                assert (await client.remove_key(child["id"]))["changed"]

        asyncio.run(work())


@pytest.mark.parametrize("expires_in", [0, -1, math.nan, math.inf, True, "600"])
def test_a_wrong_life_is_refused_before_the_call(gateway: Gateway, expires_in: Any) -> None:
    with holdfast.Client(gateway.url) as client:
        with pytest.raises(holdfast.Invalid, match="expires_in"):
            client.create_key("t7", expires_in=expires_in)
        with pytest.raises(holdfast.Invalid, match="id"):
            client.remove_key("..")
    assert not gateway.got
