"""Exact budgets for LiteLLM's proxy.

One line in its configuration turns them on:

    litellm_settings:
      callbacks: holdfast.litellm.callback

Each request is reserved before LiteLLM asks a provider, and settled with the usage and the cost that LiteLLM reports. Retries and
fallbacks of a request belong to its one reservation.
"""

from __future__ import annotations

import asyncio
import functools
import time
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from fastapi import HTTPException
from litellm.integrations.custom_logger import CustomLogger

from ._async_client import AsyncClient, AsyncReservation, Reserve
from ._calls import NOTHING
from ._errors import HoldfastError, Invalid, Rejected, Unavailable, Unknown, is_outage
from ._held import log
from ._litellm_details import details_of_failure, details_of_success
from ._litellm_names import labels_of as labels_of  # noqa: PLC0414
from ._litellm_names import tenant_of as tenant_of  # noqa: PLC0414
from ._litellm_names import user_of as user_of  # noqa: PLC0414
from ._requests import Labels
from .asgi import told

GRACE_S = 30.0
"""How long a request may have ended before its usage is reported. LiteLLM reports in the background."""

CORRECTION_S = 3600.0
"""How long a later report can correct the estimate of a request that ended without one."""

WITHOUT_LABELS_S = 60.0
"""How long the callback sends no labels after a gateway of an earlier release has refused them."""

NO_LABELS = '"optional_labels" is an unknown field'
"""How that refusal begins. Nothing that a caller sends can stand at this place."""

COMPLETION_TOKENS = 4096
"""What is held for a completion without a bound. Holdfast's gateway holds the same."""

BYTES_PER_TOKEN = 3
MEDIA_TOKENS = 1500
MEDIA = frozenset(
    {"image", "image_url", "input_image", "input_audio", "file", "input_file", "document", "video_url"}
)
PROMPTS = ("messages", "prompt", "input", "system", "instructions", "tools", "contents")
BOUNDS = ("max_tokens", "max_completion_tokens", "max_output_tokens")

NOT_SENT = frozenset({"ConnectError", "ConnectTimeout"})
STOPPED_WAITING = frozenset({499, 504, 520, 524, 598, 599})
"""Statuses of a proxy on the way. The provider may have run the request."""
PLATFORMS_FAULT = frozenset({401, 402, 407, 408, 429})
"""The provider has not run the request, because of the key or the account, or for lack of capacity."""


class _Call:
    """A request of a caller."""

    def __init__(self, reservation: AsyncReservation) -> None:
        self.reservation = reservation
        self.has_reached_provider = False


