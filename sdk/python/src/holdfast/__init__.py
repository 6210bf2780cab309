"""Exact budgets and rate limits from a Holdfast ledger.

Reserve before the work, and settle what it used:

    import holdfast

    with holdfast.Client("http://127.0.0.1:8080") as client:
        with client.reserve("acme", "chat.generate", tokens=600) as reservation:
            used = call_the_model()
            reservation.settle(tokens=used)
"""

from ._async_client import AsyncClient, AsyncReservation
from ._client import Client, Reservation
from ._errors import HoldfastError, Invalid, Rejected, Unavailable, Unknown
from ._tenants import Balance, LimitBalance

__all__ = [
    "AsyncClient",
    "AsyncReservation",
    "Balance",
    "Client",
    "HoldfastError",
    "Invalid",
    "LimitBalance",
    "Rejected",
    "Reservation",
    "Unavailable",
    "Unknown",
]
