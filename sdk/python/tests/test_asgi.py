"""The middleware, alone and in FastAPI."""

import asyncio
import json
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Any

import httpx
import pytest
from conftest import PATIENCE_S
from gateway import Gateway, refusal

import holdfast
from holdfast.asgi import App, Limits, Message, Receive, Scope, Send, header


def tenant(scope: Scope) -> str | None:
    return header(scope, "X-Tenant")


async def tokens(_: Scope) -> dict[str, int]:
    return {"tokens": 600}


async def ask(app: App, *, tenant: str | None = "acme", hangs_up_after: int = 100) -> list[Message]:
    """Sends a request, and returns the messages of the response."""
    headers = [] if tenant is None else [(b"x-tenant", tenant.encode())]
    sent: list[Message] = []

    async def receive() -> Message:
        return {"type": "http.request", "body": b""}

    async def send(message: Message) -> None:
        if len(sent) == hangs_up_after:
            raise OSError("the caller has hung up")
        sent.append(message)

    await app({"type": "http", "path": "/", "headers": headers}, receive, send)
    return sent


def run(gateway: Gateway, app: App, work: Callable[[App], Awaitable[Any]], **options: Any) -> Any:
    async def whole() -> Any:
        async with holdfast.AsyncClient(gateway.url, deadline=options.pop("deadline", PATIENCE_S)) as client:
            return await work(Limits(app, client=client, tenant=tenant, **options))

    return asyncio.run(whole())


async def stream(scope: Scope, receive: Receive, send: Send) -> None:
    await send({"type": "http.response.start", "status": 200, "headers": []})
    for _ in range(3):
        await send({"type": "http.response.body", "body": b"word ", "more_body": True})
    scope["state"]["holdfast"].use(tokens=3)
    await send({"type": "http.response.body", "body": b""})


def test_a_stream_is_settled_when_it_has_ended(gateway: Gateway) -> None:
    async def work(app: App) -> None:
        assert len(await ask(app)) == 5

    run(
        gateway,
        stream,
        work,
        amounts=tokens,
        user=lambda _: "ada",
        route=lambda scope: f"GET {scope['path']}",
    )
    reserve, settle = gateway.got
    wanted = {"tenant": "acme", "user": "ada", "route": "GET /", "amounts": {"tokens": 600}, "start": {}}
    assert (reserve.document, settle.document) == (wanted, {"used": {"tokens": 3}})


def test_a_stream_that_breaks_off_counts_as_held(gateway: Gateway) -> None:
    async def work(app: App) -> None:
        with pytest.raises(OSError, match="hung up"):
            await ask(app, hangs_up_after=2)

    run(gateway, stream, work, amounts=tokens)
    assert gateway.used("tokens") == 600


def test_a_request_without_a_tenant_is_not_counted(gateway: Gateway) -> None:
    async def work(app: App) -> None:
        assert len(await ask(app, tenant=None)) == 5

    run(gateway, stream, work)
    assert not gateway.got


def test_requests_may_pass_while_the_limits_cannot_be_checked(gateway: Gateway) -> None:
    gateway.answers, gateway.repeats = [refusal(503, "NO_LEADER", effect="none")], True

    async def work(app: App) -> None:
        assert len(await ask(app)) == 5

    run(gateway, stream, work, deadline=0.1, open=True)


@pytest.mark.parametrize(
    ("answer", "status"),
    [
        (None, 429),
        (refusal(400, "INVALID", wrong_input=True), 400),
        (refusal(503, "NO_LEADER", effect="none"), 503),
        ({"lost": True}, 503),
    ],
)
def test_refused_requests_do_not_reach_the_application(gateway: Gateway, answer: Any, status: int) -> None:
    gateway.limit, gateway.answers, gateway.repeats = 0, [answer] if answer else [], True

    async def work(app: App) -> None:
        start, body = await ask(app)
        headers = dict(start["headers"])
        assert start["status"] == status
        assert headers[b"content-type"] == b"application/problem+json"
        assert "detail" in json.loads(body["body"])
        if status == 429:
            assert (headers[b"retry-after"], headers[b"ratelimit"]) == (b"30", b'"total";r=0;t=30')
        gateway.answers = []

    run(gateway, stream, work, deadline=0.2 if status == 503 else PATIENCE_S)


def test_a_wrong_key_is_the_servers_fault(gateway: Gateway) -> None:
    gateway.answers = [refusal(401, "UNAUTHENTICATED")]
    with pytest.raises(holdfast.Invalid, match="UNAUTHENTICATED"):
        run(gateway, stream, ask)


