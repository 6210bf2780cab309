"""`helm upgrade` from the chart of each release keeps gateways serving, stops no node while another is down, and says
how volumes grow. Helm is real; its cluster is cluster.py."""

import contextlib
import copy
import pathlib
import shlex
import subprocess
import tempfile

import helm_python
import kubernetes_validate
from cluster import NODES, Cluster
from pods import CHART, merged, render, section, with_flags

GATEWAY = "holdfast-gateway"
DEPLOYMENT, STATEFUL_SET = ("Deployment", GATEWAY), ("StatefulSet", GATEWAY)


def released_charts(folder):
    """The version and the chart of each release that had one."""
    for row in pathlib.Path("cli/tests/released/commits.txt").read_text().splitlines():
        if row.startswith(("#", "0.1 ")):
            continue
        version, commit = row.split()
        archive = subprocess.check_output(["git", "archive", f"--prefix={version}/", f"{commit}:{CHART}"])
        subprocess.run(["tar", "-x", "-C", folder], input=archive, check=True)
        yield version, folder / version


@contextlib.contextmanager
def helm_and_cluster():
    with Cluster() as cluster, helm_python.Config(kubeconfig_content=cluster.kubeconfig, storage_driver="memory", qps=500) as helm:
        yield helm, cluster


def run():
    with tempfile.TemporaryDirectory() as folder:
        for version, chart in released_charts(pathlib.Path(folder)):
            for options in ({}, {"reuse_values": True}):
                with helm_and_cluster() as (helm, cluster):
                    upgrade(f"from {version} with {options}", cluster, helm, chart, options)
            with helm_and_cluster() as (helm, cluster):
                repair_a_node(Installed(helm, cluster, chart))
    for test in (upgrade_with_nodes_down, grow_volumes, keep_running_nodes_as_they_are, compare_with_rendering, change_the_plan):
        with helm_and_cluster() as (helm, cluster):
            test(Installed(helm, cluster, CHART))
    # Without a cluster to ask, the value decides.
    assert DEPLOYMENT not in render({})
    kubernetes_validate.validate(render({"gateway": {"keepDeployment": True}})[DEPLOYMENT], "1.25", strict=True)


def upgrade(what, cluster, helm, chart, options):
    values = {"gateway": {"replicas": 3}, "preflight": False}

    def step():
        cluster.serving_min = cluster.serving(GATEWAY)
        helm.upgrade(CHART, "holdfast", values, wait="hookOnly", **options)
        assert cluster.serving_min >= 2, f"{what}: only {cluster.serving_min} of 3 gateways have served"

    helm.install(chart, "holdfast", values, wait="hookOnly")
    cluster.settle()
    assert cluster.serving(GATEWAY) == 3, what
    had_deployment = DEPLOYMENT in cluster.objects

    step()
    if had_deployment:
        # The new pods wait for their volumes, while somebody upgrades again.
        step()
        # All gateways get the new program, so `holdfast upgrade finish` need not wait for the next step.
        old, new = (cluster.objects[key]["spec"]["template"]["spec"] for key in (DEPLOYMENT, STATEFUL_SET))
        assert old["containers"] == new["containers"] and {"name": "data", "emptyDir": {}} in old["volumes"], what
    cluster.settle()
    step()
    assert DEPLOYMENT not in cluster.objects and cluster.serving(GATEWAY) == 3, what


class Installed:
    """A release whose nodes are ready."""

    def __init__(self, helm, cluster, chart):
        self.helm, self.cluster, self.values = helm, cluster, {}
        helm.install(chart, "holdfast", {}, wait="hookOnly")
        self.finish()

    def finish(self):
        """Each new pod becomes ready, until all nodes have the update."""
        names = [name for kind, name in self.cluster.objects if kind == "Pod"]
        while waiting := [name for name in names if not self.cluster.ready(name)]:
            self.cluster.set_ready(True, *waiting)
        assert not any(map(self.cluster.outdated, names)) and not self.cluster.stopped

    def upgrade(self, values):
        self.helm.upgrade(CHART, "holdfast", merged(self.values, values), wait="hookOnly", reset_values=True)
        assert not self.cluster.stopped, f"{self.cluster.stopped} stopped while another node was down"

    def refuses(self, values, *words):
        before = copy.deepcopy(self.cluster.objects)
        try:
            self.upgrade(values)
        except helm_python.HelmError as error:
            assert all(word in str(error) for word in words), error
        else:
            raise AssertionError(f"the upgrade with {values} has passed")
        assert self.cluster.objects == before

    def follow(self, title):
        """Does what a section of the manual says."""
        values, commands = section(title)
        self.values = merged(self.values, values)
        for command in commands:
            match shlex.split(command):
                case ["helm", "upgrade", "holdfast", chart, "-f", "values.yaml", *flags] if chart == CHART:
                    self.upgrade(with_flags({}, flags))
                case ["kubectl", "delete", "pod", name]:
                    self.cluster.delete_pod(name)
                case ["kubectl", "wait", name, "--for=condition=ready", _]:
                    assert not self.cluster.outdated(name.removeprefix("pod/")), "only the update repairs the node"
                    self.cluster.set_ready(True, name.removeprefix("pod/"))
                case ["kubectl", "delete", "statefulset", name, "--cascade=orphan"]:
                    del self.cluster.objects["StatefulSet", name]
                case ["kubectl", "patch" | "get", "pvc", *_]:
                    pass  # This cluster has no volumes.
                case _:
                    raise AssertionError(f"cannot play: {command}")


