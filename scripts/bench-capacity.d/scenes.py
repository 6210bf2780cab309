"""The scenes with small and quick requests, and their figures."""

import asyncio
import dataclasses
import itertools
import math
import random
import sys
import time
from collections.abc import Callable, Coroutine, Iterable, Iterator, Mapping
from typing import Any

from callers import WAIT_S_MAX, Callers, Outcomes
from quota_provider import ANSWER_S, Provider, SlotQuota, TokenQuota

TOKENS_PER_S = 10_000
BURST = 6 * TOKENS_PER_S
SLOTS = 8
SLOT_CALLERS = 100
SLOT_WARM_UP_S = 3
PROGRESS_S = 10

# As parts of the scene's time.
PAUSE_FROM = 0.35
PAUSE_UNTIL = 0.5
KILL_AT = 0.7

PLAN = 'schema: admissionBudget.v1\nroutes: [{ name: all, match: { route: "*" } }]\nlimits:\n'
SHARED_KEYS = f"scope: global, match: {{ upstream: mock }}, wait_max: {WAIT_S_MAX}s"
BUCKET = f"bucket: {{ amount: {60 * TOKENS_PER_S}, per: 1m, burst: {BURST} }}"
TOKEN_LIMIT = f"{SHARED_KEYS}, unit: tokens, {BUCKET}, counts: {{ output: max_tokens }}"
SLOT_LIMIT = f"{SHARED_KEYS}, unit: slots, concurrency: {SLOTS}"
NO_LIMIT = "scope: global, unit: slots, concurrency: unlimited"

Figures = dict[str, Any]


@dataclasses.dataclass(frozen=True)
class Demand:
    tenant: str
    request_tokens: int
    quota_share: float

    def send_times(self, until_s: float) -> Iterator[float]:
        """One request at a random moment of each interval. Every run has the same times."""
        interval_s = self.request_tokens / (self.quota_share * TOKENS_PER_S)
        draws = random.Random(self.tenant)
        times = ((number + draws.random()) * interval_s for number in itertools.count())
        return itertools.takewhile(lambda at_s: at_s < until_s, times)


FLOOD = Demand("flood", 1_000, 1.2)
MODEST = (Demand("interactive", 1_000, 0.1), Demand("large", 20_000, 0.2))


@dataclasses.dataclass
class Deployment:
    """The running servers, and their callers."""

    provider: Provider
    gateway_addresses: list[str]
    create_key: Callable[[str], str]
    kill_leader: Callable[[], None]
    tenants: dict[str, Callers] = dataclasses.field(default_factory=dict)

    def add_tenant(self, tenant: str, request_tokens: int) -> None:
        self.tenants[tenant] = Callers(self.gateway_addresses, self.create_key(tenant), request_tokens)

    async def kill_leader_after(self, after_s: float) -> None:
        await asyncio.sleep(after_s)
        await asyncio.to_thread(self.kill_leader)
        print("        the leader is killed", file=sys.stderr)

    def figures(self, seconds: int, used: float) -> Figures:
        tenants = {name: callers.figures() for name, callers in self.tenants.items()}
        arrivals = list(self.provider.arrivals)
        refused = sum(not arrival.is_accepted for arrival in arrivals)
        return {
            "seconds": seconds,
            "used_percent": round(100 * used, 2),
            "provider_requests": len(arrivals),
            "provider_refused_percent": round(100 * refused / max(1, len(arrivals)), 2),
            "tenants": tenants,
        }


async def show_progress(tenants: Mapping[str, Outcomes], prefix: str = "") -> None:
    for passed_s in itertools.count(PROGRESS_S, PROGRESS_S):
        await asyncio.sleep(PROGRESS_S)
        served = (f"{name} {len(outcomes.waits_s)} of {outcomes.sent}" for name, outcomes in tenants.items())
        print(f"{passed_s:4} s: {prefix}served {', '.join(served)}", file=sys.stderr)


async def send_at(callers: Callers, times: Iterable[float], began: float) -> None:
    """Keeps to the times, however long the answers take."""
    async with asyncio.TaskGroup() as calls:
        for at_s in times:
            await asyncio.sleep(began + at_s - time.monotonic())
            calls.create_task(callers.call())


async def send_in_sequence(callers: Callers) -> None:
    while True:
        if not await callers.call():
            await asyncio.sleep(ANSWER_S)


async def run_quota(deployment: Deployment, seconds: int) -> Figures:
    for demand in (FLOOD, *MODEST):
        deployment.add_tenant(demand.tenant, demand.request_tokens)
    began = time.monotonic()
    # The flood goes on until the others have their answers, or their last requests would have no competition.
    flood = send_at(deployment.tenants[FLOOD.tenant], FLOOD.send_times(math.inf), began)
    endless = [asyncio.create_task(flood), asyncio.create_task(show_progress(deployment.tenants))]
    awaited = [deployment.kill_leader_after(KILL_AT * seconds), asyncio.sleep(seconds)]
    for demand in MODEST:
        times = [at_s for at_s in demand.send_times(seconds) if not PAUSE_FROM <= at_s / seconds < PAUSE_UNTIL]
        awaited.append(send_at(deployment.tenants[demand.tenant], times, began))
    await asyncio.gather(*awaited)
    for task in endless:
        task.cancel()
    tokens = sum(one.tokens for one in deployment.provider.arrivals if one.is_accepted and one.at < began + seconds)
    return deployment.figures(seconds, tokens / (BURST + TOKENS_PER_S * seconds))


async def run_slots(deployment: Deployment, seconds: int) -> Figures:
    deployment.add_tenant("job", 100)
    start = time.monotonic() + SLOT_WARM_UP_S
    end = start + seconds
    endless = [asyncio.create_task(send_in_sequence(deployment.tenants["job"])) for _ in range(SLOT_CALLERS)]
    endless.append(asyncio.create_task(show_progress(deployment.tenants)))
    await asyncio.sleep(SLOT_WARM_UP_S + seconds)
    for task in endless:
        task.cancel()
    # The time from an answer to the next request counts as idle, although the ledger holds the slot for a part of it.
    busy_s = sum(max(0, min(one.at + ANSWER_S, end) - max(one.at, start)) for one in deployment.provider.arrivals if one.is_accepted)
    return deployment.figures(seconds, busy_s / (SLOTS * seconds))


@dataclasses.dataclass(frozen=True)
class Scene:
    seconds: int
    limit: str
    new_quota: Callable[[], TokenQuota | SlotQuota]
    run: Callable[[Deployment, int], Coroutine[None, None, Figures]]


SCENES = {
    "quota": Scene(90, TOKEN_LIMIT, lambda: TokenQuota(TOKENS_PER_S, BURST), run_quota),
    "slots": Scene(20, SLOT_LIMIT, lambda: SlotQuota(SLOTS), run_slots),
}
