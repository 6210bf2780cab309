"""Packs a program and checks what is in each file of the release. Needs no root and installs nothing."""

import gzip
import hashlib
import io
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile

from program import GLIBC_MAX, HERE, glibc_needed
from test_image import unpack

DOCUMENTS = "usr/share/doc/holdfast"
UNITS = ("holdfast", "holdfast-gateway", "holdfast-up")


def run(program, then):
    """`then` gets the folder with the files, before it is removed."""
    target = pathlib.Path(os.environ.get("CARGO_TARGET_DIR", "target")).absolute()
    target.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="contents-", dir=target) as folder:
        command, environment = ["scripts/package", "--trial", "--binary", program], os.environ | {"CARGO_TARGET_DIR": folder}
        packed = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
        if packed.returncode != 0:
            sys.exit(f"scripts/package has failed:\n{packed.stdout}{packed.stderr}")
        made = pathlib.Path(folder, "package")
        check_glibc(program)
        check_sums(made)
        files = check_package(made, pathlib.Path(folder, "installed"))
        check_parts(made, files)
        check_archive(made, files)
        check_image(made, pathlib.Path(folder, "image"), files)
        check_compose(made, pathlib.Path(folder, "installed", DOCUMENTS, "examples"))
        print(f"{len(files)} files in the package; its units, manual, completions and lists of parts are right, and so is the image")
        then(made)


def check_glibc(program):
    """A release gets its later functions from glibc.c. Any build shows which these are, long before a release is linked."""
    if os.uname().machine != "x86_64":
        return
    own = set(re.findall(r"\w+", (HERE / "glibc.c").read_text()))
    later = {name for version, names in glibc_needed(program) if version > GLIBC_MAX for name in names}
    assert later <= own, f"add to scripts/package.d/glibc.c: {', '.join(sorted(later - own))}"


def check_sums(made):
    sums = dict(reversed(line.split("  ")) for line in (made / "SHA256SUMS").read_text().splitlines())
    assert sums == {file.name: hashlib.sha256(file.read_bytes()).hexdigest() for file in made.glob("holdfast*")}


def members(package):
    """The archives in a Debian package, by their names without endings."""
    data, at, found = package.read_bytes(), 8, {}
    assert data.startswith(b"!<arch>\n")
    while at < len(data):
        name, size = data[at:at + 16].decode().strip(), int(data[at + 48:at + 58])
        found[name.split(".")[0]] = data[at + 60:at + 60 + size]
        at += 60 + size + size % 2
    return found


def check_package(made, root):
    """Returns the files of the package, which it also puts into `root`."""
    (package,) = made.glob("*.deb")
    archives = members(package)
    with tarfile.open(fileobj=io.BytesIO(archives["control"])) as control:
        controls = {entry.name: control.extractfile(entry).read().decode() for entry in control if entry.isfile()}
    with tarfile.open(fileobj=io.BytesIO(archives["data"])) as data:
        assert all(entry.uid == 0 for entry in data)
        data.extractall(root)
        files = {entry.name[2:]: data.extractfile(entry).read() for entry in data if entry.isfile()}

    fields = dict(re.findall(r"^(\S+): (.*)$", controls["./control"], re.MULTILINE))
    assert package.name == f"{fields['Package']}_{fields['Version'].replace('~', '-')}_{fields['Architecture']}.deb"
    assert re.search(r"libc6 \(>= 2\.\d+\)", fields["Depends"])
    sums = dict(reversed(line.split("  ")) for line in controls["./md5sums"].splitlines())
    assert sums == {name: hashlib.md5(data).hexdigest() for name, data in files.items()}
    assert {"/etc/holdfast/holdfast.toml", "/etc/holdfast/gateway.toml", "/etc/holdfast/up.toml"} == set(controls["./conffiles"].split())
    for script in ("postinst", "prerm", "postrm"):
        subprocess.run(["sh", "-n"], input=controls[f"./{script}"], text=True, check=True)

    for unit in UNITS:
        check_unit(root, files, unit)
    check_manual(files)
    check_completions(root, files)
    return files


def check_unit(root, files, name):
    """The unit starts the program of the package, as a user that the package makes."""
    text = files[f"lib/systemd/system/{name}.service"].decode()
    setting = dict(re.findall(r"^(\w+)=(.*)$", text, re.MULTILINE))
    program, *_, configuration = setting["ExecStart"].split()
    assert program[1:] in files and configuration[1:] in files, setting["ExecStart"]
    assert re.search(rf"^u {setting['User']} ", files["usr/lib/sysusers.d/holdfast.conf"].decode(), re.MULTILINE)
    # A service that faces callers needs both settings for port 443. No service has any other privilege.
    capabilities = "" if name == "holdfast" else "CAP_NET_BIND_SERVICE"
    assert setting["CapabilityBoundingSet"] == setting.get("AmbientCapabilities", "") == capabilities, name
    command = [f"{root}{program}", *setting["ExecStart"].split()[1:-1], f"{root}{configuration}"]
    environment = {"PATH": os.environ["PATH"], "OPENAI_API_KEY": "none"}
    # `up` has no --check. With --help, it still refuses an unknown flag. test_package.py starts it.
    subprocess.run([*command, "--help" if name == "holdfast-up" else "--check"], env=environment, stdout=subprocess.DEVNULL, check=True)
    if shutil.which("systemd-analyze"):
        unit = root / f"{name}.service"
        unit.write_text(text.replace(f"={program} ", f"={root}{program} "))
        said = subprocess.run(["systemd-analyze", "verify", "--man=no", unit], capture_output=True, text=True, check=False)
        assert name not in said.stderr, said.stderr