def repair_a_node(release):
    release.values = {"preflight": False}
    release.cluster.set_ready(False, "holdfast-0")
    release.refuses({}, "holdfast-0 is not ready", '"Update while a node is down"')
    release.follow("Update while a node is down")
    release.finish()


def upgrade_with_nodes_down(release):
    cluster = release.cluster
    cluster.set_ready(False, "holdfast-1")
    release.refuses({"image": {"tag": "next"}}, "stop holdfast-2 while holdfast-1 is not ready")
    # The replacement of a lost volume restarts no node, nor does a change of the gateways.
    release.upgrade({"nodes": {"ids": {"1": 102}}, "gateway": {"replicas": 3}})
    # An update that waits is checked when it goes on.
    release.upgrade({"image": {"tag": "next"}, "nodes": {"updateStrategy": "OnDelete"}})
    release.refuses({"image": {"tag": "next"}}, "holdfast-1 is not ready")
    cluster.set_ready(True, "holdfast-1")

    # A bad update breaks the last node, and the next update repairs it.
    release.upgrade({"image": {"tag": "bad"}})
    assert not cluster.ready("holdfast-2")
    release.upgrade({"image": {"tag": "good"}})
    release.finish()
    # With all nodes down, there is no quorum to lose.
    cluster.set_ready(False, "holdfast-0", "holdfast-1", "holdfast-2")
    release.upgrade({"nodes": {"replicas": 5}})
    release.finish()

    cluster.set_ready(False, "holdfast-0")
    release.refuses({"nodes": {"updateStrategy": "OnDelete"}}, "stop holdfast-3", "nodes.replicas")
    # Nodes that were removed from the cluster are not ready, and may go.
    cluster.set_ready(False, "holdfast-3", "holdfast-4")
    release.upgrade({})

    # A pod that stops is still ready for a moment.
    cluster.set_ready(True, "holdfast-0")
    cluster.objects["Pod", "holdfast-0"]["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    release.refuses({"image": {"tag": "next"}}, "holdfast-0 is not ready")


def keep_running_nodes_as_they_are(release):
    release.refuses({"nodes": {"replicas": 1}}, "holdfast-1, which is still a member")
    release.refuses({"nodes": {"ids": {"1": 102}}}, "holdfast-1 runs with node_id = 2")
    release.refuses({"cluster": "another"}, "Correct the value cluster")
    release.refuses({"tls": {"secret": ""}}, "turn TLS on or off")


def compare_with_rendering(release):
    """A tool that only renders the chart gives the gateways the same settings. Only their policy differs."""
    objects, rendered = release.cluster.objects, render({})
    for _ in ("installed", "upgraded"):
        assert rendered[STATEFUL_SET]["spec"]["template"] == objects[STATEFUL_SET]["spec"]["template"]
        assert rendered["ConfigMap", GATEWAY]["data"] == objects["ConfigMap", GATEWAY]["data"]
        assert objects[STATEFUL_SET]["spec"]["podManagementPolicy"] == "OrderedReady"
        release.upgrade({})
    assert rendered[STATEFUL_SET]["spec"]["podManagementPolicy"] == "Parallel"
    release.refuses({"gateway": {"podManagementPolicy": "Parallel"}}, "--cascade=orphan")

    # The chart's variables would override those of a secret.
    objects["Secret", "own"] = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "own"}, "data": {"TLS_CERT": ""}}
    imported = {"extraEnvFrom": [{"prefix": "HOLDFAST_GATEWAY_", "secretRef": {"name": "own"}}]}
    release.refuses({"gateway": imported}, "Secret own sets HOLDFAST_GATEWAY_TLS_CERT", "gateway.extraEnv")
    moved = {"name": "HOLDFAST_GATEWAY_TLS_CERT", "valueFrom": {"secretKeyRef": {"name": "own", "key": "TLS_CERT"}}}
    release.upgrade({"gateway": imported | {"extraEnv": [moved]}})
    assert "HOLDFAST_GATEWAY_TLS_MODE" not in str(objects[STATEFUL_SET])


def change_the_plan(release):
    """Only a changed plan must be published for an upgrade to pass."""
    for values, is_strict in (({"plan": "a"}, True), ({"plan": "a", "image": {"tag": "next"}}, False), ({}, False)):
        release.cluster.jobs.clear()
        release.upgrade(values)
        assert ("holdfast-change-plan" in release.cluster.jobs) == is_strict, values


def grow_volumes(release):
    release.refuses({"nodes": {"storage": {"size": "40Gi"}}}, "nodes.storage.size", '"Grow a volume"')
    release.refuses({"nodes": {"storage": {"size": "20G"}}}, "cannot shrink")
    release.refuses({"nodes": {"storage": {"class": "fast"}}}, "nodes.storage.class")
    release.refuses({"gateway": {"storage": {"size": "1.5Gi"}}}, "gateway.storage.size", '"Grow a volume"')
    release.upgrade({"nodes": {"storage": {"size": "20480Mi"}}})
    release.follow("Grow a volume")
    (claim,) = release.cluster.objects[NODES]["spec"]["volumeClaimTemplates"]
    assert claim["spec"]["resources"]["requests"]["storage"] == "40Gi"
    assert all(release.cluster.ready(f"holdfast-{number}") for number in range(3)), "no node has restarted"
