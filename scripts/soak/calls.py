"""The kinds of request. Each returns how it has ended, and what the ledger may book for it."""

import contextlib
import dataclasses
import datetime
import enum
import http.client
import json
import random
import time
from collections.abc import Iterator
from typing import NamedTuple

from loopback import PATIENCE_S, Failed

CONNECTION_ERRORS = (OSError, http.client.HTTPException)
ESTIMATED_BYTES_PER_TOKEN = 3
ULID_DIGITS = "0123456789ABCDEFGHJKMNPQRSTVWXYZ"


class Ending(enum.StrEnum):
    ANSWERED = "answered"
    ON_SHARD = "answered from a shard"
    ABANDONED = "abandoned"
    REFUSED = "refused"
    UNAVAILABLE = "unavailable"
    BROKEN = "broken off"


class Outcome(NamedTuple):
    ending: Ending
    tokens_min: int = 0
    tokens_max: int = 0


@dataclasses.dataclass
class Caller:
    """Without a tenant, the caller is an operator."""

    address: str
    tenant: str | None
    user: str
    dice: random.Random

    @contextlib.contextmanager
    def send(self, method: str, path: str, body: object = None) -> Iterator[http.client.HTTPResponse]:
        headers = {"x-tenant": self.tenant, "x-user": self.user} if self.tenant else {}
        with contextlib.closing(http.client.HTTPConnection(self.address, timeout=PATIENCE_S)) as connection:
            connection.request(method, path, json.dumps(body).encode() if body else None, headers)
            with connection.getresponse() as response:
                yield response


def read_refusal(response: http.client.HTTPResponse) -> Outcome:
    """A request that never reached the provider costs nothing."""
    text = response.read().decode()
    if response.status == 429:
        return Outcome(Ending.REFUSED)
    if response.status == 503:
        return Outcome(Ending.UNAVAILABLE)
    raise Failed(f"status {response.status}: {text[:300]}")


def read_answer(response: http.client.HTTPResponse, is_stream: bool) -> Outcome:
    """A whole answer costs exactly what it reports."""
    text = response.read().decode()
    if is_stream:
        events = [line.removeprefix("data: ") for line in text.splitlines() if line.startswith("data: ")]
        if events[-1:] != ["[DONE]"]:
            raise Failed(f"a stream has ended with {text[-300:]}")
        text = events[-2]
    tokens = json.loads(text)["usage"]["total_tokens"]
    return Outcome(Ending.ON_SHARD if response.getheader("x-holdfast-shard") else Ending.ANSWERED, tokens, tokens)


def chat(caller: Caller, model: str = "large", words_max: int = 100, is_stream: bool = False, hangs_up: bool = False) -> Outcome:
    tokens = caller.dice.randint(5, 15)
    prompt = "word " * caller.dice.randint(1, words_max)
    orders = {"stand_in_tokens": tokens}
    body = {"model": model, "max_tokens": tokens, "messages": [{"role": "user", "content": prompt}], "metadata": orders}
    if is_stream:
        orders["stand_in_tokens_per_s"] = 20
        body |= {"stream": True, "stream_options": {"include_usage": True}}
    # An interrupted request pays at most its hold: the estimate of its text, which is a part of the body, and `max_tokens`.
    hold_max = len(json.dumps(body)) // ESTIMATED_BYTES_PER_TOKEN + tokens
    try:
        with caller.send("POST", "/v1/chat/completions", body) as response:
            if response.status != 200:
                return read_refusal(response)
            if hangs_up:
                response.readline()
                # The provider has begun to answer, so the request is not free.
                return Outcome(Ending.ABANDONED, 1, hold_max)
            return read_answer(response, is_stream)
    except ConnectionRefusedError:
        return Outcome(Ending.BROKEN)
    except CONNECTION_ERRORS:
        return Outcome(Ending.BROKEN, 0, hold_max)


def repeat_until_done(caller: Caller, method: str, path: str, body: object) -> None:
    give_up = time.monotonic() + PATIENCE_S
    while time.monotonic() < give_up:
        with contextlib.suppress(*CONNECTION_ERRORS), caller.send(method, path, body) as response:
            text = response.read().decode()
            if response.status in (200, 201):
                return
            if response.status not in (503, 504):
                raise Failed(f"{method} {path}: status {response.status}: {text[:300]}")
        time.sleep(1)
    raise Failed(f"{method} {path} was never answered")


def reserve_and_settle(caller: Caller) -> Outcome:
    """Calls of the JSON API are repeated under one id, so their usage is exact despite every fault."""
    number = round(time.time() * 1000) << 80 | caller.dice.getrandbits(80)
    ulid = "".join(ULID_DIGITS[number >> shift & 31] for shift in range(125, -1, -5))
    tokens = caller.dice.randint(1, 100)
    repeat_until_done(caller, "PUT", f"/v1/reservations/{ulid}", {"route": "render", "amounts": {"tokens": 100}, "start": {}})
    repeat_until_done(caller, "POST", f"/v1/reservations/{ulid}/settle", {"used": {"tokens": tokens}})
    return Outcome(Ending.ANSWERED, tokens, tokens)


def poll_console(caller: Caller) -> Outcome:
    """One of the console's two polls, or a call with which it loads a page."""
    since = datetime.datetime.now(datetime.UTC) - datetime.timedelta(minutes=5)
    polls = ["rates", f"usage/activity?from={since:%Y-%m-%dT%H:%M:00Z}"]
    pages = ["balances?most=200", "cluster", "upstreams", "usage/rows?most=50"]
    path = caller.dice.choice([*polls, caller.dice.choice(pages)])
    try:
        with dataclasses.replace(caller, tenant=None).send("GET", f"/api/admin/{path}") as response:
            if response.status == 504:
                return Outcome(Ending.UNAVAILABLE)
            if response.status != 200:
                return read_refusal(response)
            json.load(response)
            return Outcome(Ending.ANSWERED)
    except CONNECTION_ERRORS:
        return Outcome(Ending.BROKEN)
