"""A small gateway with the ASGI middleware."""

import os
import re

import httpx
from fastapi import FastAPI, Request
from fastapi.responses import StreamingResponse

from holdfast.asgi import Limits, header

app = FastAPI()
provider = httpx.AsyncClient(base_url=os.environ["PROVIDER"], timeout=None, verify=False)
app.add_middleware(
    Limits,
    tenant=lambda scope: header(scope, "x-tenant"),
    user=lambda scope: header(scope, "x-user"),
    amounts=lambda _: {"tokens": 600},
)


@app.post("/v1/chat/completions")
async def chat(request: Request):
    body, reservation = await request.json(), request.state.holdfast
    if reservation.tier == "DEGRADED_HEAVY":
        body["model"] = "small"
    body["stream_options"] = {"include_usage": True}
    answer = await provider.post(request.url.path, json=body)

    async def lines():
        # The usage is known only after the headers have left.
        for line in answer.text.splitlines(keepends=True):
            yield line
            if usage := re.search(r'"total_tokens": (\d+)', line):
                reservation.use(tokens=int(usage[1]))

    return StreamingResponse(lines(), media_type=answer.headers["content-type"])
