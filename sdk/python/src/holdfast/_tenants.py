"""What a billing page needs: a tenant's balance, changes of its tier and its limits, and credits."""

import json
from collections.abc import Mapping
from dataclasses import dataclass
from datetime import date
from typing import Any, Literal
from urllib.parse import quote, urlencode

from ._calls import Request
from ._errors import Invalid
from ._requests import Name, encode_name

MAIN_UNITS = ("tokens", "micros", "requests")
"""The main allowance is of the first of these units that has one."""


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
    lasting: int = 0
    """The credits within `remaining` that never expire."""
    period_start: str | None = None
    """RFC 3339. None for a rate and for slots."""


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
    lasting: int | None = None
    """The credits within `remaining` that never expire."""
    period_start: str | None = None
    """RFC 3339."""


def read_balance(tenant: Name, user: Name | None) -> Request:
    """A read of the limits of a tenant, and of one of its users."""
    query = "" if user is None else "?" + urlencode({"user": encode_name("user", user)})
    path = f"/api/quota/{_encode_tenant(tenant)}{query}"
    subject = {"tenant": encode_name("tenant", tenant)}
    return Request("read", "", "GET", path, answer_has="limits", subject=subject)


def change_tier(tenant: Name, tier: str | None, anchor: date | str | None) -> Request:
    """A move of a tenant to a tier of the plan."""
    # The gateway refuses a time without its zone, and all else that is no date.
    text = anchor.isoformat() if isinstance(anchor, date) else str(anchor)
    body = {"tier": tier} if anchor is None else {"tier": tier, "anchor": text}
    path = f"/api/admin/tenants/{_encode_tenant(tenant)}/tier"
    return Request("change", "", "PUT", path, json.dumps(body).encode(), answer_has="changed")


def change_limit(tenant: Name, limit: str, amount: int | str | None, user: Name | None) -> Request:
    """A change of the amount that one limit has for a tenant or one of its users."""
    subject = {"limit": limit, "tenant": encode_name("tenant", tenant)}
    if user is not None:
        subject["user"] = encode_name("user", user)
    if amount is None:
        return Request(
            "change", "", "DELETE", f"/api/admin/amounts?{urlencode(subject)}", answer_has="changed"
        )
    body = json.dumps({"subject": subject, "amount": amount}).encode()
    return Request("change", "", "PUT", "/api/admin/amounts", body, answer_has="changed")


def adjust_capacity(
    verb: Literal["grant", "take"],
    tenant: Name,
    limit: str,
    amount: int | str,
    *,
    key: str,
    reason: str,
    lasting: bool | None,
) -> Request:
    """A grant or a take, which counts once for each key."""
    if not isinstance(key, str) or not key:
        raise Invalid("key must be a text, such as the id of the payment", reason="INVALID")
    body = {
        "subject": {"limit": limit, "tenant": encode_name("tenant", tenant)},
        verb: amount,
        "lasting": "auto" if lasting is None else lasting,
        "key": key,
        "reason": reason,
    }
    return Request(
        "change", "", "POST", "/api/admin/adjustments", json.dumps(body).encode(), answer_has="after"
    )


def decode_balance(quota: Mapping[str, Any], user: Name | None) -> Balance:
    """Reads the answer to `read_balance`."""
    tier = quota.get("plan_tier")
    limits = [_decode_limit(row) for row in quota["limits"]]
    row = (user is not None and _find_main(quota["limits"], "user")) or _find_main(quota["limits"], "tenant")
    if not row:
        return Balance(tier, None, None, None, None, None, None, limits)
    main = _decode_limit(row)
    return Balance(
        tier=tier,
        unit=main.unit,
        used=main.used,
        held=main.held,
        limit=main.limit,
        remaining=main.remaining,
        reset_at=main.reset_at,
        limits=limits,
        lasting=main.lasting,
        period_start=main.period_start,
    )


def _find_main(rows: list[Mapping[str, Any]], level: str) -> Mapping[str, Any] | None:
    """The fullest limited budget of a level."""
    budgets = [
        row
        for row in rows
        if row["level"] == level and row["epoch"] != "continuous" and row["limit"] is not None
    ]
    ranked = sorted((row for row in budgets if row["unit"] in MAIN_UNITS), key=_rank)
    return ranked[-1] if ranked else None


def _rank(row: Mapping[str, Any]) -> tuple[int, float]:
    return -MAIN_UNITS.index(row["unit"]), row["ratio"]


def _decode_limit(row: Mapping[str, Any]) -> LimitBalance:
    return LimitBalance(
        id=row["id"],
        unit=row.get("unit_name") or row["unit"],
        used=None if "refilling" in row else row["used"],
        refilling=row.get("refilling"),
        held=row["held"],
        limit=row["limit"],
        remaining=row["remaining"],
        reset_at=row["reset_at"],
        lasting=row.get("lasting", 0),
        period_start=None if row["epoch"] == "continuous" else row["epoch"],
    )


def _encode_tenant(tenant: object) -> str:
    """Refuses names that would lead to another path."""
    name = encode_name("tenant", tenant)
    if name in ("", ".", ".."):
        raise Invalid(f"the tenant {tenant!r} is not a name that a URL can have", reason="INVALID")
    return quote(name, safe="")
