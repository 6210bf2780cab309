"""Follows docs/start/one-server.md with the service holdfast-up."""

import shutil

from harness import callers, pages, provider, release
from harness.commands import succeeds, wait_until

from . import traffic
from .machines import Machine

PAGE = "docs/start/one-server.md"
SERVER = Machine(1)
GATEWAY = f"https://{SERVER.address}"
UNIT = "holdfast-up"
DATA = "/var/lib/holdfast-up"
CONFIGURATION = "/etc/holdfast/up.toml"
HOLDFAST = "sudo -Hu holdfast-up holdfast"
LAST_CLUSTER_ID = "holdfast-3"


def assert_works() -> None:
    traffic.assert_serves_and_books(GATEWAY, *SERVER.ssh, HOLDFAST)


def read_journal(priority: str) -> str:
    return SERVER.run(f"journalctl --identifier=holdfast --output=cat -p {priority}")


def up_starts_as_a_service() -> None:
    SERVER.create()
    traffic.begin_counting()
    shutil.copy(release.pack_deb(), SERVER.root / "root")
    SERVER.write("typed.env", f"OPENAI_API_KEY=sk-proj-1234\nOPENAI_BASE_URL={provider.URL}\n")
    (commands,) = pages.read_blocks(PAGE, "Run it as a service", "")
    output = SERVER.type("export SUDO_EDITOR='cp /root/typed.env'", *commands.splitlines())
    assert "http://127.0.0.1:8080/console/" in output, output
    traffic.KEY.write_text(SERVER.type(f"{HOLDFAST} key create chat-app --tenant acme"))


def up_listens_on_port_443() -> None:
    SERVER.run(f"holdfast cert authority --cluster company; holdfast cert gateway llm --address {SERVER.address},llm.internal")
    for ending in ("pem", "key"):
        SERVER.run(f"install -m 600 -o holdfast-up gateway-llm.{ending} /etc/holdfast/server.{ending}")
    traffic.AUTHORITY.write_text(SERVER.run("cat ca.pem"))
    (settings,) = pages.read_blocks(PAGE, "Settings", "ini")
    SERVER.write(CONFIGURATION, settings.replace(":8443", ":443") + 'log_level = "info"\n')
    assert int(SERVER.run("cat /proc/sys/net/ipv4/ip_unprivileged_port_start")) > 443
    SERVER.type(f"sudo systemctl restart {UNIT}")
    assert "https://llm.internal" in SERVER.type(f"{HOLDFAST} console")
    assert_works()


def up_logs_with_priorities() -> None:
    settings = SERVER.run(f"cat {CONFIGURATION}")
    SERVER.write(CONFIGURATION, f"{settings}requests.drain_ms = 20000\n")
    wait_until("the journal warns that a restart is needed", lambda: "requests.drain_ms" in read_journal("warning..warning"), timeout_s=60)

    SERVER.type(f"sudo systemctl stop {UNIT}")
    SERVER.write(CONFIGURATION, f"{settings}a_typo = 1\n")
    assert not succeeds(*SERVER.ssh, f"systemctl start {UNIT}")
    wait_until("the journal has the cause as an error", lambda: "a_typo" in read_journal("err"), timeout_s=60)
    assert SERVER.read_property(UNIT, "ActiveState") == "failed", "systemd must not retry a wrong configuration"
    assert "INFO" in read_journal("info")
    assert "INFO" not in read_journal("warning")
    assert "WARN" not in read_journal("info..info")

    SERVER.write(CONFIGURATION, settings)
    SERVER.type(f"sudo systemctl start {UNIT}")


def up_returns_after_a_reboot_and_a_crash() -> None:
    with callers.load(GATEWAY, traffic.prepare_caller(), traffic.DURING_RESTART):
        SERVER.reboot()
    assert_works()
    SERVER.type(f"sudo systemctl kill --signal=KILL {UNIT}")
    assert_works()
    assert SERVER.read_property(UNIT, "NRestarts") == "1"


def up_keeps_running_while_its_package_is_replaced() -> None:
    pid = SERVER.read_property(UNIT, "MainPID")
    with callers.load(GATEWAY, traffic.prepare_caller()):
        SERVER.type("sudo apt install --yes --reinstall ./holdfast_*.deb")
    assert SERVER.read_property(UNIT, "MainPID") == pid
    SERVER.type(f"sudo systemctl restart {UNIT}", f"{HOLDFAST} upgrade finish")
    assert_works()


def up_starts_after_a_restore_as_root() -> None:
    (restore,) = pages.read_commands(PAGE, "Backups")
    SERVER.type(
        f"cd {DATA}",
        f"{HOLDFAST} snapshot save ledger.backup --with-usage",
        f"sudo systemctl stop {UNIT}",
        "mv node /root/node.old",
        restore.replace("restore backups", "restore ledger.backup"),
    )
    assert SERVER.run(f"find {DATA} ! -user holdfast-up") == ""
    SERVER.type(f"sudo systemctl start {UNIT}")
    assert_works()


def up_starts_from_copies_in_a_new_directory() -> None:
    """Like a move to a new machine, where the copies arrive as root's files."""
    (restore,) = pages.read_commands(PAGE, "Backups")
    SERVER.type(
        f"{HOLDFAST} snapshot save {DATA}/backups/ledger.backup --with-usage",
        f"sudo systemctl stop {UNIT}",
        f"mv {DATA} /root/old",
        f"sudo systemctl start {UNIT}",
        f"sudo systemctl stop {UNIT}",
        f"cd {DATA}",
        "rm -r backups ids.secret node",
        "cp -r /root/old/backups /root/old/ids.secret .",
        *(block.strip() for block in pages.read_blocks(PAGE, "Backups", "")),
        restore.replace("restore backups", "restore backups/ledger.backup").replace("holdfast-2", LAST_CLUSTER_ID),
        f"sudo systemctl start {UNIT}",
    )
    assert_works()
    wait_until("the service writes a backup", lambda: SERVER.run(f"ls {DATA}/backups/{LAST_CLUSTER_ID}-*.backup"))


def up_keeps_only_its_data_after_a_purge() -> None:
    settings = SERVER.run(f"cat {CONFIGURATION}")
    SERVER.type("sudo apt purge --yes holdfast")
    assert SERVER.read_property(UNIT, "ActiveState") == "inactive"
    assert SERVER.run("find /etc/systemd -name 'holdfast*'") == ""
    SERVER.type("sudo apt install --yes ./holdfast_*.deb")
    assert SERVER.read_property(UNIT, "ActiveState") == "inactive"
    SERVER.write(CONFIGURATION, settings)
    SERVER.type(f"sudo systemctl enable --now {UNIT}")
    assert_works()


SCENARIOS = [
    up_starts_as_a_service,
    up_listens_on_port_443,
    up_logs_with_priorities,
    up_returns_after_a_reboot_and_a_crash,
    up_keeps_running_while_its_package_is_replaced,
    up_starts_after_a_restore_as_root,
    up_starts_from_copies_in_a_new_directory,
    up_keeps_only_its_data_after_a_purge,
]
