"""As much of the API of Kubernetes as Helm needs, on loopback. It counts ready gateways, keeps the nodes' pods, and runs none.
Every job succeeds at once."""

import http.server
import json
import re
import threading

import yaml

KINDS = {
    "v1": {f"{kind.lower()}s": kind for kind in ("ConfigMap", "PersistentVolumeClaim", "Pod", "Secret", "Service")},
    "batch/v1": {"jobs": "Job"},
    "apps/v1": {"deployments": "Deployment", "statefulsets": "StatefulSet"},
    "policy/v1": {"poddisruptionbudgets": "PodDisruptionBudget"},
}
# The fields of `spec` that an update must not change.
FIXED = {"Deployment": ["selector"], "StatefulSet": ["selector", "serviceName", "podManagementPolicy", "volumeClaimTemplates"]}
# Kubernetes stores a size in its canonical form.
REWRITTEN = {"20480Mi": "20Gi", "1.5Gi": "1536Mi"}
NODES = ("StatefulSet", "holdfast")
LIST = re.compile(r"/apis?/(.*)/namespaces/default/(\w+)")
OBJECT = re.compile(LIST.pattern + r"/([\w.-]+)")


def prefix(version):
    return f"apis/{version}" if "/" in version else f"api/{version}"


def discovery():
    """What the server says about itself, by path."""
    groups = [(name.split("/")[0], {"groupVersion": name, "version": "v1"}) for name in KINDS if "/" in name]
    said = {
        "/version": {"major": "1", "minor": "33", "gitVersion": "v1.33.0"},
        "/api": {"kind": "APIVersions", "versions": ["v1"]},
        "/apis": {"kind": "APIGroupList", "groups": [{"name": name, "versions": [v1], "preferredVersion": v1} for name, v1 in groups]},
        "/openapi/v3": {"paths": {prefix(version): {"serverRelativeURL": f"/openapi/v3/{prefix(version)}"} for version in KINDS}},
    }
    for version, kinds in KINDS.items():
        resources = [{"name": name, "kind": kind, "namespaced": True, "verbs": ["get", "patch", "delete"]} for name, kind in kinds.items()]
        said[f"/{prefix(version)}"] = {"kind": "APIResourceList", "groupVersion": version, "resources": resources}
        # With this parameter, Helm leaves the validation of fields to the server.
        patch = {"parameters": [{"name": "fieldValidation", "in": "query"}]}
        of = {"group": version.rpartition("/")[0], "version": "v1"}
        paths = {f"/{name}": {"patch": patch | {"x-kubernetes-group-version-kind": of | {"kind": kind}}} for name, kind in kinds.items()}
        said[f"/openapi/v3/{prefix(version)}"] = {"openapi": "3.0.0", "paths": paths}
    return said


