"""No user takes what all share: connections, views, the registry, memory and the space for temporary files."""

import contextlib
import json

import psycopg
import pytest
from confluent_kafka import Producer

from cases.sql.usage import peak
from cases.sql.users import Users, with_users
from cases.support.context import Context
from cases.support.registry import Api
from cases.support.sql import child_of, connect, one, port_of, refused, sql_broker

SHARES = ["sql.connections.per.user=2", "sql.objects.per.user=2", "schema.registry.bytes.per.user=150000"]


def schema(version: int, size: int = 100_000) -> str:
    return json.dumps({"type": "record", "name": "r", "fields": [], "doc": str(version).ljust(size, "x")})


def register(users: Users, user: str, text: str) -> tuple[int, str]:
    return users.call(user, f"/subjects/{user}-value/versions", {"schema": text})


def connections(users: Users) -> None:
    with contextlib.ExitStack() as held:
        leaked, _, bob, admin, *_ = [held.enter_context(users.connect(user)) for user in ["pool", "pool", "bob", *["admin"] * 3]]
        with pytest.raises(psycopg.OperationalError, match=r"sql\.connections\.per\.user"):
            users.connect("pool")

        count = "SELECT count(*) FROM pg_stat_activity WHERE usename = 'pool'"
        assert (one(bob, count), one(admin, count)) == (0, 2)

        end = f"SELECT pg_terminate_backend({leaked.info.backend_pid})"
        assert (one(bob, end), one(admin, end)) == (False, True)
        with pytest.raises(psycopg.OperationalError):
            leaked.execute("SELECT 1")


def objects(users: Users) -> None:
    with users.connect("alice") as alice, users.connect("alice") as second, users.connect("bob") as bob:
        alice.execute("CREATE SCHEMA alice; CREATE VIEW alice.v AS SELECT 1")
        for kind in ("VIEW", "TABLE", "MATERIALIZED VIEW"):
            refused(alice, f"CREATE {kind} alice.more AS SELECT 1", "54000", "sql.objects.per.user")
        refused(alice, "CREATE SCHEMA alice_more", "54000")

        bob.execute("CREATE VIEW bob AS SELECT 1")
        alice.execute("CREATE OR REPLACE VIEW alice.v AS SELECT 2; DROP VIEW alice.v")

        # Two transactions cannot both take the last place.
        second.execute("BEGIN; CREATE TABLE alice.late (n int)")
        alice.execute("CREATE TABLE alice.early (n int)")
        refused(second, "COMMIT", "54000")


def registry_share(users: Users) -> None:
    # The schema that fills the share is still taken.
    assert [register(users, "alice", schema(n))[0] for n in (1, 2)] == [200, 200]
    assert "schema.registry.bytes.per.user" in register(users, "alice", schema(3))[1]

    # A serializer registers its schema again at each start.
    assert register(users, "alice", schema(2))[0] == 200
    assert register(users, "bob", schema(4))[0] == 200
    assert [register(users, "admin", schema(n))[0] for n in (5, 6, 7)] == [200] * 3


def foreign_schemas(users: Users) -> None:
    users.topic("alice_notes", n=1)
    for path in ("alice_notes/configs", "alice_new"):
        for subject, status in (("bob-value", 403), ("alice-value", 200)):
            answer = users.call("alice", f"/console/v1/topics/{path}", {"configs": {"lake.value.schema": f"{subject}:1"}})
            assert answer[0] == status, answer

    # The registry's topic opens only by its exact name.
    for topic, status in (("*", 403), ("_schemas", 200)):
        users.acl("bob", "Read", topic)
        assert users.call("bob", "/console/v1/topics/_schemas/messages")[0] == status


@pytest.mark.case("sql: each user has a share of connections and objects and schemas")
def test_shares(context: Context) -> None:
    with with_users(context, "alice bob pool", *SHARES) as users:
        for user in ("alice", "bob"):
            users.acl(user, "All", f"{user}*")

        connections(users)
        registry_share(users)
        foreign_schemas(users)
        objects(users)


@pytest.mark.case("sql: a super user gets into a full port and large schemas break no other user's list")
@pytest.mark.full
def test_full(context: Context) -> None:
    with with_users(context, "alice", "sql.connections.per.user=256") as users, contextlib.ExitStack() as held:
        with pytest.raises(psycopg.OperationalError, match="too many"):
            [held.enter_context(users.connect("alice")) for _ in range(300)]
        assert one(held.enter_context(users.connect("admin")), "SELECT count(*) FROM pg_stat_activity") > 200

        users.acl("alice", "Write", "alice")
        assert register(users, "alice", schema(0))[0] == 200
        for n in range(27):
            assert register(users, "admin", schema(n, 990_000))[0] == 200

        status, listed = users.call("alice", "/schemas")
        assert status == 200 and len(json.loads(listed)) == 1


@pytest.mark.case("sql: shares do not bind without logins")
def test_without_logins(context: Context) -> None:
    with sql_broker(context, *SHARES) as broker, contextlib.ExitStack() as held:
        # A client that asks for the registry's topic must not create it, which would switch the registry off.
        Producer({"bootstrap.servers": broker.bootstrap}).list_topics("_schemas", timeout=30)

        for n in range(4):
            held.enter_context(connect(port_of(broker))).execute(f"CREATE VIEW v{n} AS SELECT 1")
            Api(broker).register("orders-value", schema(n))


@pytest.mark.case("sql: constants that are too large are refused within the cap on memory")
def test_planning(context: Context) -> None:
    with sql_broker(context, f"sql.memory.bytes={128 << 20}") as broker, connect(port_of(broker)) as c:
        for letters in ("ab", "abcdefgh"):
            refused(c, "SELECT " + ", ".join(f"repeat('{letter}', 33554433)" for letter in letters), "54000")

            with connect(port_of(broker)) as other:
                assert one(other, "SELECT 1") == 1
            # The pool, half as much again, and the program's own with its code.
            assert peak(child_of(broker)) < 512 << 20


@pytest.mark.case("sql: a query that spills too much gives its space back")
@pytest.mark.full
def test_spilling(context: Context) -> None:
    sort = """SELECT length(t) FROM (
        SELECT lag(t) OVER (ORDER BY -g) t, g FROM (SELECT g, g || repeat('x', 200) t FROM generate_series(1, {}) g) x
    ) y WHERE g = 1"""

    with sql_broker(context, f"sql.memory.bytes={32 << 20}", "sql.spill.bytes=40000000") as broker, connect(port_of(broker)) as c:
        for _ in range(12):
            with pytest.raises(psycopg.Error, match="temporary files"):
                c.execute(sort.format(400_000))

        assert one(c, sort.format(130_000)) == 201
