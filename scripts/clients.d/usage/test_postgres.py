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
hostnossl all plain 127.0.0.1/32 trust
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
        self.sql("CREATE ROLE plain LOGIN IN ROLE exporter")
        self.sql("GRANT ALL ON SCHEMA public TO exporter")

    def start(self, **more: str) -> None:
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
            **more,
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


def hold_port() -> socket.socket:
    """A bound port stays ours, also while its server is away."""
    held = socket.socket()
    held.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    held.bind(("127.0.0.1", 0))
    return held


@pytest.fixture(scope="module")
def database() -> Iterator[Database]:
    # The server's user may not be allowed into the folder of the tests.
    with tempfile.TemporaryDirectory() as folder, hold_port() as held:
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
    database.sql(f"""DROP VIEW {table}_bill, {table}_twice; UPDATE {table} SET cost = adjusted / 1000000 WHERE adjusted_unit = 'micros';
                     ALTER TABLE {table} DROP adjusted, DROP adjusted_unit, DROP free_attempts,
                                         DROP asked_model, DROP attempts, DROP marks, DROP duration_ms, DROP waited_ms, DROP ran_ms,
                                         DROP tier, DROP waited_for""")


def test_the_view_mends_a_table_that_has_adjustments_as_cost(database: Database) -> None:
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
        database.url("ssl=true"),
        database.url("application_name=default", user="plain"),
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
        (database.url("ssl=true", user="plain"), "SSL encryption"),
        (database.url(user="by_certificate"), "client certificate"),
    ]:
        assert part in database.refusal("tls", "--follow", url=url)
    assert "password authentication failed" in database.refusal("tls", "--follow", password="mistyped")


@pytest.mark.parametrize("protocol", ["TLSv1.2", "TLSv1.3"])
def test_certificates_without_extensions(database: Database, protocol: str) -> None:
    """As PostgreSQL's manual makes them. Before OpenSSL 3.2, they are of X.509 version 1."""
    own = database.folder / "own"

    def sign(name: str, holder: str, authority: str = "own", days: str = "1") -> str:
        files = f"-CA {database.folder}/{authority}/ca.pem -CAkey {database.folder}/{authority}/ca.key -set_serial 7"
        for words in [
            f"req -new -nodes -newkey rsa:2048 -subj /CN={holder} -keyout {name}.key -out {name}.csr",
            f"x509 -req -in {name}.csr -days {days} {files} -out {name}.pem",
        ]:
            subprocess.run(["openssl", *words.split()], cwd=own, check=True, capture_output=True, **OWNER)
        return f"{own}/{name}"

    def restart(files: str) -> None:
        database.crash()
        database.start(ssl_cert_file=f"{files}.pem", ssl_key_file=f"{files}.key", ssl_max_protocol_version=protocol)

    def url(query: str, host: str = "db.internal", user: str = "exporter") -> str:
        return database.url(f"hostaddr=127.0.0.1&sslmode={query}", host=host, user=user)

    root, ada = f"sslrootcert={own}/ca.pem", sign("plain-ada", "ada")
    try:
        restart(sign("plain", "db.internal"))
        for good in [
            url("require&channel_binding=require"),
            url(f"verify-full&{root}"),
            url(f"verify-ca&{root}", host="other.internal"),
            url(f"verify-full&sslrootcert={own}/plain.pem"),
            url(f"require&sslcert={ada}.pem&sslkey={ada}.key", user="by_certificate"),
        ]:
            holdfast("usage", "export", "--to", good, "--table", "plain", PGPASSWORD=PASSWORD)
        assert "name" in database.refusal("plain", url=url(f"verify-full&{root}", host="other.internal"))
        # This authority has the same name as the right one.
        holdfast("cert", "authority", "--cluster", "own", "--dir", database.folder / protocol)
        for path in [database.folder / protocol, *(database.folder / protocol).iterdir()] if OWNER else []:
            shutil.chown(path, OWNER["user"])
        for files, part in [(sign("forged", "db.internal", protocol), "another authority"), (sign("old", "db.internal", days="0"), "has ended")]:
            restart(files)
            command = ["usage", "export", "--to", url(f"verify-ca&{root}"), "--table", "plain"]
            until("the certificate is refused", lambda: part in run(*command, PGPASSWORD=PASSWORD).stderr)  # noqa: B023
    finally:
        database.crash()
        database.start()


