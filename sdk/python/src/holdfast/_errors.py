"""Why a call failed."""

from collections.abc import Mapping
from typing import Any

OVERLOADED = "OVERLOADED"


class HoldfastError(Exception):
    """A call failed. The four kinds differ in what may have happened in the ledger, so handle each one."""

    has_waited: bool = False
    """Whether a limit had told this reserve to wait. Then do not let its work pass, even in an outage."""

    def __init__(
        self,
        message: str,
        *,
        id: str | None = None,
        reason: str | None = None,
        status: int | None = None,
        retry_after: float | None = None,
        problem: Mapping[str, Any] | None = None,
        headers: Mapping[str, str] | None = None,
    ) -> None:
        super().__init__(message)
        self.id = id
        """The id of the reservation or the report."""
        self.reason = reason
        """The reason, as listed in docs/reference/errors.md."""
        self.status = status
        """The HTTP status of the gateway's answer."""
        self.retry_after = retry_after
        """How long to wait, in seconds. None if waiting does not help, or the time is not known."""
        self.problem: Mapping[str, Any] = problem or {}
        """The gateway's answer (`application/problem+json`). Empty if there was none."""
        self.headers: Mapping[str, str] = headers or {}
        """The headers of the gateway's answer, with names in lower case."""


class Rejected(HoldfastError):
    """A limit refused. Nothing is held."""

    @property
    def limit(self) -> str | None:
        """The limit that refused. None if an operator has frozen the tenant, the user or the route."""
        return self.problem.get("limit")

    @property
    def level(self) -> str | None:
        """Whom the limit is for: `global`, `tenant` or `user`."""
        return self.problem.get("level")

    @property
    def unit(self) -> str | None:
        """What the limit counts."""
        return self.problem.get("unit")

    @property
    def unit_name(self) -> str | None:
        """The unit for people to read: the plan's name for it, such as `credits`, or else `unit`."""
        return self.problem.get("unit_name") or self.unit

    @property
    def reset_at(self) -> str | None:
        """When the limit resets (RFC 3339)."""
        return self.problem.get("reset_at")

    @property
    def remaining(self) -> int | None:
        """What is left of the limit."""
        return self.problem.get("remaining")

    @property
    def labels(self) -> dict[str, str]:
        """The labels whose balance refused, such as `{"run": "r1"}`. Empty if the limit counts by no label."""
        return dict(self.problem.get("labels") or {})

    @property
    def raise_command(self) -> str | None:
        """The command with which an operator raises the amount for these labels."""
        return self.problem.get("raise")


class Invalid(HoldfastError):
    """The call is wrong: a field, the credential, or the state of the reservation. The call changed nothing."""

    @property
    def state(self) -> str | None:
        """The state of the reservation, if that is the reason."""
        return self.problem.get("state")


class Unavailable(HoldfastError):
    """The gateway or the ledger could not do it in time. Nothing was done, and nothing will be."""


class Unknown(HoldfastError):
    """The call may have been done, or may still be. Ask by the same `id`, and never repeat it under a new one."""


def is_outage(error: HoldfastError) -> bool:
    """Whether the limits could not be checked, for a reason that the caller did not make by sending ever new labels."""
    return isinstance(error, (Unavailable, Unknown)) and error.problem.get("ceiling") != "label_values"


def may_fail_open(error: HoldfastError) -> bool:
    """Whether `open=True` lets the request pass. One that has waited is over a limit, and a flood must not buy free requests."""
    is_flood = error.reason == OVERLOADED and (error.status is None or "share" in error.problem)
    return is_outage(error) and not error.has_waited and not is_flood


def is_for_caller(error: HoldfastError) -> bool:
    """Whether a service's caller should learn of it. Any other error is the service's own mistake."""
    return not isinstance(error, Invalid) or error.problem.get("wrong_input") is True
