"""Does what docs/start/install.md says, word by word, on five machines: copies of this one that share a network of their own."""

import pathlib
import re
import shutil
import subprocess
import sys

from place import PATIENT, mount, scratch
from test_package import copy_of_this_machine

OWN = "own"
HOSTS = ["10.0.0.1", "10.0.0.2", "10.0.0.3", "10.0.0.9"]
# What a machine has that the copies lack: a service manager, and a way in.
SSH = """#!/bin/bash
root=/machines/${1#root@}; shift
exec chroot "$root" /usr/bin/env -i HOME=/root PATH="$PATH" bash -c "cd; $*"
"""
SCP = """#!/bin/bash
to=${@: -1}; to=${to#*@}; folder=${to#*:}
cp "${@:1:$#-1}" "/machines/${to%%:*}/${folder:-root/}"
"""
# What the one who has found the lost certificate sees, and what its owner does next.
BEFORE_THE_LOSS = "cp admin-ada.pem lost.pem; cp admin-ada.key lost.key; holdfast --cert lost.pem status >/dev/null"
AFTER_THE_LOSS = """timeout 120 bash -c 'while holdfast --cert lost.pem --deadline 5s status >/dev/null 2>&1; do sleep 0.2; done'
holdfast cert person ada --role admin >/dev/null
holdfast status >/dev/null"""
SUDO = """#!/bin/bash
exec "$@"
"""
SYSTEMD_RUN = """#!/bin/bash
setsid "${@:2}" </dev/null >"/var/log/${1#--unit=}.log" 2>&1 &
"""
SYSTEMCTL = """#!%s
import os, pathlib, pwd, re, shlex, socket, subprocess, sys
variables = pathlib.Path("/run/variables")
if sys.argv[1] == "set-environment":
    variables.write_text(sys.argv[2])
elif sys.argv[1] == "unset-environment":
    variables.unlink()
elif sys.argv[1:3] == ["enable", "--now"]:
    unit = pathlib.Path(f"/lib/systemd/system/{sys.argv[3]}.service").read_text()
    setting = lambda name: re.search(f"^{name}=(.*)$", unit, re.MULTILINE)[1]
    user, state = pwd.getpwnam(setting("User")), f"/var/lib/{setting('StateDirectory')}"
    os.makedirs(state, mode=0o700, exist_ok=True)
    os.chown(state, user.pw_uid, user.pw_gid)
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    listener.bind("/run/notify")
    os.chmod("/run/notify", 0o666)
    listener.settimeout(60)
    set_here = dict([variables.read_text().split("=", 1)]) if variables.exists() else {}
    subprocess.Popen(shlex.split(setting("ExecStart")), user=user.pw_uid, group=user.pw_gid, extra_groups=[], cwd=state, umask=0o077,
                     env=os.environ | %s | set_here | {"NOTIFY_SOCKET": "/run/notify"}, start_new_session=True, stdin=subprocess.DEVNULL,
                     stdout=subprocess.DEVNULL, stderr=open(f"/var/log/{sys.argv[3]}.log", "w"))
    while b"READY=1" not in listener.recv(4096):
        pass
"""


def run(made):
    sections = pathlib.Path("docs/start/install.md").read_text().split("\n## ")
    (first_start,) = [section for section in sections if section.startswith("First start")]
    (lost,) = [section for section in sections if section.startswith("If a certificate is lost")]
    script = "\n".join([commands(first_start), BEFORE_THE_LOSS, commands(lost), AFTER_THE_LOSS])
    with scratch() as place:
        for name in [OWN, *HOSTS]:
            (place / name).mkdir()
            root = copy_of_this_machine(place / name)
            systemctl = SYSTEMCTL % (getattr(sys, "_base_executable", sys.executable), PATIENT)
            tools = {"ssh": SSH, "scp": SCP, "sudo": SUDO, "systemctl": systemctl, "systemd-run": SYSTEMD_RUN}
            for tool, text in tools.items():
                (root / "usr/local/sbin" / tool).write_text(text)
                (root / "usr/local/sbin" / tool).chmod(0o755)
        for host in HOSTS:
            subprocess.run(["ip", "address", "add", f"{host}/32", "dev", "lo"], check=True)
            (place / OWN / "root/machines" / host).mkdir(parents=True)
            mount("--rbind", place / host / "root", place / OWN / "root/machines" / host)
        home = place / OWN / "root/root/first-day"
        home.mkdir()
        shutil.copy(next(made.glob("*.deb")), home)
        variables = ["HOME=/root", "PATH=/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin", f"HOLDFAST_DEADLINE={PATIENT['HOLDFAST_DEADLINE']}"]
        command = ["chroot", place / OWN / "root", "/usr/bin/env", "-i", *variables]
        done = subprocess.run([*command, "bash", "-c", f"cd /root/first-day\n{script}"], capture_output=True, text=True, check=False)
        said = done.stdout + done.stderr
        if done.returncode != 0 or "HTTP/1.1 200 OK" not in said or "x-quota-limit: 1000000" not in said:
            for log in sorted(place.glob("*/root/var/log/holdfast*.log")):
                print(f"== {log.relative_to(place)}", *log.read_text().splitlines()[-8:], sep="\n")
            sys.exit(f"docs/start/install.md does not lead to a first request:\n{said[-6000:]}")


def commands(section):
    """A section as a script: its files, and its commands in their order."""
    script = ["set -eo pipefail"]
    for before, kind, block in re.findall(r"([^\n]*(?:\n[^\n]+)*)\n\n```(\w+)\n(.*?)```", section, re.DOTALL):
        if kind == "console":
            script += [line[2:] for line in block.splitlines() if line.startswith("$ ")]
        else:
            name = re.search(r"Save this as `([^`]+)`", before)[1]
            script.append(f"cat >{name} <<'END_OF_FILE'\n{block}END_OF_FILE")
    return "\n".join(script)
