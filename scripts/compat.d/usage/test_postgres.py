"""A real PostgreSQL, with TLS and passwords, gets each row once."""

import json
import os
import random
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest
from conftest import holdfast, reported, run
from tenants import HOLDFAST, until

PROGRAMS = Path(os.environ["POSTGRES_BIN"])
PASSWORD = "s3cr@t/word"
# PostgreSQL refuses to run as root.
OWNER: dict[str, Any] = {"user": "nobody", "group": 65534, "extra_groups": []} if os.geteuid() == 0 else {}
ACCESS = """local all postgres trust
hostssl all exporter 127.0.0.1/32 scram-sha-256
hostssl all by_certificate 127.0.0.1/32 trust clientcert=verify-ca
"""


class Database:
    def __init__(self, folder: Path, port: int) -> None:
        self.folder, self.port = folder, port
        for name in "own", "other":
            holdfast("cert", "authority", "--cluster", name, "--dir", folder / name)
        holdfast("cert", "gateway", "db", "--address", "127.0.0.1", "--dir", folder / "own")
        holdfast("cert", "person", "ada", "--role", "observer", "--dir", folder / "own")
        (folder / "access").write_text(ACCESS)
        for path in [folder, *folder.rglob("*")] if OWNER else []:
            shutil.chown(path, OWNER["user"])
        command = [PROGRAMS / "initdb", "-D", "data", "-U", "postgres", "-E", "UTF8", "--locale=C", "--no-sync"]
        subprocess.run(command, cwd=folder, check=True, capture_output=True, **OWNER)
        self.start()
        self.sql(f"CREATE ROLE exporter LOGIN PASSWORD '{PASSWORD}'; CREATE ROLE by_certificate LOGIN IN ROLE exporter")
        self.sql("GRANT ALL ON SCHEMA public TO exporter")

    def start(self) -> None:
        own = self.folder / "own"
        settings = {
            "port": self.port,
            "listen_addresses": "127.0.0.1",
            "unix_socket_directories": self.folder,
            "hba_file": self.folder / "access",
            "fsync": "off",
            "ssl": "on",
            "ssl_ca_file": own / "ca.pem",
            "ssl_cert_file": own / "gateway-db.pem",
            "ssl_key_file": own / "gateway-db.key",
        }
        command = [PROGRAMS / "postgres", "-D", "data", *(f"--{name}={value}" for name, value in settings.items())]
        self.server = subprocess.Popen(command, cwd=self.folder, **OWNER)
        until("PostgreSQL is ready", lambda: subprocess.run(self.psql("-c", ""), capture_output=True).returncode == 0)

    def crash(self) -> None:
        """Ends the server without a checkpoint."""
        self.server.send_signal(signal.SIGQUIT)
        self.server.wait()

    def psql(self, *words: str) -> list[str]:
        place = ["-h", str(self.folder), "-p", str(self.port), "-U", "postgres"]
        return [str(PROGRAMS / "psql"), "-XqAt", "-v", "ON_ERROR_STOP=1", *place, *words]

    def sql(self, statement: str) -> str:
        variables = {**os.environ, "PGCLIENTENCODING": "UTF8"}
        return subprocess.run(self.psql("-c", statement), check=True, stdout=subprocess.PIPE, text=True, env=variables).stdout.strip()

    def url(self, query: str = "", host: str = "127.0.0.1", user: str = "exporter", name: str = "postgres") -> str:
        query = query or f"sslmode=verify-full&sslrootcert={self.folder}/own/ca.pem&channel_binding=require"
        return f"postgres://{user}@{host}:{self.port}/{name}?{query}"

    def export(self, table: str, *options: str) -> Any:
        return holdfast("usage", "export", "--to", self.url(), "--table", table, *options, PGPASSWORD=PASSWORD)

    def refusal(self, table: str, *options: str, url: str = "", password: str = PASSWORD) -> str:
        done = run("usage", "export", "--to", url or self.url(), "--table", table, *options, PGPASSWORD=password)
        assert done.returncode == json.loads(done.stderr)["code"] and password not in done.stderr, done.stderr
        return done.stderr

    def last(self, table: str) -> int:
        """The last row of a table, which has all rows before it, and whose cursor is at that row."""
        if self.sql(f"SELECT to_regclass('{table}')") == "":
            return 0
        cursor = f"(SELECT coalesce(split_part(cursor, '-', 2), '0') FROM {table}_cursor)"
        figures = self.sql(f"SELECT count(*), coalesce(max(number), 0), {cursor} FROM {table}").split("|")
        assert len(set(figures)) == 1, figures
        return int(figures[0])


