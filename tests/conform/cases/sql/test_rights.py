"""Every change through SQL is checked and audited in the user's own name, with the rights of that moment."""

import re
from pathlib import Path

import psycopg
import pytest

from cases.sql.marts import column
from cases.sql.users import Users, with_users
from cases.support.broker import wait_for
from cases.support.context import Context
from cases.support.sql import Connection, one, refused, rows

SOURCE = Path(__file__).parents[4] / "sql/src/syntax/change.rs"
QUERY = "AS SELECT 2 AS n"
# For each start of a statement: the kind of thing that must exist before it, and what follows the name.
EXAMPLES = {
    "create view": (None, QUERY),
    "create or replace view": ("view", QUERY),
    "create materialized view": (None, QUERY),
    "create or replace materialized view": ("materialized view", QUERY),
    "create table": (None, QUERY),
    "create unlogged table": (None, "(n int)"),
    "create schema": (None, ""),
    "insert into": ("table", "VALUES (2)"),
    "truncate": ("table", ""),
    "refresh materialized view": ("materialized view", ""),
    "alter table": ("table", "RENAME TO other_table"),
    "alter view": ("view", "RENAME TO other_view"),
    "alter materialized view": ("materialized view", "SET (every = '1 day')"),
    "comment on table": ("table", "IS 'new'"),
    "comment on view": ("view", "IS 'new'"),
    "comment on materialized view": ("materialized view", "IS 'new'"),
    "comment on schema": ("schema", "IS 'new'"),
    "comment on column": ("table", ".n IS 'new'"),
    "drop table": ("table", ""),
    "drop view": ("view", ""),
    "drop materialized view": ("materialized view", ""),
    "drop schema": ("schema", ""),
}
# These change only their session, so they need no right.
TEMPORARY = [
    "create temporary table",
    "create temp table",
    "create temporary view",
    "create temp view",
    "create or replace temporary view",
    "create or replace temp view",
]


def starts() -> set[str]:
    (table,) = re.findall(r"const STARTS\b.*?= &?\[(.*?)\];", SOURCE.read_text(), re.DOTALL)
    return set(re.findall(r'"(.+?)"', table))


def name_for(start: str) -> str:
    """Each statement has a name of its own, which tells its rows in the audit log from the others'."""
    return start.replace(" ", "_")


def state(users: Users, admin: Connection) -> object:
    """The log of all definitions and runs, which grows with each change, and the names of all tables."""
    status, definitions = users.call("admin", "/sql/v1/definitions")
    assert status == 200, definitions
    return definitions, column(admin, "SELECT relname FROM pg_class WHERE relname <> '_lipno_audit'")


def wait_for_audit(admin: Connection, user: str, condition: str) -> None:
    query = f"SELECT rtrim(resource, '.') FROM _lipno_audit WHERE principal = 'User:{user}' AND {condition}"

    def missing() -> set[str]:
        return set(map(name_for, EXAMPLES)).difference(column(admin, query))

    wait_for(lambda: f"{user} has no row with {condition} for {missing()}", lambda: not missing())


@pytest.mark.case("sql: each statement that changes something is checked and audited")
@pytest.mark.limit(300)
def test_each_statement(context: Context) -> None:
    assert starts() <= {*EXAMPLES, *TEMPORARY}, "a statement has no example"
    lasting = [f"{start} {name_for(start)} {rest}" for start, (_, rest) in EXAMPLES.items()]
    temporary = [f"{start} {name_for(start)} {QUERY}" for start in TEMPORARY]

    with (
        with_users(context, "creator stranger editor") as users,
        users.connect("admin") as admin,
        users.connect("admin", "-c default_transaction_read_only=on") as read_only,
        users.connect("creator") as creator,
        users.connect("stranger") as stranger,
        users.connect("editor") as editor,
    ):
        users.acl("creator", "All", "*")
        users.acl("editor", "All", "*")
        for start, (kind, _) in EXAMPLES.items():
            if kind:
                creator.execute(f"CREATE {kind} {name_for(start)} {'' if kind == 'schema' else 'AS SELECT 1 AS n'}")

        users.acl("creator", "All", "*", "deny")
        before = state(users, admin)

        for sql in lasting + temporary:
            refused(read_only, sql, "25006")
            refused(admin, f"BEGIN READ ONLY; {sql}", "25006")
            admin.execute("COMMIT")
        for sql in lasting:
            refused(stranger, sql, "42501")
            refused(creator, sql, "42501")
        assert state(users, admin) == before

        # A run has the rights of the table's creator.
        users.acl("creator", "All", "*", "deny", "remove")
        for sql in lasting:
            editor.execute(sql)
            previous, before = before, state(users, admin)
            assert before != previous, sql

        wait_for_audit(admin, "stranger", "result = 'denied'")
        wait_for_audit(admin, "creator", "result = 'denied'")
        wait_for_audit(admin, "editor", "result = 'allowed' AND kind = 'change'")

        for sql in temporary:
            stranger.execute(sql)
        assert state(users, admin) == before


def renaming(users: Users, admin: Connection, alice: Connection) -> None:
    rename = "ALTER TABLE draft RENAME TO final"
    rights = [("Read", "draft"), ("Delete", "draft"), ("Create", "final")]
    admin.execute("CREATE TABLE draft AS SELECT 1")
    for right in rights:
        users.acl("alice", *right)

    for operation, topic in rights:
        users.acl("alice", operation, topic, verb="remove")
        refused(alice, rename, "42501", f"lacks {operation}")
        users.acl("alice", operation, topic)

    alice.execute(rename)
    assert one(admin, "TABLE final") == 1
    refused(alice, "TABLE final", "42501")


