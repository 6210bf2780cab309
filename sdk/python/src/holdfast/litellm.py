"""Exact budgets for LiteLLM's proxy.

One line in its configuration turns them on:

    litellm_settings:
      callbacks: holdfast.litellm.callback

Each request is reserved before LiteLLM asks a provider, and settled with the usage and the cost that LiteLLM reports. Retries and
fallbacks of a request belong to its one reservation. A cost that LiteLLM reports without a request is booked too.
"""

import asyncio
import functools
import re
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any
from weakref import WeakKeyDictionary

import litellm
from fastapi import HTTPException
from litellm.integrations.custom_logger import CustomLogger

from ._async_client import AsyncClient, AsyncReservation
from ._calls import NOTHING
from ._errors import HoldfastError, Rejected, Unavailable, Unknown, is_for_caller, may_fail_open
from ._held import log
from ._litellm.degrade import BOUNDS as BOUNDS  # noqa: PLC0414
from ._litellm.degrade import degrade
from ._litellm.details import details_of_failure, details_of_success
from ._litellm.names import labels_of as labels_of  # noqa: PLC0414
from ._litellm.names import tenant_of as tenant_of  # noqa: PLC0414
from ._litellm.names import user_of as user_of  # noqa: PLC0414
from ._litellm.reports import JOBS, Recent, book, book_job, job_of, key_of
from ._requests import Labels, Name
from ._wait import checked_wait
from .asgi import told

GRACE_S = 30.0
"""How long a request may have ended before its usage is reported. LiteLLM reports in the background."""

CORRECTION_S = 3600.0
"""How long a later report can correct the estimate of a request that ended without one."""

COMPLETION_TOKENS = 4096
"""What is held for a completion without a bound. Holdfast's gateway holds the same."""

BYTES_PER_TOKEN = 3
MEDIA_TOKENS = 1500
MEDIA = frozenset(
    {"image", "image_url", "input_image", "input_audio", "file", "input_file", "document", "video_url"}
)
PROMPTS = ("messages", "prompt", "input", "system", "instructions", "tools", "contents")

PASS_THROUGH = "pass_through_endpoint"  # noqa: S105
PASSED_ERROR = "Upstream passthrough request failed"
"""How LiteLLM begins the exception for an error that the provider of a pass-through path has answered."""

READS = re.compile(
    "^a?(get|list|retrieve|delete|cancel)_|_(list|retrieve|delete|status)$|(file|video)_content$"
)
"""Calls that begin no work at the provider. A tenant without quota can still fetch and cancel what it has paid for."""

NOT_SENT = frozenset({"ConnectError", "ConnectTimeout"})
STOPPED_WAITING = frozenset({499, 504, 520, 524, 598, 599})
"""Statuses of a proxy on the way. The provider may have run the request."""
PLATFORMS_FAULT = frozenset({401, 402, 407, 408, 429})
"""The provider has not run the request, because of the key or the account, or for lack of capacity."""


class _Call:
    """A request of a caller."""

    def __init__(self, reservation: AsyncReservation, *, is_passed: bool, uses_tokens: bool) -> None:
        self.reservation = reservation
        # No hook tells when a pass-through request is sent.
        self.has_reached_provider = self.is_passed = is_passed
        self.uses_tokens = uses_tokens


