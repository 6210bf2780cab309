"""Runs one load of agent_scenes.py against its servers, and takes its figures."""

import asyncio
import collections
import dataclasses
import itertools
import json
import random
import re
import time
from collections.abc import Callable

from agent_provider import AgentProvider, write_messages
from agent_quotas import MINUTE_S, Turn
from agent_scenes import PACED_TURN, TEAM, Group, Load, vary_answer
from callers import Outcomes, post
from scenes import Figures

# The quota's use is measured after this part of the time, in which the buckets are still full and the first answers run.
WARM_UP = 0.25
# Beyond the time of the answer.
DEADLINE_S = 300
POLL_S = 2


def find_failure(status: int, body: bytes) -> str | None:
    """A stream that has begun with keep-alives has its refusal in an event."""
    if status == 200 and (b"message_stop" in body or b"[DONE]" in body) and b'"error"' not in body:
        return None
    code = re.search(rb'"code": ?"(\w+)"', body)
    return f"{status} {code[1].decode() if code else 'without a code'}"


@dataclasses.dataclass(frozen=True)
class Servers:
    provider: AgentProvider
    gateway_addresses: list[str]
    create_key: Callable[[str, str], str]
    read_debt_s: Callable[[], float]
    count_waits: Callable[[], int]


class Run:
    def __init__(self, load: Load, servers: Servers) -> None:
        self.load = load
        self.servers = servers
        self.provider = servers.provider
        self.addresses = servers.gateway_addresses
        self.keys = {
            group.name: [servers.create_key(TEAM, f"{group.name}-{number}") for number in range(1 if group.has_one_key else group.count)]
            for group in load.groups
        }
        self.job_key = servers.create_key("job", "job")
        self.outcomes: dict[str, Outcomes] = collections.defaultdict(Outcomes)
        self.debt_s_max = 0.0

    async def call(self, name: str, key: str, address: str, turn: Turn) -> None:
        outcomes = self.outcomes[name]
        outcomes.sent += 1
        body = json.dumps({"model": self.load.setup.model, "max_tokens": turn.max_tokens, "stream": True, "messages": write_messages(turn)})
        began = time.monotonic()
        try:
            async with asyncio.timeout(turn.answer_s + DEADLINE_S):
                failure = find_failure(*await post(address, self.load.setup.path, key, body))
        except (OSError, ValueError, LookupError) as error:
            failure = type(error).__name__
        if failure:
            outcomes.failures[failure] += 1
        else:
            outcomes.waits_s.append(time.monotonic() - began - turn.answer_s)

    async def run_caller(self, group: Group, number: int) -> None:
        """A caller stays at one gateway."""
        draws = random.Random(number)
        address = self.addresses[number % len(self.addresses)]
        key = self.keys[group.name][0 if group.has_one_key else number]
        await asyncio.sleep((number + draws.random()) * group.start_s / group.count)
        for turn in itertools.chain([group.first_turn or group.turn], itertools.repeat(group.turn)):
            await self.call(group.name, key, address, group.vary(turn, draws))
            await asyncio.sleep(group.pause_s * draws.uniform(0.5, 1.5))

    async def run_paced_job(self) -> None:
        """It keeps to its pace, however long the answers take."""
        draws = random.Random("job")
        interval_s = MINUTE_S * self.provider.quota.measure(PACED_TURN) / self.load.paced_job_share
        addresses = itertools.cycle(self.addresses)
        began = time.monotonic()
        async with asyncio.TaskGroup() as calls:
            for number in itertools.count():
                await asyncio.sleep(began + (number + draws.random()) * interval_s - time.monotonic())
                calls.create_task(self.call("job", self.job_key, next(addresses), vary_answer(PACED_TURN, draws)))

    async def watch_debt(self) -> None:
        while True:
            self.debt_s_max = max(self.debt_s_max, await asyncio.to_thread(self.servers.read_debt_s))
            await asyncio.sleep(POLL_S)

    async def run(self, seconds: int) -> Figures:
        # Azure's windows begin with the load, so that whole windows are measured.
        self.provider.quota = self.load.setup.quota_type()
        began = time.monotonic()
        endless = [asyncio.create_task(self.run_caller(group, number)) for group in self.load.groups for number in range(group.count)]
        if self.load.paced_job_share:
            endless.append(asyncio.create_task(self.run_paced_job()))
        endless.append(asyncio.create_task(self.watch_debt()))
        failed, _ = await asyncio.wait(endless, timeout=seconds, return_when=asyncio.FIRST_EXCEPTION)
        waits = await asyncio.to_thread(self.servers.count_waits)
        for task in endless:
            task.cancel()
        for task in failed:
            task.result()

        used_percent: dict[str, float] = collections.defaultdict(float)
        for booking in list(self.provider.quota.bookings):
            if WARM_UP * seconds <= booking.at - began < seconds:
                used_percent[booking.quota] += 100 * booking.share * MINUTE_S / ((1 - WARM_UP) * seconds)
        return {
            "seconds": seconds,
            "gateways": len(self.addresses),
            "agents": self.load.groups[0].count,
            "waits": waits,
            "debt_s_max": round(self.debt_s_max, 2),
            "used_percent": round(sum(used_percent.values()), 2),
            "used_percent_by_quota": {quota: round(percent, 2) for quota, percent in sorted(used_percent.items())},
            "provider_requests": self.provider.attempts,
            "provider_refusals": self.provider.refusals,
            "provider_refused_percent": round(100 * self.provider.refusals / max(1, self.provider.attempts), 2),
            "tenants": {name: outcomes.figures() for name, outcomes in sorted(self.outcomes.items())},
        }
