"""The loads of coding agents and of jobs, under the examples of the guide. agent_run.py runs them."""

import dataclasses
import math
import random
from collections.abc import Callable

from agent_provider import CHATS_PATH, MESSAGES_PATH
from agent_quotas import MINUTE_S, AnthropicQuota, AzureQuota, NoQuota, Quota, Turn

SECONDS = 240
# The longest answer of a writing job takes this long.
WRITER_SECONDS = 600
# An agent's answer and its tools together take about this long.
TURN_S = 30
TEAM = "team"


def vary_duration(turn: Turn, draws: random.Random) -> Turn:
    return dataclasses.replace(turn, answer_s=turn.answer_s * draws.uniform(0.5, 1.5))


def vary_answer(turn: Turn, draws: random.Random) -> Turn:
    factor = draws.uniform(0.25, 1.75)
    return dataclasses.replace(turn, answer_tokens=round(turn.answer_tokens * factor), answer_s=turn.answer_s * factor)


@dataclasses.dataclass(frozen=True)
class Group:
    """Callers of the tenant TEAM. Each sends one request at a time, and pauses after it."""

    name: str
    count: int
    turn: Turn
    pause_s: float
    has_one_key: bool = False
    first_turn: Turn | None = None
    # The callers begin one after the other within this time.
    start_s: float = 0
    vary: Callable[[Turn, random.Random], Turn] = vary_duration


@dataclasses.dataclass(frozen=True)
class Setup:
    """The provider, and the guide's limits for it. The debt of the first limit is measured."""

    upstream: str
    path: str
    model: str
    quota_type: type[Quota]
    limit_ids: tuple[str, ...]
    # The limit is a rate of each tenant, and no quota of the provider.
    is_rate: bool = False
    has_burst: bool = True


@dataclasses.dataclass(frozen=True)
class Aims:
    """The most that a load should cause. None: no aim."""

    stopped_requests: int | None = None
    debt_s: int | None = None
    provider_refusals: int | None = None


@dataclasses.dataclass(frozen=True)
class Load:
    setup: Setup
    groups: tuple[Group, ...]
    aims: Aims = Aims()
    # The share of the quota for which a job of another tenant asks, with PACED_TURN.
    paced_job_share: float = 0
    seconds: int = SECONDS
    has_one_node: bool = True
    gateways: int = 1


ANTHROPIC = Setup("anthropic", MESSAGES_PATH, "claude-sonnet-4-6", AnthropicQuota, ("anthropic-tokens",))
AZURE = Setup("azure", CHATS_PATH, "gpt-5.4", AzureQuota, ("azure-tokens", "azure-requests"))
# A provider's refusals hide a part of the debt that the gateway would allow.
LENIENT = dataclasses.replace(ANTHROPIC, quota_type=NoQuota)
RATE = dataclasses.replace(LENIENT, limit_ids=("team-tokens",), is_rate=True)
RATE_WITHOUT_BURST = dataclasses.replace(RATE, has_burst=False)

ANTHROPIC_TURN = Turn(cached_tokens=58_000, new_tokens=2_000, max_tokens=128_000, answer_tokens=1_700, answer_s=24)
AZURE_TURN = Turn(cached_tokens=19_000, new_tokens=1_000, max_tokens=16_384, answer_tokens=1_700, answer_s=24)
# It has no cache, and its answer is longer than a gateway takes as likely.
PACED_TURN = Turn(cached_tokens=0, new_tokens=2_000, max_tokens=12_000, answer_tokens=6_000, answer_s=30)
# Ten agents with this turn use a fifth of the team's rate, and 60 use a quarter of Anthropic's quota.
SHORT_TURN = Turn(cached_tokens=60_000, new_tokens=1_500, max_tokens=128_000, answer_tokens=535, answer_s=24)
CHAT = Turn(cached_tokens=0, new_tokens=20, max_tokens=20, answer_tokens=20, answer_s=0.5)
READING_TURN = Turn(cached_tokens=0, new_tokens=100_000, max_tokens=4_096, answer_tokens=500, answer_s=20)
WRITING_TURN = Turn(cached_tokens=0, new_tokens=1_000, max_tokens=128_000, answer_tokens=30_000, answer_s=400)
# A lower maximum makes a smaller hold for the same answer.
LOW_MAXIMUM_TURN = dataclasses.replace(WRITING_TURN, max_tokens=32_000)


