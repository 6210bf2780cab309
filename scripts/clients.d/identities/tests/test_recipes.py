"""Each recipe of the guide passes the console's Test and serves a chat. Only hosts and the places of secrets are replaced."""

import re
import tomllib
from pathlib import Path
from urllib.parse import urlsplit

import pytest
from aws_sources import REGION, AwsInstance, AwsOtherAccount
from azure_sources import AzureInstance, AzureSecret
from gateways import PROMPT, VERSION
from google_sources import GoogleMetadata
from mocks import Response, json_response, new_secret
from providers import UNKNOWN_OPERATION, Bedrock, Provider, Vertex, ask_stand_in

GUIDE = (Path(__file__).parents[4] / "docs/guides/clouds.md").read_text()
RECIPES = [upstream for block in re.findall(r"```toml\n(.*?)```", GUIDE, re.DOTALL) for upstream in tomllib.loads(block)["upstreams"]]
SOURCES = {kind.source: kind for kind in [AwsInstance, GoogleMetadata, AzureInstance, AzureSecret]}
KEY = new_secret("key")


class ChatOnly(Provider):
    """Has one path for chats, and perhaps a list of models."""

    chat = "/v1/chat/completions"
    base = "/openai/v1"
    has_list = False
    other_path = Response(404, "")

    def answer(self, request):
        if self.has_list and (request.method, request.path) == ("GET", f"{self.base}/models"):
            return json_response({"object": "list", "data": [{"id": "one"}]})
        if (request.method, request.path) != ("POST", self.base + self.chat.removeprefix("/v1")):
            return self.other_path
        if "model" not in request.json():
            return json_response({"error": {"message": "model is required"}}, 400)
        return ask_stand_in(self.chat, request.json(), request.headers["anthropic-version"])


class BedrockRuntime(ChatOnly, Bedrock):
    chat = "/v1/messages"
    base = "/anthropic/v1"
    other_path = json_response(UNKNOWN_OPERATION)


class VertexChat(ChatOnly):
    base = "/v1beta1/projects/PROJECT/locations/REGION/endpoints/openapi"


class VertexClaude(Vertex):
    chat = "/v1/messages"
    location = "/v1/projects/PROJECT/locations/global"


class Azure(ChatOnly):
    has_list = True


class ApiManagement(ChatOnly):
    def respond(self, request):
        assert request.headers.get_all("Ocp-Apim-Subscription-Key") == [KEY]
        assert "Authorization" not in request.headers
        return self.answer(request)


class Gemini(ChatOnly):
    base = "/v1beta/openai"
    has_list = True

    def authenticate(self, request):
        assert request.headers["Authorization"] == f"Bearer {KEY}"


HOSTS = {
    "bedrock-runtime.us-east-1.amazonaws.com": BedrockRuntime,
    "REGION-aiplatform.googleapis.com": VertexChat,
    "aiplatform.googleapis.com": VertexClaude,
    "NAME.openai.azure.com": Azure,
    "NAME.azure-api.net": ApiManagement,
    "generativelanguage.googleapis.com": Gemini,
}


@pytest.fixture
def serve_identity(cloud, gateway, serve):
    """Returns the token service for a recipe's identity, and the identity with the addresses of the mocks."""

    def serve_identity(written):
        service, _ = cloud(SOURCES[written["source"]])
        service.client_id = written.get("client_id")
        identity = written | {"endpoint": service.url, "region": REGION if isinstance(service, AwsInstance) else None}
        if "client_secret_file" in written:
            identity["client_secret_file"] = str(service.token_file)
        if "assume_role_arn" in written:
            service = serve(AwsOtherAccount(gateway.folder, service))
            service.external_id = written["external_id"]
            identity["sts_endpoint"] = service.url
        return service, identity

    return serve_identity


@pytest.mark.parametrize("recipe", RECIPES, ids=lambda recipe: recipe["name"])
def test_a_recipe_passes_the_test_and_serves_a_chat(gateway, serve, serve_identity, recipe):
    service, identity = serve_identity(recipe["identity"]) if "identity" in recipe else (None, None)
    url = urlsplit(recipe["url"])
    provider = serve(HOSTS[url.netloc](service))
    gateway.variables |= {"APIM_KEY": KEY, "GEMINI_API_KEY": KEY}
    gateway.start(recipe | {"url": provider.url + url.path, "identity": identity})
    assert gateway.test_upstream(recipe["name"]) is None
    body = {"model": recipe["models"][0].replace("*", "one"), **PROMPT}
    assert gateway.ask(provider.chat, body, VERSION if "dialect" in recipe else {}).status == 200


def test_a_refused_identity_fails_the_test_of_a_provider_without_a_list(cloud, gateway):
    _, bedrock = cloud(AwsInstance)
    bedrock.fault = lambda request: json_response(UNKNOWN_OPERATION) if request.method == "GET" else Response(403, "")
    gateway.start(bedrock.upstream())
    assert "check the permissions of its identity" in gateway.test_upstream("cloud")


def test_the_guide_names_the_access_scope_and_a_model_of_the_first_plan():
    assert "access scope `cloud-platform`" in GUIDE
    [model] = re.findall(r"such as google/(\S+)", GUIDE)
    assert f" {model}:" in (Path(__file__).parents[3] / "plans/up.yaml").read_text()
