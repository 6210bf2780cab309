"""Checks the Helm chart against the schemas of Kubernetes, and plays it: pods become processes that start, restart, lose their
volume and stop as Kubernetes would have it."""

import os
import pathlib
import re
import shutil
import subprocess

import helm_python
import kubernetes_validate
import yaml
from place import PATIENT, Place, answers, mount, scratch, stop, wait_for
from test_image import unpack

CHART = "scripts/helm/holdfast"
NODE, PROGRAM = "holdfast-{}.holdfast-nodes.default.svc", "/usr/bin/holdfast"
EARLIEST = "1.25"
VALUES = {"gateway": {"config": '[upstream]\nurl = "http://127.0.0.1:9000"\n'}, "tls": {"crl": "ca.crl"}}
PLAN = """schema: admissionBudget.v1
routes: [{ name: all, match: { route: "*" } }]
limits: { tokens-month: { scope: tenant, unit: tokens, period: { limit: 1_000_000, every: month } } }
"""


def run(made):
    released = re.search(r'^version = "(.*)"$', pathlib.Path("Cargo.toml").read_text(), re.MULTILINE)[1]
    chart = yaml.safe_load(pathlib.Path(CHART, "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == released, f"Chart.yaml must have the version {released}"
    for values in (
        {},
        {"nodes": {"replicas": 5, "ids": {"1": 6}, "storage": {"class": "fast"}, "config": "[raft]\nheartbeat_ms = 50\n"}},
        {"tls": {"secret": ""}, "gateway": {"certificate": "callers"}, "image": {"pullSecrets": [{"name": "registry"}]}},
        {"gateway": {"replicas": 0}},
    ):
        check(render(values))
    with scratch() as place:
        try:
            play(made, place)
        except BaseException:
            for log in sorted(place.glob("*.log")):
                print(f"== {log.name}", *log.read_text().splitlines()[-10:], sep="\n")
            raise


def render(values):
    """The chart's objects by kind and name."""
    with helm_python.Chart.load(CHART) as chart:
        files = chart.render(values, name="holdfast", namespace="default")
    documents = [document for name, text in files.items() if name.endswith(".yaml") for document in yaml.safe_load_all(text)]
    return {(document["kind"], document["metadata"]["name"]): document for document in documents if document}


def check(objects):
    for (kind, name), document in objects.items():
        kubernetes_validate.validate(document, kubernetes_validate.latest_version(), strict=True)
        if kind == "Deployment":
            # The chart leaves it out for versions that do not have it.
            del document["spec"]["template"]["spec"]["containers"][0]["lifecycle"]
        kubernetes_validate.validate(document, EARLIEST, strict=True)


def play(made, place):
    """Three nodes and a gateway, each with the image's files, on addresses of their own."""
    image, _ = unpack(made, place / "image")
    hosts = "".join(f"127.0.1.{pod + 1} {NODE.format(pod)}\n" for pod in range(3)) + "127.0.0.1 localhost\n"
    (image / "etc/hosts").write_text(hosts)
    for folder in ("etc/holdfast/config", "etc/holdfast/tls"):
        (image / folder).mkdir(parents=True, exist_ok=True)
    (place / "certificates").mkdir()
    secret = certificates(place / "certificates", image)
    objects = render(VALUES) | secret
    nodes = [Pod(place, image, objects, ("StatefulSet", "holdfast"), f"holdfast-{number}", f"127.0.1.{number + 1}") for number in range(3)]

    # All at once, as podManagementPolicy says: the cluster begins with the last one.
    for node in nodes:
        node.start()
    for node in nodes:
        node.wait_until_ready()
    nodes[0].ask(PROGRAM, "plan", "apply", "-", text=PLAN)
    reserve = (PROGRAM, "reserve", "acme", "--route", "chat", "--amount", "tokens=100")
    nodes[0].ask(*reserve)

    # An update restarts one after the other, the last first.
    for node in reversed(nodes):
        node.stop()
        other = nodes[0] if node is not nodes[0] else nodes[1]
        other.ask(*reserve)
        node.start()
        node.wait_until_ready()
    said = "".join(log.read_text() for log in place.glob("*.log"))
    assert "handing leadership over" in said and "leadership was not taken" not in said, "a leader hands over before it stops"

    lose_a_volume(place, image, nodes, secret)

    gateway = Pod(place, image, objects, ("Deployment", "holdfast-gateway"), "holdfast-gateway-5f7c-x2x4z", "127.0.1.9")
    stand_in = gateway.place.start([PROGRAM, "stand-in"], stderr=subprocess.DEVNULL)
    gateway.start()
    gateway.wait_until_ready()
    gateway.stop()
    stand_in.terminate()
    stand_in.wait(10)
    for node in nodes:
        node.stop()


def certificates(folder, image):
    """The secret that docs/start/install.md makes for the chart."""
    page = pathlib.Path("docs/start/install.md").read_text().split("## Kubernetes")[1].split("\n## ")[0]
    commands = [line for line in page.splitlines() if "holdfast cert " in line and "`" not in line]
    commands.append(commands[1].replace("0 1 2", "3").replace("holdfast-$n.", "holdfast-1."))  # for the replaced node
    subprocess.run(["bash", "-ec", f"holdfast() {{ {image}{PROGRAM} \"$@\"; }}\n" + "\n".join(commands)],
                   check=True, cwd=folder, stdout=subprocess.DEVNULL)
    files = {file.name: file.read_text() for file in folder.iterdir() if file.name not in ("ca.key", "issued.pem")}
    return {("Secret", "holdfast-certificates"): {"data": files}}


def lose_a_volume(place, image, nodes, secret):
    """A node without its data is refused under its old id, and replaced under a new one, as values.yaml says."""
    lost = nodes[1]
    lost.stop()
    shutil.rmtree(lost.volume / "node")
    lost.start()
    assert wait_for(lambda: lost.process.poll(), "the node without its data ends") != 0
    objects = render(VALUES | {"nodes": {"ids": {"1": 4}}}) | secret
    again = Pod(place, image, objects, ("StatefulSet", "holdfast"), "holdfast-1", "127.0.1.2", number=2)
    again.start()
    again.wait_for_probe("startupProbe")
    nodes[0].ask(PROGRAM, "member", "replace", "2", "--with", "4", "--peer", f"{NODE.format(1)}:7421")
    again.wait_until_ready()
    nodes[1] = again


def fill(folder, volume, objects, group):
    """Puts the files of a ConfigMap or a Secret into a volume. Other volumes begin empty, and belong to the pod."""
    if "configMap" in volume:
        files, mode = objects["ConfigMap", volume["configMap"]["name"]]["data"], 0o644
    elif "secret" in volume:
        secret = volume["secret"]
        files, mode = objects["Secret", secret["secretName"]]["data"], secret["defaultMode"]
        files = {item["path"]: files[item["key"]] for item in secret.get("items", [{"key": name, "path": name} for name in files])}
    else:
        return os.chown(folder, group, group)
    for name, text in files.items():
        (folder / name).write_text(text)
        os.chown(folder / name, 0, group)
        (folder / name).chmod(mode)


class Pod:
    """One container of the chart as a process. Only its addresses are not those of a cluster: they are on loopback."""

    def __init__(self, place, image, objects, owner, name, address, number=1):
        self.spec = objects[owner]["spec"]["template"]["spec"]
        (self.container,) = self.spec["containers"]
        self.name, self.address, self.process = name, address, None
        self.log = place / f"{name}-{number}.log"
        security = self.spec["securityContext"]
        assert security["runAsNonRoot"] and self.container["securityContext"]["readOnlyRootFilesystem"]
        root = place / f"{name}-{number}"
        self.volume = place / f"{name}-{number}-data"
        root.mkdir()
        mount("--bind", image, root)
        mount("-o", "remount,bind,ro", root)
        volumes = {volume["name"]: volume for volume in self.spec["volumes"]}
        for mounted in self.container["volumeMounts"]:
            folder = place / f"{name}-{number}-{mounted['name']}"
            folder.mkdir()
            fill(folder, volumes.get(mounted["name"], {}), objects, security["fsGroup"])
            mount("--bind", folder, f"{root}{mounted['mountPath']}")
        self.place = Place(root, security["runAsUser"], "/var/lib/holdfast")
        self.variables = PATIENT | {"HOLDFAST_LOG_LEVEL": "info"}
        for variable in self.container["env"]:
            self.variables[variable["name"]] = variable.get("value", name)

    def start(self):
        arguments = [argument.replace("$(POD_NAME)", self.name) for argument in self.container["args"]]
        ports = {port["name"]: port["containerPort"] for port in self.container["ports"]}
        if "peer" in ports:
            arguments += [word for name, port in ports.items() for word in ("--set", f"{name}.listen={self.address}:{port}")]
        else:
            arguments += ["--listen", f"{self.address}:{ports['http']}"]
        self.ports = ports
        with self.log.open("a") as log:
            self.process = self.place.start([PROGRAM, *arguments], self.variables, stderr=log)

    def wait_until_ready(self):
        self.wait_for_probe("readinessProbe")

    def wait_for_probe(self, name):
        probe = self.container[name]["httpGet"]
        url = f"{probe['scheme'].lower()}://{self.address}:{self.ports[probe['port']]}{probe['path']}"
        wait_for(lambda: answers(url), f"{name} of {self.name}", 180)

    def stop(self):
        stop(self.process, self.spec["terminationGracePeriodSeconds"])

    def ask(self, *command, text=None):
        """`kubectl exec`."""
        return self.place.ask(*command, environment=self.variables, text=text)