def check_compose(made, folder):
    """Docker Compose accepts the file, and the file fits the image. That needs no engine."""
    installed = (command for command in (["docker", "compose"], ["docker-compose"]) if shutil.which(command[0]))
    compose = next((command for command in installed if subprocess.run([*command, "version"], capture_output=True).returncode == 0), None)
    if not compose:
        print("The Compose file is not tested: that needs Docker Compose.")
        return
    (folder / "up.env").write_text("OPENAI_API_KEY=none\n")
    said = subprocess.check_output([*compose, "--file", folder / "compose.yaml", "config"], text=True)
    with tarfile.open(next(made.glob("*-image-*.tar"))) as archive:
        (image,) = json.load(archive.extractfile("manifest.json"))
        settings = json.load(archive.extractfile(image["Config"]))["config"]
    assert re.search(r"image: (\S+)", said)[1] in image["RepoTags"], f"scripts/compose.yaml must name {image['RepoTags'][-1]}"
    (volume,), port = settings["Volumes"], settings["Cmd"][-1].split(":")[1]
    # Version 1 of Compose prints ports and volumes in their short form.
    published, mounted = rf"127\.0\.0\.1(\s+target: |:\d+:){port}\b", rf"data(\s+target: |:){volume}(\n|:rw)"
    for expected in (published, mounted, "OPENAI_API_KEY: none", "stop_grace_period: (1m20s|80s)"):
        assert re.search(expected, said), f"no {expected} in:\n{said}"
    assert "ulimits" not in said, "an engine with a lower hard limit may refuse the container"


def check_manual(files):
    """There is a page for every command, and the formatter understands it."""
    pages = {name.split("/")[-1]: gzip.decompress(data).decode() for name, data in files.items() if name.startswith("usr/share/man/")}
    for name, page in pages.items():
        assert page.startswith(".TH ") and ".SH NAME\n" in page and ".SH SYNOPSIS\n" in page, name
    assert {"holdfast.1.gz", "holdfast-serve.1.gz", "holdfast-plan-apply.1.gz", "holdfast-cert-node.1.gz"} <= set(pages)
    if shutil.which("groff"):
        format_pages = ["groff", "-man", "-Tutf8", "-Kutf8", "-ww", "-z"]
        said = subprocess.run(format_pages, input="".join(pages.values()), capture_output=True, text=True, check=False)
        assert said.returncode == 0 and not said.stderr, said.stderr[:2000]


def check_completions(root, files):
    places = {"bash": "bash-completion/completions/holdfast", "zsh": "zsh/vendor-completions/_holdfast",
              "fish": "fish/vendor_completions.d/holdfast.fish"}
    for shell, place in places.items():
        assert b"plan" in files[f"usr/share/{place}"]
        if shutil.which(shell):
            subprocess.run([shell, "-n", root / "usr/share" / place], check=True)
    known = subprocess.run(["bash", "-c", f". {root}/usr/share/{places['bash']}; complete -p holdfast"], capture_output=True, check=True)
    assert b"_holdfast" in known.stdout


def check_parts(made, files):
    """Both lists name every part with its licence, and know what needs what."""
    (own,), (images,) = made.glob("*-linux-*.cdx.json"), made.glob("*-image-*.cdx.json")
    assert files[f"{DOCUMENTS}/parts.cdx.json"] == own.read_bytes()
    names = []
    for file in (own, images):
        document = json.loads(file.read_text())
        assert (document["bomFormat"], document["specVersion"]) == ("CycloneDX", "1.5")
        parts = {part["bom-ref"]: part for part in document["components"]}
        assert all(part["licenses"] for name, part in parts.items() if not name.startswith("holdfast-")), file.name
        needs = {entry["ref"]: entry["dependsOn"] for entry in document["dependencies"]}
        assert {part for needed in needs.values() for part in needed} <= set(parts) & set(needs), file.name
        names.append({part["name"] for part in parts.values()})
    assert {"openraft", "rustls", "tokio"} <= names[0] <= names[1]
    licences = gzip.decompress(files[f"{DOCUMENTS}/licences.gz"]).decode()
    assert "openraft" in licences and "Apache License" in licences


def check_archive(made, files):
    (file,) = made.glob("*.tar.gz")
    folder = file.name.removesuffix(".tar.gz")
    with tarfile.open(file) as archive:
        assert archive.extractfile(f"{folder}/holdfast").read() == files["usr/bin/holdfast"]
        assert {f"{folder}/{name}" for name in ("LICENSE", "licences.txt", "docs/README.md", "scripts/systemd/holdfast-up.service")} <= set(archive.getnames())
    subprocess.run(["scripts/release/try-archive", file], check=True)


def check_image(made, root, files):
    _, settings = unpack(made, root)
    assert (root / settings["Entrypoint"][0][1:]).read_bytes() == files["usr/bin/holdfast"]
    assert int(settings["User"].split(":")[0]) > 0
    (volume,) = settings["Volumes"]
    assert (root / volume[1:]).is_dir()
    assert (root / "tmp").stat().st_mode & 0o7777 == 0o1777, "`holdfast dev` needs a temporary folder"
    loaded = subprocess.run(["ldd", root / "usr/bin/holdfast"], capture_output=True, text=True, check=False).stdout
    for library in re.findall(r"(/\S+) \(0x", loaded):
        assert (root / library[1:]).exists(), f"the image lacks {library}"