class Cluster(http.server.ThreadingHTTPServer):
    """New pods become ready only with `settle`. `serving_min` is the lowest number of ready gateways behind their service.
    `stopped` lists the ready nodes that were stopped while another was down. `jobs` has all jobs that were created, by name.
    No object can have the name in `refused`."""

    def __init__(self):
        super().__init__(("127.0.0.1", 0), Handler)
        self.objects, self.serving_min, self.stopped = {}, 0, []
        self.jobs = {}
        self.refused = None
        self.lock = threading.Lock()
        self.kubeconfig = json.dumps({
            "clusters": [{"name": "test", "cluster": {"server": f"http://127.0.0.1:{self.server_port}"}}],
            "contexts": [{"name": "test", "context": {"cluster": "test", "namespace": "default"}}],
            "current-context": "test",
        })
        threading.Thread(target=self.serve_forever, args=[0.05]).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def settle(self):
        for (kind, _), document in self.objects.items():
            if kind in FIXED:
                document["status"] = {"availableReplicas": document["spec"]["replicas"]}

    def ready(self, name):
        return self.objects["Pod", name]["status"]["conditions"][0]["status"] == "True"

    def set_ready(self, ready, *names):
        for name in names:
            self.objects["Pod", name]["status"] = {"conditions": [{"type": "Ready", "status": str(ready)}]}
        self.control()

    def delete_pod(self, name):
        others = (other for kind, other in self.objects if kind == "Pod" and other != name)
        if self.ready(name) and not all(map(self.ready, others)):
            self.stopped.append(name)
        del self.objects["Pod", name]
        self.control()

    def outdated(self, name):
        pod, template = self.objects["Pod", name], self.objects[NODES]["spec"]["template"]
        return (pod["spec"], pod["metadata"]["annotations"]) != (template["spec"], template["metadata"]["annotations"])

    def control(self):
        """What the StatefulSet controller does for the nodes, with podManagementPolicy Parallel. New pods are not ready."""
        if NODES not in self.objects:
            return
        spec = self.objects[NODES]["spec"]
        assert spec["podManagementPolicy"] == "Parallel", "no node is ready before another runs"
        names, template = [f"holdfast-{number}" for number in range(spec["replicas"])], spec["template"]
        for name in names:
            new = {"apiVersion": "v1", "kind": "Pod", "metadata": template["metadata"] | {"name": name}, "spec": template["spec"]}
            self.objects.setdefault(("Pod", name), new | {"status": {"conditions": [{"type": "Ready", "status": "False"}]}})
        if surplus := [name for kind, name in self.objects if kind == "Pod" and name not in names]:
            self.delete_pod(surplus[-1])
        elif spec.get("updateStrategy", {}).get("type") != "OnDelete":
            # It waits only for the pods above the next one.
            name = next((name for name in reversed(names) if self.outdated(name) or not self.ready(name)), None)
            if name and self.outdated(name):
                self.delete_pod(name)

    def serving(self, service):
        if ("Service", service) not in self.objects:
            return 0
        selector = self.objects["Service", service]["spec"]["selector"].items()
        owners = (document for (kind, _), document in self.objects.items() if kind in FIXED)
        chosen = (owner for owner in owners if selector <= owner["spec"]["template"]["metadata"]["labels"].items())
        return sum(owner["status"].get("availableReplicas", 0) for owner in chosen)

    def apply(self, key, new):
        """Stores an object, unless it changes a fixed field. An update of pods stops as many as it may, and waits."""
        if key[1] == self.refused:
            return False
        kind, old = key[0], self.objects.get(key)
        new["status"] = dict(old["status"]) if old else {}
        if kind == "Job":
            if old and old["spec"] != new["spec"]:
                return False
            if not old:
                self.jobs[key[1]] = new
            new["status"] = {"conditions": [{"type": "Complete", "status": "True"}]}
        for claim in new.get("spec", {}).get("volumeClaimTemplates", []):
            requests = claim["spec"]["resources"]["requests"]
            requests["storage"] = REWRITTEN.get(requests["storage"], requests["storage"])
        if old and kind in FIXED:
            if any(old["spec"].get(field) != new["spec"].get(field) for field in FIXED[kind]):
                return False
            if old["spec"]["template"] != new["spec"]["template"]:
                stopped = new["spec"]["strategy"]["rollingUpdate"]["maxUnavailable"] if kind == "Deployment" else 1
                new["status"]["availableReplicas"] = min(old["status"].get("availableReplicas", 0), new["spec"]["replicas"] - stopped)
        self.objects[key] = new
        self.control()
        return True


class Handler(http.server.BaseHTTPRequestHandler):
    def answer(self):
        cluster, path = self.server, self.path.partition("?")[0]
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        status, found = 404, discovery().get(path)
        if named := OBJECT.fullmatch(path):
            key = KINDS[named[1]][named[2]], named[3]
            if self.command == "DELETE":
                found = cluster.objects.pop(key, None)
            elif self.command == "GET" or cluster.apply(key, yaml.load(body, yaml.CSafeLoader)):
                found = cluster.objects.get(key)
            else:
                status = 422
            cluster.serving_min = min(cluster.serving_min, cluster.serving("holdfast-gateway"))
        elif (listed := LIST.fullmatch(path)) and "sendInitialEvents" not in self.path:
            if "watch=true" in self.path:
                # Helm needs no events, since the list has shown it that the job is complete.
                self.send_response(200)
                self.send_header("Content-Type", "application/json")
                self.end_headers()
                return
            kind = KINDS[listed[1]][listed[2]]
            items = [document for key, document in cluster.objects.items() if key[0] == kind]
            found = {"apiVersion": listed[1], "kind": f"{kind}List", "metadata": {"resourceVersion": "1"}, "items": items}
        reason = "NotFound" if status == 404 else "Invalid"
        failure = {"kind": "Status", "apiVersion": "v1", "status": "Failure", "code": status, "reason": reason, "message": f"{reason}: {path}"}
        self.send_response(200 if found else status)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(found or failure).encode())

    def do_GET(self):
        # Helm opens connections that it never uses, so each has a thread. Requests still take turns.
        with self.server.lock:
            self.answer()

    do_PATCH = do_DELETE = do_GET

    def log_message(self, *_):
        pass
