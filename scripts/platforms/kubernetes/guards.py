"""What the chart does about wrong values, overlapping updates and earlier installations. It has its own namespace, and calls no provider."""

import contextlib
import json
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

from harness import callers, pages, release
from harness.commands import attempt, log, run, shell, wait_until
from harness.folders import HOME, REPOSITORY

from .cluster import IMAGE_REPOSITORY, create_namespace

NAMESPACE = "guards"
FOLDER = HOME / NAMESPACE
PAGE = "docs/operate/kubernetes.md"
CHART = "scripts/helm/holdfast"
# The chart of 0.7.0, the last with the policy Parallel.
EARLIER_COMMIT = "6e76e52"
UPGRADE = ("upgrade", "holdfast", CHART, "--values=values.yaml")
GATEWAYS = "statefulset/holdfast-gateway"
# A gateway stops as slowly as if it had a long request.
GATEWAY_CONFIG = 'requests.not_ready_ms = 20_000\nupstream.url = "http://127.0.0.1:9000"\n'


def kubectl(*words: str, stdin: str = "") -> str:
    return run("kubectl", "--namespace", NAMESPACE, *words, stdin=stdin, cwd=FOLDER)


def helm(*words: str) -> str:
    log(f"    helm {' '.join(words)}")
    return run("helm", "--namespace", NAMESPACE, *words, cwd=FOLDER)


def holdfast(*words: str, stdin: str = "") -> str:
    return kubectl("exec", "--stdin", "holdfast-0", "--", "holdfast", *words, "--deadline=2m", stdin=stdin)


def type_command(line: str) -> None:
    shell(f'kubectl() {{ command kubectl -n {NAMESPACE} "$@"; }}; export HELM_NAMESPACE={NAMESPACE}; {line}', cwd=FOLDER)


def read_field(resource: str, path: str) -> str:
    return kubectl("get", resource, f"--output=jsonpath={{{path}}}")


def read_revision() -> str:
    return str(json.loads(helm("status", "holdfast", "--output=json"))["version"])


def assert_fails(reason: str, *words: str) -> None:
    log(f"    must fail: helm {' '.join(words)}")
    done = attempt("helm", "--namespace", NAMESPACE, *words, cwd=FOLDER)
    assert done.returncode != 0 and reason in done.stdout + done.stderr, done


def find_gateways() -> str:
    return f"http://{read_field('service/holdfast-gateway', '.spec.clusterIP')}:8080"


def assert_refused(flag: str, reason: str) -> None:
    """The upgrade fails, shows the reason, and changes neither the pods nor their files."""

    def read_state() -> str:
        resources = ("configmap/holdfast-nodes", "configmap/holdfast-gateway", "statefulset/holdfast", GATEWAYS)
        return kubectl("get", *resources, "--output=jsonpath={.items[*].data}{.items[*].spec}")

    before = read_state()
    assert_fails(reason, *UPGRADE, flag)
    assert read_state() == before


@contextlib.contextmanager
def expect_a_gateway_throughout() -> Iterator[None]:
    url = f"{find_gateways()}/livez"
    finished = threading.Event()

    def keep_asking() -> None:
        while not finished.wait(0.2):
            response = callers.fetch(url)
            assert response.status == 200, response

    with ThreadPoolExecutor() as pool:
        caller = pool.submit(keep_asking)
        try:
            yield
        finally:
            finished.set()
    caller.result()


def wait_until_the_last_old_gateway_stops() -> None:
    wait_until("gateway 0 is stopping", lambda: read_field("pod/holdfast-gateway-0", ".metadata.deletionTimestamp"))


def prepare_namespace() -> None:
    create_namespace(NAMESPACE)
    FOLDER.mkdir()
    (FOLDER / "scripts").symlink_to(REPOSITORY / "scripts")
    small = {"resources": {"requests": {"cpu": "150m", "memory": "64Mi"}}}
    values = {
        "image": {"repository": IMAGE_REPOSITORY, "tag": release.read_version()},
        "backups": {"volume": {"emptyDir": {}}},
        "nodes": small,
        "gateway": small | {"config": GATEWAY_CONFIG},
    }
    (FOLDER / "values.yaml").write_text(json.dumps(values))
    for line in pages.read_commands(PAGE, "Install"):
        if "holdfast cert " in line or "create secret" in line:
            type_command(line.replace(".default.", f".{NAMESPACE}."))


