"""Checks alerts and dashboard with Prometheus itself, against a cluster with demo traffic."""

import contextlib
import json
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import urllib.parse
import urllib.request

import yaml
from place import PATIENT, answers, wait_for

RULES, DASHBOARD = pathlib.Path("scripts/ops/alerts.yaml"), pathlib.Path("scripts/ops/dashboard.json")
PROMETHEUS = "http://127.0.0.1:9090"
JOBS = {"holdfast": [f"127.0.0.1:{port}" for port in (8121, 8122, 8123)], "holdfast-gateway": ["127.0.0.1:8080"]}
VARIABLES = {"$nodes": "holdfast", "$gateways": "holdfast-gateway", "$__rate_interval": "10s"}
# Series of these appear when there is something to count, and after a backup.
MAY_BE_EMPTY = {"Without a decision", "Decisions of quotas", "Age of the last backup"}
# Tests of nodes and gateways compare these pages with what they export.
PAGES = [pathlib.Path("docs/reference/metrics.md")]


def run(made):
    tools = made / "tools/prometheus/usr/bin"
    program = next(made.glob(f"holdfast-*-linux-{os.uname().machine}"))
    rules = [rule["expr"] for group in yaml.safe_load(RULES.read_text())["groups"] for rule in group["rules"]]
    dashboard = json.loads(DASHBOARD.read_text())["panels"]
    panels = [(panel["title"], target["expr"]) for panel in dashboard for target in panel.get("targets", [])]
    with tempfile.TemporaryDirectory() as folder, running(program, tools, pathlib.Path(folder)):
        used_up = {"tenantId": "gamma", "used": 5_000_000, "limit": 5_000_000}
        wait_for(lambda: post("admin/quota/set", used_up) == 200, "the quota of a tenant is used up")
        wait_for(lambda: refused() and ask("rate(holdfast_rejections_total[10s]) > 0"), "Prometheus has seen refusals")
        known = names()
        for expression in rules + [expression for _, expression in panels]:
            series = re.sub(r"\bby \([^)]*\)", "", expression)
            unknown = set(re.findall(r"\b(?:holdfast|gen_ai)_\w+", re.sub(r"\{[^}]*\}", "", series))) - known
            assert not unknown, f"nobody exports {unknown}, which {expression!r} needs"
        for expression in rules:
            ask(expression)
        for title, expression in panels:
            for variable, value in VARIABLES.items():
                expression = expression.replace(variable, value)
            if title not in MAY_BE_EMPTY:
                wait_for(lambda expression=expression: ask(expression), f"{title} shows {expression}", 20)


@contextlib.contextmanager
def running(program, tools, folder):
    """A cluster with its gateway, and a Prometheus that scrapes both each second."""
    jobs = [{"job_name": name, "static_configs": [{"targets": targets}]} for name, targets in JOBS.items()]
    often = {"scrape_interval": "1s", "evaluation_interval": "1s"}
    settings = {"global": often, "scrape_configs": jobs, "rule_files": [str(RULES.absolute())]}
    (folder / "prometheus.yaml").write_text(yaml.safe_dump(settings))
    command = [tools / "prometheus", f"--config.file={folder}/prometheus.yaml", f"--storage.tsdb.path={folder}/series",
               "--web.listen-address=127.0.0.1:9090", "--log.level=error"]
    dev = [program, "dev", "--port-base", "8080", "--days", "1", "--data", folder / "cluster"]
    cluster = subprocess.Popen(dev, stdout=subprocess.DEVNULL, env=os.environ | PATIENT)
    prometheus = subprocess.Popen(command)
    try:
        wait_for(lambda: answers("http://127.0.0.1:8080/readyz"), "the cluster is ready", 90)
        wait_for(lambda: answers(f"{PROMETHEUS}/-/ready"), "Prometheus is ready")
        yield
    finally:
        for process in (prometheus, cluster):
            process.terminate()
            process.wait(60)


def post(path, document, headers=None):
    """The status of the gateway's answer."""
    request = urllib.request.Request(f"http://127.0.0.1:8080/{path}", json.dumps(document).encode(), headers or {})
    try:
        with urllib.request.urlopen(request, timeout=60) as answer:
            return answer.status
    except urllib.error.HTTPError as error:
        return error.code


def refused():
    """One more request of a tenant whose quota is used up."""
    question = {"model": "large", "max_tokens": 20, "messages": [{"role": "user", "content": "Hello"}]}
    return post("v1/chat/completions", question, {"X-Tenant": "gamma", "X-User": "eve"}) == 429


def ask(expression):
    """The series that an expression gives. Prometheus refuses a wrong one with an error."""
    return get("query?" + urllib.parse.urlencode({"query": expression}))["result"]


def names():
    """Every metric that is exported. Counters with labels appear when they first count, so the manual's tables count too."""
    found = {name for page in PAGES for name in re.findall(r"^\| `(\w+)`", page.read_text(), re.MULTILINE)}
    for target in [target for targets in JOBS.values() for target in targets]:
        with urllib.request.urlopen(f"http://{target}/metrics", timeout=10) as answer:
            for name, kind in re.findall(r"^# TYPE (\S+) (\S+)$", answer.read().decode(), re.MULTILINE):
                found |= {f"{name}_{part}" for part in ("bucket", "sum", "count")} if kind == "histogram" else {name}
    return found


def get(path):
    try:
        with urllib.request.urlopen(f"{PROMETHEUS}/api/v1/{path}", timeout=10) as answer:
            return json.load(answer)["data"]
    except urllib.error.HTTPError as error:
        sys.exit(f"{path}: {error.read().decode()}")
