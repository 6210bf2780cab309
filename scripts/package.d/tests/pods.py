"""Plays a release of the Helm chart with processes, and the commands of `helm` and `kubectl` that the manual uses."""

import os
import pathlib
import re
import shlex
import shutil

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
        files = chart.render(values, name="holdfast", namespace="default")
    documents = [document for name, text in files.items() if name.endswith(".yaml") for document in yaml.safe_load_all(text)]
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


class Release:
    """The objects of one release, its running pods and its claims."""

    def __init__(self, place, image, folder, variables):
        self.place, self.image, self.folder, self.variables = place, image, folder, variables
        self.values, self.objects, self.secrets, self.pods, self.started = {}, {}, {}, {}, 0
        (image / "etc/hosts").write_text("".join(f"127.0.1.{pod + 1} {NODE.format(pod)}\n" for pod in range(3)) + "127.0.0.1 localhost\n")
        for path in ("etc/holdfast/config", "etc/holdfast/tls", "var/backups/holdfast"):
            (image / path).mkdir(parents=True, exist_ok=True)

    def claim(self, name):
        return self.place / f"claim-{name}"

    def follow(self, line):
        """Does what a command of the manual does."""
        match shlex.split(line):
            case ["helm", "install" | "upgrade", "holdfast", chart, "-f", "values.yaml", *flags] if chart == CHART:
                self.upgrade(self.rendered(flags))
            case ["helm", "template", "holdfast", _, "-f", "values.yaml", "--set", value, "-s", _, "|", "kubectl", "apply", "-f", "-"]:
                ((name, job),) = ((name, job) for (kind, name), job in self.rendered(["--set", value]).items() if kind == "Job")
                self.start(name, job)
            case ["kubectl", "create", "secret", "generic", name, "--from-file=key"]:
                self.secrets[name] = {"key": (self.folder / "key").read_text()}
            case ["kubectl", "exec", pod, "--", "holdfast", *words, ">", file]:
                (self.folder / file).write_text(self.pods[pod].ask(*words))
            case ["kubectl", "exec", pod, "--", "holdfast", *words]:
                self.pods[pod].ask(*words)
            case ["kubectl", "wait", name, "--for=condition=ready", _]:
                self.pods[name.removeprefix("pod/")].wait_for_probe("readinessProbe")
            case ["kubectl", "wait", name, "--for=condition=complete", _]:
                assert self.pods[name.removeprefix("job/")].process.wait(120) == 0
            case ["kubectl", "logs", name]:
                assert self.pods[name.removeprefix("job/")].log.read_text()
            case ["kubectl", "delete", "job", name]:
                del self.pods[name]
            case ["kubectl", "delete", "statefulset", name, *_]:
                for pod in self.names(name):
                    self.pods.pop(pod).stop()
            case ["kubectl", "delete", "pvc", *names, "--ignore-not-found"]:
                for name in names:
                    shutil.rmtree(self.claim(name), ignore_errors=True)
            case ["kubectl", "rollout", "restart", "statefulset", name]:
                for pod in self.names(name):
                    self.restart(pod)
            case _:
                raise AssertionError(f"cannot play: {line}")

    def rendered(self, flags):
        return render(with_flags(self.values, flags))

    def names(self, owner):
        """The pods of a StatefulSet, the last first."""
        return sorted((name for name in self.pods if name.rpartition("-")[0] == owner), reverse=True)

    def upgrade(self, objects):
        """Starts missing pods all at once, and replaces changed ones in turn."""
        self.objects = objects
        for (kind, owner), document in sorted(objects.items()):
            if kind != "StatefulSet":
                continue
            for name in reversed([f"{owner}-{number}" for number in range(document["spec"]["replicas"])]):
                if name not in self.pods:
                    self.start(name, document)
                elif self.pods[name].template != document["spec"]["template"]:
                    self.restart(name)

    def start(self, name, owner=None):
        """A new pod. It shares only its claims with the earlier one of this name."""
        self.started += 1
        self.pods[name] = Pod(self, owner or self.objects["StatefulSet", name.rpartition("-")[0]], name)
        return self.pods[name]

    def restart(self, name):
        self.pods[name].stop()
        self.start(name).wait_for_probe("readinessProbe")

    def volume(self, volume, folder, group):
        """The folder of a volume. Only a claim has anything from an earlier pod."""
        files, mode = {}, 0o644
        if "persistentVolumeClaim" in volume:
            folder = self.claim(volume["persistentVolumeClaim"]["claimName"])
        elif "configMap" in volume:
            files = self.objects["ConfigMap", volume["configMap"]["name"]]["data"]
        elif "secret" in volume:
            secret = volume["secret"]
            files, mode = self.secrets[secret["secretName"]], secret["defaultMode"]
            files = {item["path"]: files[item["key"]] for item in secret.get("items", [{"key": name, "path": name} for name in files])}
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
        for container in self.spec.get("initContainers", []):
            assert all(container[key] == self.container[key] for key in ("env", "volumeMounts", "securityContext"))
            assert self.run(container).wait(120) == 0, f"{container['name']} of {name}"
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
