"""Turns the server of one_server.py into a cluster, as docs/start/grow.md says."""

import shutil

from harness import pages, provider, release

from . import traffic
from .cluster import NODES, WORKSTATION, make_admin_command
from .one_server import LAST_CLUSTER_ID

PAGE = "docs/start/grow.md"


def prepare_files() -> None:
    node_settings, gateway_settings = pages.read_blocks(PAGE, "Prepare the files", "toml")
    WORKSTATION.write("node.toml", node_settings.replace('"holdfast"', f'"{LAST_CLUSTER_ID}"'))
    WORKSTATION.write("gateway.toml", gateway_settings.replace("https://api.openai.com/v1", provider.URL))
    for server in NODES[:2]:
        server.run("umask 077; echo OPENAI_API_KEY=sk-proj-1234 > /etc/holdfast/gateway.env")
    commands = pages.read_commands(PAGE, "Prepare the files")
    WORKSTATION.type(*(command.replace("--cluster holdfast", f"--cluster {LAST_CLUSTER_ID}") for command in commands))
    traffic.AUTHORITY.write_text(WORKSTATION.run("cat ca.pem"))


def up_grows_into_three_servers() -> None:
    first, second, third = NODES
    package = release.pack_deb()
    for machine in (second, third, WORKSTATION):
        machine.create()
        shutil.copy(package, machine.root / "root")
        machine.type("sudo apt install --yes ./holdfast_*.deb")
    prepare_files()
    first.type("sudo systemctl disable --now holdfast-up", *pages.read_commands(PAGE, "Switch the first server"))
    for server in (second, third):
        server.type(*pages.read_commands(PAGE, "Start the new nodes"))
    WORKSTATION.type(*pages.read_commands(PAGE, "Add the nodes"))
    second.type(*pages.read_commands(PAGE, "Start the second gateway"))
    for server in (first, second):
        traffic.assert_serves_and_books(f"https://{server.address}:8080", *make_admin_command())


SCENARIOS = [up_grows_into_three_servers]
