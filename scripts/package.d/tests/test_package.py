"""Installs the package in a copy of this machine, uses it, and removes it."""

import re
import shutil
import subprocess

from place import Place, answers, chat, mount, provider, scratch, stop, wait_for

SERVICES = {"holdfast": "holdfast.service", "holdfast-gateway": "holdfast-gateway.service", "holdfast-up": "holdfast-up.service"}


def run(made):
    package = next(made.glob("*.deb"))
    with scratch() as place:
        root = copy_of_this_machine(place)
        shutil.copy(package, root / "root/holdfast.deb")

        def inside(*command):
            done = subprocess.run(["chroot", root, *command], capture_output=True, text=True, check=False)
            assert done.returncode == 0, f"{command} ended with {done.returncode}: {done.stdout}{done.stderr}"
            return done.stdout + done.stderr

        inside("dpkg", "--no-triggers", "--install", "/root/holdfast.deb")
        assert inside("dpkg", "--verify", "holdfast") == ""
        for service in SERVICES.values():
            said = inside("systemd-analyze", "verify", f"/lib/systemd/system/{service}")
            assert "holdfast" not in said, said
        assert "_holdfast" in inside("bash", "-c", ". /usr/share/bash-completion/completions/holdfast; complete -p holdfast")
        assert (root / "usr/share/man/man1/holdfast-plan-apply.1.gz").exists()

        use(root, inside)
        use_up(root, inside)

        inside("systemctl", "--root=/", "enable", *SERVICES.values())
        inside("dpkg", "--no-triggers", "--purge", "holdfast")
        assert inside("find", "/etc/systemd", "-name", "holdfast*") == "", "a purge must disable the services"
        assert not (root / "etc/holdfast").exists()
        assert not (root / "usr/bin/holdfast").exists()
        assert any((root / "var/lib/holdfast").iterdir()), "a purge must leave the data"
        assert (root / "var/lib/holdfast-up/admin.key").exists(), "a purge must leave the data"


def copy_of_this_machine(place):
    """What is written to the copy is only in memory."""
    for name in ("new", "work", "root"):
        (place / name).mkdir()
    root = place / "root"
    mount("-t", "overlay", "-o", f"lowerdir=/,upperdir={place}/new,workdir={place}/work", "overlay", root)
    mount("-t", "proc", "proc", root / "proc")
    mount("--bind", "/dev", root / "dev")
    mount("-t", "tmpfs", "tmpfs", root / "run")
    return root


def prepare(root, inside, name):
    """Does what systemd does before it starts a service. Returns the service's place and its command."""
    unit = (root / "lib/systemd/system" / SERVICES[name]).read_text()
    command = re.search(r"^ExecStart=(.*)$", unit, re.MULTILINE)[1].split()
    user = int(inside("id", "-u", re.search(r"^User=(.*)$", unit, re.MULTILINE)[1]))
    state = root / "var/lib" / re.search(r"^StateDirectory=(.*)$", unit, re.MULTILINE)[1]
    state.mkdir(mode=0o700, exist_ok=True)
    shutil.chown(state, user, user)
    home = inside("getent", "passwd", str(user)).split(":")[5]
    return Place(root, user, f"/var/lib/{state.name}", {"HOME": home}), command


def use_up(root, inside):
    """Starts `holdfast up` as its unit says, also after root has restored a backup. Commands of its user need no flags."""
    service, command = prepare(root, inside, "holdfast-up")
    with provider(service) as to_provider:
        up = service.notified(command, to_provider)
        key = service.ask("holdfast", "key", "create", "laptop", "--tenant", "web", "--user", "ada")
        stop(up, 45)
        up = service.notified(command, to_provider)
        assert chat("http://127.0.0.1:8080", key)
        service.ask("holdfast", "snapshot", "save", "ledger.backup", "--with-usage")
        stop(up, 45)

        inside("mv", f"{service.folder}/node", "/root/node.old")
        as_root = Place(root, 0, service.folder)
        as_root.ask("holdfast", "snapshot", "restore", "ledger.backup", "--set", "data_dir=node", "--set", "cluster_id=holdfast-2")
        up = service.notified(command, to_provider)
        assert "laptop" in service.ask("holdfast", "key", "list")
        stop(up, 45)


def use(root, inside):
    """Runs the node as its unit says, with the configuration of the package."""
    service, command = prepare(root, inside, "holdfast")
    assert "fine" in service.ask(command[0], "serve", "--check", "--config", "/etc/holdfast/holdfast.toml")
    node = service.notified(command, {"HOLDFAST_BOOTSTRAP": "1"})
    wait_for(lambda: answers("http://127.0.0.1:7441/readyz"), "the node is ready")
    stop(node, 15)
    # Without HOLDFAST_BOOTSTRAP, as at every later start.
    stop(service.notified(command), 15)
    service.ask(command[0], "gateway", "--check", "--config", "/etc/holdfast/gateway.toml", environment={"OPENAI_API_KEY": "none"})