def last_of_the_record() -> int:
    return int(holdfast("usage", "list", "--most", "1")["rows"][0]["number"])


@pytest.fixture(scope="module")
def database() -> Iterator[Database]:
    # The server's user may not be allowed into the folder of the tests. The bound port stays ours while the server is away.
    with tempfile.TemporaryDirectory() as folder, socket.socket() as held:
        held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        held.bind(("127.0.0.1", 0))
        database = Database(Path(folder), held.getsockname()[1])
        yield database
        database.crash()


Start = Callable[..., subprocess.Popen[str]]


@pytest.fixture
def start() -> Iterator[Start]:
    """Starts commands, and kills those that the test leaves."""
    started: list[subprocess.Popen[str]] = []

    def start(*words: str) -> subprocess.Popen[str]:
        variables = {**os.environ, "PGPASSWORD": PASSWORD}
        pipe = subprocess.PIPE
        started.append(subprocess.Popen([HOLDFAST, "--json", *words], env=variables, stdout=pipe, stderr=pipe, text=True))
        return started[-1]

    yield start
    for process in started:
        process.kill()
        process.communicate()


def test_the_table_has_the_sums_of_the_report_and_every_name_as_it_is(database: Database) -> None:
    assert database.export("sums")["rows"] == database.last("sums") == last_of_the_record()
    query = """SELECT json_agg(line) FROM (SELECT tenant, labels ->> 'cost-centre' AS centre, sum(cost)::text AS cost,
               coalesce(sum(tokens), 0) AS tokens FROM sums WHERE cost IS NOT NULL GROUP BY 1, 2) AS line"""
    found = {(line["tenant"], line["centre"]): (Decimal(line["cost"]), line["tokens"]) for line in json.loads(database.sql(query))}
    assert found == {key: (Decimal(line["cost"]), line["tokens"]) for key, line in reported("tenant", "cost-centre").items()}
    assert database.export("sums")["rows"] == 0


def as_of_0_3_0(database: Database, table: str) -> None:
    """Leaves the table as release 0.3.0 wrote it: without view and newer columns, and with an adjustment as cost."""
    database.export(table)
    database.sql(f"""DROP VIEW {table}_bill; UPDATE {table} SET cost = adjusted / 1000000 WHERE adjusted_unit = 'micros';
                     ALTER TABLE {table} DROP adjusted, DROP adjusted_unit, DROP free_attempts""")


def test_case_307_the_view_mends_a_table_that_has_adjustments_as_cost(database: Database) -> None:
    as_of_0_3_0(database, "earlier")
    holdfast("adjust", "money", "--tenant", "web", "--correct", "0.50 USD", "--reason", "a refund")
    assert database.export("earlier")["rows"] > 0
    cost = Decimal(reported("tenant")[("web",)]["cost"])
    assert Decimal(database.sql("SELECT sum(cost) FROM earlier WHERE tenant = 'web'")) == cost + 2
    assert Decimal(database.sql("SELECT sum(cost) FROM earlier_bill WHERE tenant = 'web'")) == cost
    adjusted = "SELECT adjusted, adjusted_unit FROM earlier_bill WHERE kind = 'adjustment' ORDER BY number"
    assert database.sql(adjusted).split() == ["2000000|micros", "-500000|micros"]


def test_a_role_that_may_only_insert_goes_on_and_is_told_what_the_owner_must_run(database: Database) -> None:
    as_of_0_3_0(database, "foreign_owned")
    database.sql("""ALTER TABLE foreign_owned OWNER TO postgres; GRANT SELECT, INSERT ON foreign_owned TO exporter""")
    holdfast("report", "web", "--route", "chat", "--amount", "micros=1")
    export = ["usage", "export", "--to", database.url(), "--table", "foreign_owned"]
    done = run(*export, PGPASSWORD=PASSWORD)
    assert done.returncode == 0 and database.last("foreign_owned") == last_of_the_record(), done.stderr
    database.sql(json.loads(done.stderr)["warnings"][0]["problem"].split("owner run: ")[1])
    assert run(*export, PGPASSWORD=PASSWORD).stderr == ""
    assert Decimal(database.sql("SELECT sum(cost) FROM foreign_owned_bill WHERE tenant = 'web'")) == Decimal(reported("tenant")[("web",)]["cost"])


