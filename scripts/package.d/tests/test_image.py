"""Unpacks the image as a container engine does, and runs it as its own user on a read-only root with one volume."""

import hashlib
import io
import json
import os
import subprocess
import tarfile

from place import Place, answers, chat, mount, provider, scratch, stop, wait_for


def run(made):
    with scratch() as place:
        root, settings = unpack(made, place / "root")
        volume = place / "volume"
        container = enter(root, settings, volume)
        assert "Usage: holdfast" in container.ask(*settings["Entrypoint"], "--help")
        node = container.start([*settings["Entrypoint"], "serve", "--bootstrap"])
        wait_for(lambda: answers("http://127.0.0.1:7441/readyz"), "the node is ready")
        stop(node, 15)
        assert any(volume.iterdir())
        run_default(enter(root, settings, place / "empty"), [*settings["Entrypoint"], *settings["Cmd"]])


def run_default(container, command):
    """Without arguments, the image is a whole installation. A key from its first start works after the second."""
    # A gateway that listens only on 127.0.0.1 does not answer here.
    gateway, key = "http://127.0.0.2:8080", None
    with provider(container) as to_provider:
        for _ in range(2):
            up = container.start(command, to_provider, stdout=subprocess.DEVNULL)
            wait_for(lambda: answers(f"{gateway}/readyz"), "the gateway is ready")
            key = key or container.ask("holdfast", "key", "create", "laptop", "--tenant", "web", "--user", "ada")
            assert chat(gateway, key) and not chat(gateway, "wrong")
            assert "http://127.0.0.1:8080/console/" in container.ask("holdfast", "console")
            stop(up, 45)


def variables(settings):
    """The environment of every process in a container. An engine takes HOME from the image's /etc/passwd."""
    return {"HOME": settings["WorkingDir"]} | dict(variable.split("=", 1) for variable in settings["Env"])


def unpack(made, root):
    """Unpacks the layers, and checks every digest on the way. Returns the folder and the image's settings."""
    with tarfile.open(next(made.glob("holdfast-*-image-*.tar"))) as archive:

        def document(name):
            return json.load(archive.extractfile(name))

        def blob(descriptor):
            data = archive.extractfile("blobs/" + descriptor["digest"].replace(":", "/")).read()
            assert len(data) == descriptor["size"]
            assert f"sha256:{hashlib.sha256(data).hexdigest()}" == descriptor["digest"]
            return data

        assert document("oci-layout") == {"imageLayoutVersion": "1.0.0"}
        manifest = json.loads(blob(document("index.json")["manifests"][0]))
        config = json.loads(blob(manifest["config"]))
        for layer in manifest["layers"]:
            with tarfile.open(fileobj=io.BytesIO(blob(layer))) as files:
                files.extractall(root, numeric_owner=True)
        assert len(config["rootfs"]["diff_ids"]) == len(manifest["layers"])
    return root, config["config"]


def enter(root, settings, volume):
    """Mounts the root read-only and the image's volume, which begins as the image has it."""
    user = int(settings["User"].split(":")[0])
    assert user != 0
    (path,) = settings["Volumes"]
    volume.mkdir(mode=0o700)
    os.chown(volume, user, user)
    mount("--bind", root, root)
    mount("-o", "remount,bind,ro", root)
    mount("--bind", volume, str(root) + path)
    return Place(root, user, settings["WorkingDir"], variables(settings))
