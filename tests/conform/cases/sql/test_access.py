"""`lipno-sql` has the broker's logins, ACLs, audit log and certificate. A user sees no name and no row beyond their ACLs."""

import json
import socket
import ssl
import struct
import subprocess
from typing import Any

import psycopg
import pytest
from confluent_kafka.admin import AclBinding, AclBindingFilter, AdminClient

from cases.sql.standalone import alone
from cases.support.broker import wait_for
from cases.support.context import Context
from cases.support.secured import Secured, ask, secured, url
from cases.support.sql import ANY_PORT, PATIENT, Connection, connect, one, port_of, refused, rows, use_sql
from cases.support.topics import send

# Every table of the catalog that has rows.
EVERYTHING = """pg_class pg_attribute pg_type pg_namespace pg_description pg_views pg_tables pg_matviews pg_rewrite
    pg_stat_activity pg_roles pg_user pg_stat_user_tables lipno_schedules
    information_schema.tables information_schema.columns information_schema.views"""


def log_in(s: Secured, port: int, user: str, **more: Any) -> Connection:
    usual = {"user": user, "password": s.passwords.get(user, ""), "sslmode": "verify-full", "sslrootcert": str(s.both)}
    return connect(port, **usual | more)


def is_refused(s: Secured, port: int, user: str, **more: Any) -> str:
    try:
        log_in(s, port, user, **more).close()
    except psycopg.OperationalError as e:
        return str(e)
    return ""


def revoke(s: Secured, operation: str, topic: str) -> None:
    rule = AclBindingFilter("TOPIC", topic, "LITERAL", "User:alice", "*", operation, "ALLOW")
    admin = AdminClient(s.configs())
    (done,) = admin.delete_acls([rule]).values()
    assert done.result(60)


def seen_by(c: Connection) -> str:
    found = []
    for table in EVERYTHING.split():
        try:
            found += rows(c, f"SELECT * FROM {table}")
        except psycopg.errors.UndefinedTable:
            continue
    return str(found)


def may(c: Connection, sql: str) -> bool:
    try:
        c.execute(sql)
    except psycopg.errors.InsufficientPrivilege:
        return False
    return True


def hidden(admin: Connection, alice: Connection) -> None:
    admin.execute("CREATE VIEW secret_view AS SELECT secret_pay FROM secret_wages")
    admin.execute("CREATE VIEW shared AS SELECT n FROM public_notes")
    admin.execute("CREATE MATERIALIZED VIEW secret_mart AS SELECT sum(secret_pay) FROM secret_wages")
    assert one(admin, "SELECT * FROM secret_view") == 12345 and "secret_pay" in seen_by(admin)
    # The administrator's query has filled every cache.
    shown = seen_by(alice)
    assert "public_notes" in shown and "shared" in shown and "secret" not in shown and "described_column" not in shown, shown
    assert one(alice, "SELECT * FROM shared") == 1
    for sql in (
        "SELECT * FROM {}",
        'SELECT * FROM "{}@lake"',
        "SELECT '{}'::regclass",
        "DROP VIEW {}",
        "CREATE VIEW mine AS TABLE {}",
    ):
        said = set()
        for name in ("secret_wages", "secret_view", "secret_mart", "secret_none", "secret_wagez"):
            try:
                raise AssertionError(alice.execute(sql.format(name)).statusmessage)
            except psycopg.Error as e:
                said.add((e.sqlstate, f"{e.diag.message_primary} {e.diag.message_hint}".replace(name, "")))
        assert len(said) == 1, said
    refused(alice, "SELECT * FROM described", "42501")
    refused(alice, "DROP VIEW shared", "42501")
    refused(alice, "CREATE VIEW other AS SELECT 1", "42501")
    assert not one(alice, "SELECT pg_terminate_backend(%s)", admin.info.backend_pid)


def scheduled(s: Secured, admin: Connection, alice: Connection) -> None:
    alice.execute("CREATE MATERIALIZED VIEW mine WITH (every = '1 second') AS SELECT * FROM shared")
    assert one(alice, "SELECT * FROM mine") == 1
    # The process's own login may read this, but the table's creator may not.
    admin.execute("CREATE OR REPLACE VIEW shared AS SELECT secret_pay AS n FROM secret_wages")
    wait_for("the reason", lambda: "lacks Read" in (one(admin, "SELECT error FROM lipno_schedules WHERE name = 'mine'") or ""))
    assert rows(alice, "SELECT DISTINCT n FROM mine_history") == [(1,)]
    assert "secret" not in seen_by(alice)
    alice.execute("DROP MATERIALIZED VIEW mine")


