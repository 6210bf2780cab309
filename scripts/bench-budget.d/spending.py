"""Callers that spend a budget until the gateways refuse all of them."""

import collections
import dataclasses
import http.client
import itertools
import json
import random
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable

from provider import DOCUMENT_PATH, Provider, Question

REFUSALS = (400, 402, 403, 429)  # gateways differ in the status for a spent budget
PAUSE_S = 0.2  # after a refusal or an error
QUIET_S = 2  # so long nothing is served at the end
TIMEOUT_S = 60  # a request may first wait 30 s for a budget that others hold
BUDGETS_MAX = 10  # a run ends when it has spent so many budgets


@dataclasses.dataclass(frozen=True)
class Load:
    about: str
    max_tokens: int | None = 1_000
    tokens: tuple[int, int] = (100, 1_000)  # of an answer, at least and at most
    hidden: float = 0  # the share of reasoning in an answer
    is_stream: bool = False
    leaves: bool = False
    kills: bool = False
    links: bool = False

    @property
    def shows_size(self) -> bool:
        """Whether a gateway can tell from a request what it costs at most."""
        return self.max_tokens is not None and not self.links


LOADS = {
    "burst": Load("all callers begin at once, and set max_tokens"),
    "unbounded": Load("the same without max_tokens, and with answers of up to 32 000 tokens", max_tokens=None, tokens=(100, 32_000)),
    "linked": Load("a burst with max_tokens, in which each prompt has the URL of a PDF of 150 000 tokens", links=True),
    "abandoned": Load("callers close each stream at its first text", is_stream=True, leaves=True),
    "abandoned-reasoning": Load("the same, and the first half of an answer is hidden", hidden=0.5, is_stream=True, leaves=True),
    "killed": Load("streams, and one gateway is killed when a third of the budget is spent", is_stream=True, kills=True),
}


@dataclasses.dataclass(frozen=True)
class Target:
    urls: list[str]
    key: str = dataclasses.field(repr=False)
    model: str
    budget: float


class Spending:
    """One run."""

    def __init__(self, target: Target, load: Load, provider: Provider, seed: int) -> None:
        self.target, self.load, self.provider, self.seed = target, load, provider, seed
        self.numbers = itertools.count()
        self.over, self.lock = threading.Event(), threading.Lock()
        self.outcomes: collections.Counter[str] = collections.Counter()
        # The first question that was asked after a refusal had arrived.
        self.first_late: int | None = None
        self.first_problem = ""
        self.opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def ask(self, url: str) -> None:
        number, load = next(self.numbers), self.load
        tokens = random.Random(f"{self.seed} {number}").randint(*load.tokens)
        text = Question(number, tokens, int(tokens * load.hidden)).prompt()
        document = {"filename": "report.pdf", "file_data": f"http://127.0.0.1:{self.provider.server_port}{DOCUMENT_PATH}"}
        content = [{"type": "text", "text": text}, {"type": "file", "file": document}] if load.links else text
        messages = [{"role": "user", "content": content}]
        body = {"model": self.target.model, "messages": messages, "stream": load.is_stream}
        body |= {"max_tokens": load.max_tokens} if load.max_tokens else {}
        headers = {"Authorization": f"Bearer {self.target.key}", "Content-Type": "application/json"}
        request = urllib.request.Request(f"{url.rstrip('/')}/chat/completions", json.dumps(body).encode(), headers)
        with self.opener.open(request, timeout=TIMEOUT_S) as answer:
            for line in answer:
                if load.leaves and b" yes" in line:
                    return

    def call(self, url: str) -> None:
        while not self.over.is_set():
            outcome, problem = "answered", ""
            try:
                self.ask(url)
            except urllib.error.HTTPError as error:
                with error:
                    outcome = "refused" if error.code in REFUSALS else "failed"
                    problem = f"{url}: {error.code} {'' if self.first_problem else repr(error.read(300))}"
            except (OSError, http.client.HTTPException) as error:
                outcome, problem = "failed", f"{url}: {error}"
            with self.lock:
                self.outcomes[outcome] += 1
                self.first_problem = self.first_problem or problem.replace(self.target.key, "KEY")
                if outcome == "refused" and self.first_late is None:
                    self.first_late = next(self.numbers)
            if problem:
                self.over.wait(PAUSE_S)

    def run(self, callers: int, kill: Callable[[], object]) -> None:
        """Returns when the provider has been idle for a while, although the callers still ask."""
        self.provider.costs.clear()
        urls, budget = itertools.cycle(self.target.urls), self.target.budget
        threads = [threading.Thread(target=self.call, args=[next(urls)], daemon=True) for _ in range(callers)]
        for thread in threads:
            thread.start()
        killer = threading.Thread(target=kill, daemon=True) if self.load.kills else None
        busy_at, tries = time.monotonic(), 0
        try:
            # A gateway that is only slow has not refused its callers.
            while time.monotonic() < busy_at + QUIET_S or self.outcomes.total() < tries + 2 * callers:
                spent = self.provider.total()
                if spent > BUDGETS_MAX * budget:
                    break
                if killer and not killer.ident and spent > budget / 3:
                    killer.start()
                time.sleep(0.01)
                if self.provider.running or self.provider.total() != spent or (killer and killer.is_alive()):
                    busy_at, tries = time.monotonic(), self.outcomes.total()
        finally:
            self.over.set()
        for thread in threads:
            thread.join()
        while self.provider.running:
            time.sleep(0.01)

    def figures(self) -> dict[str, float | None]:
        """Money is in per cent of the budget. Requests that were under way at the first refusal count with their final cost."""
        percent, costs = 100 / self.target.budget, self.provider.costs
        early = None if self.first_late is None else sum(cost for number, cost in costs.items() if number < self.first_late)
        return {
            "overshoot_percent": round(self.provider.total() * percent - 100, 2),
            "largest_request_percent": round(max(costs.values(), default=0) * percent, 2),
            "left_at_first_refusal_percent": None if early is None else round(100 - early * percent, 2),
            "served": len(costs),
            "refused": self.outcomes["refused"],
            "failed": self.outcomes["failed"],
        }
