"""An image for containers as an OCI archive. Docker, Podman and containerd load it."""

import hashlib
import json
import os
import pathlib
import re
import time

from archive import Item, copy, folder, gzipped, tar
from program import ask

USER = 65532
DATA = "/var/lib/holdfast"


def libraries(program):
    """The shared libraries that the program loads, with their paths on this machine. A static program has none."""
    if "INTERP" not in ask("readelf", "--program-headers", "--wide", program):
        return []
    return sorted(set(re.findall(r"(/\S+) \(0x", ask("ldd", program))))


def copyrights(packages):
    """The licences of the system's packages, as Debian has them."""
    files = (pathlib.Path("/usr/share/doc", name, "copyright") for name, _, _ in packages)
    return [copy(str(file), file) for file in files if file.exists()]


def image(program, packages, parts, licences, version, epoch, level):
    """The bytes of the archive. The first layer changes only with the system, the second with the program."""
    users = f"root:x:0:0:root:/:/bin/false\nholdfast:x:{USER}:{USER}:Holdfast:{DATA}:/bin/false\n"
    system = [
        *(copy(library, library, 0o755) for library in libraries(program)),
        *copyrights(packages),
        Item("/etc/passwd", users.encode()),
        Item("/etc/group", f"root:x:0:\nholdfast:x:{USER}:\n".encode()),
        Item("/etc/nsswitch.conf", b"hosts: files dns\n"),
        folder(DATA, 0o700, USER),
        # For the data of `holdfast dev`.
        folder("/tmp", 0o1777),
    ]
    own = [
        copy("/usr/bin/holdfast", program, 0o755),
        Item("/usr/share/doc/holdfast/parts.cdx.json", parts),
        Item("/usr/share/doc/holdfast/licences.gz", gzipped(licences)),
        copy("/usr/share/doc/holdfast/copyright", "LICENSE"),
    ]
    blobs = {}

    def blob(data, kind):
        digest = hashlib.sha256(data).hexdigest()
        blobs[f"/blobs/sha256/{digest}"] = data
        return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": f"sha256:{digest}", "size": len(data)}

    def document(content):
        return json.dumps(content, indent=1, sort_keys=True).encode()

    layers = [tar(system, epoch), tar(own, epoch)]
    created = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(epoch))
    machine = {"x86_64": "amd64", "aarch64": "arm64"}[os.uname().machine]
    labels = {"org.opencontainers.image.title": "holdfast", "org.opencontainers.image.version": version,
              "org.opencontainers.image.licenses": "Apache-2.0"}
    config = blob(document({
        "created": created,
        "architecture": machine,
        "os": "linux",
        "config": {
            "User": f"{USER}:{USER}",
            "Entrypoint": ["/usr/bin/holdfast"],
            # The address is a flag: as a variable, it would override the configuration of `holdfast gateway` too.
            "Cmd": ["up", "--listen", "0.0.0.0:8080"],
            "Env": [f"HOLDFAST_DIR={DATA}", "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"],
            "WorkingDir": DATA,
            "Volumes": {DATA: {}},
            "ExposedPorts": {f"{port}/tcp": {} for port in (7401, 7421, 7441, 8080)},
            "StopSignal": "SIGTERM",
            "Labels": labels,
        },
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}" for layer in layers]},
        "history": [{"created": created, "created_by": "scripts/package", "comment": of} for of in ("system", "program")],
    }), "config.v1+json")
    packed = [blob(gzipped(layer, level), "layer.v1.tar+gzip") for layer in layers]
    content = {"schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json", "config": config, "layers": packed}
    manifest = blob(document(content), "manifest.v1+json")
    manifest |= {"platform": {"architecture": machine, "os": "linux"},
                 "annotations": {"io.containerd.image.name": f"localhost/holdfast:{version}", "org.opencontainers.image.ref.name": version}}
    # Earlier releases of Docker read manifest.json in place of the index.
    tags = [f"holdfast:{version}", f"localhost/holdfast:{version}"]
    docker = {"Config": path(config), "RepoTags": tags, "Layers": [path(layer) for layer in packed]}
    blobs |= {
        "/oci-layout": document({"imageLayoutVersion": "1.0.0"}),
        "/index.json": document({"schemaVersion": 2, "mediaType": "application/vnd.oci.image.index.v1+json", "manifests": [manifest]}),
        "/manifest.json": document([docker]),
    }
    return tar([Item(name, data) for name, data in blobs.items()], epoch)


def path(descriptor):
    return "blobs/" + descriptor["digest"].replace(":", "/")
