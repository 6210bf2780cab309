"""Mocks of the clouds' model APIs. They check credential and shape of a request, and get the answer from the stand-in."""

import json
import re
from urllib.parse import unquote

import tenants
from gateways import send
from mocks import Mock, Response, json_response
from signatures import verify_signature

UNKNOWN_OPERATION = {"Output": {"__type": "com.amazon.coral.service#UnknownOperationException"}, "Version": "1.0"}
USAGE = {"stand_in_prompt_tokens": 100, "stand_in_tokens": 20}


def ask_stand_in(path, body, version):
    if path.endswith("/count_tokens"):
        return json_response({"input_tokens": 100})
    headers = {"anthropic-version": version} if version else {}
    answer = send(tenants.UPSTREAM, path, body | {"metadata": USAGE}, headers)
    return Response(answer.status, answer.text, {"Content-Type": answer.headers["Content-Type"]})


class Provider(Mock):
    """Takes the unexpired bearer tokens of one service, at the paths that Azure and Bedrock have for both APIs."""

    refusal_status = 401

    def __init__(self, service):
        super().__init__()
        self.service = service
        # The credential of each accepted request.
        self.credentials = []

    def upstream(self, dialect="anthropic", **settings):
        url = self.url + {"anthropic": "/anthropic", "openai": "/openai/v1"}[dialect]
        identity = self.service.identity()
        return {"name": "cloud", "url": url, "dialect": dialect, "identity": identity, **settings}

    def respond(self, request):
        assert "x-api-key" not in request.headers and "api-key" not in request.headers
        assert len(request.headers.get_all("Authorization")) == 1
        self.credentials.append(self.authenticate(request))
        return self.answer(request)

    def authenticate(self, request):
        valid = {f"Bearer {credential.token}": credential for credential in self.service.valid_credentials()}
        return valid[request.headers["Authorization"]]

    def answer(self, request):
        if request.method == "GET":
            assert request.path.startswith("/openai/v1/models")
            return json_response({"object": "list", "data": []})
        assert re.fullmatch("/anthropic/v1/messages(/count_tokens)?|/openai/v1/(chat/completions|responses)", request.path)
        return ask_stand_in("/v1/" + request.path.partition("/v1/")[2], request.json(), request.headers["anthropic-version"])


class Bedrock(Provider):
    refusal_status = 403
    signing_name = "bedrock"

    def authenticate(self, request):
        return verify_signature(request, self.url, self.signing_name, self.service.valid_credentials())


class Vertex(Provider):
    location = "/v1/projects/acme/locations/europe-west1"

    def upstream(self, **settings):
        return super().upstream(**{"url": self.url + self.location, "hosted": "vertex", **settings})

    def answer(self, request):
        assert request.method == "POST"
        pattern = rf"{self.location}/publishers/anthropic/models/([\w.@-]+):(rawPredict|streamRawPredict)"
        model, method = re.fullmatch(pattern, unquote(request.target)).groups()
        body = request.json()
        assert len(json.loads(request.body, object_pairs_hook=list)) == len(body), "a field appears twice"
        version = body.pop("anthropic_version")
        assert version in ["vertex-2023-10-16", "2026-10-21"]
        assert body.get("stream", False) == (method == "streamRawPredict")
        if model == "count-tokens":
            assert "model" in body
            return ask_stand_in("/v1/messages/count_tokens", body, version)
        assert "model" not in body
        return ask_stand_in("/v1/messages", body | {"model": model.replace("@", "-")}, version.replace("vertex-2023-10-16", "2023-06-01"))