def cascading(users: Users, admin: Connection, alice: Connection) -> None:
    alice.execute("CREATE TABLE own.base AS SELECT 1 AS n; CREATE VIEW own.near AS TABLE own.base")
    admin.execute("CREATE VIEW others AS TABLE own.near")

    for sql in ("DROP TABLE own.base CASCADE", "DROP VIEW own.near CASCADE", "DROP SCHEMA own CASCADE"):
        refused(alice, sql, "42501")
        assert one(admin, "TABLE others") == 1

    users.acl("alice", "Delete", "others")
    alice.execute("DROP VIEW own.near CASCADE")
    refused(admin, "TABLE others", "42P01")


def at_commit(users: Users, admin: Connection, alice: Connection) -> None:
    alice.execute("CREATE TABLE own.pay AS SELECT 1")
    alice.execute("BEGIN; ALTER TABLE own.pay RENAME TO aside")
    users.acl("alice", "Read", "own.pay", "deny")
    refused(alice, "TABLE own.aside", "42501")
    alice.execute("ROLLBACK")

    for sql, operation in (("DROP TABLE own.base", "Delete"), ("INSERT INTO own.base VALUES (2)", "Write")):
        alice.execute(f"BEGIN; {sql}")
        users.acl("alice", operation, "own.base", "deny")

        refused(alice, "COMMIT", "42501")
        assert one(admin, "TABLE own.base") == 1


def hidden(users: Users, admin: Connection, alice: Connection) -> None:
    users.topic("secret_wages", pay=7)
    admin.execute("CREATE VIEW secret_rates AS VALUES (0.35)")
    admin.execute("CREATE VIEW unused AS WITH w AS (SELECT pay FROM secret_wages) SELECT * FROM own.base")
    admin.execute("CREATE SCHEMA secret; CREATE TABLE secret.plan AS SELECT 1 AS secret_goal")
    admin.execute("COMMENT ON SCHEMA secret IS 'secret'; COMMENT ON TABLE secret.plan IS 'secret'")

    for table in ("pg_views", "pg_class", "pg_attribute", "pg_namespace", "pg_description", "information_schema.schemata"):
        assert "secret" in str(rows(admin, f"SELECT * FROM {table}")), table
        assert "secret" not in str(rows(alice, f"SELECT * FROM {table}")), table
    for name in ("secret_rates", "secret_wages", "secret_plan"):
        refused(alice, f"SELECT * FROM {name}", "42501")
        refused(alice, f"CREATE TABLE own.copy AS SELECT * FROM {name}", "42501")
    for name in ("secret.plan", "secret.nothing", "nothing.plan"):
        refused(alice, f"SELECT * FROM {name}", "42P01")


def one_name(users: Users, admin: Connection, alice: Connection) -> None:
    users.acl("alice", "Create", "shop_orders")
    alice.execute("CREATE VIEW shop_orders AS SELECT 999 AS amount")

    users.topic("shop.orders", amount=1)
    refused(admin, "SELECT amount FROM shop_orders", "42P09")

    admin.execute("ALTER TABLE shop_orders RENAME TO aside")
    assert one(admin, "SELECT amount FROM shop_orders") == 1

    # A schema gives no way to a producer's topic.
    admin.execute("CREATE SCHEMA shop")
    refused(admin, "CREATE TABLE shop.orders (n int)", "42P07")
    refused(admin, "DROP TABLE IF EXISTS shop_orders", "25006")
    admin.execute("DROP SCHEMA shop CASCADE")
    assert one(admin, "SELECT amount FROM shop_orders") == 1


def no_detours(users: Users, admin: Connection, alice: Connection) -> None:
    # A rename writes the rows to the topic of the new name.
    users.acl("alice", "Write", "own.closed", "deny")
    alice.execute("CREATE TABLE own.open AS SELECT 1")
    refused(alice, "ALTER TABLE own.open RENAME TO closed", "42501")

    # The creator's right is for the schema that it made, and not for a later one of that name.
    users.acl("alice", "Create", "passing.")
    alice.execute("CREATE SCHEMA passing")
    alice.execute("BEGIN; DROP SCHEMA passing")
    admin.execute("DROP SCHEMA passing; CREATE SCHEMA passing")
    refused(alice, "COMMIT", "40001")

    # The search path must not show where a hidden name exists.
    alice.execute("SET search_path = public, secret")
    said = {str(refused(alice, f"DROP TABLE {name}", "42501")).replace(name, "") for name in ("plan", "nothing")}
    assert len(said) == 1, said


def deleted(users: Users, alice: Connection) -> None:
    alice.execute("CREATE MATERIALIZED VIEW own.daily WITH (every = '1 day') AS SELECT 1")
    alice.execute("DECLARE rest CURSOR WITH HOLD FOR SELECT * FROM own.base")

    with users.connect("alice") as idle:
        assert "own.daily" in users.command("user", "delete", "alice")

        for session, sql in ((alice, "FETCH ALL FROM rest"), (idle, "SELECT 1")):
            with pytest.raises(psycopg.OperationalError):
                session.execute(sql)


@pytest.mark.case("sql: rights hold through renames and cascades and commits and end with their user")
@pytest.mark.limit(300)
def test_moments(context: Context) -> None:
    with with_users(context, "alice") as users, users.connect("admin") as admin, users.connect("alice") as alice:
        users.acl("alice", "Create Write Read", "own.*")
        alice.execute("CREATE SCHEMA own")

        for check in (renaming, cascading, at_commit, hidden, one_name, no_detours):
            check(users, admin, alice)
        deleted(users, alice)
