"""The mix of callers. Each has one request at a time, so a starved machine gets less load instead of a backlog."""

import contextlib
import dataclasses
import math
import random
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from typing import NamedTuple

from .books import Bounds
from .calls import Caller, Ending, Outcome, chat, poll_console, reserve_and_settle

REQUESTS_PER_USER = 10
ERRORS_KEPT = 10_000  # by a gateway
# Of the requests between faults. A starved machine causes elections of its own, during which requests may be turned away.
USUAL_SHARE_MIN = 0.9


class Workload(NamedTuple):
    tenant: str
    call: Callable[[Caller], Outcome]
    callers: int
    interval_s: float
    usual_ending: Ending = Ending.ANSWERED


WORKLOADS = [
    Workload("chat", chat, 4, 0.5),
    Workload("stream", partial(chat, is_stream=True), 4, 1),
    Workload("hang-up", partial(chat, is_stream=True, hangs_up=True), 1, 1, Ending.ABANDONED),
    Workload("large-prompt", partial(chat, words_max=100_000), 1, 4),
    Workload("refusal", chat, 1, 0.5, Ending.REFUSED),
    Workload("json-api", reserve_and_settle, 2, 1),
    # The plan admits one request a second for each of these two.
    Workload("tenant-line", chat, 3, 1),
    Workload("provider-line", partial(chat, model="small"), 3, 1),
    Workload("console", poll_console, 1, 2),
]


@dataclasses.dataclass
class Disruption:
    killed_gateway: str | None
    ended_at: float = math.inf


class Load:
    def __init__(self, addresses: list[str], seed: int) -> None:
        self.addresses = addresses
        self.seed = seed
        self.lock = threading.Lock()
        self.over = threading.Event()
        self.bounds = Bounds()
        self.endings = Counter[Ending]()
        self.endings_between_faults = {workload.tenant: Counter[Ending]() for workload in WORKLOADS}
        self.disruptions: list[Disruption] = []
        self.errors: list[str] = []
        self.threads: list[threading.Thread] = []

    def start(self) -> None:
        for workload in WORKLOADS:
            for number in range(workload.callers):
                thread = threading.Thread(target=self.run_caller, args=(workload, number), daemon=True)
                thread.start()
                self.threads.append(thread)

    def fill_error_list(self, address: str) -> None:
        """The load's refusals would take hours to fill a gateway's list of recent errors, which would look like a leak."""
        caller = Caller(address, "refusal", "nobody", random.Random(self.seed))
        for _ in range(ERRORS_KEPT):
            chat(caller, words_max=1)

    @contextlib.contextmanager
    def disrupted(self, killed_gateway: str | None = None) -> Iterator[None]:
        disruption = Disruption(killed_gateway)
        self.disruptions.append(disruption)
        yield
        disruption.ended_at = time.monotonic()

    def run_caller(self, workload: Workload, number: int) -> None:
        dice = random.Random(f"{self.seed} {workload.tenant} {number}")
        sent = 0
        began = time.monotonic()
        while not self.over.wait(began + workload.interval_s * dice.uniform(0.5, 1.5) - time.monotonic()):
            caller = Caller(dice.choice(self.addresses), workload.tenant, f"user-{number}-{sent // REQUESTS_PER_USER}", dice)
            sent += 1
            began = time.monotonic()
            try:
                self.record_outcome(workload.tenant, caller, began, workload.call(caller))
            except Exception as error:  # A thread that ended here would silently lower the load.
                self.errors.append(f"{workload.tenant}/{caller.user}: {error!r}")

    def record_outcome(self, tenant: str, caller: Caller, began: float, outcome: Outcome) -> None:
        disruptions = [disruption for disruption in self.disruptions if disruption.ended_at >= began]
        was_killed = any(disruption.killed_gateway == caller.address for disruption in disruptions)
        with self.lock:
            self.bounds.add((tenant, caller.user), outcome.tokens_min, outcome.tokens_max)
            self.endings[outcome.ending] += 1
            if not disruptions:
                self.endings_between_faults[tenant][outcome.ending] += 1
            if outcome.ending == Ending.BROKEN and not was_killed:
                self.errors.append(f"{tenant}/{caller.user}: the connection to a running gateway broke")

    def end(self) -> None:
        self.over.set()
        for thread in self.threads:
            thread.join()

    def check_endings(self) -> Iterator[str]:
        if self.errors:
            yield f"{len(self.errors)} requests went wrong, first: {self.errors[:3]}"
        for workload in WORKLOADS:
            endings = self.endings_between_faults[workload.tenant]
            usual = endings[workload.usual_ending]
            if usual <= USUAL_SHARE_MIN * endings.total():
                yield f"between faults, only {usual} of {endings.total()} requests of {workload.tenant} were {workload.usual_ending}"