def test_fastapi(gateway: Gateway, monkeypatch: pytest.MonkeyPatch) -> None:
    fastapi = pytest.importorskip("fastapi")
    monkeypatch.setenv("HOLDFAST_URL", gateway.url)
    app = fastapi.FastAPI()
    app.add_middleware(Limits, tenant=tenant, amounts=tokens)

    def answer(request: Any) -> dict[str, str]:
        request.state.holdfast.use(tokens=212)
        return {"tier": request.state.holdfast.tier}

    # FastAPI finds the request by its type.
    answer.__annotations__["request"] = fastapi.Request
    app.get("/")(answer)

    async def work() -> None:
        transport = httpx.ASGITransport(app)
        async with httpx.AsyncClient(transport=transport, base_url="http://app") as caller:
            answered = await caller.get("/", headers={"X-Tenant": "acme"})
            assert answered.json() == {"tier": "NORMAL"}
            assert gateway.used("tokens") == 212
            gateway.limit = 1
            refused = await caller.get("/", headers={"X-Tenant": "acme"})
            assert (refused.status_code, refused.headers["retry-after"]) == (429, "30")

    asyncio.run(work())


def test_a_response_gets_the_quota_headers_that_it_lacks(gateway: Gateway) -> None:
    async def app(scope: Scope, receive: Receive, send: Send) -> None:
        await send({"type": "http.response.start", "status": 200, "headers": [(b"RateLimit", b"own")]})

    gateway.answers = [{"body": {"headers": {"x-quota-used": "600", "ratelimit": "ours"}}}]
    (start,) = run(gateway, app, ask)
    assert start["headers"] == [
        (b"RateLimit", b"own"),
        (b"x-quota-tier", b"NORMAL"),
        (b"x-quota-used", b"600"),
    ]


@pytest.mark.parametrize(
    ("script", "cost"),
    [
        ("200", 600),
        ("404", 0),
        ("use 404", 3),
        ("404 use", 3),
        ("settle 404", 7),
        ("", 0),
        ("raise", 0),
        ("use raise", 3),
        ("200 raise", 600),
        ("zero 200 raise", 0),
        ("zero 200 use raise", 3),
        ("303", 600),
        ("200 end raise", 600),
        ("200 disconnect raise", 600),
        ("disconnect use 200", 3),
        ("disconnect raise", 600),
        ("disconnect 400", 0),
        ("disconnect 499", 600),
        ("disconnect 500", 600),
        ("404 disconnect", 0),
        ("unsendable 404", 0),
        ("unsendable 500", 600),
        ("cancel", 600),
    ],
)
def test_a_free_response_costs_one_request(gateway: Gateway, script: str, cost: int) -> None:
    async def app(scope: Scope, receive: Receive, send: Send) -> None:
        for step in script.split():
            if step.isdecimal():
                await send({"type": "http.response.start", "status": int(step)})
            elif step == "end":
                await send({"type": "http.response.body"})
            elif step == "zero":
                scope["state"]["holdfast"].use(units=0)
            elif step == "use":
                scope["state"]["holdfast"].use(units=2.5)
            elif step == "settle":
                await scope["state"]["holdfast"].settle(units=7)
            elif step == "disconnect":
                await receive()
            elif step == "raise":
                raise OSError("the disk is full")
            elif step == "cancel":
                raise asyncio.CancelledError

    async def receive() -> Message:
        return {"type": "http.disconnect"}

    async def send(_: Message) -> None:
        if "unsendable" in script:
            raise OSError("the caller has hung up")

    async def work(app: App) -> None:
        with suppress(OSError, asyncio.CancelledError):
            await app({"type": "http", "headers": [(b"x-tenant", b"acme")]}, receive, send)

    run(gateway, app, work, amounts=tokens)
    assert (gateway.used("tokens"), gateway.used("requests")) == (cost, 1)


def test_a_request_that_passes_the_middleware_twice_has_one_reservation(gateway: Gateway) -> None:
    async def app(scope: Scope, receive: Receive, send: Send) -> None:
        scope["state"]["holdfast"].use(units=8)
        await send({"type": "http.response.start", "status": 200})

    run(gateway, Limits(app, tenant=tenant, client=holdfast.AsyncClient(gateway.url)), ask, amounts=tokens)
    assert (gateway.steps, gateway.used("tokens")) == (["reserve", "settle"], 8)
