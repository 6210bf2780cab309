"""Coding agents, with or without a job beside them, under the guide's examples for Anthropic and Azure."""

import asyncio
import collections
import dataclasses
import itertools
import json
import math
import random
import re
import time
from collections.abc import Callable

from agent_provider import CHATS_PATH, MESSAGES_PATH, AgentProvider, write_messages
from agent_quotas import MINUTE_S, AnthropicQuota, AzureQuota, Quota, Turn
from callers import Outcomes, post
from scenes import Figures

SECONDS = 240
# The quota's use is measured after this part of the time, in which the buckets are still full and the first answers run.
WARM_UP = 0.25
AGENTS_SHARE = 0.6
# The job's share of the quota in each load.
JOB_SHARES = {"light": 0.0, "heavy": 0.9}
# An agent's answer and its tools together take about this long.
TURN_S = 30
DEADLINE_S = 300

# A job has no cache, and its answers are longer than a gateway takes as likely.
JOB_TURN = Turn(cached_tokens=0, new_tokens=2_000, max_tokens=12_000, answer_tokens=6_000, answer_s=30)


@dataclasses.dataclass(frozen=True)
class AgentScene:
    limit_ids: tuple[str, ...]
    quota_type: type[Quota]
    path: str
    model: str
    agent_turn: Turn


# The name of a scene is also that of its upstream.
AGENT_SCENES = {
    "anthropic": AgentScene(
        ("anthropic-tokens",),
        AnthropicQuota,
        MESSAGES_PATH,
        "claude-sonnet-4-6",
        Turn(cached_tokens=58_000, new_tokens=2_000, max_tokens=128_000, answer_tokens=1_700, answer_s=24),
    ),
    "azure": AgentScene(
        ("azure-tokens", "azure-requests"),
        AzureQuota,
        CHATS_PATH,
        "gpt-4o",
        Turn(cached_tokens=19_000, new_tokens=1_000, max_tokens=16_384, answer_tokens=1_700, answer_s=24),
    ),
}


def vary_answer(turn: Turn, draws: random.Random) -> Turn:
    factor = draws.uniform(0.25, 1.75)
    return dataclasses.replace(turn, answer_tokens=round(turn.answer_tokens * factor), answer_s=turn.answer_s * factor)


def find_failure(status: int, body: bytes) -> str | None:
    """A stream that has begun with keep-alives has its refusal in an event."""
    if status == 200 and (b"message_stop" in body or b"[DONE]" in body) and b'"error"' not in body:
        return None
    code = re.search(rb'"code": ?"(\w+)"', body)
    return f"{status} {code[1].decode() if code else 'without a code'}"


class Load:
    """The callers of one scene and load. Each agent is a user of one tenant, and the job has its own tenant. Nobody retries."""

    def __init__(self, scene: AgentScene, job_share: float, provider: AgentProvider, addresses: list[str], create_key: Callable[[str, str], str]) -> None:
        self.scene = scene
        self.job_share = job_share
        self.provider = provider
        self.addresses = addresses
        turns_per_s = AGENTS_SHARE / scene.quota_type.measure(scene.agent_turn) / MINUTE_S
        self.agent_keys = [create_key("agents", f"agent-{number}") for number in range(math.ceil(turns_per_s * TURN_S))]
        self.turn_s = len(self.agent_keys) / turns_per_s
        self.job_key = create_key("job", "job")
        self.tenants: dict[str, Outcomes] = collections.defaultdict(Outcomes)

    async def call(self, tenant: str, key: str, address: str, turn: Turn) -> None:
        outcomes = self.tenants[tenant]
        outcomes.sent += 1
        body = json.dumps({"model": self.scene.model, "max_tokens": turn.max_tokens, "stream": True, "messages": write_messages(turn)})
        began = time.monotonic()
        try:
            async with asyncio.timeout(DEADLINE_S):
                failure = find_failure(*await post(address, self.scene.path, key, body))
        except (OSError, ValueError, LookupError) as error:
            failure = type(error).__name__
        if failure:
            outcomes.failures[failure] += 1
        else:
            outcomes.waits_s.append(time.monotonic() - began - turn.answer_s)

    async def run_agent(self, number: int) -> None:
        """An agent stays at one gateway. After each answer it runs its tools."""
        draws = random.Random(number)
        address = self.addresses[number % len(self.addresses)]
        await asyncio.sleep((number + draws.random()) * self.turn_s / len(self.agent_keys))
        while True:
            await self.call("agents", self.agent_keys[number], address, vary_answer(self.scene.agent_turn, draws))
            await asyncio.sleep((self.turn_s - self.scene.agent_turn.answer_s) * draws.uniform(0.5, 1.5))

    async def run_job(self) -> None:
        """It keeps to its pace, however long the answers take."""
        draws = random.Random("job")
        interval_s = MINUTE_S * self.scene.quota_type.measure(JOB_TURN) / self.job_share
        addresses = itertools.cycle(self.addresses)
        began = time.monotonic()
        async with asyncio.TaskGroup() as calls:
            for number in itertools.count():
                await asyncio.sleep(began + (number + draws.random()) * interval_s - time.monotonic())
                calls.create_task(self.call("job", self.job_key, next(addresses), vary_answer(JOB_TURN, draws)))

    async def run(self, seconds: int) -> Figures:
        # Azure's windows begin with the load, so that whole windows are measured.
        self.provider.quota = self.scene.quota_type()
        began = time.monotonic()
        async with asyncio.TaskGroup() as callers:
            endless = [callers.create_task(self.run_agent(number)) for number in range(len(self.agent_keys))]
            if self.job_share:
                endless.append(callers.create_task(self.run_job()))
            await asyncio.sleep(seconds)
            for task in endless:
                task.cancel()

        used_percent: dict[str, float] = collections.defaultdict(float)
        for booking in list(self.provider.quota.bookings):
            if WARM_UP * seconds <= booking.at - began < seconds:
                used_percent[booking.quota] += 100 * booking.share * MINUTE_S / ((1 - WARM_UP) * seconds)
        return {
            "seconds": seconds,
            "agents": len(self.agent_keys),
            "used_percent": round(sum(used_percent.values()), 2),
            "used_percent_by_quota": {quota: round(percent, 2) for quota, percent in sorted(used_percent.items())},
            "provider_requests": self.provider.attempts,
            "provider_refused_percent": round(100 * self.provider.refusals / max(1, self.provider.attempts), 2),
            "tenants": {name: outcomes.figures() for name, outcomes in sorted(self.tenants.items())},
        }
