"""Observes and damages the installation that the page makes in the namespace `default`."""

import contextlib
import json
from collections import Counter
from collections.abc import Iterator
from typing import Any

from harness import books, callers, provider
from harness.commands import run, wait_until

from .reader import FOLDER

GATEWAY = "http://holdfast-gateway.default.svc:8080"
ADMIN = ("kubectl", "exec", "holdfast-0", "--", "holdfast")
NODES = ("holdfast-0", "holdfast-1", "holdfast-2")
GATEWAYS = ("holdfast-gateway-0", "holdfast-gateway-1")

# These are files, so that scenarios can run one at a time in a kept sandbox.
API_KEY = FOLDER / "api-key"
SERVED_BEFORE = FOLDER / "served-before.json"


def remove() -> None:
    """Removes what an earlier run has left in a kept sandbox."""
    run("helm", "uninstall", "holdfast", "--ignore-not-found")
    run("kubectl", "delete", "jobs,pods,pvc,secrets,configmaps", "--all", "--grace-period=1")
    SERVED_BEFORE.write_text(json.dumps(provider.count_served()))


def read_object(name: str) -> Any:
    return json.loads(run("kubectl", "get", name, "--output=json"))


def read_container_ids(*pods: str) -> set[str]:
    """Each restart gives a new id."""
    return {read_object(f"pod/{pod}")["status"]["containerStatuses"][0]["containerID"].removeprefix("containerd://") for pod in pods}


def is_ready(pod: str) -> bool:
    conditions = read_object(f"pod/{pod}")["status"].get("conditions", [])
    return any(condition["type"] == "Ready" and condition["status"] == "True" for condition in conditions)


def wait_for_rollout() -> None:
    for name in ("holdfast", "holdfast-gateway"):
        run("kubectl", "rollout", "status", f"statefulset/{name}", "--timeout=9m")


def read_status() -> Any:
    return json.loads(run(*ADMIN, "status", "--json"))


def kill(pod: str) -> None:
    (container,) = read_container_ids(pod)
    run("ctr", "--namespace=k8s.io", "tasks", "kill", "--signal=SIGKILL", container)
    wait_until(f"Kubernetes restarts {pod}", lambda: container not in read_container_ids(pod) and is_ready(pod))


def take_down(pod: str) -> None:
    """The pod stays down until it is replaced."""
    container = read_object(f"pod/{pod}")["spec"]["containers"][0]["name"]
    run("kubectl", "set", "image", f"pod/{pod}", f"{container}=localhost/missing")
    wait_until(f"{pod} is down", lambda: not is_ready(pod))


def replace(*objects: str, grace_s: int = -1) -> None:
    """Deletes objects that a StatefulSet creates again. With several names, kubectl's own wait can wait for a new one to end."""

    def read_ids() -> set[str]:
        return {read_object(name)["metadata"]["uid"] for name in objects}

    before = read_ids()
    run("kubectl", "delete", "--wait=false", f"--grace-period={grace_s}", *objects)
    wait_until(f"{', '.join(objects)} are replaced", lambda: before.isdisjoint(read_ids()))


def lose_volumes(*pods: str) -> None:
    """The pods come back with empty volumes."""
    replace(*(f"pvc/data-{pod}" for pod in pods), *(f"pod/{pod}" for pod in pods), grace_s=1)
    wait_until("the pods start again", lambda: all(read_object(f"pod/{pod}")["status"]["phase"] == "Running" for pod in pods))


def chat() -> callers.Response:
    return callers.chat(GATEWAY, API_KEY.read_text())


def assert_exact_books() -> None:
    books.assert_exact(*ADMIN, served_before=Counter(json.loads(SERVED_BEFORE.read_text())))


@contextlib.contextmanager
def under_load(allowed: tuple[int, ...] = (200,)) -> Iterator[None]:
    """Callers use the Service until all pods are up to date after the block. Then the books must be exact."""
    with callers.load(GATEWAY, API_KEY.read_text(), allowed):
        yield
        wait_for_rollout()
    assert_exact_books()
