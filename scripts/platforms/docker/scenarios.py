"""Follows "Containers" in docs/start/install.md. Each scenario begins without containers and volumes."""

import contextlib
import json
import os
import platform
import shutil
import signal
from collections.abc import Iterator
from pathlib import Path

from harness import books, callers, pages, provider, release
from harness.commands import attempt, run, shell, succeeds, wait_until
from harness.folders import LOGS, RELEASE, REPOSITORY

GATEWAY = "http://127.0.0.1:8080"
IN_COMPOSE = ("docker", "compose", "exec", "holdfast", "holdfast")
# A single server refuses requests while it stops, and then connections.
DURING_RESTART = (200, 503, None)


def read_example(containing: str, engine: str = "docker") -> list[str]:
    """The commands of one block of the page, which leaves the choice of the engine to its reader."""
    (block,) = [block for block in pages.read_blocks("docs/start/install.md", "Containers", "") if containing in block]
    return block.replace("podman", engine).replace("x86_64", platform.machine()).replace("\\\n", "").splitlines()


@contextlib.contextmanager
def use_engine(engine: str) -> Iterator[None]:
    """Loads the image, and enters a folder with the files that the page asks for. Afterwards only the containers' logs remain."""
    release.pack_image()
    with contextlib.chdir(RELEASE):
        Path("up.env").write_text(f"OPENAI_API_KEY=sk-proj-1234\nOPENAI_BASE_URL={provider.URL}\n")
        shutil.copy(REPOSITORY / "scripts/compose.yaml", ".")
        shell(read_example("load --input", engine)[0])
        try:
            yield
        finally:
            for container in run(engine, "ps", "--all", "--quiet").split():
                output = attempt(engine, "logs", container)
                (LOGS / f"container-{container}.log").write_text(output.stdout + output.stderr)
                attempt(engine, "rm", "--force", container)
            for volume in run(engine, "volume", "ls", "--quiet").split():
                attempt(engine, "volume", "rm", volume)


def wait_for_gateway() -> None:
    wait_until("the gateway is ready", lambda: callers.fetch(f"{GATEWAY}/readyz").status == 200)


def start_server(start_command: str, console_command: str) -> None:
    shell(start_command)
    wait_for_gateway()
    assert f"{GATEWAY}/console/" in shell(console_command)
    assert callers.chat(GATEWAY, "no-such-key").status == 401


def create_key(*holdfast: str) -> str:
    return run(*holdfast, "key", "create", "chat-app", "--tenant", "acme").strip()


def assert_clean_stop(engine: str, container: str) -> None:
    run(engine, "stop", container)
    (details,) = json.loads(run(engine, "container", "inspect", container))
    assert details["State"]["ExitCode"] == 0, details["State"]


def replace_container_under_load(engine: str) -> None:
    served_before = provider.count_served()
    holdfast = (engine, "exec", "holdfast", "holdfast")
    _, start_command, console_command = read_example("load --input", engine)
    with use_engine(engine):
        start_server(start_command, console_command)
        with callers.load(GATEWAY, create_key(*holdfast), DURING_RESTART):
            assert_clean_stop(engine, "holdfast")
            run(engine, "rm", "holdfast")
            start_server(start_command, console_command)
        books.assert_exact(*holdfast, served_before=served_before)


def docker_keeps_the_books_in_the_volume() -> None:
    replace_container_under_load("docker")


def podman_keeps_the_books_in_the_volume() -> None:
    replace_container_under_load("podman")


def compose_keeps_the_books_through_a_new_container_and_a_crash() -> None:
    served_before = provider.count_served()
    with use_engine("docker"):
        start_server(*read_example("compose up"))
        key = create_key(*IN_COMPOSE)
        with callers.load(GATEWAY, key, DURING_RESTART):
            shell("docker compose down")
            start_server(*read_example("compose up"))
        books.assert_exact(*IN_COMPOSE, served_before=served_before)

        # After `docker kill`, the engine would not apply the restart policy.
        container = run("docker", "compose", "ps", "--quiet").strip()
        pid = int(run("docker", "inspect", "--format={{.State.Pid}}", container))
        assert pid > 0
        os.kill(pid, signal.SIGKILL)
        wait_until("Docker starts the container again", lambda: int(run("docker", "inspect", "--format={{.RestartCount}}", container)))
        wait_for_gateway()
        assert callers.chat(GATEWAY, key).status == 200
        books.assert_exact(*IN_COMPOSE, served_before=served_before)


def compose_restores_a_backup() -> None:
    served_before = provider.count_served()
    with use_engine("docker"):
        start_server(*read_example("compose up"))
        key = create_key(*IN_COMPOSE)
        assert callers.chat(GATEWAY, key).status == 200
        books.assert_exact(*IN_COMPOSE, served_before=served_before)
        run(*IN_COMPOSE, "snapshot", "save", "ledger.backup", "--with-usage")
        for command in read_example("snapshot restore"):
            # The test is root already. Its backup is one that the page's reader saves before a move.
            shell(command.removeprefix("sudo ").replace("restore backups", "restore ledger.backup"))
        wait_until("the old key works", lambda: callers.chat(GATEWAY, key).status == 200)
        assert "holdfast-2" in run(*IN_COMPOSE, "status", "--json")
        books.assert_exact(*IN_COMPOSE, served_before=served_before)


def start_in_background(command: str) -> str:
    """Returns the container's id."""
    return shell(command.replace(" run ", " run --detach ")).strip()


def a_node_runs_alone() -> None:
    with use_engine("docker"):
        container = start_in_background(*read_example("serve --bootstrap"))
        wait_until("the node answers on its published port", lambda: succeeds("holdfast", "--endpoints=127.0.0.1:7401", "audit"))
        assert_clean_stop("docker", container)


def the_demo_runs() -> None:
    with use_engine("docker"):
        container = start_in_background(*read_example(" dev "))
        wait_until("the demo prints its link", lambda: f"{GATEWAY}/console" in run("docker", "logs", container))
        wait_for_gateway()
        assert_clean_stop("docker", container)


SCENARIOS = [
    docker_keeps_the_books_in_the_volume,
    compose_keeps_the_books_through_a_new_container_and_a_crash,
    compose_restores_a_backup,
    a_node_runs_alone,
    the_demo_runs,
    podman_keeps_the_books_in_the_volume,
]
