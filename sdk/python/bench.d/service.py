"""An ASGI service for bench.py. LIMITER chooses what each request passes, and SCENE what it reserves."""

import itertools
import os
import time

from redis.asyncio import Redis

from holdfast.asgi import App, Limits, Receive, Scope, Send

SCENE = os.environ["SCENE"]
TENANTS = itertools.cycle([f"tenant-{number}" for number in range(1_000 if SCENE == "tenants" else 1)])


async def respond(scope: Scope, receive: Receive, send: Send) -> None:
    """The handler."""
    if SCENE == "labels" and (reservation := scope.get("state", {}).get("holdfast")):
        reservation.describe({"model": "large-2", "tokens": {"input": 4, "output": 3}})
    await send({"type": "http.response.start", "status": 200, "headers": []})
    await send({"type": "http.response.body", "body": str(time.process_time()).encode()})


def make_app() -> App:
    """The handler behind its limiter."""
    counters = Redis.from_url(os.environ["REDIS_URL"])

    async def count_in_redis(scope: Scope, receive: Receive, send: Send) -> None:
        key = f"bench:{next(TENANTS)}"
        await counters.incrby(key, 10)
        await respond(scope, receive, send)
        await counters.decrby(key, 3)

    limits = Limits(
        respond,
        tenant=lambda _: next(TENANTS),
        user=lambda _: "spent" if SCENE == "refused" else None,
        labels=lambda _: {"run": "r1"} if SCENE == "labels" else {},
        amounts=lambda _: {"tokens": 10},
    )
    apps: dict[str, App] = {"none": respond, "redis": count_in_redis, "holdfast": limits}
    limited = apps[os.environ["LIMITER"]]

    async def app(scope: Scope, receive: Receive, send: Send) -> None:
        await (respond if scope["path"] == "/cpu" else limited)(scope, receive, send)

    return app
