"""Checks the Helm chart against the schemas of Kubernetes, and runs one installation with processes in place of pods.
The procedures of docs/operate/kubernetes.md run on a real cluster, in scripts/platforms."""

import contextlib
import functools
import http.client
import json
import pathlib
import re
import signal
import socket
import ssl
import subprocess
import tomllib

import helm_python
import kubernetes_validate
import test_upgrade
import yaml
from place import answers, scratch, wait_for
from pods import ADDRESSES, CHART, PROGRAM, Release, merged, render, secret_files, section
from test_image import unpack, variables

ACCEPTED_PLAN = ("ConfigMap", "holdfast-accepted-plan")
EARLIEST = "1.25"
GATEWAY = "holdfast-gateway-0"
STAND_IN = "http://127.0.0.1:9000"
CONFIG = f'requests.not_ready_ms = 100\n[upstream]\nurl = "{STAND_IN}"\n'
PLAN = """schema: admissionBudget.v1
routes: [{ name: all, match: { route: "*" } }]
limits: { tokens-month: { scope: tenant, unit: tokens, period: { limit: 1_000_000, every: month } } }
"""
SCHEDULING = {
    "nodeSelector": {"pool": "fast"},
    "tolerations": [{"key": "dedicated", "operator": "Exists"}],
    "affinity": {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"topologyKey": "zone"}]}},
    "priorityClassName": "high",
}
TRIAL = section("A trial without TLS")[0]

# All that the chart sets, and why. A setting that is better for everybody belongs in the program's defaults, not here.
NODE_SETTINGS = {
    "cluster_id": "the value `cluster`",
    "node_id": "each pod has its own",
    "members": "the pods' names",
    "data_dir": "the pod's volume",
    **{f"{port}.listen": "other pods must reach it" for port in ("client", "peer", "http")},
    **{f"{port}.advertise": "a pod keeps its name, but not its address" for port in ("client", "peer", "http")},
    **{f"tls.{file}": "a file of the secret" for file in ("ca", "cert", "key")},
    "access.mode": "a node that listens beyond loopback has no default",
    "HOLDFAST_ACCESS_WATCHED_CERT": "the admin's certificate in the secret ends first",
    "POD_NAME": "selects the pod's file",
    **{f"HOLDFAST_{name}": "for commands in the pod" for name in ("ENDPOINTS", "CACERT", "CERT")},
}
GATEWAY_SETTINGS = {
    "HOLDFAST_GATEWAY_NAME": "each pod has its own",
    "HOLDFAST_GATEWAY_LISTEN": "other pods must reach it",
    "HOLDFAST_GATEWAY_DATA_DIR": "the pod's volume",
    "HOLDFAST_GATEWAY_ENDPOINTS": "the nodes' names",
    **{f"HOLDFAST_GATEWAY_LEDGER_{file}": "a file of the secret" for file in ("CA", "CERT", "KEY")},
    **{f"HOLDFAST_GATEWAY_TLS_{key}": "`doctor` proves its role with a certificate" for key in ("MODE", "CA", "CERT", "KEY")},
    "requests.drain_ms": "other pods serve meanwhile, so an update can wait for long streams",
    "upstreams": "an example, which the user replaces",
}
# Values, and what each adds for a node and for a gateway.
SETTINGS_OF_VALUES = (
    ({}, [], []),
    ({"tls": {"crl": "ours.crl"}}, ["tls.crl"], ["HOLDFAST_GATEWAY_LEDGER_CRL", "HOLDFAST_GATEWAY_TLS_CRL"]),
    ({"tls": {"cluster": "earlier"}}, ["cluster_in_certificates"], []),
    ({"backups": {"volume": {"emptyDir": {}}}}, ["HOLDFAST_BACKUP_DIR"], []),
)


