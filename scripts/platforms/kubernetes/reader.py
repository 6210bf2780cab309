"""Does what a reader of the page does: edits values.yaml and types commands, in one folder."""

import json
import shlex
import shutil
import subprocess
import tempfile

from harness import pages
from harness.commands import run
from harness.folders import HOME, LOGS, REPOSITORY

from .cluster import write_file

PAGE = "docs/operate/kubernetes.md"
FOLDER = HOME / "reader"
VALUES = FOLDER / "values.yaml"
UPGRADE = "helm upgrade holdfast scripts/helm/holdfast -f values.yaml"
SECTION_TIMEOUT_S = 900


def create_folder() -> None:
    shutil.rmtree(FOLDER, ignore_errors=True)
    write_file(VALUES, "{}")
    (FOLDER / "scripts").symlink_to(REPOSITORY / "scripts")


def merge_values(yaml: str) -> None:
    """Python's standard library reads no YAML, so a chart that prints its values does the merging."""
    chart = HOME / "print-values"
    write_file(chart / "Chart.yaml", "apiVersion: v2\nname: print-values\nversion: 1.0.0\n")
    write_file(chart / "templates/values.yaml", "{{ toYaml .Values }}")
    VALUES.write_text(run("helm", "template", chart, "--values", VALUES, "--values", "-", stdin=yaml))


def set_values(**values: object) -> None:
    merge_values(json.dumps(values))


def copy_values(heading: str) -> None:
    for block in pages.read_blocks(PAGE, heading, "yaml"):
        merge_values(block)


def type_commands(*commands: str) -> str:
    """Runs the commands in one shell without a pause, and returns what they print. Each must succeed."""
    with tempfile.NamedTemporaryFile("r") as capture:
        script = ["set -e -o pipefail"]
        for command in commands:
            script.append(f"printf '%(%T)T     $ %.120s\\n' -1 {shlex.quote(command)}")
            script.append(f"{{ {command}\n}} >>{capture.name} 2>&1")
        bash = ["timeout", "--foreground", str(SECTION_TIMEOUT_S), "bash", "-c", "\n".join(script)]
        status = subprocess.call(bash, cwd=FOLDER, stdin=subprocess.DEVNULL)
        output = capture.read()
    with (LOGS / "terminal.log").open("a") as terminal:
        print(*(f"$ {command}" for command in commands), output, sep="\n", file=terminal)
    assert status == 0, f"the last command ended with status {status}:\n{output}"
    assert "PodSecurity" not in output, output
    return output


def follow(heading: str) -> str:
    return type_commands(*pages.read_commands(PAGE, heading))
