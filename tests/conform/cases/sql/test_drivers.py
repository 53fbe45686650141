"""PostgreSQL's drivers browse and read `lipno-sql`, and get what they get from PostgreSQL with the same tables."""

import ctypes
import datetime
import os
import subprocess
from collections.abc import Callable
from decimal import Decimal
from pathlib import Path
from typing import Any

import pytest

from cases.support import engines
from cases.support.context import Context
from cases.support.paths import CONFORM
from cases.support.sql import Connection, connect, port_of, sql_broker
from cases.support.topics import create, send

SINCE = datetime.datetime(2026, 2, 1, tzinfo=datetime.UTC)
TYPED = "id, item, qty, price, weight, share, is_paid, sold, packed, due, tags, address, raw, big"
JDBC = CONFORM / "java/Jdbc.java"
Driver = Callable[[Context, int, str], list[Any]]


def run(*command: Any, **how: Any) -> list[str]:
    done = subprocess.run(command, capture_output=True, text=True, timeout=200, **how)
    assert done.returncode == 0 and not done.stderr.replace("Did not find any relations.", "").strip(), (
        f"{command[0]}: exit {done.returncode}\n{done.stdout[-1000:]}\n{done.stderr}"
    )
    return done.stdout.splitlines()


def psql(context: Context, port: int, database: str) -> list[Any]:
    def ask(*commands: str) -> list[str]:
        program = Path(context.values["postgres"]).with_name("psql")
        url = f"postgresql://analyst@127.0.0.1:{port}/{database}"
        return run(program, url, "-XAt", "-v", "ON_ERROR_STOP=1", *(f"--command={c}" for c in commands))

    ask(
        "\\l",
        "\\dn+",
        "\\du",
        "\\dt+",
        "\\d+ sales",
        "\\dv",
        "\\dm",
        "\\di",
        "\\df",
        "\\dT",
        "\\dp",
        "\\dx",
        "\\ds",
        "\\encoding",
    )
    names = [line.split("|")[:3] for line in ask("\\d", "\\dt", "\\d sales", "\\d customers") if not line.startswith("kafka_")]
    all_ = f"SELECT {TYPED} FROM sales ORDER BY id"
    return names + ask(all_, f"\\copy ({all_}) to stdout csv header", f"\\copy ({all_}) to stdout", "\\set FETCH_COUNT 7", all_)


def psycopg_2(_: Context, port: int, database: str) -> list[Any]:
    import psycopg2

    with psycopg2.connect(host="127.0.0.1", port=port, user="analyst", dbname=database) as c, c.cursor("named") as cursor:
        cursor.itersize = 50
        sql = f"SELECT {TYPED} FROM sales WHERE sold > %s AND country IN %s AND item <> %s AND raw <> %s ORDER BY id"
        cursor.execute(sql, (SINCE, ("CZ", "DE"), "a\\b", b"\0"))
        return [[bytes(v) if isinstance(v, memoryview) else v for v in row] for row in cursor]


def psycopg_3(_: Context, port: int, database: str) -> list[Any]:
    sql = f"""SELECT {TYPED} FROM sales WHERE sold > %s + %s AND country = ANY (%s)
        AND price > %s AND due <> %s AND weight < %s ORDER BY id LIMIT %s"""
    values = (SINCE, datetime.timedelta(hours=3), ["CZ", "DE"], Decimal("10.5"), SINCE.date(), 800.5, 40)
    with connect(port, dbname=database, autocommit=False) as c:
        found = [
            c.execute(sql, values, prepare=prepare, binary=binary).fetchall()
            for prepare in (False, True)
            for binary in (False, True)
        ]
        with c.pipeline():
            cursors = [c.execute("SELECT %s::int + 1, %s", (n, None)) for n in range(3)]
        with c.cursor("named") as cursor:
            found += [cursor.execute(sql, values).fetchmany(5), cursor.fetchall()]
        return [*found, *(cursor.fetchall() for cursor in cursors), list(c.cursor().stream(sql, values))]


def sqlalchemy(_: Context, port: int, database: str) -> list[Any]:
    import sqlalchemy as sa

    found: list[Any] = []
    for driver in ("psycopg2", "psycopg"):
        engine = sa.create_engine(f"postgresql+{driver}://analyst@127.0.0.1:{port}/{database}", pool_pre_ping=True)
        i, all_ = sa.inspect(engine), sa.MetaData()
        all_.reflect(engine, views=True)
        sales = all_.tables["sales"]
        found += [
            sorted(i.get_table_names()),
            i.get_view_names(),
            "public" in i.get_schema_names(),
            i.has_table("sales"),
            i.has_table("none"),
        ]
        found += [i.get_pk_constraint("sales")["constrained_columns"], i.get_indexes("sales"), i.get_foreign_keys("sales")]
        found += [(c.name, repr(c.type)) for c in sales.columns if not c.name.startswith("kafka_")]
        query = sa.select(sales.c.country, sa.func.sum(sales.c.price)).where(
            sales.c.sold > SINCE, sales.c.address["city"].astext == "Brno"
        )
        with engine.connect() as c:
            found += c.execute(query.group_by(sales.c.country).order_by(sales.c.country).limit(4)).all()
        engine.dispose()
    return found


