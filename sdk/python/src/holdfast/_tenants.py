"""What a billing page needs: a tenant's balance, the change of its tier, and grants."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

from ._calls import Request
from ._errors import Invalid
from ._requests import Name, encode_name

MAIN_UNITS = ("tokens", "micros", "requests")
"""The gateway's answer has the figures of the main allowance, but not its unit. It tries the units in this order."""


@dataclass(frozen=True)
class LimitBalance:
    """A tenant's balance of one limit."""

    id: str
    unit: str
    """As the plan names it, such as `credits`."""
    used: int | None
    """None for a rate."""
    refilling: int | None
    """Only for a rate: what it lacks to be full. That is not always usage, since a raised rate also has to refill."""
    held: int
    limit: int | None
    """None if unlimited."""
    remaining: int | None
    reset_at: str | None
    """RFC 3339."""


@dataclass(frozen=True)
class Balance:
    """A tenant's tier, its main allowance and all its limits. Without a limited allowance, its unit and figures are None."""

    tier: str | None
    """The tier of the plan, such as `pro`."""
    unit: str | None
    """As the plan names it, such as `credits`."""
    used: int | None
    held: int | None
    limit: int | None
    remaining: int | None
    reset_at: str | None
    """RFC 3339."""
    limits: list[LimitBalance]


def read_balance(tenant: Name) -> Request:
    """A read of a tenant's limits."""
    subject = {"tenant": encode_name("tenant", tenant)}
    return Request(
        "read", "", "GET", f"/api/quota/{_encode_tenant(tenant)}", answer_has="limits", subject=subject
    )


def change_tier(tenant: Name, tier: str | None) -> Request:
    """A move of a tenant to a tier of the plan."""
    path = f"/api/admin/tenants/{_encode_tenant(tenant)}/tier"
    return Request("change", "", "PUT", path, json.dumps({"tier": tier}).encode(), answer_has="changed")


def grant_amount(tenant: Name, limit: str, amount: int | str, key: str, reason: str) -> Request:
    """A grant, which counts once for each key."""
    if not isinstance(key, str) or not key:
        raise Invalid("key must be a text, such as the id of the payment", reason="INVALID")
    subject = {"limit": limit, "tenant": encode_name("tenant", tenant)}
    body = json.dumps({"subject": subject, "grant": amount, "key": key, "reason": reason}).encode()
    return Request("change", "", "POST", "/api/admin/adjustments", body, answer_has="after")


def decode_balance(quota: Mapping[str, Any]) -> Balance:
    """Reads the answer to `read_balance`."""
    allowances = [row for row in quota["limits"] if _is_allowance(row)]
    units = (_name_unit(row) for unit in MAIN_UNITS for row in allowances if row["unit"] == unit)
    return Balance(
        tier=quota.get("plan_tier"),
        unit=next(units, None),
        used=quota.get("used"),
        held=quota.get("held"),
        limit=quota.get("limit"),
        remaining=quota.get("remaining"),
        reset_at=quota.get("resetAt"),
        limits=[_decode_limit(row) for row in quota["limits"]],
    )


def _decode_limit(row: Mapping[str, Any]) -> LimitBalance:
    return LimitBalance(
        id=row["id"],
        unit=_name_unit(row),
        used=None if "refilling" in row else row["used"],
        refilling=row.get("refilling"),
        held=row["held"],
        limit=row["limit"],
        remaining=row["remaining"],
        reset_at=row["reset_at"],
    )


def _is_allowance(row: Mapping[str, Any]) -> bool:
    return row["level"] == "tenant" and row["epoch"] != "continuous" and row["limit"] is not None


def _name_unit(row: Mapping[str, Any]) -> str:
    return str(row.get("unit_name") or row["unit"])


def _encode_tenant(tenant: object) -> str:
    """Refuses names that would lead to another path."""
    name = encode_name("tenant", tenant)
    if name in ("", ".", ".."):
        raise Invalid(f"the tenant {tenant!r} is not a name that a URL can have", reason="INVALID")
    return quote(name, safe="")
