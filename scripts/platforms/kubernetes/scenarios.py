"""One installation goes through the sections of docs/operate/kubernetes.md. Commands and values are read from the page."""

import json
import re
import time

from harness import callers, pages, provider, release
from harness.commands import attempt, run, wait_until
from harness.folders import REPOSITORY

from . import cluster, installation, reader
from .installation import ADMIN, GATEWAY, GATEWAYS, NODES, read_container_ids, under_load
from .reader import PAGE, UPGRADE, copy_values, follow, set_values, type_commands

# A gateway that reported the outage to its readiness probe would have left the Service several times over.
OUTAGE_S = 30


def adapt_values() -> None:
    """The only differences from the page: the image is local, the machine is small, and the provider is the mock."""
    defaults = REPOSITORY / "scripts/helm/holdfast"
    config = run("helm", "show", "values", defaults, "--jsonpath={.gateway.config}").replace("https://api.openai.com/v1", provider.URL)
    assert provider.URL in config, config
    resources = {"requests": {"cpu": "150m", "memory": "128Mi"}}
    set_values(
        image={"repository": cluster.IMAGE_REPOSITORY, "pullPolicy": "Never"},
        nodes={"resources": resources},
        gateway={"resources": resources, "config": config},
    )


def assert_voters(*ids: int) -> None:
    status = installation.read_status()
    assert sorted(int(member["id"]) for member in status["members"] if member["voter"]) == sorted(ids), status


def install_ends_with_ready_pods() -> None:
    reader.create_folder()
    installation.remove()
    claim = {"accessModes": ["ReadWriteMany"], "resources": {"requests": {"storage": "1Gi"}}}
    cluster.apply({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "holdfast-backups"}, "spec": claim})
    copy_values("Install")
    adapt_values()
    type_commands(*(command.replace("sk-…", "sk-mock") for command in pages.read_commands(PAGE, "Install")))
    assert all(map(installation.is_ready, NODES + GATEWAYS))


def first_request_needs_a_key_and_is_booked() -> None:
    output = type_commands(*pages.read_commands(PAGE, "First key and request"), f'printf %s "$KEY" > {installation.API_KEY}')
    assert "Hello from the mock" in output, output
    stranger = callers.chat(GATEWAY, "no-such-key")
    assert stranger.status == 401, stranger
    installation.assert_exact_books()


def doctor_finds_no_problem() -> None:
    follow("Check the installation")


def plan_from_the_values_is_published() -> None:
    from_values, by_hand = pages.read_blocks(PAGE, "The plan", "console")
    type_commands(*pages.parse_commands(from_values))
    assert "limit: 3000 USD" in run(*ADMIN, "plan", "get")
    type_commands("sed -i 's/limit: 3000 USD/limit: 4000 USD/' plan.yaml", *pages.parse_commands(by_hand), f"{UPGRADE} --wait")
    assert "limit: 4000 USD" in run(*ADMIN, "plan", "get")


def rolling_upgrade_fails_no_request() -> None:
    version = release.read_version()
    tag = f"{version}-{int(time.time())}"
    run("ctr", "--namespace=k8s.io", "images", "tag", f"{cluster.IMAGE_REPOSITORY}:{version}", f"{cluster.IMAGE_REPOSITORY}:{tag}")
    set_values(image={"tag": tag})
    before = read_container_ids(*NODES, *GATEWAYS)
    with under_load():
        type_commands(f"{UPGRADE} --wait --timeout 10m")
    assert before.isdisjoint(read_container_ids(*NODES, *GATEWAYS))


def killed_leader_loses_no_booking() -> None:
    # On a busy machine, the election can take longer than a request waits.
    with under_load(allowed=(200, 503)):
        installation.kill(NODES[int(installation.read_status()["leader"]) % 100 - 1])


def lost_quorum_gives_callers_the_reason() -> None:
    with under_load(allowed=(200, 503)):
        for pod in NODES[1:]:
            installation.take_down(pod)
        wait_until("callers are told the reason", lambda: "no quorum" in installation.chat().body)
        end = time.monotonic() + OUTAGE_S
        while time.monotonic() < end:
            refusal = installation.chat()
            assert refusal.status == 503 and json.loads(refusal.body)["error"]["code"] == "limiter_unavailable", refusal
            assert callers.fetch(f"{GATEWAY}/console/").status == 200
            time.sleep(1)
        installation.replace(*(f"pod/{pod}" for pod in NODES[1:]))


