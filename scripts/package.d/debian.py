"""The Debian package. It is written here and not by dpkg-deb, so that any system makes the same one."""

import hashlib
import io
import lzma
import os
import pathlib
import time

from archive import Item, copy, gzipped, tar
from program import ask, dotted

HERE = pathlib.Path(__file__).parent / "debian"
UNITS = pathlib.Path("scripts/systemd")
DESCRIPTION = """Replicated ledger for rate limits and quotas
 Gateways ask the ledger before they forward a request, so no capacity is given
 out twice. The package has one program for nodes, gateways and operators, and
 services for a node, a gateway, or both. The installation starts none of them:
 /usr/share/doc/holdfast/install.md has the first steps."""
COPYRIGHT = """Format: https://www.debian.org/doc/packaging-manuals/copyright-format/1.0/
Upstream-Name: holdfast
Comment: licences.gz has the licences of the crates in the program.

Files: *
Copyright: YEAR the authors of Holdfast
License: Apache-2.0
 /usr/share/common-licenses/Apache-2.0 has the text of this license.
"""


def configuration():
    """The sample configuration of a node, with the directory that the service may write to. New configurations are closed."""
    text = pathlib.Path("scripts/holdfast.toml").read_text()
    for sample, packed in (('\ndata_dir = "holdfast-data"', '\ndata_dir = "/var/lib/holdfast"'), ('\nmode = "auto"', '\nmode = "closed"')):
        assert text.count(sample) == 1, f"scripts/holdfast.toml has no {sample.strip()}"
        text = text.replace(sample, packed)
    return text.encode()


def completions(program):
    places = {"bash": "bash-completion/completions/holdfast", "zsh": "zsh/vendor-completions/_holdfast",
              "fish": "fish/vendor_completions.d/holdfast.fish"}
    return [Item(f"/usr/share/{place}", ask(program, "completion", shell).encode()) for shell, place in places.items()]


def package(program, manual, parts, licences, version, glibc, epoch, level):
    """The name and the bytes of the package."""
    documents = "/usr/share/doc/holdfast"
    changes = f"holdfast ({version}) stable; urgency=medium\n\n  * Release {version}; CHANGELOG.md in the source has the changes.\n\n"
    # Debian requires a mail address, and the project has none. So the package names whoever builds it.
    maintainer = f"{os.environ.get('DEBFULLNAME', 'Local build')} <{os.environ.get('DEBEMAIL', 'root@localhost')}>"
    changes += f" -- {maintainer}  {time.strftime('%a, %d %b %Y %H:%M:%S +0000', time.gmtime(epoch))}\n"
    items = [
        copy("/usr/bin/holdfast", program, 0o755),
        *(copy(f"/lib/systemd/system/{unit.name}", unit) for unit in sorted(UNITS.glob("*.service"))),
        copy("/usr/lib/sysusers.d/holdfast.conf", HERE / "sysusers.conf"),
        Item("/etc/holdfast/holdfast.toml", configuration()),
        copy("/etc/holdfast/gateway.toml", HERE / "gateway.toml"),
        copy("/etc/holdfast/up.toml", "scripts/up.toml"),
        *completions(program),
        *manual,
        Item(f"{documents}/copyright", COPYRIGHT.replace("YEAR", str(time.gmtime(epoch).tm_year)).encode()),
        Item(f"{documents}/changelog.gz", gzipped(changes.encode())),
        Item(f"{documents}/licences.gz", gzipped(licences)),
        Item(f"{documents}/parts.cdx.json", parts),
        copy(f"{documents}/install.md", "docs/start/install.md"),
        copy(f"{documents}/one-server.md", "docs/start/one-server.md"),
        copy(f"{documents}/examples/compose.yaml", "scripts/compose.yaml"),
        *(copy(f"{documents}/examples/{file.name}", file) for file in sorted(pathlib.Path("scripts/ops").glob("*.*"))),
    ]
    files = [item for item in items if item.data is not None]
    size = sum(-(-len(item.data) // 1024) for item in files)
    machine = {"x86_64": "amd64", "aarch64": "arm64"}[os.uname().machine]
    # Only with a tilde does a pre-release count as older than its release.
    control = f"""Package: holdfast
Version: {version.replace("-", "~")}
Architecture: {machine}
Maintainer: {maintainer}
Installed-Size: {size}
Depends: libc6 (>= {dotted(glibc)}), libgcc-s1 | libgcc1, systemd | systemd-standalone-sysusers | systemd-sysusers
Section: net
Priority: optional
Description: {DESCRIPTION}
"""
    sums = "".join(f"{hashlib.md5(item.data).hexdigest()}  {item.path[1:]}\n" for item in sorted(files, key=lambda item: item.path))
    settings = "".join(f"{item.path}\n" for item in files if item.path.startswith("/etc/"))
    controls = [Item("/control", control.encode()), Item("/conffiles", settings.encode()), Item("/md5sums", sums.encode())]
    controls += [copy(f"/{script}", HERE / script, 0o755) for script in ("postinst", "prerm", "postrm")]
    members = {"debian-binary": b"2.0\n", "control.tar.xz": lzma.compress(tar(controls, epoch, "./"), preset=level)}
    data = tar(items, epoch, "./")
    members |= {"data.tar.xz": lzma.compress(data, preset=level)} if level else {"data.tar": data}
    return f"holdfast_{version}_{machine}.deb", ar(members, epoch)


def ar(members, epoch):
    """The archive format of Debian packages."""
    packed = io.BytesIO()
    packed.write(b"!<arch>\n")
    for name, data in members.items():
        packed.write(f"{name:<16}{epoch:<12}{0:<6}{0:<6}{0o100644:<8o}{len(data):<10}`\n".encode())
        packed.write(data + b"\n" * (len(data) % 2))
    return packed.getvalue()
