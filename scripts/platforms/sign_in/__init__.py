"""Follows the guide to single sign-on, with LemonLDAP::NG as the identity provider and Chromium as the browser."""

import os
import shutil
import subprocess
from pathlib import Path

from harness.commands import Unsupported, attempt, spawn, succeeds, wait_until
from harness.folders import HOME, REPOSITORY, TOOLS
from harness.pages import read_blocks, read_commands
from harness.tools import require

from . import lemonldap

PAGE = "docs/guides/sign-in.md"
GATEWAY = "http://127.0.0.1:8080"
FOLDER = HOME / "rollout"
BROWSER_TOOLS = TOOLS / "browser"


def install() -> None:
    require("chromium", "curl", "openssl")
    npm = attempt("env", f"CLIENTS_DIR={TOOLS}", "lib/npm", BROWSER_TOOLS.name, "browser/tests", cwd=REPOSITORY / "scripts/clients.d")
    if npm.returncode != 0:
        raise Unsupported(npm.stderr.strip())
    lemonldap.install()


def start() -> None:
    lemonldap.start(redirect_uri=f"{GATEWAY}/console/callback")


def the_guide_starts_a_node_and_a_gateway() -> None:
    [settings] = read_blocks(PAGE, "2. Map groups to roles", "toml")
    settings = settings.replace("https://login.my.internal", lemonldap.ISSUER)
    settings += 'client_secret_env = "CLIENT_SECRET"\ntrust_email = true\n'
    FOLDER.mkdir()
    (FOLDER / "oidc.toml").write_text(settings)

    # The steps share one shell, because they export variables and leave servers running.
    steps = ("3. Start a closed cluster", "4. Publish a plan", "5. Start a gateway")
    script = "\n".join(command for step in steps for command in read_commands(PAGE, step))
    variables = (f"CLIENT_SECRET={lemonldap.CLIENT_SECRET}", f"SSL_CERT_FILE={lemonldap.CERTIFICATE}")
    shell = spawn("holdfast", "env", *variables, "bash", "-e", "-v", "-c", script, cwd=FOLDER)
    assert shell.wait(timeout=300) == 0, "a command of the guide has failed; see holdfast.log"
    wait_until("the gateway is ready", lambda: succeeds("curl", "--fail", f"{GATEWAY}/readyz"))


def people_get_the_rights_of_their_groups() -> None:
    [chat_command] = read_commands(PAGE, "6. Try each role")
    variables = {
        "CHROMIUM": str(shutil.which("chromium")),
        "GATEWAY": GATEWAY,
        "CHAT_COMMAND": chat_command,
        "HOLDFAST_ENDPOINTS": "127.0.0.1:7401",
        "HOLDFAST_TOKEN": (FOLDER / "admin.key").read_text().strip(),
    }
    # Node.js looks for modules and packages beside the test.
    test = shutil.copy(Path(__file__).with_name("people.test.mjs"), BROWSER_TOOLS)
    subprocess.run(["node", "--test-reporter=spec", test], env=os.environ | variables, timeout=900, check=True)


SCENARIOS = (the_guide_starts_a_node_and_a_gateway, people_get_the_rights_of_their_groups)