def add_answer(turn: Turn) -> Turn:
    """A tiny earlier answer makes the prompt look like a cached conversation, although almost all of it is new."""
    return dataclasses.replace(turn, cached_tokens=20)


def fill_quota(setup: Setup, turn: Turn) -> dict[str, Load]:
    """Agents need 60 % of the quota. In the heavy load, a job asks for another 90 %."""
    turns_per_s = 0.6 / setup.quota_type.measure(turn) / MINUTE_S
    count = math.ceil(turns_per_s * TURN_S)
    turn_s = count / turns_per_s
    agents = Group("agents", count, turn, pause_s=turn_s - turn.answer_s, start_s=turn_s, vary=vary_answer)
    light = Load(setup, (agents,), has_one_node=False, gateways=3)
    return {f"{setup.upstream}-light": light, f"{setup.upstream}-heavy": dataclasses.replace(light, paced_job_share=0.9)}


def make_agents(count: int, has_one_key: bool) -> Group:
    return Group("agents", count, SHORT_TURN, TURN_S - SHORT_TURN.answer_s, has_one_key)


def make_readers(turn: Turn) -> Group:
    return Group("job", 64, turn, pause_s=5, has_one_key=True)


def make_writers(turn: Turn, has_one_key: bool) -> Group:
    return Group("job", 300, turn, pause_s=20, has_one_key=has_one_key, start_s=10)


COLLEAGUE = Group("colleague", 1, CHAT, pause_s=2)
EXPIRED_CACHES = dataclasses.replace(
    make_agents(3, has_one_key=False),
    first_turn=add_answer(dataclasses.replace(SHORT_TURN, new_tokens=150_000)),
    turn=dataclasses.replace(SHORT_TURN, cached_tokens=150_000),
)
NO_WAIT = Aims(stopped_requests=0)

AGENT_SCENES = {
    "anthropic": fill_quota(ANTHROPIC, ANTHROPIC_TURN),
    "azure": fill_quota(AZURE, AZURE_TURN),
    "team": {
        "sub-agents": Load(RATE, (make_agents(10, has_one_key=True), COLLEAGUE), NO_WAIT),
        "sub-agents-no-burst": Load(RATE_WITHOUT_BURST, (make_agents(10, has_one_key=True), COLLEAGUE), NO_WAIT),
        "agents-60-users": Load(ANTHROPIC, (make_agents(60, has_one_key=False),), NO_WAIT),
        "agents-one-key": Load(ANTHROPIC, (make_agents(60, has_one_key=True),), NO_WAIT),
        "expired-caches": Load(RATE, (EXPIRED_CACHES, COLLEAGUE), NO_WAIT),
    },
    "jobs": {
        "readers": Load(ANTHROPIC, (make_readers(READING_TURN),), Aims(debt_s=0, provider_refusals=0)),
        "readers-answer": Load(ANTHROPIC, (make_readers(add_answer(READING_TURN)),), Aims(debt_s=150)),
        "readers-answer-lenient": Load(LENIENT, (make_readers(add_answer(READING_TURN)),), Aims(debt_s=150)),
        "readers-answer-rate": Load(RATE, (make_readers(add_answer(READING_TURN)),), Aims(debt_s=420)),
        "readers-answer-no-burst": Load(RATE_WITHOUT_BURST, (make_readers(add_answer(READING_TURN)),), Aims(debt_s=420)),
        "writers-one-key": Load(ANTHROPIC, (make_writers(WRITING_TURN, has_one_key=True),), Aims(debt_s=60), seconds=WRITER_SECONDS),
        "writers-300-users": Load(ANTHROPIC, (make_writers(WRITING_TURN, has_one_key=False),), Aims(debt_s=60), seconds=WRITER_SECONDS),
        "writers-answer": Load(ANTHROPIC, (make_writers(add_answer(WRITING_TURN), has_one_key=True),), Aims(debt_s=120), seconds=WRITER_SECONDS),
        "writers-low-maximum": Load(ANTHROPIC, (make_writers(LOW_MAXIMUM_TURN, has_one_key=True),), Aims(debt_s=60), seconds=WRITER_SECONDS),
    },
}