def an_upgrade_of_an_earlier_chart_keeps_the_plan_and_closes_the_gateways() -> None:
    prepare_namespace()
    git = ("git", "-c", f"safe.directory={REPOSITORY}", "-C", REPOSITORY)
    run(*git, "archive", "--prefix=holdfast/", "--output", FOLDER / "earlier.tgz", f"{EARLIER_COMMIT}:{CHART}")
    helm("install", "holdfast", "earlier.tgz", "--values=values.yaml")
    kubectl("rollout", "status", "statefulset/holdfast")
    holdfast("plan", "init", "-", stdin=write_plan(1000))
    kubectl("rollout", "status", GATEWAYS)
    with expect_a_gateway_throughout():
        helm("upgrade", "holdfast", CHART, "--reuse-values")
        wait_until_the_last_old_gateway_stops()
        assert_refused("--set=gateway.podLabels.update=second", "the only ready gateway")
        helm(*UPGRADE, "--wait", "--wait-for-jobs", "--timeout=9m")
    assert callers.fetch(f"{find_gateways()}/metrics").status == 401
    assert_plan(1000)


def a_gateway_serves_while_an_upgrade_a_restart_and_a_rollback_overlap() -> None:
    with expect_a_gateway_throughout():
        for line in pages.read_commands(PAGE, "Gateways with the policy Parallel"):
            type_command(line)
        revision = read_revision()
        helm(*UPGRADE, "--set=gateway.podLabels.update=first")
        wait_until_the_last_old_gateway_stops()
        kubectl("rollout", "restart", GATEWAYS)
        helm(*UPGRADE, "--set=gateway.podLabels.update=second")
        helm("rollback", "holdfast", revision)
        kubectl("rollout", "status", GATEWAYS)


def a_gateway_that_an_update_has_broken_recovers_when_its_pod_is_deleted() -> None:
    with expect_a_gateway_throughout():
        helm(*UPGRADE, "--set=gateway.resources.requests.cpu=1000")
        wait_until("gateway 1 finds no machine", lambda: read_field("pod/holdfast-gateway-1", ".status.phase") == "Pending")
        helm("rollback", "holdfast")
        kubectl("delete", "pod/holdfast-gateway-1")
        kubectl("rollout", "status", GATEWAYS)


def values_that_would_stop_a_pod_change_nothing() -> None:
    assert_refused("--set=nodes.replicas=5,nodes.ids.1=4", "both have the node id 4")
    assert_refused("--set=nodes.replicas=1", "still a member")
    assert_refused("--set=nodes.ids.1=102", "runs with node_id = 2")
    assert_refused("--set=cluster=another", "Correct the value cluster")
    assert_refused("--set=tls.secret=", "turn TLS on or off")
    assert_refused("--set=nodes.config=raft.heartbeet_ms = 50", "heartbeet_ms")
    assert_refused("--set=gateway.config=requests.drian_ms = 50", "drian_ms")
    assert_refused("--set=plan=limmits: 1", "limmits")
    assert_refused("--set=nodes.replicas=5", "node-4.")
    assert_refused("--set=tls.crl=missing.crl", "missing.crl")
    assert_refused("--set=tls.cluster=another", "the certificate names")


def write_plan(tokens: int) -> str:
    text = f"""schema: admissionBudget.v1
routes: [{{ name: all, match: {{ route: "*" }} }}]
limits: {{ month: {{ scope: tenant, unit: tokens, period: {{ limit: {tokens}, every: month }} }} }}
"""
    (FOLDER / "plan.yaml").write_text(text)
    return text


def assert_plan(tokens: int) -> None:
    assert f"limit: {tokens}," in holdfast("plan", "get")


def the_chart_never_replaces_the_plan_of_a_person() -> None:
    with_plan = "--set-file=plan=plan.yaml"
    write_plan(2000)
    helm(*UPGRADE, with_plan)
    assert_plan(2000)

    holdfast("plan", "apply", "-", stdin=write_plan(3000))
    write_plan(2000)
    helm(*UPGRADE, with_plan, "--set=jobs.podLabels.run=again", "--wait", "--wait-for-jobs")
    wanted = write_plan(4000)
    for _ in range(2):
        assert_refused(with_plan, "has changed the plan")
    assert_plan(3000)

    holdfast("plan", "apply", "-", stdin=wanted)
    helm(*UPGRADE, with_plan)


