"""From LiteLLM's exports to its proxy: each imported budget binds through the callback. Each answer costs 0.25 USD."""

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import httpx
import pytest
from conftest import until
from litellm_proxy import Provider, chat, running_proxy
from test_cluster import DEADLINE_S, PROGRAM, Cluster, running_cluster

pytest.importorskip("litellm.proxy.proxy_server", reason="LiteLLM is not installed", exc_type=ImportError)

COSTS = {"input_cost_per_token": 0, "output_cost_per_token": 0.05}


def table(usd: float, **more: object) -> dict[str, Any]:
    return {"litellm_budget_table": {"max_budget": usd, **more}}


def key(alias: str | None, team: str | None, user: str | None = None, **more: object) -> dict[str, Any]:
    return {"key_alias": alias, "team_id": team, "user_id": user, **more}


# The secret of a key is its name here.
KEYS = {
    "ada-1": key("ada-1", "web", "ada", rpm_limit=100),
    "ada-2": key("ada-2", "web", "ada", rpm_limit=100),
    "laptop": key("Kim's laptop", "web", "kim", max_budget=0.5),
    "nameless": key(None, "web", "kim", token="ab" * 32, budget_id="small"),
    "by-model": key(
        "by-model", "web", model_max_budget={"other": {"budget_limit": 0.25, "time_period": "366d"}}
    ),
    "hurried": key("hurried", "web", rpm_limit=1),
    "shop": key("shop", "web"),
    "night-web": key("night-web", "web", metadata={"tags": ["prod", "nightly"]}),
    "night-app": key("night-app", "app", metadata={"tags": ["nightly"]}),
    "app": key("app", "app"),
    "eve": key("eve", None, "eve"),
}
EXPORTS = {
    "organizations": [{"organization_id": "acme", **table(6)}],
    "teams": [
        {"team_id": "web", "organization_id": "acme", "team_memberships": [{"user_id": "ada", **table(1)}]},
        {"team_id": "app", "organization_id": "acme", "max_budget": 0.75},
    ],
    "keys": {"keys": list(KEYS.values()), "total_pages": 1},
    "users": {"users": [{"user_id": "eve", "max_budget": 0.25}]},
    "end-users": [{"user_id": "bo@client.internal", **table(0.5)}],
    "tags": [{"name": "nightly", **table(0.75)}],
    "budgets": [{"budget_id": "small", "max_budget": 0.25}],
}

# LiteLLM has keys only with a database. This gives the callback what LiteLLM would have read from there, without the limits.
AUTHENTICATION = f"""
from fastapi import Request
from litellm.proxy._types import UserAPIKeyAuth

async def check(request: Request, api_key: str) -> UserAPIKeyAuth:
    key = {KEYS!r}[api_key]
    named = {{name: key[name] for name in ("key_alias", "team_id", "user_id", "metadata") if name in key}}
    return UserAPIKeyAuth(api_key=key.get("token", "0" * 64), org_id=key["team_id"] and "acme", **named)
"""


@pytest.fixture(scope="module")
def imported(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Cluster, str]]:
    """A cluster with the imported budgets, and the address of a proxy in front of it."""
    if not PROGRAM:
        pytest.skip("HOLDFAST_BIN does not name a program")
    folder = tmp_path_factory.mktemp("import")
    models = [{"model_name": name, "litellm_params": COSTS} for name in ("usual", "other")]
    (folder / "config.yaml").write_text(json.dumps({"model_list": models}))
    command: list[str | Path] = [PROGRAM, "import", "litellm", folder / "config.yaml"]
    for name, entries in EXPORTS.items():
        (folder / name).write_text(json.dumps(entries))
        command += [f"--{name}", folder / name]
    plan = subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True).stdout
    with running_cluster(folder, plan.replace("rollout: shadow", "rollout: enforce")) as cluster:
        subprocess.run([*command, "--set-amounts", "--endpoints", cluster.endpoints], check=True)
        (folder / "keys.py").write_text(AUTHENTICATION)
        with running_proxy(folder, cluster.url, Provider(), costs=COSTS, custom_auth="keys.check") as proxy:
            yield cluster, proxy


def test_each_imported_budget_binds(imported: tuple[Cluster, str]) -> None:
    """The budget of a member binds its two keys together."""
    cluster, proxy = imported
    answers = 0

    def passes(limit: str, *keys: str, model: str = "usual", **more: object) -> int:
        """How many requests pass, with the keys in turns, until the limit refuses one."""
        nonlocal answers
        for passed in range(30):
            headers = {"Authorization": f"Bearer {keys[passed % len(keys)]}"}
            answer = caller.post(**{**chat(model, max_tokens=5, **more), "headers": headers})
            if not answer.is_success:
                assert (answer.status_code, limit in answer.text) == (429, True), answer.text
                answers += passed
                return passed
        raise AssertionError(f"{limit} refuses nothing")

    forged = {"tags": [f"mine-{number}" for number in range(20)], "user_api_key_alias": "shop"}
    with httpx.Client(base_url=proxy, timeout=DEADLINE_S) as caller:
        assert passes("user-money-total", "ada-1", "ada-2") == 4
        assert passes("key-money-total", "laptop", metadata=forged) == 2
        assert passes("key-money-total", "nameless") == 1
        assert passes("key-model-money-366d", "by-model", model="other") == 1
        # On a busy machine, the rate may allow another one meanwhile.
        assert passes("key-requests-minute", "hurried") in (1, 2)
        assert passes("end-user-money-total", "shop", "by-model", user="bo@client.internal") == 2
        assert passes("tag-nightly-money-total", "night-web", "night-app", metadata=forged) == 3
        assert passes("tag-nightly-money-total", "shop", metadata={"tags": ["nightly"]}) == 0
        assert passes("tenant-money-total", "app") == 2
        assert passes("organization-money-total", "shop", user='{"not": "a name"}') > 0
        assert answers == 24
        assert passes("user-money-total", "eve") == 1
    until(lambda: cluster.held("app") == 0)
    assert cluster.used("app")["tenant-money-total"] == 750_000
