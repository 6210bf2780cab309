"""The ways into the ledger. A way runs three times, each in front of or beside one of three gateways."""

import functools
import json
import os
import re
import shutil
import sys
from pathlib import Path

from processes import REPOSITORY, WORK, Server, file, free_port, holdfast
from provider import Authenticator
from tenants import HOLDFAST

APPS = Path(__file__).parent / "apps"
# Otherwise LiteLLM loads these lists from the internet.
LISTS = ("MODEL_COST_MAP", "ANTHROPIC_BETA_HEADERS", "BLOG_POSTS", "POLICY_TEMPLATES", "AUTOROUTER_PRESETS")
OFFLINE = {"LITELLM_TELEMETRY_DISABLED": "True", **{f"LITELLM_LOCAL_{name}": "True" for name in LISTS}}


def recipe(page, heading, number=0):
    """A block of code under a heading of the manual."""
    text = (REPOSITORY / "docs" / page).read_text().split(f"# {heading}\n")[1]
    return re.findall(r"```\w+\n(.*?)```", text, re.DOTALL)[number]


def replaced(text, changes):
    for old in changes:
        assert old in text, old
    return re.sub("|".join(map(re.escape, changes)), lambda found: str(changes[found[0]]), text)


@functools.cache
def key(name, *options):
    return holdfast("key", "create", name, *options)


def start_envoy(port, config):
    options = ["--use-dynamic-base-id", "--concurrency", "1", "--log-level", "warning"]
    return Server("envoy", port, [os.environ["ENVOY"], "--config-path", file(f"envoy-{port}.yaml", config), *options])


def start_litellm(config, **environment):
    port = free_port()
    options = ["--config", file(f"litellm-{port}.yaml", config), "--host", "127.0.0.1", "--port", port]
    return Server("litellm", port, [os.environ["LITELLM"], *options], **OFFLINE, **environment)


def sdk_settings(gateway):
    return {
        "HOLDFAST_URL": gateway.url,
        "HOLDFAST_API_KEY": key("own-gateway", "--gateway"),
        "PYTHONPATH": f"{REPOSITORY / 'sdk/python/src'}:{APPS}",
    }


@functools.cache
def link_node_packages():
    packages = WORK / "node_modules"
    packages.mkdir()
    (packages / "express").symlink_to(Path(os.environ["NODE_PACKAGES"], "express"))
    (packages / "holdfast").symlink_to(REPOSITORY / "sdk/typescript")


class Way:
    row = ""  # its name in the manual's table
    lacks = ()  # the promises that it does not keep
    admits_by_itself = True  # otherwise our gateway holds and settles for it
    more_fields = {}  # what its callers must add to a stream
    status_without_ledger = 503

    def __init__(self, gateways, provider):
        self.provider = provider
        self.servers = [self.start(gateway) for gateway in gateways]
        self.admitting = self.servers if self.admits_by_itself else gateways

    def headers(self, tenant, user):
        return {"X-Tenant": tenant, **({"X-User": user} if user else {})}

    def stop(self):
        for server in self.servers:
            server.kill()


class Gateway(Way):
    row = "Holdfast's gateway"

    def start(self, gateway):
        return gateway

    def headers(self, tenant, user):
        options = ("--tenant", tenant, *(("--user", user) if user else ()))
        return {"Authorization": f"Bearer {key(f'{tenant}-{user}', *options)}"}

    def stop(self):
        """Other ways need the gateways."""


class WithTokens(Way):
    def headers(self, tenant, user):
        return {"Authorization": f"Bearer {tenant}.{user or ''}"}


class Front(WithTokens):
    admits_by_itself = False
    authenticator = Authenticator()

    def config(self, heading, gateway, port):
        changes = {
            "FRONT_KEY": key("front", "--tenant", "front", "--forward-only"),
            "gateway-1.internal": "127.0.0.1",
            "8080": gateway.url.rsplit(":")[-1],
            "auth.internal": "127.0.0.1",
            "9000": self.authenticator.server_port,
            "8000": port,
        }
        return replaced(recipe("operate/proxy.md", heading), changes)


class NginxInFront(Front):
    row = "nginx in front of it"

    def start(self, gateway):
        port = free_port()
        server = self.config("With nginx", gateway, f"127.0.0.1:{port}")
        folders = "".join(f"{kind}_temp_path {WORK}/{kind};" for kind in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
        config = f"daemon off; master_process off; pid {WORK}/{port}.pid; events {{}} http {{ access_log off; {folders} {server} }}"
        return Server("nginx", port, ["nginx", "-e", "stderr", "-c", file(f"nginx-{port}.conf", config)])


class EnvoyInFront(Front):
    row = "Envoy in front of it"

    def start(self, gateway):
        port = free_port()
        return start_envoy(port, replaced(self.config("With Envoy", gateway, port), {"0.0.0.0": "127.0.0.1"}))


class EnvoyService(Way):
    row = "Envoy's rate limit service"
    lacks = ("W4", "W6")
    more_fields = {"stream_options": {"include_usage": True}}
    status_without_ledger = 429

    def start(self, gateway):
        port = free_port()
        sample = (REPOSITORY / "scripts/clients.d/ratelimit/envoy.yaml").read_text()
        # A busy machine may take longer than the time after which Envoy lets a request through.
        changes = {" 10000 ": f" {port} ", " 9000 ": f" {self.provider.server_port} ", " 8090 ": f" {gateway.envoy_port} ", "0.250s": "20s"}
        return start_envoy(port, replaced(sample, changes))


class LiteLlm(WithTokens):
    row = "LiteLLM's callback"

    def start(self, gateway):
        deployment = {"api_base": f"{self.provider.url}/v1", "api_key": "sk-test"}
        models = [{"model_name": name, "litellm_params": {"model": f"openai/{name}", **deployment}} for name in ("large", "small")]
        shutil.copy(APPS / "litellm_tokens.py", WORK)
        config = {
            "model_list": models,
            "litellm_settings": {"callbacks": "holdfast.litellm.callback"},
            "general_settings": {"master_key": "sk-only-for-this-test-0123456789abcdef", "custom_auth": "litellm_tokens.caller"},
        }
        return start_litellm(json.dumps(config), **sdk_settings(gateway))


class Asgi(Way):
    row = "ASGI middleware"

    def start(self, gateway):
        port = free_port()
        command = [sys.executable, "-m", "uvicorn", "asgi_app:app", "--port", port]
        return Server("asgi", port, command, PROVIDER=self.provider.url, **sdk_settings(gateway))


class Express(Way):
    row = "Express middleware"

    def start(self, gateway):
        port = free_port()
        link_node_packages()
        if not (WORK / "express_app.mjs").exists():
            shutil.copy(APPS / "express_app.mjs", WORK)
        return Server("express", port, ["node", "express_app.mjs", port], PROVIDER=self.provider.url, **sdk_settings(gateway))


class RustLimiter(Way):
    row = "Rust `Limiter`"

    def start(self, gateway):
        port, program = free_port(), Path(HOLDFAST).parent / "examples/axum_service"
        assert program.exists(), f"{program} is missing: cargo build --workspace --examples"
        command = [program, f"axum-{port}", f"127.0.0.1:{port}", os.environ["HOLDFAST_ENDPOINTS"].split(",")[-1], self.provider.url]
        return Server("axum", port, command, HOLDFAST_TOKEN=key("own-gateway", "--gateway"))


WAYS = [Gateway, NginxInFront, EnvoyInFront, EnvoyService, LiteLlm, Asgi, Express, RustLimiter]
