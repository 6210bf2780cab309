"""The service of test_situations.py, with FastAPI."""

import asyncio
import os
from pathlib import Path
from uuid import UUID

from fastapi import FastAPI, Request
from fastapi.middleware.cors import CORSMiddleware
from fastapi.responses import FileResponse, PlainTextResponse, StreamingResponse

import holdfast
from holdfast.asgi import Limits, header, path

MARKS = Path(os.environ["MARKS"])
HOLDS = {"none": {}, "wrong": {"units": -1}}

client = holdfast.AsyncClient()
sync_client = holdfast.Client()
# Both clients have a connection before a server forks this process.
asyncio.run(client.balance("nobody"))
sync_client.balance("nobody")


def find_customer(scope):
    name = header(scope, "x-customer")
    if name and name.isdecimal():
        return int(name)
    return UUID(name) if name and len(name) == 36 else name


def find_hold(scope):
    hold = Request(scope).query_params.get("hold", "30")
    return HOLDS[hold] if hold in HOLDS else {"units": float(hold)}


def write_refusal(error, scope):
    if header(scope, "x-own-refusal") and isinstance(error, holdfast.Rejected):
        return PlainTextResponse(f"pay for {error.limit}", 402)
    return None


async def pause(request, moment):
    if request.query_params.get("pause") == moment:
        name = request.headers["x-customer"]
        (MARKS / f"{name}.paused").touch()
        while not (MARKS / f"{name}.go").exists():
            await asyncio.sleep(0.01)


def make_app(is_open):
    app = FastAPI()
    app.add_middleware(CORSMiddleware, allow_origins=["*"])
    app.add_middleware(
        Limits,
        client=client,
        tenant=lambda scope: None if path(scope) == "/billing" else find_customer(scope),
        amounts=find_hold,
        free=lambda status: status >= 400,
        refusal=write_refusal,
        open=is_open,
        wait=5,
    )

    @app.middleware("http")
    async def look_up_key(request, call_next):
        await pause(request, "lookup")
        return await call_next(request)

    app.get("/billing")(billing)
    app.get("/work/{way}")(work)
    return app


async def billing(request: Request):
    customer = find_customer(request.scope)
    if "sync" in request.query_params:
        return {"used": (await asyncio.to_thread(sync_client.balance, customer)).used}
    return {"used": (await client.balance(customer)).used}


async def work(request: Request, way: str):
    await pause(request, "work")
    request.state.holdfast.use(units=5)
    with (MARKS / f"{request.headers['x-customer']}.done").open("a") as done:
        done.write("x")

    async def parts():
        yield "first"
        await pause(request, "body")
        yield "second"

    if way == "error":
        raise RuntimeError("the handler has a bug")
    if way == "file":
        return FileResponse(__file__)
    return StreamingResponse(parts()) if way == "stream" else {"done": True}


app = make_app(is_open=False)
open_app = make_app(is_open=True)