def test_tls_checks_what_its_mode_says(database: Database) -> None:
    own, other = (f"sslrootcert={database.folder}/{name}/ca.pem" for name in ("own", "other"))
    ada = f"sslcert={database.folder}/own/observer-ada.pem&sslkey={database.folder}/own/observer-ada.key"
    # The certificate has only the address, so the name is wrong.
    by_name = "hostaddr=127.0.0.1&sslmode="
    for url in [
        database.url("application_name=default"),
        database.url("sslmode=require"),
        database.url(f"{by_name}verify-ca&{own}", host="db.internal"),
        database.url(f"sslmode=verify-full&sslrootcert={database.folder}/own/gateway-db.pem"),
        database.url(f"sslmode=verify-full&{own}&{ada}", user="by_certificate"),
        database.url("sslmode=require&password=s3cr%40t%2Fword"),
    ]:
        holdfast("usage", "export", "--to", url, "--table", "tls", PGPASSWORD="other" if "password" in url else PASSWORD)
    # None of these passes by itself, so --follow ends too.
    for url, part in [
        (database.url(f"{by_name}verify-full&{own}", host="db.internal"), "not valid for name"),
        (database.url(f"sslmode=verify-full&{other}"), "another authority"),
        (database.url(f"sslmode=require&{other}"), "another authority"),
        (database.url("sslmode=disable"), "no encryption"),
        (database.url(user="by_certificate"), "client certificate"),
    ]:
        assert part in database.refusal("tls", "--follow", url=url)
    assert "password authentication failed" in database.refusal("tls", "--follow", password="mistyped")


def test_a_cursor_is_only_for_its_rows_and_its_cluster(database: Database) -> None:
    some = database.export("chosen", "--tenant", "web")["rows"]
    assert "Name another --table" in database.refusal("chosen")
    database.sql("DELETE FROM chosen_cursor")
    assert some + database.export("chosen")["rows"] == database.last("chosen") > some > 0
    database.sql("UPDATE chosen_cursor SET cursor = '0123456789abcdef-3'")
    assert "another cluster" in database.refusal("chosen", "--follow")
    database.sql("DROP TABLE chosen CASCADE")
    assert database.export("chosen")["rows"] == database.last("chosen")
    database.sql("CREATE DATABASE latin ENCODING 'LATIN1' TEMPLATE template0")
    assert "UTF8" in database.refusal("chosen", url=database.url(name="latin"))


def test_each_row_arrives_once_whatever_is_killed(database: Database, start: Start) -> None:
    load = start("bench", "--clients", "8", "--rate", "300", "--seconds", "600")
    follow = ["usage", "export", "--to", database.url(), "--table", "killed", "--follow"]

    def wait_for_more() -> None:
        before = database.last("killed")
        until("the table grows", lambda: database.last("killed") > before)

    # Two at once, from before the tables exist.
    exports = [start(*follow), start(*follow)]
    chance = random.Random(35)
    for turn in range(6):
        wait_for_more()
        time.sleep(chance.random() / 4)
        assert exports[turn % 2].poll() is None
        exports[turn % 2].kill()
        exports[turn % 2] = start(*follow)
    exports.pop().kill()

    # In the middle of a transaction: it has moved the cursor, and waits to add its rows.
    with subprocess.Popen(database.psql(), stdin=subprocess.PIPE, text=True) as lock:
        print("BEGIN; LOCK killed IN SHARE MODE;", file=lock.stdin, flush=True)
        waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE 'COPY%'"
        until("the export waits", lambda: database.sql(waiting) == "1")
        exports.pop().kill()
    export = start(*follow)
    wait_for_more()

    database.crash()
    assert "Repeat the command" in database.refusal("killed")
    assert export.stderr and "tries again" in export.stderr.readline()
    database.start()
    wait_for_more()

    load.kill()
    until("the table has all rows", lambda: database.last("killed") == last_of_the_record())
    export.terminate()
    printed, errors = export.communicate()
    assert export.returncode == 0 and json.loads(printed)["rows"] > 0 and PASSWORD not in errors
