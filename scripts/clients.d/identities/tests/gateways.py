"""A gateway that has only the upstreams and the variables of one test."""

import json
import os
import re
import signal
import subprocess
from contextlib import closing
from http.client import HTTPConnection

import tenants
from mocks import LOOPBACK, SECRET_MARK, Response

PROMPT = {"max_tokens": 50, "messages": [{"role": "user", "content": "Grüße"}]}
VERSION = {"anthropic-version": "2023-06-01"}
SPARE = {"name": "spare", "url": tenants.UPSTREAM, "dialect": "both"}


def send(url, target, body=None, headers=None):
    """Sends the target as it is written, which the SDKs do not."""
    headers = ({"Content-Type": "application/json"} if body else {}) | (headers or {})
    with closing(HTTPConnection(url.removeprefix("http://"), timeout=tenants.PATIENCE_S)) as connection:
        connection.request("GET" if body is None else "POST", target, body and json.dumps(body), headers)
        answer = connection.getresponse()
        return Response(answer.status, answer.read().decode(), answer.headers)


def to_toml(value):
    """A key with the value None is left out."""
    if isinstance(value, dict):
        return "{ " + ", ".join(f'"{key}" = {to_toml(item)}' for key, item in value.items() if item is not None) + " }"
    return json.dumps(value)


def assert_no_secret(text):
    assert [line for line in text.splitlines() if SECRET_MARK in line] == []


class Gateway:
    def __init__(self, folder):
        self.folder = folder
        self.tenant = f"{folder.name}-{os.getpid()}"
        self.config_file = folder / "gateway.toml"
        self.command = [tenants.HOLDFAST, "gateway", "--config", self.config_file]
        self.variables = {"HOLDFAST_ENDPOINTS": os.environ["HOLDFAST_ENDPOINTS"], "IDS_SECRET": "the secret that signs the ids of tests"}
        self.process = None

    def configure(self, upstreams):
        self.config_file.write_text(f"""
            name = "{self.tenant}"
            data_dir = "{self.folder}/data"
            dev_identity = true
            log_level = "debug"
            access_log = true
            requests.not_ready_ms = 0
            ledger.shards = 0
            upstreams = [{", ".join(map(to_toml, upstreams))}]
        """)

    def check(self, *upstreams):
        """The exit status and the output of `--check`."""
        self.configure(upstreams)
        done = subprocess.run([*self.command, "--check"], env=self.variables, capture_output=True, text=True, timeout=tenants.PATIENCE_S)
        assert_no_secret(done.stdout + done.stderr)
        return done.returncode, done.stdout + done.stderr

    def spawn(self, *upstreams):
        self.configure(upstreams)
        with (self.folder / "log").open("w") as log:
            self.process = subprocess.Popen([*self.command, "--listen", f"{LOOPBACK}:0"], env=self.variables, stdout=log, stderr=log)
        self.url = tenants.until("the gateway listens", self.find_url)

    def find_url(self):
        assert self.process.poll() is None, self.log()
        line = re.search(r"the gateway is serving listen=(\S+) ", self.log())
        return line and f"http://{line[1]}"

    def start(self, *upstreams):
        self.spawn(*upstreams)
        tenants.until("the gateway is ready", self.is_ready)

    def reload(self, *upstreams):
        line = "the configuration was reloaded"
        before = self.log().count(line)
        self.configure(upstreams)
        self.process.send_signal(signal.SIGHUP)
        tenants.until(line, lambda: self.log().count(line) > before)

    def stop(self):
        self.process.terminate()
        try:
            assert self.process.wait(tenants.PATIENCE_S) == 0
        finally:
            self.process.kill()

    def is_ready(self):
        return send(self.url, "/readyz").status == 200

    def log(self):
        return (self.folder / "log").read_text()

    def ask(self, target, body=None, headers=None):
        answer = send(self.url, target, body, {"X-Tenant": self.tenant} | (headers or {}))
        assert_no_secret(f"{answer.headers}{answer.text}")
        return answer

    def message(self, headers=None, **fields):
        return self.ask("/v1/messages", {"model": "claude-haiku-4-5", **PROMPT, **fields}, VERSION | (headers or {}))

    def test_upstream(self, name):
        """The problem that the console's Test shows, or None."""
        answer = send(self.url, f"/api/admin/upstreams/{name}/test", "")
        assert answer.status == 200, answer.text
        assert_no_secret(answer.text)
        return json.loads(answer.text).get("problem")

    def booked_micros(self):
        path = f"/api/quota/{self.tenant}"
        tenants.until("nothing is held", lambda: json.loads(self.ask(path).text)["held"] == 0)
        return json.loads(self.ask(path).text)["used"]

    def is_failing(self, upstream):
        [value] = re.findall(rf'^holdfast_gateway_upstream_failing{{upstream="{upstream}"}} (\S+)', self.ask("/metrics").text, re.MULTILINE)
        return value == "1"

    def metric(self, name, upstream):
        pattern = rf'^holdfast_gateway_identity_{name}{{upstream="{upstream}"}} (\S+)'
        [value] = re.findall(pattern, self.ask("/metrics").text, re.MULTILINE)
        return float(value)

    def expiry_s(self, upstream="cloud"):
        return self.metric("expiry_timestamp_seconds", upstream)

    def failures(self, upstream="cloud"):
        return self.metric("renewal_failures_total", upstream)
