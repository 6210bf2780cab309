"""Installs a cluster as docs/start/install.md says, and operates it as the runbook and the page about backups say."""

import json
import re
import shutil
from collections import Counter

from harness import callers, pages, provider, release
from harness.commands import succeeds, wait_until

from . import traffic
from .machines import Machine

INSTALL = "docs/start/install.md"
BACKUPS = "docs/operate/backups.md"
NODES = [Machine(1), Machine(2), Machine(3)]
GATEWAY = Machine(9)
WORKSTATION = Machine(100)
URL = f"https://{GATEWAY.address}"
NODE_CONFIGURATION = "/etc/holdfast/holdfast.toml"
GATEWAY_CONFIGURATION = "/etc/holdfast/gateway.toml"


def read_exports() -> str:
    """The command that points the reader's shell to the cluster."""
    (exports,) = [command for command in pages.read_commands(INSTALL, "First start") if command.startswith("export ")]
    return exports


def make_admin_command() -> tuple[str, ...]:
    return (*WORKSTATION.ssh, f"{read_exports()}; holdfast")


def assert_works() -> None:
    traffic.assert_serves_and_books(URL, *make_admin_command())


def change_settings(machine: Machine, path: str, lines: str) -> None:
    """Adds lines to a configuration without tables, in place of those with the same keys."""
    settings = machine.run(f"cat {path}")
    for line in lines.splitlines():
        key = line.partition(" = ")[0]
        settings = re.sub(rf"(?m)^{re.escape(key)} = .*\n", "", settings) + f"{line}\n"
    machine.write(path, settings)


def wait_for_node(node: Machine) -> None:
    wait_until(f"{node.name} is ready", lambda: WORKSTATION.run(f"curl --fail --cacert ca.pem https://{node.address}:7441/readyz"))


def cluster_serves_its_first_request() -> None:
    for machine in (*NODES, GATEWAY, WORKSTATION):
        machine.create()
    shutil.copy(release.pack_deb(), WORKSTATION.root / "root")
    node_settings, gateway_settings = pages.read_blocks(INSTALL, "First start", "toml")
    WORKSTATION.write("node.toml", node_settings)
    WORKSTATION.write("gateway-gw-1.toml", gateway_settings)
    WORKSTATION.write("plan.yaml", *pages.read_blocks(INSTALL, "First start", "yaml"))
    output = WORKSTATION.type(*pages.read_commands(INSTALL, "First start"), "echo $KEY > caller.key")
    assert "HTTP/1.1 200 OK" in output and "x-quota-limit: 1000000" in output, output

    # The page's request went to `holdfast stand-in`.
    usage = json.loads(output.splitlines()[-1])["usage"]
    traffic.begin_counting(Counter(requests=1, input_tokens=usage["prompt_tokens"], output_tokens=usage["completion_tokens"]))
    traffic.KEY.write_text(WORKSTATION.run("cat caller.key"))
    traffic.AUTHORITY.write_text(WORKSTATION.run("cat ca.pem"))


def cluster_goes_live_on_port_443() -> None:
    GATEWAY.run("umask 077; echo PROVIDER_KEY=sk-proj-1234 > /etc/holdfast/gateway.env")
    change_settings(GATEWAY, GATEWAY_CONFIGURATION, f'upstream.url = "{provider.URL}"\nupstream.api_key_env = "PROVIDER_KEY"')
    change_settings(GATEWAY, GATEWAY_CONFIGURATION, f'listen = "{GATEWAY.address}:443"\naccess.mode = "closed"')
    GATEWAY.type("sudo systemctl restart holdfast-gateway")
    assert_works()


def cluster_reloads_only_valid_settings() -> None:
    (commands,) = pages.read_blocks("docs/operate/runbook.md", "Reload the configuration", "sh")
    services = [(GATEWAY, GATEWAY_CONFIGURATION), (NODES[0], NODE_CONFIGURATION)]
    with callers.load(URL, traffic.prepare_caller()):
        for (machine, path), reload in zip(services, commands.splitlines(), strict=True):
            settings = machine.run(f"cat {path}")
            machine.write(path, f"{settings}a_typo = 1\n")
            assert not succeeds(*machine.ssh, reload)
            machine.write(path, settings)
            machine.type(reload)
    for machine, _ in services:
        assert "a_typo" in machine.run("journalctl --identifier=holdfast -p err")


def cluster_serves_while_nodes_restart_and_reboot() -> None:
    """The restarts are those that turn on scheduled backups."""
    create_folder, restart = pages.read_commands(BACKUPS, "Backups by themselves")
    with callers.load(URL, traffic.prepare_caller()):
        for node in NODES:
            node.type(create_folder)
            change_settings(node, NODE_CONFIGURATION, *pages.read_blocks(BACKUPS, "Backups by themselves", "toml"))
            node.type(restart)
            wait_for_node(node)
        for node in NODES:
            node.reboot()
            wait_for_node(node)
    wait_until("each node writes a backup", lambda: all(node.run("ls /var/backups/holdfast/*.backup") for node in NODES))
    assert_works()


def restore_from_survivor(cluster_id: str, user: str) -> None:
    survivor, *others = NODES
    stop, restore, join, add, restart = map(pages.parse_commands, pages.read_blocks(BACKUPS, "Restore", "console"))
    (settings,) = pages.read_blocks(BACKUPS, "Restore", "toml")
    commands = pages.read_commands(BACKUPS, "The last survivor")
    survivor.run("rm -f /var/backups/holdfast/ledger.backup")
    survivor.type(*(command.replace("-u holdfast", f"-u {user}") for command in commands))
    for node in NODES:
        node.run("rm -rf /var/lib/holdfast.old")
        node.type(*stop)
        change_settings(node, NODE_CONFIGURATION, settings.replace("prod-2", cluster_id))
    for command in restore:
        survivor.type(command.replace("-u holdfast", f"-u {user}").replace("/var/backups/holdfast", "/var/backups/holdfast/ledger.backup"))
    for node in others:
        node.type(*join)
    WORKSTATION.type(read_exports(), *add)
    GATEWAY.type(*restart)
    assert_works()


def cluster_is_restored_from_its_last_survivor() -> None:
    restore_from_survivor("prod-2", "holdfast")


def cluster_is_restored_as_root() -> None:
    restore_from_survivor("prod-3", "root")


def cluster_refuses_a_lost_certificate() -> None:
    WORKSTATION.run("cp admin-ada.pem lost.pem; cp admin-ada.key lost.key")
    finder = (*make_admin_command(), "--cert=lost.pem", "status")
    assert succeeds(*finder)
    WORKSTATION.type(*pages.read_commands(INSTALL, "If a certificate is lost"))
    wait_until("the nodes refuse the certificate", lambda: not succeeds(*finder))
    WORKSTATION.type(*(command for command in pages.read_commands(INSTALL, "First start") if "cert person" in command))
    assert_works()


SCENARIOS = [
    cluster_serves_its_first_request,
    cluster_goes_live_on_port_443,
    cluster_reloads_only_valid_settings,
    cluster_serves_while_nodes_restart_and_reboot,
    cluster_is_restored_from_its_last_survivor,
    cluster_is_restored_as_root,
    cluster_refuses_a_lost_certificate,
]
