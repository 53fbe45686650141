"""Tables that SQL makes: they behave as PostgreSQL's, and consumers and engines find them under their final names."""

import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import psycopg
import pytest
from confluent_kafka.admin import AdminClient

from cases.sql.marts import column, consumed, notices
from cases.sql.standalone import alone
from cases.support import engines
from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.sql import Connection, connect, one, port_of, refused, rows, sql_broker

SCRIPT = Path(__file__).parents[2] / "sql/changes.sql"
VALUES = {
    "boolean": ["t", "f"],
    "smallint": ["-32768", "32767"],
    "integer": ["-2147483648", "0"],
    "bigint": ["-9223372036854775808", "9007199254740993"],
    "real": ["0.1", "3.4028235e38", "1e-45", "-0", "16777216"],
    "float8": ["0.30000000000000004", "1.7976931348623157e308", "5e-324", "-0", "1e15", "9007199254740994"],
    "numeric": ["0", "-0.0000000000000001", "1234567890123456789012.5"],
    "numeric(38,10)": ["-9999999999999999999999999999.9999999999", "0", "1e-10"],
    "text": ["", " ", "NA", "null", "007", '"\\\n\t\x01', "ž😀", '{"a": 1}', "2026-01-01"],
    "bytea": ["", "\\x00ff", "\\xd76df8", "\\x9ee965"],
    "date": ["0001-01-01", "9999-12-31", "1969-12-31"],
    "time": ["00:00", "23:59:59.999999"],
    "timestamp": ["0001-01-01", "9999-12-31 23:59:59.999999", "1969-12-31 23:59:59.5"],
    "timestamptz": ["2026-10-25 02:30+02", "1900-01-01 00:00:00.000001+00"],
    "interval": ["0", "-1 year 2 days -00:00:00.000001", "100 hours"],
    "uuid": ["A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11"],
    "jsonb": ['{"b": 1.50, "a": [null]}', "null", '"x"', "1"],
}


def outcome(c: Connection, sql: str) -> object:
    try:
        cursor = c.execute(sql, prepare=False)
    except psycopg.Error as e:
        print(f"{c.info.dbname}: {sql}: {e}")
        return e.sqlstate

    if not cursor.description:
        return cursor.statusmessage
    return [d.name for d in cursor.description], sorted(map(repr, cursor))


def every_type() -> list[str]:
    """Statements that take each type's values, and arrays of them, along every way into a topic."""
    longest = max(map(len, VALUES.values()))
    padded = [[*(f"'{value}'" for value in values), *["NULL"] * longest] for values in VALUES.values()]
    listed = ", ".join(f"({', '.join(values[n] for values in padded)})" for n in range(longest + 1))
    declared = ", ".join(f'"{ty}" {ty}' for ty in VALUES)
    arrays = ", ".join(f'ARRAY["{ty}", NULL] AS "{ty}[]"' for ty in VALUES)

    return [
        "SET TimeZone = 'Europe/Prague'",
        f"CREATE TABLE typed ({declared})",
        f"INSERT INTO typed VALUES {listed}",
        f"CREATE TABLE copied AS SELECT *, {arrays} FROM typed",
        "ALTER TABLE copied RENAME TO moved",
        *(f'SELECT "{ty}"::text, "{ty}[]"::text, pg_typeof("{ty}")::text FROM moved' for ty in VALUES),
    ]


@pytest.mark.case("sql: tables and schemas change as in PostgreSQL")
@pytest.mark.needs("postgres")
@pytest.mark.limit(300)
def test_as_postgres(both: tuple[Connection, Connection]) -> None:
    script = [line for line in SCRIPT.read_text().splitlines() if line and not line.startswith("--")]
    differences = []

    for sql in every_type() + script:
        ours, theirs = (outcome(c, sql) for c in both)
        if ours != theirs:
            differences.append(f"{sql}\n  Lipno:      {ours!s:.600}\n  PostgreSQL: {theirs!s:.600}")

    assert not differences, "\n".join(differences)


def inserts_at_once(c: Connection, ports: list[int]) -> None:
    """Two processes fence each other's writers, which must lose and double nothing."""

    def insert(writer: int) -> None:
        with connect(ports[writer % 2]) as own:
            for n in range(writer, 200, 4):
                own.execute("INSERT INTO numbers VALUES (%s)", [n])

    c.execute("CREATE TABLE numbers (n int)")
    with ThreadPoolExecutor(4) as pool:
        list(pool.map(insert, range(4)))

    assert column(c, "TABLE numbers") == list(range(200))


