"""The gateway of `start_outage` in lib/cluster."""

import os

import tenants

GATEWAY = os.environ["OUTAGE_GATEWAY"]
# The name says how the model's first upstream fails. After five calls, the circuit breaker skips that upstream.
MODELS = ["overloaded", "cut", "error"]
# In every API, the first eight events include some text.
CUT_AFTER_CONTENT = {"metadata": {"stand_in_cut_after": "8"}}


def failed_attempts(model: str) -> int:
    """How many requests the model's first upstream got."""
    upstream = os.environ[f"OUTAGE_UPSTREAM_{model}"]
    return len(tenants.get(f"{upstream}/stand-in/requests")["requests"])


def charged(tenant: tenants.Tenant) -> int:
    """The tenant's tokens in the ledger, once all its requests are settled."""
    tenants.until("all requests are settled", lambda: tenant.quota()["held"] == 0)
    return int(tenant.used())