def served(port: int) -> bytes | None:
    with socket.create_connection(("127.0.0.1", port), 30) as plain:
        plain.sendall(struct.pack("!ii", 8, 80877103))
        assert plain.recv(1) == b"S"
        tls = ssl.create_default_context()
        tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
        return tls.wrap_socket(plain).getpeercert(binary_form=True)


def shell(s: Secured, *flags: str) -> subprocess.CompletedProcess[str]:
    command = [s.brokers[0].binary, "sql", "--format=csv", *flags, "SELECT * FROM secret_view"]
    return subprocess.run(command, input=s.passwords["alice"], capture_output=True, text=True, timeout=100)


@pytest.mark.case("sql: logins and ACLs and the audit log are the broker's")
@pytest.mark.needs("openssl")
@pytest.mark.limit(300)
def test_access(context: Context) -> None:
    use_sql(context)
    with secured(context, "SCRAM-SHA-256", ANY_PORT, PATIENT) as s:
        (broker,) = s.brokers
        values = {"public_notes": {"n": 1}, "secret_wages": {"secret_pay": 12345}, "described": {"described_column": 1}}
        s.create(*values)
        for topic, value in values.items():
            send(s.bootstrap, topic, [json.dumps(value)], **s.configs())
        s.allow(
            ("READ", "TOPIC", "public_notes"),
            ("DESCRIBE", "TOPIC", "described"),
            *((op, "TOPIC", "mine") for op in ("CREATE", "WRITE", "READ")),
        )
        port = port_of(broker)
        assert "password authentication failed" in is_refused(s, port, "alice", password="wrong")
        assert "password authentication failed" in is_refused(s, port, "nobody", password="wrong")
        assert "needs a login" in is_refused(s, port, "ANONYMOUS")
        with log_in(s, port, "admin") as admin, log_in(s, port, "alice") as alice:
            hidden(admin, alice)
            scheduled(s, admin, alice)
            revoke(s, "READ", "public_notes")
            wait_for("the right is gone", lambda: not may(alice, "SELECT * FROM public_notes"))
            log = "SELECT DISTINCT result, resource FROM _lipno_audit WHERE principal = 'User:alice' AND api = 'LoadTable'"
            wait_for(
                lambda: str(rows(admin, log)),
                lambda: {("allowed", "public_notes"), ("denied", "secret_wages")} <= set(rows(admin, log)),
            )

        # A right on all topics does not open the views' own.
        client = AdminClient(s.configs())
        (done,) = client.create_acls([AclBinding("TOPIC", "*", "LITERAL", "User:alice", "*", "WRITE", "ALLOW")]).values()
        done.result(60)
        rights = json.loads(ask(url(broker, "/sql/v1/rights?topic=_lipno_sql"), s.both, "alice", s.passwords["alice"])[1])
        assert (
            rights["operations"] == []
            and ask(url(broker, "/sql/v1/definitions"), s.both, "alice", s.passwords["alice"])[0] == 403
        )

        assert "with --ca-file" in shell(s, f"--http=https://{broker.http}").stderr
        own = ["--data-dir", str(broker.data)]
        assert shell(s, *own).stdout == "secret_pay\n12345\n"
        assert "permission denied" in shell(s, *own, "--user=alice", "--password-file=-").stderr

        (password := s.folder / "password").write_text(s.passwords["admin"])
        flags = [f"--ca-file={s.both}", "--user=admin", f"--password-file={password}", f"--tls-cert={s.folder / 'broker.pem'}"]
        with alone(context, f"https://{broker.http}", *flags) as apart:
            with log_in(s, apart.port, "admin") as admin, log_in(s, apart.port, "alice") as alice:
                assert one(admin, "SELECT * FROM secret_view") == 12345
                refused(alice, "SELECT * FROM secret_view", "42501")
            s.change_certificate(s.new)
            wait_for("the new certificate", lambda: served(port) == served(apart.port) == s.served(broker))

            # Its own password changes while it runs.
            s.passwords["admin"] = s.password("later")
            password.write_text(s.passwords["admin"])
            subprocess.run([broker.binary, "user", "password", "admin", *own, f"--password-file={password}"], check=True)
            with log_in(s, apart.port, "admin") as admin:
                admin.execute("CREATE VIEW later AS SELECT 1")
