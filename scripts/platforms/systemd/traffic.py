"""What the scenarios know about the installation under test. It is in files, so that a run with --keep can go on from there."""

import json
import ssl
import urllib.request
from collections import Counter

from harness import books, callers, provider
from harness.commands import wait_until
from harness.folders import HOME

KEY = HOME / "caller.key"
AUTHORITY = HOME / "ca.pem"
SERVED_BEFORE = HOME / "served-before.json"
# The only gateway refuses requests while it stops, and then connections.
DURING_RESTART = (200, 503, None)


def begin_counting(served_elsewhere: Counter[str] | None = None) -> None:
    """From now on, the mock provider serves a new ledger. `served_elsewhere` is what that ledger got from another provider."""
    served = provider.count_served()
    served.subtract(served_elsewhere)
    SERVED_BEFORE.write_text(json.dumps(served))


def prepare_caller() -> str:
    """Trusts the installation's CA, if it has one, and returns the caller's API key."""
    if AUTHORITY.exists():
        handler = urllib.request.HTTPSHandler(context=ssl.create_default_context(cafile=AUTHORITY))
        urllib.request.install_opener(urllib.request.build_opener(handler))
    return KEY.read_text().strip()


def assert_serves_and_books(gateway: str, *holdfast: str) -> None:
    """`holdfast` is the command that runs the program as an admin."""
    key = prepare_caller()

    def chat() -> bool:
        response = callers.chat(gateway, key)
        assert response.status == 200, response
        return True

    wait_until(f"{gateway} serves a request", chat, timeout_s=90)
    books.assert_exact(*holdfast, served_before=Counter(json.loads(SERVED_BEFORE.read_text())))