def test_exports_share_one_connection_of_pgbouncer(database: Database) -> None:
    folder = database.folder
    (folder / "users").write_text('"postgres" ""\n')
    (folder / "bouncer.ini").write_text(f"""[databases]
postgres = host={folder} port={database.port}
[pgbouncer]
unix_socket_dir = {folder}
listen_port = 1
auth_type = trust
auth_file = {folder}/users
pool_mode = transaction
default_pool_size = 1
""")
    url = f"postgres://postgres@/postgres?host={folder}&port=1"
    with subprocess.Popen([os.environ["PGBOUNCER"], folder / "bouncer.ini"], **OWNER) as bouncer:
        try:
            # Another program has left statements on the connection, with the names that the driver would choose.
            others = "; ".join(f"PREPARE s{number} AS SELECT 1" for number in range(50))
            until("PgBouncer is ready", lambda: subprocess.run(database.psql("-p", "1", "-c", others), capture_output=True).returncode == 0)
            for _ in range(5):
                holdfast("report", "web", "--route", "chat", "--amount", "micros=1")
                assert holdfast("usage", "export", "--to", url, "--table", "pooled")["rows"] > 0
        finally:
            bouncer.terminate()
    assert database.last("pooled") == last_of_the_record()


def test_the_view_counts_each_request_once_after_a_restore(database: Database, start: Start, tmp_path: Path) -> None:
    held = {cluster: {name: hold_port() for name in ("client", "peer", "http")} for cluster in ("old", "new")}

    def config(cluster: str) -> str:
        ports = "".join(f'{name}.listen = "127.0.0.1:{port.getsockname()[1]}"\n' for name, port in held[cluster].items())
        (tmp_path / f"{cluster}.toml").write_text(f'cluster_id = "{cluster}"\nnode_id = 1\ndata_dir = "{tmp_path}/{cluster}"\n{ports}')
        return f"--config={tmp_path}/{cluster}.toml"

    def serve(*words: str) -> Callable[[str], Any]:
        log = start("serve", *words).stderr or []
        address = next(line for line in log if " serving " in line).split('client="')[1].split('"')[0]
        return lambda line: holdfast(*line.split(), HOLDFAST_ENDPOINTS=address, PGPASSWORD=PASSWORD)

    old = serve(config("old"), "--bootstrap")
    old(f"plan apply {Path(__file__).parent}/plan.yaml")
    ids = [old("reserve web --route chat --amount micros=9000")["id"] for _ in range(4)]
    guessed, repeated, corrected, refunded = ids
    for one in ids:
        old(f"start {one} --operation op")
    old(f"settle {corrected} --operation op --estimated --actual micros=9000")
    old(f"settle {refunded} --operation op --actual micros=4000")
    old(f"usage reverse {refunded} --amount micros=1000 --reason first")
    old(f"snapshot save --with-usage {tmp_path}/backup")
    twice = [f"settle {repeated} --operation op --actual micros=20", f"correct {corrected} --operation op --actual micros=300"]
    for line in [f"settle {guessed} --operation op --actual micros=1", *twice, "report web --route chat --amount micros=50000"]:
        old(line)
    exports = [f"usage export --to {database.url()} --table {table}" for table in ("restored", "of_web --tenant web")]
    for line in exports:
        old(line)

    holdfast("snapshot", "restore", config("new"), tmp_path / "backup")
    new = serve(config("new"))
    database.sql("DELETE FROM restored_cursor; DELETE FROM of_web_cursor")
    guess = f"settle {guessed} --operation op --estimated --actual micros=9000"
    for line in [guess, *twice, f"usage reverse {refunded} --amount micros=1000 --reason second", *exports]:
        new(line)
    for table in "restored", "of_web":
        costs = database.sql(f"SELECT sum(cost) * 1000000 FROM {table}_bill WHERE cost IS NOT NULL GROUP BY id ORDER BY 1")
        assert [Decimal(cost) for cost in costs.split()] == [1, 20, 300, 2000, 50000]
        assert database.sql(f"SELECT count(*) FROM {table}_twice") == "3"
    cut = database.sql("SELECT number - 1, text FROM restored WHERE kind = 'beginning' AND number > 1").split("|")
    assert cut[1] == f"restored from a backup that ends with row {cut[0]}"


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
        waiting = "SELECT count(*) FROM pg_stat_activity WHERE wait_event_type = 'Lock' AND query LIKE 'INSERT INTO \"killed\" %'"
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