def after_a_merge_the_value_changes_the_plan_again() -> None:
    write_plan(5000)
    helm(*UPGRADE, "--set-file=plan=plan.yaml", "--wait", "--wait-for-jobs")
    assert_plan(5000)


def a_rollback_to_another_plan_fails_until_it_is_published() -> None:
    revision = read_revision()
    write_plan(5100)
    helm(*UPGRADE, "--set-file=plan=plan.yaml")
    holdfast("plan", "apply", "-", stdin=write_plan(5200))
    helm("rollback", "holdfast", read_revision())
    for _ in range(2):
        assert_fails("has changed the plan", "rollback", "holdfast", revision)
    helm("rollback", "holdfast", revision, "--no-hooks")
    assert_refused("--reuse-values", "has changed the plan")
    assert_plan(5200)

    holdfast("plan", "apply", "-", stdin=write_plan(5100))
    helm("rollback", "holdfast", revision)
    assert_plan(5000)


def without_a_quorum_callers_get_the_reason_and_upgrades_pass() -> None:
    key = holdfast("key", "create", "app", "--tenant=acme", "--forward-only").strip()
    url = find_gateways()
    write_plan(5000)
    with expect_a_gateway_throughout():
        kubectl("delete", "statefulset/holdfast", "--cascade=foreground")
        wait_until("the gateways notice the outage", lambda: callers.fetch(f"{url}/readyz").status == 503)
        # This takes longer than the probes need to take a gateway out of the Service.
        helm(*UPGRADE, "--set-file=plan=plan.yaml", "--set=nodes.resources.requests.cpu=1000")
        helm("rollback", "holdfast", read_revision())
        response = callers.chat(url, key)
        assert response.status == 503 and "limiter_unavailable" in response.body, response
        assert read_field(GATEWAYS, ".status.readyReplicas") == "2"


def doctor_reads_closed_gateways_that_have_their_own_certificate() -> None:
    helm("uninstall", "holdfast", "--wait", "--cascade=foreground")
    kubectl("create", "secret", "tls", "callers", "--cert=gateway-pods.pem", "--key=gateway-pods.key")
    (FOLDER / "gateway.toml").write_text(f'{GATEWAY_CONFIG}tls.ca = "/etc/holdfast/tls/ca.pem"\n')
    helm(*UPGRADE, "--install", "--wait", "--set=gateway.certificate=callers", "--set-file=gateway.config=gateway.toml")
    wait_until("doctor finds no problem", lambda: holdfast("doctor"))
    assert_plan(5000)


def a_reinstallation_fails_until_its_plan_is_published() -> None:
    install = (*UPGRADE, "--install", "--set-file=plan=plan.yaml", "--set=gateway.replicas=0", "--timeout=9m")
    holdfast("plan", "apply", "-", stdin=write_plan(6000))
    helm("uninstall", "holdfast", "--wait", "--cascade=foreground")
    wanted = write_plan(7000)
    # The first try ends before its last hooks, and only the second lets the nodes start.
    assert_fails("StatefulSet", *install, "--set=nodes.resources.requests.cpu=1000", "--wait", "--timeout=45s")
    kubectl("delete", "statefulset/holdfast", "--cascade=foreground")
    for _ in range(2):
        assert_fails("has changed the plan", *install)
    assert_plan(6000)

    holdfast("plan", "apply", "-", stdin=wanted)
    helm(*install)
    kubectl("delete", "namespace", NAMESPACE)


SCENARIOS = [
    an_upgrade_of_an_earlier_chart_keeps_the_plan_and_closes_the_gateways,
    a_gateway_serves_while_an_upgrade_a_restart_and_a_rollback_overlap,
    a_gateway_that_an_update_has_broken_recovers_when_its_pod_is_deleted,
    values_that_would_stop_a_pod_change_nothing,
    the_chart_never_replaces_the_plan_of_a_person,
    after_a_merge_the_value_changes_the_plan_again,
    a_rollback_to_another_plan_fails_until_it_is_published,
    without_a_quorum_callers_get_the_reason_and_upgrades_pass,
    doctor_reads_closed_gateways_that_have_their_own_certificate,
    a_reinstallation_fails_until_its_plan_is_published,
]