def update_while_a_node_is_down_keeps_the_quorum() -> None:
    (eviction,) = pages.read_commands(PAGE, "Updates")
    set_values(nodes={"podAnnotations": {"changed": time.ctime()}})
    before = read_container_ids(*NODES)
    with under_load():
        installation.take_down("holdfast-0")
        wait_until("the budget knows", lambda: installation.read_object("pdb/holdfast")["status"]["disruptionsAllowed"] == 0)
        for command, reason in ((UPGRADE, "holdfast-0"), (eviction, "disruption budget")):
            refused = attempt("bash", "-c", command, cwd=reader.FOLDER)
            assert refused.returncode != 0 and reason in refused.stderr, refused
        follow("Update while a node is down")
    assert before.isdisjoint(read_container_ids(*NODES))


def read_lifetime_s(pod: str, certificate: str) -> float:
    """How long a node's metrics say that the certificate is still valid."""
    key = (reader.FOLDER / "key").read_text().strip()
    url = f"https://{pod}.holdfast-nodes.default.svc:7441/metrics"
    metrics = run("curl", "-fsS", "--max-time", "10", "--cacert", reader.FOLDER / "ca.pem", "--oauth2-bearer", key, url)
    match = re.search(rf'^holdfast_certificate_expires_seconds{{certificate="{certificate}"}} (\S+)', metrics, re.MULTILINE)
    assert match, f"{pod} does not report the certificate {certificate}"
    return float(match[1])


def renewed_certificates_need_no_restart() -> None:
    # This makes the observer's key. The value for PodMonitors is left out, since it needs the Prometheus Operator.
    follow("Metrics")
    certificates = [(pod, certificate) for pod in NODES for certificate in ("admin", "own")]
    lifetimes_s = wait_until("the nodes report their certificates", lambda: {pair: read_lifetime_s(*pair) for pair in certificates})
    before = read_container_ids(*NODES, *GATEWAYS)
    with under_load():
        follow("Renew certificates")
        wait_until("the certificates last longer", lambda: all(read_lifetime_s(*pair) > lifetimes_s[pair] for pair in certificates))
    assert read_container_ids(*NODES, *GATEWAYS) == before


def lost_volume_is_replaced() -> None:
    with under_load():
        installation.lose_volumes("holdfast-1")
        copy_values("A lost volume")
        follow("A lost volume")
    assert_voters(1, 102, 3)


def cluster_grows_to_five_nodes() -> None:
    with under_load():
        copy_values("Five nodes")
        follow("Five nodes")
    assert_voters(1, 102, 3, 4, 5)


def cluster_shrinks_to_three_nodes() -> None:
    with under_load():
        copy_values("Back to three nodes")
        follow("Back to three nodes")
    assert_voters(1, 102, 3)


def larger_claims_restart_no_node() -> None:
    before = read_container_ids(*NODES)
    with under_load():
        copy_values("Grow a volume")
        follow("Grow a volume")
    (claim,) = installation.read_object("statefulset/holdfast")["spec"]["volumeClaimTemplates"]
    assert claim["spec"]["resources"]["requests"]["storage"] == "40Gi", claim
    assert read_container_ids(*NODES) == before


def restore_from_the_last_survivor_keeps_the_books() -> None:
    installation.lose_volumes("holdfast-0", "holdfast-1")
    follow("The last survivor")
    copy_values("Restore")
    follow("Restore")
    assert_voters(1, 2, 3)
    with under_load():
        follow("Check the installation")


def uninstall_keeps_the_volumes() -> None:
    type_commands("helm uninstall holdfast --wait --cascade=foreground")
    for pod in NODES + GATEWAYS:
        assert installation.read_object(f"pvc/data-{pod}")["status"]["phase"] == "Bound"


SCENARIOS = [
    install_ends_with_ready_pods,
    first_request_needs_a_key_and_is_booked,
    doctor_finds_no_problem,
    plan_from_the_values_is_published,
    rolling_upgrade_fails_no_request,
    killed_leader_loses_no_booking,
    lost_quorum_gives_callers_the_reason,
    update_while_a_node_is_down_keeps_the_quorum,
    renewed_certificates_need_no_restart,
    lost_volume_is_replaced,
    cluster_grows_to_five_nodes,
    cluster_shrinks_to_three_nodes,
    larger_claims_restart_no_node,
    restore_from_the_last_survivor_keeps_the_books,
    uninstall_keeps_the_volumes,
]