def run(made):
    released = re.search(r'^version = "(.*)"$', pathlib.Path("Cargo.toml").read_text(), re.MULTILINE)[1]
    chart = yaml.safe_load(pathlib.Path(CHART, "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == released, f"Chart.yaml must have the version {released}"
    check_values()
    check_extras()
    check_refusals()
    check_access()
    check_revocation_lists()
    check_settings()
    check_defaults()
    check_identities()
    check_notes()
    check_plan_hook()
    check_rollback_hook()
    test_upgrade.run()
    with scratch() as place:
        try:
            play(made, place)
        except BaseException:
            for log in sorted(place.glob("*.log"), key=lambda log: int(log.name.split("-")[0])):
                print(f"== {log.name}", *log.read_text().splitlines()[-10:], sep="\n")
            raise


@functools.cache
def validate(text):
    """Most objects are the same for many values."""
    for version in (EARLIEST, kubernetes_validate.latest_version()):
        kubernetes_validate.validate(json.loads(text), version, strict=True)


def checked(values):
    objects = render(values)
    for (kind, _), document in objects.items():
        # Kubernetes has no schema for the resources of the Prometheus Operator.
        if kind != "PodMonitor":
            validate(json.dumps(document))
    return objects


def check_values():
    checked(TRIAL | {"gateway": {"certificate": "callers"}, "image": {"pullSecrets": [{"name": "registry"}]}})
    assert ("StatefulSet", "holdfast-gateway") not in render({"gateway": {"replicas": 0}})

    zones = {"maxSkew": 1, "topologyKey": "zone", "whenUnsatisfiable": "DoNotSchedule"}
    pods = SCHEDULING | {"topologySpreadConstraints": [zones], "podLabels": {"team": "a"}, "podAnnotations": {"mesh": "off"}}
    nodes = {"replicas": 5, "ids": {"1": 6}, "storage": {"class": "fast"}, "config": "[raft]\nheartbeat_ms = 50\n"}
    backups = {"volume": {"nfs": {"server": "nas.internal", "path": "/"}}, "restore": "a.backup", "survivor": "holdfast-1"}
    objects = checked({"nodes": pods | nodes, "gateway": pods, "backups": backups})
    for name in ("holdfast", "holdfast-gateway"):
        spec = objects["StatefulSet", name]["spec"]
        metadata, pod = spec["template"]["metadata"], spec["template"]["spec"]
        assert {key: pod[key] for key in SCHEDULING} == SCHEDULING
        assert pod["topologySpreadConstraints"] == [zones | {"labelSelector": spec["selector"]}]
        assert metadata["labels"] == spec["selector"]["matchLabels"] | {"team": "a"} and metadata["annotations"]["mesh"] == "off"

    # A node stops within 10 s, and its last backup takes at most 20 s more.
    assert objects[test_upgrade.NODES]["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] > 10 + 20
    for config, seconds in (
        ("", 60),
        ("requests.drain_ms = 600_000", 630),
        ("# drain_ms = 1\r\n[requests]\r\ndrain_ms=90000 # long streams\r\nnot_ready_ms = 0\r\n", 115),
        ("requests = { not_ready_ms = 1_500, drain_ms = 2_000_000 }", 2027),
    ):
        gateways = render({"gateway": {"config": config}})["StatefulSet", "holdfast-gateway"]
        assert gateways["spec"]["template"]["spec"]["terminationGracePeriodSeconds"] == seconds, config


def check_extras():
    """Further variables and volumes come after the chart's own, in each container of their component only."""
    base = {"backups": {"volume": {"emptyDir": {}}, "restore": "a.backup"}, "gateway": {"keepDeployment": True}}
    extras = {
        key: {
            "extraEnv": [{"name": "PORT", "value": "1"}, {"name": "TOKEN", "valueFrom": {"secretKeyRef": {"name": key, "key": "token"}}}],
            "extraEnvFrom": [{"configMapRef": {"name": key}}],
            "extraVolumes": [{"name": key, "secret": {"secretName": key}}, {"name": "scratch", "emptyDir": {}}],
            "extraVolumeMounts": [{"name": key, "mountPath": f"/etc/{key}", "readOnly": True}],
        }
        for key in ("nodes", "gateway")
    }
    plain, objects = render(base), checked(merged(base, extras))
    for owner, key in ((test_upgrade.NODES, "nodes"), (test_upgrade.STATEFUL_SET, "gateway"), (test_upgrade.DEPLOYMENT, "gateway")):
        old, new = (found[owner]["spec"]["template"]["spec"] for found in (plain, objects))
        assert new["volumes"] == old["volumes"] + extras[key]["extraVolumes"], owner
        for before, after in zip(*(pod["containers"] + pod.get("initContainers", []) for pod in (old, new)), strict=True):
            for field, value in (("env", "extraEnv"), ("envFrom", "extraEnvFrom"), ("volumeMounts", "extraVolumeMounts")):
                assert after[field] == before.get(field, []) + extras[key][value], (owner, field)
    checked(merged(section("Further variables and volumes")[0], {"nodes": {"updateStrategy": "OnDelete"}}))


def check_refusals():
    for values, words in (
        ({"nodes": {"replicas": 5, "ids": {"1": 4}}}, "pods 1 and 3 would both have the node id 4"),
        *(({"nodes": {"ids": ids}}, "an id from 1") for ids in ({"1": 0}, {"1": -4}, {"1": 4.5}, {"1": "x"}, {"holdfast-1": 4})),
        ({"nodes": {"replicas": "three"}}, "whole number"),
        ({"cluster": ""}, "1 to 64 bytes"),
        ({"nodes": {"config": '"node_id" = 7'}}, "must not set node_id"),
        ({"nodes": {"config": "[[members]]\nid = 7"}}, "must not set members"),
        ({"nodes": {"config": 'access . mode = "open"'}}, "must not set access.mode"),
        ({"nodes": {"config": '[tls] # ours\r\nmode = "optional"'}}, "Write `tls.KEY = VALUE`"),
        ({"nodes": {"config": 'tls = { mode = "optional" }'}}, "Write `tls.KEY = VALUE`"),
        ({"plan": {"schema": "admissionBudget.v1"}}, "must be a text"),
        ({"plan": PLAN, "image": {"tag": "0.7.0"}}, "0.8.0 or later"),
        ({"preflight": "no"}, "true or false"),
        ({"gateway": {"podManagementPolicy": "Ordered"}}, "auto, OrderedReady or Parallel"),
        ({"gateway": {"extraVolumes": [{"name": "data", "emptyDir": {}}]}}, "uses the name data"),
        ({"nodes": {"updateStrategy": "Recreate"}}, "RollingUpdate or OnDelete"),
        ({"gateway": {"serviceAccount": {"name": "ours", "annotations": {"a": "b"}}}}, "need create: true"),
        ({"gateway": {"serviceAccount": {"create": "false"}}}, "true or false"),
        ({"gateway": {"serviceAccount": {"nmae": "ours"}}}, "takes only the keys"),
        ({"gateway": {"serviceAccount": "ours"}}, "takes only the keys"),
    ):
        assert_refused(values, words)


def assert_refused(values, words):
    try:
        render(values)
    except helm_python.HelmError as error:
        assert words in str(error), error
    else:
        raise AssertionError(f"{values} are accepted")


def check_access():
    """Without TLS, the user must choose the nodes' access."""
    no_tls, variable = {"tls": {"secret": ""}}, {"name": "HOLDFAST_ACCESS_MODE", "value": "open"}
    for values in (
        {},
        {"preflight": False},
        {"nodes": {"config": '# access.mode = "open"\naccess.lower_case_users = true'}},
        {"nodes": {"config": '[raft]\naccess.mode = "open"'}},
        {"nodes": {"extraEnv": [{"name": "HOLDFAST_LOG_LEVEL", "value": "debug"}]}},
        {"gateway": {"config": 'access.mode = "open"', "extraEnv": [variable]}},
    ):
        assert_refused(no_tls | values, f"nodes.config: {TRIAL['nodes']['config'].strip()}")
    for config, mode in (
        ('access.mode = "open"', "open"),
        ('[access]\nmode = "closed"\npeers_without_tls = true', "closed"),
        ('access = { lower_case_users = true, mode = "open" }', "open"),
    ):
        assert read_file(no_tls | {"nodes": {"config": config}}, "nodes", "holdfast-0.toml")["access"]["mode"] == mode
    assert variable["name"] in read_variables(no_tls | {"nodes": {"extraEnv": [variable]}}, test_upgrade.NODES)
    assert read_file({}, "nodes", "holdfast-0.toml")["access"]["mode"] == "closed"


def check_revocation_lists():
    """Each pod and job gets the secret's list beside ca.pem. It needs one only if `tls.crl` names it."""
    needed = ["ca.pem", "gateway-pods.pem", "gateway-pods.key"]
    for crl, lists in (("", []), (None, ["ca.crl"]), ("", ["ca.crl"]), ("ca.crl", ["ca.crl"]), ("ours.crl", ["ours.crl"])):
        secrets = {"holdfast-certificates": {key: key for key in [*needed, *lists, "node-1.key"]}}
        objects = checked({"tls": {"crl": crl}})
        templates = [document["spec"]["template"] for (kind, _), document in objects.items() if kind in ("StatefulSet", "Job")]
        assert len(templates) == 5
        for template in templates:
            (volume,) = (volume for volume in template["spec"]["volumes"] if volume["name"] == "tls")
            others = [] if template["metadata"]["labels"]["app.kubernetes.io/component"].endswith("gateway") else ["node-1.key"]
            assert secret_files(volume, secrets) == {key: key for key in needed + lists + others}, (crl, template["metadata"])

    values, path = {"tls": {"crl": "ours.crl"}}, "/etc/holdfast/tls/ours.crl"
    variables = read_variables(values, test_upgrade.STATEFUL_SET)
    assert variables["HOLDFAST_GATEWAY_LEDGER_CRL"] == variables["HOLDFAST_GATEWAY_TLS_CRL"] == path
    assert read_file(values, "nodes", "holdfast-0.toml")["tls"]["crl"] == path


def check_settings():
    """The chart sets nothing without a reason."""
    for values, of_node, of_gateway in SETTINGS_OF_VALUES:
        for owner, file, listed in (
            (test_upgrade.NODES, ("nodes", "holdfast-0.toml"), {*NODE_SETTINGS, *of_node}),
            (test_upgrade.STATEFUL_SET, ("gateway", "gateway.toml"), {*GATEWAY_SETTINGS, *of_gateway}),
        ):
            found = {*read_variables(values, owner), *dotted_keys(read_file(values, *file))}
            assert found == listed, f"with {values}, {owner[1]} gets {found - listed} without a reason, and lacks {listed - found}"
    # No variables come from a source that this test cannot see, except the user's secret.
    objects = render({"gateway": {"secret": ""}})
    assert not any("envFrom" in str(objects[owner]) for owner in (test_upgrade.NODES, test_upgrade.STATEFUL_SET))


def dotted_keys(table):
    for key, value in table.items():
        yield from (f"{key}.{inner}" for inner in dotted_keys(value)) if isinstance(value, dict) else [key]


def read_file(values, component, name):
    return tomllib.loads(render(values)["ConfigMap", f"holdfast-{component}"]["data"][name])


def read_variables(values, owner):
    (container,) = render(values)[owner]["spec"]["template"]["spec"]["containers"]
    return {variable["name"]: variable.get("value") for variable in container["env"]}


def check_defaults():
    """The chart's settings give way to the user's, and an earlier image gets nothing that it does not know."""
    nodes = {"replicas": 5, "ids": {"0": 10_000_000}, "config": '# node_id = 7\ntls.mode = "optional"\n[raft]\nheartbeat_ms = 50'}
    files = render(merged(section("A lost volume")[0], {"nodes": nodes}))["ConfigMap", "holdfast-nodes"]["data"]
    config = tomllib.loads(files["holdfast-0.toml"])
    assert config["tls"]["mode"] == "optional" and [member["id"] for member in config["members"]] == [10_000_000, 102, 3, 4, 5]

    for gateway, has_own_tls in (
        ({"config": '# tls.cert = "a"\n[access]\nmode = "open"'}, False),
        ({"config": 'tls.cert = "a"'}, True),
        ({"config": '[tls]\ncert = "a"'}, True),
        ({"config": 'tls = { key = "b", cert = "a" }'}, True),
        ({"extraEnv": [{"name": "HOLDFAST_GATEWAY_TLS_CERT", "value": "a"}]}, True),
        ({"certificate": "callers"}, True),
    ):
        assert ("HOLDFAST_GATEWAY_TLS_MODE" in read_variables({"gateway": gateway}, test_upgrade.STATEFUL_SET)) != has_own_tls, gateway

    for image, is_recent in (({"tag": "v0.7.0-ours"}, False), ({"tag": "ours", "version": "0.7.0"}, False), ({"tag": "0.10.1"}, True)):
        values = {"image": image, "preflight": False}
        assert ("HOLDFAST_GATEWAY_TLS_MODE" in read_variables(values, test_upgrade.STATEFUL_SET)) == is_recent
        assert ("HOLDFAST_ACCESS_WATCHED_CERT" in read_variables(values, test_upgrade.NODES)) == is_recent
        assert any(kind == "Job" for kind, _ in render(values)) == is_recent
    assert not any(kind == "Job" for kind, _ in render({"plan": False, "preflight": False}))


def check_identities():
    """Only gateways get the service account, and never a token for the API of Kubernetes."""
    plain = render({})
    for account, used, created in (
        (None, None, []),
        ({}, None, []),
        ({"name": "ours"}, "ours", []),
        ({"create": True}, "holdfast-gateway", ["holdfast-gateway"]),
        ({"create": True, "name": "ours", "annotations": {"eks.amazonaws.com/token-expiration": 3600}}, "ours", ["ours"]),
    ):
        objects = checked({"gateway": {"serviceAccount": account, "keepDeployment": True}})
        assert [name for kind, name in objects if kind == "ServiceAccount"] == created, account
        assert objects[test_upgrade.NODES] == plain[test_upgrade.NODES]
        for owner in (test_upgrade.STATEFUL_SET, test_upgrade.DEPLOYMENT):
            pod = objects[owner]["spec"]["template"]["spec"]
            assert pod.get("serviceAccountName") == used and pod["automountServiceAccountToken"] is False, account

    token = {"name": "token", "projected": {"sources": [{"serviceAccountToken": {"audience": "api://AzureADTokenExchange", "path": "token"}}]}}
    volumes = {"extraVolumes": [token], "extraVolumeMounts": [{"name": "token", "mountPath": "/var/run/cloud"}]}
    values = merged(section("Cloud identities")[0], {"gateway": volumes})
    objects = checked(values)
    template = objects[test_upgrade.STATEFUL_SET]["spec"]["template"]
    assert objects["ServiceAccount", "holdfast-gateway"]["metadata"]["annotations"] == values["gateway"]["serviceAccount"]["annotations"]
    assert template["metadata"]["labels"]["azure.workload.identity/use"] == "true" and token in template["spec"]["volumes"]
    values["gateway"]["serviceAccount"]["annotations"]["azure.workload.identity/client-id"] = "another"
    assert render(values)[test_upgrade.STATEFUL_SET]["spec"]["template"] != template, "another identity needs new pods"


def render_notes(values):
    with helm_python.Chart.load(CHART) as chart:
        return chart.render(values, name="holdfast", namespace="default", is_install=True)["holdfast/templates/NOTES.txt"]


def check_notes():
    assert "keeps the active plan" in render_notes({}) and "keeps the active plan" not in render_notes({"plan": PLAN})
    assert "--tenant acme --forward-only" in render_notes({})
    assert "is not published" in render_notes({"plan": PLAN, "preflight": False})
    # Helm adds all of values.yaml, so the chart must know each of its keys.
    assert "WARNING" not in render_notes({"plan": PLAN, "global": {"a": 1}, "enabled": True, "x-pods": SCHEDULING, "nodes": SCHEDULING})

    defaults = yaml.safe_load(pathlib.Path(CHART, "values.yaml").read_text())
    maps = [key for key, value in defaults.items() if isinstance(value, dict)]
    typos = {"plans": PLAN, "backup": {"volume": {"emptyDir": {}}}, "nodes": {"storage": {"sise": "1Gi"}}}
    notes = render_notes(merged(typos, {key: {"clr": "a"} for key in maps}))
    expected = {"plans", "backup", "nodes.storage.sise", *(f"{key}.clr" for key in maps)}
    assert set(re.findall(r"^WARNING: the chart has no value (\S+),", notes, re.MULTILINE)) == expected, notes


def check_plan_hook():
    """The strict job checks an installation over kept volumes until it has passed. Only this job gets the previous plan."""
    name = "holdfast-change-plan"
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data-holdfast-1"}}
    with test_upgrade.helm_and_cluster() as (helm, cluster):

        def find_hook(action, values):
            cluster.jobs.clear()
            action(CHART, "holdfast", values, wait="hookOnly")
            hook = cluster.jobs.pop(name, None)
            assert "previous" not in str(cluster.jobs)
            return hook

        assert not find_hook(helm.install, {"plan": "a"})
        helm.uninstall("holdfast", wait="hookOnly")
        cluster.objects["PersistentVolumeClaim", "data-holdfast-1"] = claim
        job = find_hook(helm.install, {"plan": "a"})
        assert "post-install" in job["metadata"]["annotations"]["helm.sh/hook"] and "--strict" in str(job)
        assert not find_hook(helm.upgrade, {"plan": "a"})

        # The first try ends in its first hooks, or between these and the last ones.
        for obstacle in ("holdfast-check-nodes", "holdfast-gateway"):
            helm.uninstall("holdfast", wait="hookOnly")
            cluster.refused = obstacle
            with contextlib.suppress(helm_python.HelmError):
                find_hook(helm.install, {"plan": "a"})
                raise AssertionError(f"the installation has passed without {obstacle}")
            cluster.refused = None
            assert "post-upgrade" in find_hook(helm.upgrade, {"plan": "a"})["metadata"]["annotations"]["helm.sh/hook"]
            assert not find_hook(helm.upgrade, {"plan": "a"})

        assert not find_hook(helm.upgrade, {"plan": "b", "backups": {"volume": {"emptyDir": {}}, "restore": "a.backup"}})
        assert "post-upgrade" in find_hook(helm.upgrade, {"plan": "b"})["metadata"]["annotations"]["helm.sh/hook"]

        assert cluster.objects[ACCEPTED_PLAN]["data"]["plan.yaml"] == "b"
        job = find_hook(helm.upgrade, {"plan": "c"})
        validate(json.dumps(job))
        assert "pre-upgrade" in job["metadata"]["annotations"]["helm.sh/hook"]
        pod = job["spec"]["template"]["spec"]
        (container,) = pod["containers"]
        mount, volume = container["volumeMounts"][-1], pod["volumes"][-1]
        assert container["args"][2:4] == ["--replaces", f"{mount['mountPath']}/plan.yaml"] and mount["name"] == volume["name"]
        assert ("ConfigMap", volume["configMap"]["name"]) == ACCEPTED_PLAN


def check_rollback_hook():
    """A rollback's job is excused only if its plan is the last one that has passed."""
    with test_upgrade.helm_and_cluster() as (helm, cluster):
        helm.install(CHART, "holdfast", {"plan": "a"}, wait="hookOnly")
        helm.upgrade(CHART, "holdfast", {"plan": "b"}, wait="hookOnly")
        for revision, is_excused in ((2, True), (1, False), (1, True)):
            accepted = cluster.objects[ACCEPTED_PLAN]["data"]
            helm.rollback("holdfast", version=revision, wait="hookOnly")
            job = cluster.jobs.pop("holdfast-roll-back-plan")
            validate(json.dumps(job))
            (container,) = job["spec"]["template"]["spec"]["containers"]
            assert (container["env"][-1]["valueFrom"]["configMapKeyRef"]["key"] in accepted) == is_excused, revision


def play(made, place):
    """Three nodes and a gateway, each with the image's files, on addresses of their own."""
    image, settings = unpack(made, place / "image")
    (place / "certificates").mkdir()
    release = Release(place, image, place / "certificates", variables(settings))
    release.secrets["holdfast-certificates"] = certificates(release.folder, image)
    values = section("Install")[0] | section("Metrics")[0] | {"plan": PLAN, "gateway": {"replicas": 1, "config": CONFIG}}
    release.objects = checked(TRIAL | {"gateway": {"config": CONFIG}})
    for (kind, name), document in release.objects.items():
        if kind == "Job" and "-check-" in name:
            release.run_job(document)

    release.objects = checked(values)
    pods = release.pods
    for name in ADDRESSES:
        release.start(name)
    for (kind, _), document in release.objects.items():
        if kind == "Job":
            release.run_job(document)
    for pod in pods.values():
        pod.wait_for_probe("readinessProbe")
    key = pods["holdfast-0"].ask("key", "create", "app", "--tenant", "acme", "--forward-only").strip()
    stand_in = pods[GATEWAY].place.start([PROGRAM, "stand-in"], stderr=subprocess.DEVNULL)
    wait_for(lambda: answers(f"{STAND_IN}/v1/models"), "the stand-in listens")

    update_the_gateway(release, key, stand_in)
    release.secrets["holdfast-metrics"] = {"key": pods["holdfast-0"].ask("key", "create", "prometheus", "--observer")}
    scrape(release)
    wait_for(lambda: any(release.claim("holdfast-backups").glob("*.backup")), "a backup by itself", 180)

    stand_in.terminate()
    stand_in.wait(10)
    for name in sorted(pods, reverse=True):
        pods[name].stop()


def certificates(folder, image):
    """The files of the secret that the page makes, with one revoked certificate."""
    *making, storing = (command for command in section("Install")[1] if "holdfast cert " in command or "holdfast-certificates" in command)
    revoking = ["holdfast cert person lost --role admin", "holdfast cert revoke admin-lost.pem"]
    script = [f'holdfast() {{ {image}{PROGRAM} "$@" >/dev/null; }}', 'kubectl() { echo "$@"; }', *making, *revoking, storing]
    words = subprocess.check_output(["bash", "-ec", "\n".join(script)], cwd=folder, text=True)
    return {name: (folder / name).read_text() for name in re.findall(r"--from-file=(\S+)", words)}


def post(gateway, key, body):
    connection = http.client.HTTPConnection(gateway.address, 8080, timeout=120)
    body = json.dumps({"model": "large", "max_output_tokens": 20} | body)
    connection.request("POST", "/v1/responses", body, {"Authorization": f"Bearer {key}"})
    answer = connection.getresponse()
    text = answer.read()
    assert answer.status == 200, text
    return json.loads(text)


def used(release):
    (line,) = json.loads(release.pods["holdfast-0"].ask("quota", "acme", "--json"))["limits"]
    return line["used"]


def update_the_gateway(release, key, stand_in):
    """The next pod settles a background response that the one before has begun."""
    slow = {"input": "Hello", "background": True, "metadata": {"stand_in_tokens_per_s": "10"}}
    assert post(release.pods[GATEWAY], key, slow)["status"] == "queued"
    stand_in.send_signal(signal.SIGSTOP)
    release.pods[GATEWAY].stop()
    stand_in.send_signal(signal.SIGCONT)
    assert used(release) == 0
    release.start(GATEWAY).wait_for_probe("readinessProbe")
    wait_for(lambda: used(release), "the background response is settled", 120)


def scrape(release):
    """Asks each pod as Prometheus does for its PodMonitor, and without the key."""
    for name, pod in release.pods.items():
        labels = pod.template["metadata"]["labels"].items()
        monitors = (document["spec"] for (kind, _), document in release.objects.items() if kind == "PodMonitor")
        ((endpoint,),) = (spec["podMetricsEndpoints"] for spec in monitors if spec["selector"]["matchLabels"].items() <= labels)
        target = {"__address__": f"{pod.address}:{pod.ports[endpoint['port']]}"}
        target |= {rule["targetLabel"]: rule.get("replacement", "${1}").replace("${1}", name) for rule in endpoint["relabelings"]}
        assert target["job"].endswith("holdfast-gateway" if name == GATEWAY else "holdfast")
        host, port = target["__address__"].split(":")
        credentials = endpoint["authorization"]["credentials"]
        key = release.secrets[credentials["name"]][credentials["key"]].strip()
        for headers, status in (({"Authorization": f"Bearer {key}"}, 200), ({}, 401)):
            connection = http.client.HTTPConnection(host)
            connection.sock = socket.create_connection((pod.address, int(port)), 60)
            if endpoint.get("scheme") == "https":
                ca = endpoint["tlsConfig"]["ca"]["secret"]
                context = ssl.create_default_context(cadata=release.secrets[ca["name"]][ca["key"]])
                connection.sock = context.wrap_socket(connection.sock, server_hostname=host)
            connection.request("GET", "/metrics", headers=headers)
            answer = connection.getresponse()
            expected = b"holdfast_gateway_" if name == GATEWAY else b'holdfast_certificate_expires_seconds{certificate="admin"}'
            assert answer.status == status, (name, answer.status)
            if status == 200:
                metrics = answer.read()
                assert expected in metrics, name
                revoked = re.findall(rb"^holdfast_\w*certificates_revoked\S* (\S+)", metrics, re.MULTILINE)
                assert set(map(float, revoked)) == {1}, f"{name} has not read ca.crl: {revoked}"
