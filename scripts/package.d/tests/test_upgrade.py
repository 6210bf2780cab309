"""Field case 304: `helm upgrade` from the chart of each release keeps gateways serving. Helm is real; its cluster is cluster.py."""

import io
import pathlib
import subprocess
import tarfile
import tempfile

import helm_python
import kubernetes_validate
from cluster import Cluster
from pods import CHART, render

GATEWAY = "holdfast-gateway"
DEPLOYMENT, STATEFUL_SET = ("Deployment", GATEWAY), ("StatefulSet", GATEWAY)


def released_charts(folder):
    """The version and the chart of each release that had one."""
    for row in pathlib.Path("cli/tests/released/commits.txt").read_text().splitlines():
        if row.startswith(("#", "0.1 ")):
            continue
        version, commit = row.split()
        with tarfile.open(fileobj=io.BytesIO(subprocess.check_output(["git", "archive", f"{commit}:{CHART}"]))) as archive:
            archive.extractall(folder / version, filter="data")
        yield version, folder / version


def run():
    with tempfile.TemporaryDirectory() as folder:
        for version, chart in released_charts(pathlib.Path(folder)):
            for options in ({}, {"reuse_values": True}):
                with Cluster() as cluster, helm_python.Config(kubeconfig_content=cluster.kubeconfig, storage_driver="memory", qps=500) as helm:
                    upgrade(f"from {version} with {options}", cluster, helm, chart, options)
    # Without a cluster to ask, the value decides.
    assert DEPLOYMENT not in render({})
    kubernetes_validate.validate(render({"gateway": {"keepDeployment": True}})[DEPLOYMENT], "1.25", strict=True)


def upgrade(what, cluster, helm, chart, options):
    values = {"gateway": {"replicas": 3}}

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
