"""Child keys: short-lived keys that a parent key makes, each for one task."""

import json
from collections.abc import Mapping
from datetime import UTC, datetime
from urllib.parse import quote

from ._calls import Request
from ._clock import Clock
from ._errors import Invalid
from ._requests import Name, encode_name

LIFE_S_MAX = 100 * 365 * 86_400
"""Any longer life is a mistake, and may have no date."""


def create_child(
    clock: Clock, name: Name, amounts: Mapping[str, int | str] | None, expires_in: float | None
) -> Request:
    """The creation of a child. A repeat replaces its secret."""
    body: dict[str, object] = {"name": encode_name("name", name)}
    if amounts:
        body["amounts"] = dict(amounts)
    if expires_in is not None:
        if (
            isinstance(expires_in, bool)
            or not isinstance(expires_in, (int, float))
            or not 0 < expires_in < LIFE_S_MAX
        ):
            raise Invalid(
                f"expires_in is {expires_in!r}; it must be a number of seconds above 0", reason="INVALID"
            )
        body["expires_at"] = datetime.fromtimestamp(clock.now() + expires_in, UTC).isoformat(
            timespec="milliseconds"
        )
    return Request("change", "", "POST", "/api/admin/keys", json.dumps(body).encode(), answer_has="secret")


def remove_child(id: str) -> Request:
    """The removal of a key."""
    if not isinstance(id, str) or not id.strip("."):
        raise Invalid(f"id is {id!r}; it must be the id of a key", reason="INVALID")
    return Request("change", "", "DELETE", f"/api/admin/keys/{quote(id, safe='')}", answer_has="changed")
