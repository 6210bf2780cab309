"""Calls that a thread makes for a `Client`: renewals, and ends whose outcome is not known yet."""

import logging
import threading
import time
from collections.abc import Callable

from ._calls import Pause, Reply, Step, Steps

log = logging.getLogger("holdfast")

Key = tuple[str, str]
"""What is done, and the id of the reservation."""


class _Job:
    def __init__(self, steps: Steps[None]) -> None:
        self.steps = steps
        self.step: Step | None = None
        self.due = 0.0

    def go_on(self, reply: Reply) -> bool:
        """Takes the next step, and returns False if there is none."""
        try:
            self.step = self.steps.send(reply)
        except StopIteration:
            return False
        self.due = time.monotonic() + (self.step.seconds if isinstance(self.step, Pause) else 0)
        return True


class Background:
    """One thread for all jobs. It starts with the first one, and ends when none is left."""

    def __init__(self, do: Callable[[Step], Reply]) -> None:
        self._do = do
        self._jobs: dict[Key, _Job] = {}
        self._changed = threading.Condition()
        self._thread: threading.Thread | None = None
        self._wakes_at = 0.0

    def put(self, key: Key, steps: Steps[None]) -> None:
        """Runs these steps instead of those that the key had."""
        job = _Job(steps)
        with self._changed:
            if not job.go_on(None):
                return
            self._jobs[key] = job
            if self._thread is None:
                self._thread = threading.Thread(target=self._run, name="holdfast", daemon=True)
                self._thread.start()
            elif job.due < self._wakes_at:
                self._changed.notify()

    def put_once(self, key: Key, steps: Steps[None]) -> None:
        """Runs these steps, unless the key has some."""
        with self._changed:
            if key not in self._jobs:
                self.put(key, steps)

    def drop(self, key: Key) -> None:
        """Forgets the steps of the key."""
        with self._changed:
            self._jobs.pop(key, None)

    def finish(self, seconds: float) -> list[Key]:
        """Waits for the ends, and returns the keys of those that need longer."""
        with self._changed:
            self._jobs = {key: job for key, job in self._jobs.items() if key[0] == "end"}
            self._changed.wait_for(lambda: not self._jobs, seconds)
            left = list(self._jobs)
            self._jobs.clear()
            self._changed.notify_all()
            return left

    def _run(self) -> None:
        while True:
            with self._changed:
                if not self._jobs:
                    self._thread = None
                    return
                key, job = min(self._jobs.items(), key=lambda item: item[1].due)
                self._wakes_at = job.due
                if job.due > time.monotonic():
                    self._changed.wait(job.due - time.monotonic())
                    continue
            step = job.step
            try:
                reply = None if step is None or isinstance(step, Pause) else self._do(step)
                with self._changed:
                    if self._jobs.get(key) is not job or job.go_on(reply):
                        continue
            except Exception:
                # The other jobs must go on. A job that was dropped meanwhile may fail.
                if self._jobs.get(key) is job:
                    log.exception("the client gives up the %s of the reservation %s", *key)
            with self._changed:
                if self._jobs.get(key) is job:
                    del self._jobs[key]
                    self._changed.notify_all()
