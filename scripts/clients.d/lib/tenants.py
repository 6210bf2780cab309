"""Tenants for tests in Python. Each has its own key; a client gets only the key and the address."""

import itertools
import json
import os
import subprocess
import time
import urllib.request

import pytest

GATEWAY = os.environ["GATEWAY"]
UPSTREAM = os.environ["UPSTREAM"]
# In front of the provider of echo.py, if the client has started it.
ECHO_GATEWAY = os.environ.get("ECHO_GATEWAY")
HOLDFAST = os.environ["HOLDFAST_BIN"]

# Long, since the machine may be busy.
PATIENCE_S = 30


def get(url, key=""):
    request = urllib.request.Request(url, headers={"Authorization": f"Bearer {key}"} if key else {})
    with urllib.request.urlopen(request, timeout=PATIENCE_S) as answer:
        return json.load(answer)


def arrived():
    """The last request that the stand-in got."""
    return get(f"{UPSTREAM}/stand-in/requests")["requests"][-1]


def until(what, is_so, patience_s=PATIENCE_S):
    """Waits until `is_so()` is true, and returns its value."""
    end = time.monotonic() + patience_s
    while time.monotonic() < end:
        if found := is_so():
            return found
        time.sleep(0.02)
    pytest.fail(f"not within {patience_s} s: {what}")


class Tenant:
    def __init__(self, name):
        self.name = name
        command = [HOLDFAST, "key", "create", name, "--tenant", name]
        self.key = subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()
        # The status of every answer to its clients, the SDK's own retries included.
        self.statuses = []

    def note(self, response):
        self.statuses.append(response.status_code)

    def quota(self):
        return get(f"{GATEWAY}/api/quota/{self.name}", self.key)

    def used(self):
        """The charged amount. No capacity may be held any more."""
        quota = self.quota()
        assert quota["held"] == 0, quota
        return quota["used"]

    def spend_all(self):
        spent = json.dumps({"tenantId": self.name, "used": 1_000_000_000}).encode()
        urllib.request.urlopen(f"{GATEWAY}/admin/quota/set", data=spent, timeout=PATIENCE_S).close()


numbers = itertools.count(1)


@pytest.fixture
def tenant():
    """A new tenant."""
    return Tenant(f"python-{next(numbers)}")