class Callback(CustomLogger):
    """The callback. To change who pays, put one of your own in a file beside the configuration, and name that there.

    - `tenant` and `user` get LiteLLM's `UserAPIKeyAuth`.
    - `labels` gets that and the request. Labels that the plan does not declare have no effect.
    - `currency_per_usd` converts LiteLLM's costs if the plan's currency is not USD.
    - `open=True` lets requests pass uncounted while the limits cannot be checked. Otherwise they get 503.
    - `client` is an `AsyncClient`. By default the callback makes one from HOLDFAST_URL and HOLDFAST_API_KEY.
    """

    def __init__(
        self,
        *,
        tenant: Callable[[Any], str] = tenant_of,
        user: Callable[[Any], str | None] = user_of,
        labels: Callable[[Any, Mapping[str, Any]], Labels] = labels_of,
        currency_per_usd: float = 1.0,
        open: bool = False,
        client: AsyncClient | None = None,
    ) -> None:
        super().__init__()
        self._tenant, self._user, self._rate = tenant, user, currency_per_usd
        self._labels = labels
        self._sends_labels_at = time.monotonic()
        self._open = open
        self._client = client
        # By the id that LiteLLM gives a request. Callers may choose it, so that several have the same.
        self._calls: dict[str, list[_Call]] = {}

    def __init_subclass__(cls) -> None:
        """LiteLLM only calls this hook if the class itself has it."""
        super().__init_subclass__()
        cls.async_pre_call_hook = cls.async_pre_call_hook  # type: ignore[method-assign]

    async def async_pre_call_hook(
        self, user_api_key_dict: Any, cache: object, data: dict[str, Any], call_type: str
    ) -> None:
        """Reserves, before LiteLLM chooses a deployment."""
        models = data.get("model")
        if not isinstance(models, str):
            return
        id = str(data.get("litellm_call_id"))
        route, prompt, completion = estimate(data, call_type)
        labels = self._labels(user_api_key_dict, data)
        # LiteLLM asks each model of a list, and reports one of them. The others count as held.
        for model in models.split(","):
            of_prompt, of_completion = prices(model.strip(), int(time.monotonic() // 60))
            reserve = functools.partial(
                self._made_client().reserve,
                self._tenant(user_api_key_dict),
                route,
                user=self._user(user_api_key_dict),
                model=model.strip(),
                tokens=max(prompt + completion, 1),
                micros=self._micros(prompt * of_prompt + completion * of_completion),
            )
            try:
                self._add(id, _Call(await self._enter(reserve, labels)))
            except HoldfastError as error:
                if not (self._open and is_outage(error)):
                    raise refusal(error) from error
                log.warning("a request for the model %s passes uncounted: %s", model, error)

    async def _enter(self, reserve: Callable[..., Reserve], labels: Labels) -> AsyncReservation:
        """Reserves with the labels. A gateway that knows no labels has no limit for them, and is asked again without."""
        if time.monotonic() >= self._sends_labels_at:
            try:
                return await reserve(optional_labels=labels).__aenter__()
            except Invalid as error:
                if not str(error).startswith(NO_LABELS):
                    raise
                self._sends_labels_at = time.monotonic() + WITHOUT_LABELS_S
        return await reserve().__aenter__()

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
        """Settles. Also called for streams that the caller has left, with the usage until then."""
        id = str(kwargs.get("litellm_call_id"))
        for call in self._calls.get(id, [])[:1]:
            self._forget(id, call)
            report: Mapping[str, Any] = kwargs.get("standard_logging_object") or {}
            tokens, micros = report.get("total_tokens") or 0, self._micros(report.get("response_cost"))
            call.reservation.describe(details_of_success(report, response_obj))
            if report.get("cache_hit"):
                await self._end(call, {"tokens": 0, "micros": 0})
            else:
                await self._end(call, {"tokens": tokens, "micros": micros} if tokens else {})

    async def async_post_call_failure_hook(
        self,
        request_data: dict[str, Any],
        original_exception: Exception,
        user_api_key_dict: object,
        traceback_str: str | None = None,
    ) -> None:
        """Settles what has failed for good. `async_log_failure_event` also comes before a retry, so it is not used."""
        id = str(request_data.get("litellm_call_id"))
        for call in self._calls.get(id, [])[:1]:
            used = used_by_failure(original_exception) if call.has_reached_provider else NOTHING
            call.reservation.describe(details_of_failure(original_exception))
            if used:
                self._forget(id, call)
            else:
                asyncio.get_running_loop().call_later(CORRECTION_S, self._forget, id, call)
            await self._end(call, used)

    async def _end(self, call: _Call, used: dict[str, Any]) -> None:
        """Settles what was used, or corrects the estimate. If `used` is empty, nobody knows, and it counts as held."""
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
        return round((usd or 0) * self._rate * 1_000_000)


def refusal(error: HoldfastError) -> HTTPException:
    """What the caller gets."""
    if isinstance(error, Rejected):
        return HTTPException(429, detail=str(error), headers=told(error))
    if isinstance(error, (Unavailable, Unknown)):
        detail = "the limits could not be checked, so the request was not served; try again later"
        return HTTPException(503, detail=detail, headers={"retry-after": "1"})
    if isinstance(error, Invalid) and error.reason == "INVALID":
        return HTTPException(400, detail=str(error))
    log.error(
        "the gateway refuses all requests of this proxy; check HOLDFAST_URL and HOLDFAST_API_KEY: %s", error
    )
    return HTTPException(500, detail="the limits of this proxy are not set up correctly")


def estimate(data: Mapping[str, Any], call_type: str) -> tuple[str, int, int]:
    """The route, and the tokens of the prompt and of the completion at most."""
    prompt = sum(tokens_in(data.get(name)) for name in PROMPTS)
    if "embedding" in call_type:
        return "embeddings", prompt, 0
    if not any(word in call_type for word in ("completion", "responses", "messages", "generate_content")):
        return call_type, prompt, 0
    bounds = [data[name] for name in BOUNDS if isinstance(data.get(name), int)] or [COMPLETION_TOKENS]
    choices = data["n"] if isinstance(data.get("n"), int) else 1
    return "chat.generate", prompt, max(0, *bounds) * max(1, choices)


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
        log.debug("LiteLLM has no price for the model %s: %s", model, error)
        return 0.0, 0.0


def used_by_failure(exception: BaseException) -> dict[str, int]:
    """What a provider charges for a request that has failed. Empty if nobody knows: then it counts as held."""
    causes = {type(cause).__name__ for cause in _causes(exception)}
    if causes & NOT_SENT:
        return NOTHING
    status = getattr(exception, "status_code", None)
    if "HTTPStatusError" not in causes or not isinstance(status, int) or status in STOPPED_WAITING:
        return {}
    return NOTHING if status in PLATFORMS_FAULT or status >= 500 else {"tokens": 0, "micros": 0}


def _causes(exception: BaseException | None) -> Iterator[BaseException]:
    seen: set[int] = set()
    while exception is not None and id(exception) not in seen:
        seen.add(id(exception))
        yield exception
        exception = exception.__cause__ or exception.__context__


callback = Callback()
