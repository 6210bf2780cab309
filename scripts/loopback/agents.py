"""Requests like those of coding agents: a long conversation that is mostly cached, a huge `max_tokens`, and a short answer."""

import dataclasses

from . import Cluster, answer

TENANT = "agents"
# It follows the last limit of a plan.
PLAN_END = """
  session-tokens: { scope: tenant+run, unit: tokens, period: { limit: 1_000_000_000, every: lifetime } }
  agents-money: { scope: tenant, unit: micros, match: { tenant: agents }, period: { limit: 5000 USD, every: month }, wait_max: 30s }
  agents-rate:
    scope: tenant
    unit: tokens
    match: { tenant: agents }
    bucket: { amount: 2_000_000, per: 1m, burst: 4_000_000 }
    counts: { cached: 0 }
    wait_max: 30s
currency: USD
labels:
  run: { from: caller, header: [x-run-id], idle: 7d }
prices:
  models:
    large: { input: 5 USD, output: 25 USD, cached: 0.50 USD }
    small: { input: 1 USD, output: 5 USD }
"""
INSTRUCTIONS = "Read the code before you change it. " * 1_000
TOOL_RESULT = "test result: ok. " * 20
BYTES_PER_TOKEN = 4
ANSWER_TOKENS = 10


@dataclasses.dataclass
class Session:
    name: str
    turns: int = 0
    tokens: int = 0

    def make_fields(self) -> dict[str, object]:
        """The fields of the next request. Its answer takes a second."""
        turn = [{"role": "assistant", "content": "I run the tests."}, {"role": "user", "content": TOOL_RESULT}]
        messages = [{"role": "user", "content": INSTRUCTIONS}, *turn * self.turns]
        prompt_tokens = sum(len(message["content"]) for message in messages) // BYTES_PER_TOKEN
        orders = {
            "stand_in_prompt_tokens": prompt_tokens,
            "stand_in_cached_tokens": prompt_tokens - len(TOOL_RESULT) // BYTES_PER_TOKEN if self.turns else 0,
            "stand_in_tokens": ANSWER_TOKENS,
            "stand_in_tokens_per_s": ANSWER_TOKENS,
        }
        return {"messages": messages, "max_tokens": 128_000, "metadata": orders}

    def count_turn(self, tokens: int) -> None:
        self.turns += 1
        self.tokens += tokens

    def read_booked_tokens(self, cluster: Cluster) -> int:
        limits = answer(cluster.command("quota", TENANT, "--label", f"run={self.name}"))["limits"]
        return sum(limit["used"] for limit in limits if limit["id"] == "session-tokens")
