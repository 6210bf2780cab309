"""Costs that LiteLLM reports without a reservation: of batches, of background responses, and of its own calls."""

import asyncio
import hashlib
import time
from collections.abc import Callable, Hashable, Mapping
from datetime import UTC, datetime
from typing import Any

from .._async_client import AsyncClient
from .._clock import ulid
from .._errors import HoldfastError, Unknown
from .._held import INSIST_PAUSE_S, INSIST_S, is_undecided, log
from .._requests import Name
from .details import TEXT_BYTES_MAX

RECENT_MAX = 100_000

SAME_ID_S = 60
"""All processes give the cost of a job the same id for so long. After that, the usage record has its row."""

JOBS = frozenset({"aretrieve_batch", "aget_responses"})
"""Calls that read a job. LiteLLM may report the whole cost of the job at each of them."""

KEY_FIELDS = {
    "team_id": "team_id",
    "user_id": "user_id",
    "key_alias": "alias",
    "org_id": "org_id",
    "end_user_id": "end_user_id",
    "metadata": "auth_metadata",
}
"""Fields of `UserAPIKeyAuth`, with their names in the metadata of a report, after `user_api_key_`."""


class Recent:
    """The latest RECENT_MAX things that were seen."""

    def __init__(self) -> None:
        self._seen: dict[int, None] = {}

    def add(self, thing: Hashable) -> bool:
        """Returns whether it is new."""
        if hash(thing) in self._seen:
            return False
        if len(self._seen) >= RECENT_MAX:
            self._seen = dict.fromkeys(list(self._seen)[RECENT_MAX // 2 :])
        self._seen[hash(thing)] = None
        return True


def key_of(event: Mapping[str, Any]) -> Any:
    """The `UserAPIKeyAuth` of the caller whom LiteLLM charges for an event."""
    # LiteLLM's server imports this module.
    from litellm.proxy._types import UserAPIKeyAuth  # noqa: PLC0415

    parameters = event.get("litellm_params") or {}
    for name in ("litellm_metadata", "metadata"):
        key = (parameters.get(name) or {}).get("user_api_key_auth")
        if isinstance(key, UserAPIKeyAuth):
            return key
    told = (event.get("standard_logging_object") or {}).get("metadata") or {}
    fields = {field: told.get(f"user_api_key_{name}") for field, name in KEY_FIELDS.items()}
    return UserAPIKeyAuth.model_construct(api_key=told.get("user_api_key_hash"), **fields)


def job_of(report: Mapping[str, Any]) -> str:
    """The provider's id of a batch or a response. LiteLLM wraps it, and encrypts that of a response anew for each answer."""
    id = str(report.get("id"))
    try:
        from litellm.proxy.hooks.responses_id_security import decrypted_response_id  # noqa: PLC0415
        from litellm.proxy.openai_files_endpoints.common_utils import get_original_file_id  # noqa: PLC0415
        from litellm.responses.utils import ResponsesAPIRequestUtils as Responses  # noqa: PLC0415

        id = Responses.decode_responses_api_response_id(decrypted_response_id(id))["response_id"]
        id = get_original_file_id(id)
    except Exception as error:
        log.warning(
            "this LiteLLM does not tell the provider's id of a job, so it may be booked twice: %s", error
        )
    return id if len(id.encode()) <= TEXT_BYTES_MAX else hashlib.sha256(id.encode()).hexdigest()


async def book(
    client: AsyncClient, tenant: Name, route: str, make_id: Callable[[], str] | None = None, **report: Any
) -> None:
    """Reports usage, and insists while the gateway cannot book it. `report` has the arguments of `AsyncClient.report`."""
    kept_id = None
    until = time.monotonic() + INSIST_S
    while True:
        try:
            await client.report(tenant, route, id=kept_id or (make_id() if make_id else None), **report)
        except HoldfastError as error:
            if isinstance(error, Unknown):
                kept_id = error.id
            has_wrong_time = kept_id is None and client._clock.learn_from_refusal(error)
            if (is_undecided(error) or has_wrong_time) and time.monotonic() < until:
                await asyncio.sleep(INSIST_PAUSE_S)
                continue
            # A conflict: another process has booked the same job.
            if error.reason != "CONFLICT":
                lost = "%s tokens and %s micros of the tenant %s on the route %s were not booked: %s"
                log.error(lost, report["tokens"], report["micros"], tenant, route, error)
        return


async def book_job(client: AsyncClient, tenant: Name, route: str, made_at: object, **report: Any) -> None:
    """As `book`, unless another process has booked the job, also before a restart. `made_at` is the Unix time of the job."""
    job = report["details"]["provider_id"]
    if await _is_recorded(client, tenant, job, made_at):
        return
    digest = hashlib.sha256(f"{tenant}\n{job}".encode()).digest()[:10]
    await book(
        client, tenant, route, lambda: ulid(client._clock.now() // SAME_ID_S * SAME_ID_S, digest), **report
    )


async def _is_recorded(client: AsyncClient, tenant: Name, job: str, made_at: object) -> bool:
    asked: dict[str, Any] = {"tenant": tenant, "provider_id": job, "kind": ["report", "correction"]}
    if isinstance(made_at, (int, float)) and 0 < made_at < time.time():
        asked["from_"] = datetime.fromtimestamp(made_at, UTC).date().isoformat()
    try:
        while True:
            page = await client.usage_rows(**asked)
            if page["rows"] or not page["more"]:
                return bool(page["rows"])
            asked["after"] = page["next"]
    except HoldfastError as error:
        log.warning("the usage record cannot be read, so the job %s may be booked twice: %s", job, error)
        return False