def old_or_new(c: Connection, reader: Connection, broker: Broker) -> None:
    """A model is rebuilt in dbt's way, while it is read through a view."""

    def rebuild() -> None:
        for version in range(1, 4):
            with c.transaction():
                c.execute(f"CREATE TABLE mart.next AS SELECT {version} AS version FROM numbers")
                c.execute("ALTER TABLE mart.model RENAME TO backup")
                c.execute("ALTER TABLE mart.next RENAME TO model")
            c.execute("DROP TABLE mart.backup CASCADE")

    c.execute("CREATE SCHEMA mart; CREATE TABLE mart.model AS SELECT 0 AS version FROM numbers")
    c.execute("CREATE VIEW report AS SELECT version, count(*) FROM mart.model GROUP BY 1")

    seen = []
    with ThreadPoolExecutor(1) as pool:
        rebuilding = pool.submit(rebuild)
        while not rebuilding.done():
            seen.append(one(reader, "TABLE report"))
        rebuilding.result()

    assert seen == sorted(seen) and {count for _, count in seen} == {200}, seen
    assert one(reader, "TABLE report") == (3, 200)
    assert [row["version"] for row in consumed(broker.bootstrap, "mart.model")] == [3] * 200
    assert engines.attached(broker.http).execute("SELECT sum(version) FROM lake.lipno_live.mart_model").fetchone() == (600,)
    refused(c, "CREATE TABLE mart_model (n int)", "42P07")


def apart(c: Connection, other: Connection) -> None:
    c.execute("CREATE TEMP TABLE scratch AS SELECT 1")
    refused(other, "TABLE scratch", "42P01")

    c.execute("BEGIN; INSERT INTO numbers VALUES (-1); CREATE TABLE pending AS SELECT 1")
    assert one(other, "SELECT min(n) FROM numbers") == 0
    refused(other, "TABLE pending", "42P01")

    # The row must not vanish in silence with the table that it was meant for.
    other.execute("TRUNCATE numbers")
    refused(c, "COMMIT", "40001")
    refused(c, "TABLE pending", "42P01")


def all_or_nothing(c: Connection) -> None:
    # A driver sends a batch with one Sync, which makes it one transaction.
    with pytest.raises(psycopg.errors.DivisionByZero):
        c.cursor().executemany("INSERT INTO numbers VALUES (1 / %s)", [(1,), (0,)])
    assert rows(c, "TABLE numbers") == []

    # A value that no topic can hold must be found before the first table is committed.
    c.execute("CREATE TABLE ratios (ratio float8)")
    refused(c, "INSERT INTO numbers VALUES (1); INSERT INTO ratios VALUES ('NaN')", "22003")
    assert rows(c, "TABLE numbers") == []
    c.execute("DROP TABLE ratios")


def cascade(c: Connection) -> None:
    c.execute("CREATE MATERIALIZED VIEW kept AS TABLE report")

    assert "kept stays" in notices(c, "DROP SCHEMA mart CASCADE")
    refused(c, "TABLE report", "42P01")
    assert one(c, "SELECT version FROM kept_history") == 3


def in_the_shell(broker: Broker) -> None:
    def shell(sql: str) -> subprocess.CompletedProcess[str]:
        command = [broker.binary, "sql", "--format=csv", "--data-dir", str(broker.data), sql]
        return subprocess.run(command, capture_output=True, text=True, timeout=100, check=True)

    shell("CREATE TABLE typed (n int); INSERT INTO typed VALUES (1); ALTER TABLE typed RENAME TO renamed; -- done")
    shell("BEGIN; INSERT INTO renamed VALUES (2)")
    assert shell("TABLE renamed").stdout == "n\n1\n"

    assert "copy stays" in shell("CREATE MATERIALIZED VIEW copy AS TABLE renamed; DROP TABLE renamed CASCADE").stderr


@pytest.mark.case("sql: tables among several sessions and processes")
@pytest.mark.release
@pytest.mark.limit(300)
def test_together(context: Context) -> None:
    with (
        sql_broker(context) as broker,
        alone(context, broker.http) as second,
        connect(port_of(broker)) as c,
        connect(second.port) as other,
    ):
        inserts_at_once(c, [port_of(broker), second.port])
        old_or_new(c, other, broker)
        apart(c, other)
        all_or_nothing(c)
        cascade(c)
        in_the_shell(broker)

        admin = AdminClient({"bootstrap.servers": broker.bootstrap})

        def topics() -> set[str]:
            return {name for name in admin.list_topics(timeout=30).topics if not name.startswith("__")}

        wait_for(lambda: f"nothing is left over in {topics()}", lambda: topics() == {"_lipno_sql", "numbers", "kept", "copy"})


@pytest.mark.case("sql: a rename that has taken effect is not reported as cancelled")
@pytest.mark.full
def test_cancelled(context: Context) -> None:
    with (
        sql_broker(context) as broker,
        connect(port_of(broker)) as c,
        connect(port_of(broker)) as watcher,
        ThreadPoolExecutor(1) as pool,
    ):
        # With so many rows, the cancel comes while they are copied.
        c.execute("CREATE TABLE large AS SELECT generate_series(1, 200000) AS n")
        renaming = pool.submit(c.execute, "ALTER TABLE large RENAME TO moved")
        wait_for("the new name", lambda: "moved" in column(watcher, "SELECT tablename FROM pg_tables"))

        c.cancel_safe()
        renaming.result()

        c.execute("INSERT INTO moved VALUES (0)")
        assert one(c, "SELECT count(*) FROM moved") == 200_001
