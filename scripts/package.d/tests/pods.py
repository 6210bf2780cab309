"""Plays a release of the Helm chart with processes. scripts/platforms runs it on a real Kubernetes."""

import os
import pathlib
import re

import helm_python
import yaml
from place import PATIENT, Place, answers, mount, stop, wait_for

CHART = "scripts/helm/holdfast"
PROGRAM = "/usr/bin/holdfast"
NODE = "holdfast-{}.holdfast-nodes.default.svc"
ADDRESSES = {"holdfast-0": "127.0.1.1", "holdfast-1": "127.0.1.2", "holdfast-2": "127.0.1.3", "holdfast-gateway-0": "127.0.1.9"}


def render(values):
    """The chart's objects by kind and name."""
    with helm_python.Chart.load(CHART) as chart:
        files = chart.render(values, name="holdfast", namespace="default", is_install=True)
    documents = [document for name, text in files.items() if name.endswith(".yaml") for document in yaml.load_all(text, yaml.CSafeLoader)]
    return {(document["kind"], document["metadata"]["name"]): document for document in documents if document}


def merged(values, more):
    return values | {key: merged(values.get(key, {}), value) if isinstance(value, dict) else value for key, value in more.items()}


def with_flags(values, flags):
    """The values after Helm's `--set` flags."""
    for flag, setting in zip(flags[::2], flags[1::2], strict=True):
        table, key, value = re.fullmatch(r"(\w+)\.(\w+)=(.*)", setting).groups()
        assert flag == "--set"
        values = merged(values, {table: {key: value}})
    return values


def section(title):
    """The values and the commands in a section of the page."""
    text = pathlib.Path("docs/operate/kubernetes.md").read_text().split(f"\n## {title}\n")[1].split("\n## ")[0]
    values = re.search(r"```yaml\n(.*?)```", text, re.DOTALL) or re.search(r"Add `(.*?)` to", text)
    return yaml.safe_load(values[1]) if values else {}, re.findall(r"^\$ (.*)$", text, re.MULTILINE)


def secret_files(volume, secrets):
    """The files in a volume of secrets. A KeyError means that the pod would not start."""
    if "secret" in volume:
        sources = [volume["secret"] | {"name": volume["secret"]["secretName"]}]
    else:
        sources = [source["secret"] for source in volume["projected"]["sources"]]
    files = {}
    for source in sources:
        secret = secrets[source["name"]]
        for item in source.get("items", [{"key": key, "path": key} for key in secret]):
            assert item["path"] not in files, "Kubernetes refuses a path that two sources have"
            if item["key"] in secret or not source.get("optional"):
                files[item["path"]] = secret[item["key"]]
    return files


class Release:
    """The objects of one release, its running pods and its claims."""

    def __init__(self, place, image, folder, variables):
        self.place, self.image, self.folder, self.variables = place, image, folder, variables
        self.objects, self.secrets, self.pods, self.started = {}, {}, {}, 0
        (image / "etc/hosts").write_text("".join(f"127.0.1.{pod + 1} {NODE.format(pod)}\n" for pod in range(3)) + "127.0.0.1 localhost\n")
        for path in ("etc/holdfast/config", "etc/holdfast/tls", "var/backups/holdfast"):
            (image / path).mkdir(parents=True, exist_ok=True)

    def claim(self, name):
        return self.place / f"claim-{name}"

    def run_job(self, job):
        """Runs each container as a pod of its own."""
        template = job["spec"]["template"]
        for container in template["spec"]["containers"]:
            alone = merged(job, {"spec": {"template": {"spec": {"containers": [container]}}}})
            name = job["metadata"]["name"]
            assert self.start(name, alone).process.wait(120) == 0, f"{container['name']} of {name}"
            del self.pods[name]

    def start(self, name, owner=None):
        """A new pod. It shares only its claims with the earlier one of this name."""
        self.started += 1
        self.pods[name] = Pod(self, owner or self.objects["StatefulSet", name.rpartition("-")[0]], name)
        return self.pods[name]

    def volume(self, volume, folder, group):
        """The folder of a volume. Only a claim has anything from an earlier pod."""
        files, mode = {}, 0o644
        if "persistentVolumeClaim" in volume:
            folder = self.claim(volume["persistentVolumeClaim"]["claimName"])
        elif "configMap" in volume:
            files = self.objects["ConfigMap", volume["configMap"]["name"]]["data"]
        elif source := volume.get("secret") or volume.get("projected"):
            files, mode = secret_files(volume, self.secrets), source["defaultMode"]
        folder.mkdir(exist_ok=True)
        os.chown(folder, group, group)
        for name, text in files.items():
            (folder / name).write_text(text)
            os.chown(folder / name, 0, group)
            (folder / name).chmod(mode)
        return folder


class Pod:
    """The containers of a pod as processes. Only its addresses are not those of a cluster: they are on loopback."""

    def __init__(self, release, owner, name):
        self.template, self.name, self.address = owner["spec"]["template"], name, ADDRESSES.get(name)
        self.spec = self.template["spec"]
        (self.container,) = self.spec["containers"]
        security = self.spec["securityContext"]
        assert security["runAsNonRoot"] and self.container["securityContext"]["readOnlyRootFilesystem"]
        root = release.place / f"{release.started}-{name}"
        self.log = root.with_suffix(".log")
        root.mkdir()
        mount("--bind", release.image, root)
        mount("-o", "remount,bind,ro", root)
        volumes = {volume["name"]: volume for volume in self.spec["volumes"]}
        for claim in (claim["metadata"]["name"] for claim in owner["spec"].get("volumeClaimTemplates", [])):
            volumes[claim] = {"persistentVolumeClaim": {"claimName": f"{claim}-{name}"}}
        for mounted in self.container["volumeMounts"]:
            folder = release.volume(volumes[mounted["name"]], root.with_suffix(f".{mounted['name']}"), security["fsGroup"])
            mount("--bind", folder, f"{root}{mounted['mountPath']}")
            if mounted.get("readOnly"):
                mount("-o", "remount,bind,ro", f"{root}{mounted['mountPath']}")
        self.place = Place(root, security["runAsUser"], "/var/lib/holdfast", release.variables)
        self.variables = PATIENT | {"HOLDFAST_LOG_LEVEL": "info"}
        self.variables |= {variable["name"]: variable.get("value", name) for variable in self.container.get("env", [])}
        self.ports = {port["name"]: port["containerPort"] for port in self.container.get("ports", [])}
        if "peer" in self.ports:
            listen = [word for key, port in self.ports.items() for word in ("--set", f"{key}.listen={self.address}:{port}")]
        else:
            listen = [word for port in self.ports.values() for word in ("--listen", f"{self.address}:{port}")]
        self.process = self.run(self.container, *listen)

    def run(self, container, *more):
        arguments = [argument.replace("$(POD_NAME)", self.name) for argument in container["args"]]
        with self.log.open("a") as log:
            return self.place.start([PROGRAM, *arguments, *more], self.variables, stdout=log, stderr=log)

    def wait_for_probe(self, name):
        probe = self.container[name]["httpGet"]
        url = f"{probe['scheme'].lower()}://{self.address}:{self.ports[probe['port']]}{probe['path']}"
        wait_for(lambda: answers(url), f"{name} of {self.name}", 180)

    def stop(self):
        stop(self.process, self.spec["terminationGracePeriodSeconds"])

    def ask(self, *words, text=None):
        """`kubectl exec … -- holdfast`."""
        return self.place.ask(PROGRAM, *words, environment=self.variables, text=text)