class Callback(CustomLogger):
    """The callback. To change who pays, put one of your own in a file beside the configuration, and name that there.

    - `tenant` and `user` get LiteLLM's `UserAPIKeyAuth`.
    - `labels` gets that and the request. Labels that the plan does not declare have no effect.
    - `currency_per_usd` converts LiteLLM's costs if the plan's currency is not USD.
    - `open=True` lets requests pass while the limits cannot be checked, and books their cost later. Otherwise they get 503.
    - `wait` is how many seconds a request may wait for a limit with `wait_max`. Once it waits, `open` does not apply to it.
    - `refusal` gets the error and the request, and returns your own `HTTPException`, or None for the usual one.
    - `client` is an `AsyncClient`. By default the callback makes one from HOLDFAST_URL and HOLDFAST_API_KEY.
    """

    def __init__(
        self,
        *,
        tenant: Callable[[Any], Name] = tenant_of,
        user: Callable[[Any], Name | None] = user_of,
        labels: Callable[[Any, Mapping[str, Any]], Labels] = labels_of,
        currency_per_usd: float = 1.0,
        open: bool = False,
        wait: float | None = None,
        refusal: Callable[[HoldfastError, Mapping[str, Any]], HTTPException | None] = lambda *_: None,
        client: AsyncClient | None = None,
    ) -> None:
        super().__init__()
        self._tenant, self._user, self._rate = tenant, user, currency_per_usd
        self._labels = labels
        self._open = open
        self._write_refusal = refusal
        self._wait = checked_wait(wait) or None
        self._client = client
        # By the id that LiteLLM gives a request. Callers may choose it, so that several have the same.
        self._calls: dict[str, list[_Call]] = {}
        self._reported = Recent()
        # By the task of a request, since its call may be settled and forgotten before its headers leave.
        self._headers: WeakKeyDictionary[asyncio.Task[Any], dict[str, str]] = WeakKeyDictionary()

    def __init_subclass__(cls) -> None:
        """LiteLLM only calls these hooks if the class itself has them."""
        super().__init_subclass__()
        cls.async_pre_call_hook = cls.async_pre_call_hook  # type: ignore[method-assign]
        name = "async_post_call_response_headers_hook"
        setattr(cls, name, getattr(cls, name))

    async def async_pre_call_hook(
        self, user_api_key_dict: Any, cache: object, data: dict[str, Any], call_type: str
    ) -> None:
        """Reserves, before LiteLLM chooses a deployment."""
        if READS.search(call_type):
            return
        id, models = _id_of(data, call_type), data.get("model")
        route, prompt, completion = estimate(data, call_type)
        uses_tokens = route == "embeddings" or completion > 0
        tenant = self._tenant(user_api_key_dict)
        user = self._user(user_api_key_dict)
        labels = self._labels(user_api_key_dict, data)
        minute = int(time.monotonic() // 60)
        # LiteLLM asks each model of a list, and reports one of them. The others count as held.
        for name in models.split(",") if isinstance(models, str) else [""]:
            model = name.strip()
            of_prompt, of_completion = prices(model, minute)
            usd = prompt * of_prompt + completion * of_completion
            if not uses_tokens:
                usd += sum(count * piece_price(model, piece, minute) for piece, count in pieces(data).items())
            client = self._made_client()
            try:
                reserve = client.reserve(
                    tenant,
                    route,
                    user=user,
                    model=model or None,
                    optional_labels=labels,
                    tokens=max(prompt + completion, 1),
                    # A spent budget admits 0. That is right only for a model whose tokens are free.
                    micros=max(self._micros(usd), int(route == call_type)),
                    quota=True,
                    wait=self._wait,
                )
                reservation = await reserve._make_urgent().__aenter__()
            except HoldfastError as error:
                if not (self._open and may_fail_open(error)):
                    raise self._refuse(error, data) from error
                client._log_uncounted(f"a request for the model {model}", error)
                continue
            if task := asyncio.current_task():
                self._headers[task] = reservation.headers
            # The body of a pass-through request goes to one provider as it is.
            if call_type != PASS_THROUGH and (cheaper := reservation.receipt.get("degrade")):
                degrade(data, call_type, cheaper)
                if isinstance(models, str) and "," in models:
                    data["model"] = models
            call = _Call(reservation, is_passed=call_type == PASS_THROUGH, uses_tokens=uses_tokens)
            if id is None:
                # Its cost will come under an id that is not known yet, and is booked then.
                await self._end(call, NOTHING)
            else:
                self._add(id, call)

    def _refuse(self, error: HoldfastError, request: Mapping[str, Any]) -> Exception:
        own = self._write_refusal(error, request) if is_for_caller(error) else None
        if own is not None:
            own.headers = {**told(error), **(own.headers or {})}
        response: Exception = own or refusal(error)
        return response

    async def async_post_call_response_headers_hook(self, **_: object) -> dict[str, str] | None:
        """The quota headers of the caller's response."""
        task = asyncio.current_task()
        return self._headers.get(task) if task else None

    def _made_client(self) -> AsyncClient:
        # The process that serves makes it, not the one that has read the configuration.
        if self._client is None:
            self._client = AsyncClient()
        return self._client

    def _add(self, id: str, call: _Call) -> None:
        self._calls.setdefault(id, []).append(call)
        task = asyncio.current_task()
        if task is not None:
            task.add_done_callback(lambda _: self._after(id, call))

    async def async_pre_call_deployment_hook(self, kwargs: dict[str, Any], call_type: object) -> None:
        """Notes that a provider is asked. Also called for retries and fallbacks."""
        for call in self._calls.get(str(kwargs.get("litellm_call_id")), ()):
            call.has_reached_provider = True

    async def async_log_success_event(
        self, kwargs: dict[str, Any], response_obj: object, start_time: object, end_time: object
    ) -> None:
        """Books a cost. Also called for streams that the caller has left, with the usage until then."""
        id, kind = str(kwargs.get("litellm_call_id")), kwargs.get("call_type")
        report: Mapping[str, Any] = kwargs.get("standard_logging_object") or {}
        usd = report.get("response_cost") or kwargs.get("response_cost")
        used = {"tokens": report.get("total_tokens") or 0, "micros": self._micros(usd)}
        if report.get("cache_hit"):
            used = {"tokens": 0, "micros": 0}
        details = details_of_success(report, response_obj)
        if kind in JOBS:
            if not any(used.values()):
                return
            id = details["provider_id"] = job_of(report)
            if not self._reported.add(id):
                return
        is_new = self._reported.add((id, report.get("id"), start_time))
        for call in self._calls.get(id, [])[:1]:
            self._forget(id, call)
            call.reservation.describe(details)
            is_known = any(used.values()) or report.get("cache_hit") or not call.uses_tokens
            if not is_known and getattr(response_obj, "background", None):
                # Its estimate counts until LiteLLM reports its cost.
                job = job_of(report)
                self._calls.setdefault(job, []).append(call)
                asyncio.get_running_loop().call_later(CORRECTION_S, self._forget, job, call)
            if await self._end(call, used if is_known else {}):
                return
        if is_new and any(used.values()):
            self._book(kwargs, response_obj, {**used, "details": details})

    def _book(self, event: Mapping[str, Any], response: object, report: dict[str, Any]) -> None:
        """Books a cost that has no reservation, in the background."""
        client, key, kind = self._made_client(), key_of(event), str(event.get("call_type"))
        told = event.get("standard_logging_object") or {}
        report.update(user=self._user(key), model=told.get("model_group") or told.get("model") or None)
        report["optional_labels"] = self._labels(key, event.get("litellm_params") or {})
        tenant, route = self._tenant(key), estimate({}, kind)[0]
        if kind in JOBS:
            # The request that made the job was counted.
            work = book_job(
                client, tenant, route, getattr(response, "created_at", None), requests=0, **report
            )
        else:
            work = book(client, tenant, route, **report)
        client._begin(work, f"a cost of {tenant}")

    async def async_post_call_failure_hook(
        self,
        request_data: dict[str, Any],
        original_exception: Exception,
        user_api_key_dict: object,
        traceback_str: str | None = None,
    ) -> None:
        """Settles what has failed for good. `async_log_failure_event` also comes before a retry, so it is not used."""
        id = str(_id_of(request_data, None))
        for call in self._calls.get(id, [])[:1]:
            # LiteLLM adds this field when all hooks have let a pass-through request go.
            is_sent = (
                "passthrough_logging_payload" in request_data if call.is_passed else call.has_reached_provider
            )
            used = used_by_failure(original_exception) if is_sent else NOTHING
            tokens, usd = billed_for_failure(request_data)
            if usd:
                used = {"tokens": tokens, "micros": self._micros(usd)}
            call.reservation.describe(details_of_failure(original_exception))
            if used:
                self._forget(id, call)
            else:
                asyncio.get_running_loop().call_later(CORRECTION_S, self._forget, id, call)
            await self._end(call, used)

    async def _end(self, call: _Call, used: dict[str, Any]) -> bool:
        """Settles what was used, or corrects the estimate. If `used` is empty, nobody knows, and it counts as held.

        Returns False if the reservation had its last word before.
        """
        reservation = call.reservation
        if not reservation.has_ended:
            if used:
                reservation.use(**used)
            await reservation.__aexit__(None, None, None)
        elif used and reservation.receipt.get("estimated"):
            try:
                await reservation.correct(**used)
            except HoldfastError as error:
                log.warning(
                    "the estimate of the reservation %s could not be corrected: %s", reservation.id, error
                )
        else:
            return False
        return True

    def _after(self, id: str, call: _Call) -> None:
        """The caller's request has ended. Not every cancelled one is reported."""
        if call in self._calls.get(id, ()):
            asyncio.get_running_loop().call_later(GRACE_S, self._give_up, id, call)

    def _give_up(self, id: str, call: _Call) -> None:
        if call in self._calls.get(id, ()) and not call.reservation.has_ended:
            used = {} if call.has_reached_provider else NOTHING
            self._made_client()._begin(self._end(call, used), call.reservation.id)
            asyncio.get_running_loop().call_later(CORRECTION_S, self._forget, id, call)

    def _forget(self, id: str, call: _Call) -> None:
        calls = self._calls.get(id, [])
        if call in calls:
            calls.remove(call)
        if not calls:
            self._calls.pop(id, None)

    def _micros(self, usd: float | None) -> int:
        """Rounded, but a cost never becomes 0."""
        return max(round(usd * self._rate * 1_000_000), 1) if usd and usd > 0 else 0


def _id_of(data: Mapping[str, Any], call_type: str | None) -> str | None:
    """The id under which LiteLLM will report a request. The fields of a pass-through request are the caller's."""
    logging = data.get("litellm_logging_obj")
    logged = getattr(logging, "litellm_call_id", None)
    is_passed = PASS_THROUGH in (call_type, getattr(logging, "call_type", None))
    id = logged if is_passed else data.get("litellm_call_id") or logged
    return None if id is None else str(id)


def refusal(error: HoldfastError) -> HTTPException:
    """What the caller gets."""
    if isinstance(error, Rejected):
        return HTTPException(429, detail=str(error), headers=told(error))
    if isinstance(error, (Unavailable, Unknown)):
        detail = "the limits could not be checked, so the request was not served; try again later"
        return HTTPException(503, detail=detail, headers=told(error))
    if is_for_caller(error):
        return HTTPException(400, detail=str(error))
    log.error(
        "the gateway refuses this proxy's reserve; check HOLDFAST_URL, HOLDFAST_API_KEY and the plan: %s",
        error,
    )
    return HTTPException(500, detail="the limits of this proxy are not set up correctly")


def estimate(data: Mapping[str, Any], call_type: str) -> tuple[str, int, int]:
    """The route, and the tokens of the prompt and of the completion at most."""
    prompt = sum(tokens_in(data.get(name)) for name in PROMPTS)
    if "embedding" in call_type:
        return "embeddings", prompt, 0
    bounds = [data[name] for name in BOUNDS if isinstance(data.get(name), int)]
    if not any(word in call_type for word in ("completion", "responses", "messages", "generate_content")):
        return call_type, prompt, max([0, *bounds]) if call_type == PASS_THROUGH else 0
    return "chat.generate", prompt, max(0, *bounds or [COMPLETION_TOKENS]) * _choices(data)


def _choices(data: Mapping[str, Any]) -> int:
    return max(data["n"], 1) if isinstance(data.get("n"), int) else 1


def pieces(data: Mapping[str, Any]) -> dict[str, int]:
    """What a request without tokens may be charged for, by the names in LiteLLM's prices."""
    text = data.get("input")
    return {"image": _choices(data), "character": len(text) if isinstance(text, str) else 0, "query": 1}


def tokens_in(prompt: object) -> int:
    """An estimate for a prompt, or a part of it."""
    tokens, parts = 0, [prompt]
    while parts:
        part = parts.pop()
        if isinstance(part, str):
            tokens += -(-len(part.encode(errors="replace")) // BYTES_PER_TOKEN)
        elif isinstance(part, Mapping) and str(part.get("type")) in MEDIA:
            tokens += MEDIA_TOKENS
        elif isinstance(part, (Mapping, list)):
            parts.extend(part.values() if isinstance(part, Mapping) else part)
        elif isinstance(part, int):
            # A prompt may be a list of tokens.
            tokens += 1
    return tokens


@functools.lru_cache(maxsize=1000)
def prices(model: str, minute: int) -> tuple[float, float]:
    """What a token of the prompt and one of the completion cost in USD, in this minute. 0 if LiteLLM has no price."""
    # LiteLLM's server imports this module.
    from litellm.proxy import proxy_server  # noqa: PLC0415

    try:
        group = proxy_server.llm_router.get_model_group_info(model)
        return group.input_cost_per_token or 0.0, group.output_cost_per_token or 0.0
    except Exception as error:
        # Pass-through requests name a model of the provider.
        log.debug("LiteLLM has no deployment of the model %s: %s", model, error)
        listed = litellm.model_cost.get(model) or {}
        return listed.get("input_cost_per_token") or 0.0, listed.get("output_cost_per_token") or 0.0


@functools.lru_cache(maxsize=1000)
def piece_price(model: str, piece: str, minute: int) -> float:
    """What one of the `pieces` costs in USD at the dearest deployment, in this minute. 0 if LiteLLM has no price."""
    from litellm.proxy import proxy_server  # noqa: PLC0415

    router, names = proxy_server.llm_router, (f"input_cost_per_{piece}", f"output_cost_per_{piece}")
    try:
        listed = [
            router.get_deployment_model_info(one["model_info"]["id"], one["litellm_params"]["model"]) or {}
            for one in router.get_model_list(model)
        ]
        return max(float(one.get(name) or 0) for one in listed for name in names)
    except Exception as error:
        log.debug("LiteLLM has no price for the model %s: %s", model, error)
        return 0.0


def billed_for_failure(request: Mapping[str, Any]) -> tuple[int, float]:
    """The tokens and the USD that LiteLLM reports for a failed request, such as a stream that broke off."""
    # A caller can send fields with these names, but no objects with attributes.
    parts: list[tuple[Any, Any]] = [(request.get("combined_usage_object"), request.get("response_cost"))]
    earlier = request.get("billed_failed_attempts")
    if isinstance(earlier, tuple):
        parts += [(attempt.usage, attempt.response_cost) for attempt in earlier]
    billed = [
        (usage.total_tokens or 0, usd)
        for usage, usd in parts
        if hasattr(usage, "total_tokens") and isinstance(usd, (int, float)) and usd > 0
    ]
    return sum(tokens for tokens, _ in billed), sum(usd for _, usd in billed)


def used_by_failure(exception: BaseException) -> dict[str, int]:
    """What a provider charges for a request that has failed. Empty if nobody knows: then it counts as held."""
    causes = {type(cause).__name__ for cause in _causes(exception)}
    if causes & NOT_SENT:
        return NOTHING
    status = getattr(exception, "status_code", None)
    is_answer = "HTTPStatusError" in causes or str(getattr(exception, "detail", "")).startswith(PASSED_ERROR)
    if not is_answer or not isinstance(status, int) or status in STOPPED_WAITING:
        return {}
    return NOTHING if status in PLATFORMS_FAULT or status >= 500 else {"tokens": 0, "micros": 0}


def _causes(exception: BaseException | None) -> Iterator[BaseException]:
    seen: set[int] = set()
    while exception is not None and id(exception) not in seen:
        seen.add(id(exception))
        yield exception
        exception = exception.__cause__ or exception.__context__


callback = Callback()