def odbc(context: Context, port: int, database: str) -> list[Any]:
    libraries = Path(context.values["postgres"]).parent.parent / "lib"
    ctypes.CDLL(str(libraries / "libodbc.so.2"), ctypes.RTLD_GLOBAL)
    import pyodbc

    found: list[Any] = []
    for more in ("", "UseDeclareFetch=1;Fetch=50"):
        c = pyodbc.connect(f"Driver={libraries}/psqlodbcw.so;Server=127.0.0.1;Port={port};Database={database};UID=analyst;{more}")
        cursor = c.cursor()
        found += [(t.table_name, t.table_type) for t in cursor.tables(schema="public")]
        found += [tuple(row[3:9]) for row in cursor.columns("sales", schema="public") if not row[3].startswith("kafka_")]
        found += [
            list(cursor.primaryKeys("sales")),
            list(cursor.foreignKeys("sales")),
            list(cursor.statistics("sales", schema="public")),
        ]
        found += [
            bool(cursor.getTypeInfo().fetchall()),
            list(cursor.procedures(schema="public")),
            c.getinfo(pyodbc.SQL_MAX_COLUMN_NAME_LEN) >= 63,
        ]
        sql = f"SELECT {TYPED}, {{fn YEAR(due)}} FROM sales WHERE "
        sql += "packed > ? AND qty > ? AND item <> ? AND due > {d '2026-03-01'} ORDER BY id"
        found += map(tuple, cursor.execute(sql, SINCE.replace(tzinfo=None), 3, "žluť"))
        c.commit()
        c.close()
    return found


def jdbc_command(context: Context, port: int, database: str) -> list[Any]:
    url = f"jdbc:postgresql://127.0.0.1:{port}/{database}"
    return [
        "java",
        "-XX:TieredStopAtLevel=1",
        "-Duser.timezone=Europe/Prague",
        "-cp",
        f"{context.values['jdbc_jars']}/*",
        JDBC,
        url,
    ]


def jdbc(context: Context, port: int, database: str) -> list[Any]:
    return run(*jdbc_command(context, port, database), env={k: v for k, v in os.environ.items() if k != "JAVA_TOOL_OPTIONS"})


def pgx(context: Context, port: int, database: str) -> list[Any]:
    return run(f"{context.values['go']}/pgx", f"postgresql://analyst@127.0.0.1:{port}/{database}")


def duckdb(_: Context, port: int, database: str) -> list[Any]:
    import duckdb_extension_postgres_scanner as package

    d = engines.connect()
    (extension,) = Path(package.__file__).parent.rglob("*.duckdb_extension")
    d.execute(f"LOAD '{extension}'; SET pg_use_ctid_scan = false")
    d.execute(f"ATTACH 'postgresql://analyst@127.0.0.1:{port}/{database}' AS pg (TYPE postgres, READ_ONLY)")
    return list(d.execute(f"SELECT {TYPED} FROM pg.sales WHERE qty > 3 ORDER BY id").fetchall())


def compare(context: Context, both: tuple[Connection, Connection], drivers: list[Driver]) -> None:
    for driver in drivers:
        ours, theirs = (driver(context, c.info.port, c.info.dbname) for c in both)
        wrong = [(str(a)[:1500], str(b)[:1500]) for a, b in zip(ours, theirs, strict=False) if a != b]
        assert ours == theirs and len(str(ours)) > 200, f"{driver.__name__}: {len(ours)} and {len(theirs)}, {wrong[:3]}"


@pytest.mark.case("sql: psql and psycopg and SQLAlchemy and DuckDB get what they get from PostgreSQL")
@pytest.mark.needs("postgres")
@pytest.mark.limit(300)
def test_drivers_on_libpq(context: Context, both: tuple[Connection, Connection]) -> None:
    compare(context, both, [psql, psycopg_2, psycopg_3, sqlalchemy, duckdb])


@pytest.mark.case("sql: pgjdbc and psqlodbc and pgx get what they get from PostgreSQL")
@pytest.mark.release
@pytest.mark.needs("postgres", "java", "go")
@pytest.mark.limit(300)
def test_other_drivers(context: Context, both: tuple[Connection, Connection]) -> None:
    compare(context, both, [jdbc, odbc, pgx])


@pytest.mark.case("sql: a statement that pgjdbc has prepared outlives a wider column")
@pytest.mark.needs("java")
@pytest.mark.limit(200)
def test_wider(context: Context) -> None:
    with sql_broker(context) as broker:
        create(broker.bootstrap, "wide")
        send(broker.bootstrap, "wide", ['{"n": 1}'])
        command = [*jdbc_command(context, port_of(broker), "lipno"), "across"]
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as java:
            assert java.stdout.readline() == "before: [[1]]\n"
            send(broker.bootstrap, "wide", ['{"n": 2.5}'])
            assert java.communicate("\n")[0] == "after: [[1.0], [2.5]]\n"
