"""How Anthropic and Azure count requests. The numbers are the quotas for which the guide's examples are written."""

import collections
import dataclasses
import time

MINUTE_S = 60
ANTHROPIC_INPUT_TOKENS = 2_000_000
ANTHROPIC_OUTPUT_TOKENS = 400_000
AZURE_TOKENS = 300_000
AZURE_REQUESTS_PER_S = 30


@dataclasses.dataclass(frozen=True)
class Turn:
    """One request and its answer."""

    cached_tokens: int
    new_tokens: int
    max_tokens: int
    answer_tokens: int
    answer_s: float


@dataclasses.dataclass(frozen=True)
class Booking:
    at: float
    quota: str
    # As a part of what the quota allows in a minute.
    share: float


class Bucket:
    """It holds the tokens of one minute, begins full, and refills continuously."""

    def __init__(self, tokens: int) -> None:
        self.tokens = tokens
        self.level = float(tokens)
        self.refilled_at = time.monotonic()

    def find_wait_s(self, tokens: int, now: float) -> float:
        self.take(0, now)
        return max(0, (tokens - self.level) / self.tokens * MINUTE_S)

    def take(self, tokens: int, now: float) -> None:
        self.level = min(self.tokens, self.level + (now - self.refilled_at) * self.tokens / MINUTE_S) - tokens
        self.refilled_at = now


class AnthropicQuota:
    """Input counts on arrival, without cache reads. Output has its own bucket, and counts as it is written."""

    def __init__(self) -> None:
        self.input = Bucket(ANTHROPIC_INPUT_TOKENS)
        self.output = Bucket(ANTHROPIC_OUTPUT_TOKENS)
        self.bookings: list[Booking] = []

    @staticmethod
    def measure(turn: Turn) -> float:
        """The turn's part of a minute's quota. The guide's one bucket adds the parts of input and output."""
        # That bucket cannot fill both quotas at once, so this provider rarely has a reason to refuse.
        return turn.new_tokens / ANTHROPIC_INPUT_TOKENS + turn.answer_tokens / ANTHROPIC_OUTPUT_TOKENS

    def admit(self, turn: Turn, now: float) -> float:
        """Returns 0, or counts nothing and returns the seconds until the request would fit."""
        if wait_s := max(self.input.find_wait_s(turn.new_tokens, now), self.output.find_wait_s(1, now)):
            return wait_s
        self.input.take(turn.new_tokens, now)
        self.bookings.append(Booking(now, "input", turn.new_tokens / ANTHROPIC_INPUT_TOKENS))
        return 0

    def count_output(self, tokens: int, now: float) -> None:
        self.output.take(tokens, now)
        self.bookings.append(Booking(now, "output", tokens / ANTHROPIC_OUTPUT_TOKENS))


class NoQuota(AnthropicQuota):
    """It refuses nothing, so that only the plan stops the callers."""

    def admit(self, turn: Turn, now: float) -> float:
        return 0

    def count_output(self, tokens: int, now: float) -> None:
        """Nothing counts."""


class AzureQuota:
    """The whole prompt and max_tokens count on arrival, in fixed windows of a minute. Requests count in windows of a second."""

    def __init__(self) -> None:
        self.began = time.monotonic()
        self.tokens_by_minute: collections.Counter[int] = collections.Counter()
        self.requests_by_second: collections.Counter[int] = collections.Counter()
        self.bookings: list[Booking] = []

    @staticmethod
    def count(turn: Turn) -> int:
        return turn.cached_tokens + turn.new_tokens + turn.max_tokens

    @staticmethod
    def measure(turn: Turn) -> float:
        return AzureQuota.count(turn) / AZURE_TOKENS

    def admit(self, turn: Turn, now: float) -> float:
        passed_s = now - self.began
        minute = int(passed_s // MINUTE_S)
        if self.tokens_by_minute[minute] + self.count(turn) > AZURE_TOKENS:
            return MINUTE_S - passed_s % MINUTE_S
        if self.requests_by_second[int(passed_s)] == AZURE_REQUESTS_PER_S:
            return 1 - passed_s % 1
        self.tokens_by_minute[minute] += self.count(turn)
        self.requests_by_second[int(passed_s)] += 1
        self.bookings.append(Booking(now, "tokens", self.measure(turn)))
        return 0

    def count_output(self, tokens: int, now: float) -> None:
        """The real answer changes nothing."""


Quota = AnthropicQuota | AzureQuota
