"""Hostile statements and frames under a cap on memory: each gets a clear error, the process lives, and producers go on."""

import contextlib
import random
import socket
import struct
import threading
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from cases.sql.usage import peak, until_quiet
from cases.support.broker import wait_for
from cases.support.context import Context
from cases.support.speed import cpu_of
from cases.support.sql import Connection, child_of, connect, one, open_shop, refused, rows
from cases.support.topics import create, send

MEMORY = 64 << 20
# The pool, half as much again, the program's own, and what is made between two checks.
RESIDENT_MAX = 640 << 20
# One side of the join is small, because a large one would spill and so end the query by itself.
ENDLESS = "SELECT count(*) FROM generate_series(1, 1000000000000000) a, sales WHERE a + id < 0"
# It reads no table, so it begins with the turn that the watcher's queries need.
ENDLESS_SERIES = "SELECT count(*) FROM generate_series(1, 1000000000000000) a WHERE a % 2 = 2"
READ_ONLY = [
    "INSERT INTO sales VALUES (1)",
    "UPDATE sales SET id = 1",
    "DELETE FROM sales",
    "DROP TABLE sales",
    "TRUNCATE sales",
    "ALTER TABLE sales RENAME TO t",
    "COMMENT ON TABLE sales IS NULL",
    "CREATE EXTERNAL TABLE t STORED AS CSV LOCATION '{file}'",
    "COPY sales TO '{file}'",
    "COPY (SELECT 1) TO PROGRAM 'touch {file}'",
    "COPY sales FROM '{file}'",
    "EXPLAIN ANALYZE DELETE FROM sales",
    "WITH d AS (DELETE FROM sales RETURNING id) SELECT * FROM d",
    "SELECT 1 INTO t",
    "SELECT * FROM '{file}'",
    'SELECT * FROM "{file}"',
    'SELECT * FROM "../../{file}@lake"',
    "SELECT pg_read_file('{file}')",
    "SELECT * FROM read_csv('{file}')",
    "SET datafusion.runtime.temp_directory = '{file}'; SELECT nothing",
]
HOSTILE = [
    "SELECT " + "(" * 50_000 + "1" + ")" * 50_000,
    "SELECT " + "+".join(["id"] * 90_000) + " FROM sales",
    "SELECT " + "+".join(["id"] * 5_000) + " FROM sales",
    "SELECT " + "NOT " * 20_000 + "true",
    "SELECT 1" + "::text" * 9_000,
    "SELECT 1" + " UNION SELECT 1" * 5_000,
    "SELECT * FROM " + "(SELECT * FROM " * 500 + "sales" + ") s" * 500,
    "SELECT * FROM " + "((SELECT * FROM " * 28 + "sales",
    "SELECT 1 FROM " + ", ".join(f"sales s{n}" for n in range(1_000)),
    "SELECT " + "coalesce(" * 60 + "id" + ", 1)" * 60 + " FROM sales",
    "WITH t0 AS (SELECT id FROM sales)"
    + "".join(f", t{n + 1} AS (SELECT a.id FROM t{n} a, t{n} b)" for n in range(40))
    + " TABLE t40",
    "SELECT 1 FROM " + "(SELECT id + id AS id FROM " * 25 + "sales" + ") s" * 25 + " WHERE id = 1",
    "SELECT " + ", ".join(["1"] * 20_000),
    "SELECT 1 FROM sales GROUP BY CUBE (" + ", ".join(f"id + {n}" for n in range(30)) + ")",
    "SELECT '" + "x" * (2 << 20) + "'",
    "SELECT repeat('x', 2000000000)",
    "SELECT repeat('x', 50000000 + id::int) FROM sales",
    "SELECT lpad('', 2000000000, 'x')",
    "SELECT replace(repeat('x', 10000000), 'x', repeat('y', 10000))",
    "SELECT 1e1000000000, round(1.5, 2000000000), 2::numeric ^ 1000000000",
    "SELECT repeat('a', 1000) ~ '((a{1000}){1000}){1000}'",
    "SELECT (repeat('[', 100000) || repeat(']', 100000))::jsonb",
    "SELECT array_agg(repeat('x', 1000) || n) FROM generate_series(1, 100000000) n",
    "SELECT count(DISTINCT repeat('x', 1000) || n) FROM generate_series(1, 1000000000) n",
    "SELECT count(*) FROM (SELECT repeat('x', 1000) || n AS t FROM generate_series(1, 10000000) n) a JOIN (SELECT repeat('x', 1000) || n AS t FROM generate_series(1, 10000000) n) b USING (t)",  # noqa: E501
    "SELECT max(t) OVER () FROM (SELECT repeat('x', 10000) || n AS t FROM generate_series(1, 10000000) n) a",
    "SELECT generate_series(timestamp '2000-01-01', '9999-01-01', interval '1 microsecond')",
    "SELECT $70000",
]


def statements(context: Context, port: int, pid: int) -> None:
    file = context.work / "file.csv"
    for sql in [*(sql.format(file=file) for sql in READ_ONLY), *HOSTILE]:
        with connect(port) as c:
            try:
                raise AssertionError(f"{sql[:100]} was answered: {c.execute(sql).statusmessage}")
            except psycopg.Error as e:
                assert e.sqlstate and e.sqlstate[:2] in ("0A", "22", "25", "42", "53", "54"), f"{sql[:100]}: {e.sqlstate} {e}"
            # The next query must not be refused for the memory that this one has left.
            assert one(c, "SELECT count(id) FROM sales") > 0, sql[:100]
        assert peak(pid) < RESIDENT_MAX, f"{sql[:100]}: {peak(pid) >> 20} MiB"
    assert not file.exists()
    with connect(port) as c:
        assert one(c, f"SELECT count(*) FROM sales WHERE id IN ({', '.join(map(str, range(0, 60_000, 2)))})") == 300
        assert one(c, f"SELECT count(*) FROM sales WHERE {' OR '.join(f'id = {n}' for n in range(500))}") == 500
        # More than the pool holds, so it goes through the disk.
        sorted_ = "SELECT repeat('x', 1000) || n AS t FROM generate_series(1, 150000) n ORDER BY t"
        assert sum(1 for _ in c.cursor().stream(sorted_, size=1000)) == 150_000


def frames(port: int) -> None:
    def message(kind: bytes, body: bytes) -> bytes:
        return kind + struct.pack("!i", len(body) + 4) + body

    start, r = message(b"", struct.pack("!i", 3 << 16) + b"user\0a\0\0"), random.Random(1)
    bind = b"\0\0" + struct.pack("!hhhi", 1, 1, 1, 28) + struct.pack("!7i", 1, 0, 23, 1, 1, 4, 7) + b"\0\0"
    talk = (
        message(b"P", b"\0SELECT $1::int[]\0\0\0")
        + message(b"B", bind)
        + message(b"D", b"P\0")
        + message(b"E", bytes(5))
        + message(b"S", b"")
    )
    all_ = [
        b"GET / HTTP/1.1\r\n\r\n",
        b"\x7f\xff\xff\xff" + bytes(99),
        bytes(8),
        start + b"Q\x7f\xff\xff\xff",
        start + b"Q\0\0\0\0",
    ]
    all_ += [start + message(bytes([kind]), b"\xff" * 9) for kind in range(256)]
    for _ in range(500):
        changed = bytearray(start + talk)
        for _ in range(r.randint(1, 3)):
            changed[r.randrange(len(changed))] = r.choice((0, 1, 127, 128, 255))
        all_.append(bytes(changed))
    for data in all_:
        with socket.create_connection(("127.0.0.1", port), 60) as s, contextlib.suppress(ConnectionError):
            s.sendall(data)
            # Fails if the server has reset the connection already.
            with contextlib.suppress(OSError):
                s.shutdown(socket.SHUT_WR)
            while s.recv(1 << 16):
                pass
    with contextlib.ExitStack() as silent:
        for _ in range(400):
            silent.enter_context(socket.create_connection(("127.0.0.1", port), 60))
        connect(port).close()


def busy(c: Connection) -> int:
    return int(one(c, "SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND pid <> pg_backend_pid()"))


def stops(port: int, pid: int) -> None:
    with connect(port) as c, connect(port) as watcher, ThreadPoolExecutor(80) as pool:
        c.execute("SET statement_timeout = '300ms'")
        refused(c, ENDLESS, "57014", "timeout")
        c.execute("RESET statement_timeout")
        before, series = cpu_of(pid), pool.submit(refused, c, ENDLESS_SERIES, "57014")
        try:
            wait_for("the series runs", lambda: cpu_of(pid) > before + 1)
            assert pool.submit(busy, watcher).result(60) == 1
        finally:
            c.cancel_safe()
        series.result()
        for stop, code in (
            (c.cancel_safe, "57014"),
            (lambda: one(watcher, "SELECT pg_terminate_backend(%s)", c.info.backend_pid), "57P01"),
        ):
            running = pool.submit(refused, c, ENDLESS, code)
            wait_for("the query runs", lambda: busy(watcher) == 1)
            stop()
            running.result()

        # One runs, 64 wait, and the others are refused. Then their clients hang up.
        clients = [connect(port) for _ in range(70)]
        for client in clients:
            client.pgconn.send_query(ENDLESS.encode())
        wait_for(
            "five are refused",
            lambda: sum(not (own.pgconn.consume_input(), own.pgconn.is_busy())[1] for own in clients) == 5,
            120,
        )
        for client in clients:
            client.close()
        wait_for("no query runs", lambda: rows(watcher, "SELECT 1 FROM pg_stat_activity") == [(1,)])
    until_quiet(pid, 5, 0, 60)


@pytest.mark.case("sql: hostile statements and frames under a cap on memory")
@pytest.mark.limit(600)
def test_hostile(context: Context) -> None:
    settings = [f"sql.memory.bytes={MEMORY}", "sql.spill.bytes=400000000", "sql.queries.max=1"]
    with open_shop(context, *settings) as (broker, port), ThreadPoolExecutor(1) as pool:
        pid, ending = child_of(broker), threading.Event()
        create(broker.bootstrap, "meanwhile")

        def produce() -> None:
            while not ending.wait(1):
                send(broker.bootstrap, "meanwhile", [b"x"], retries=0)

        producer = pool.submit(produce)
        try:
            statements(context, port, pid)
            frames(port)
            stops(port, pid)
        finally:
            ending.set()
        producer.result()
        assert child_of(broker) == pid
        context.note(f"at most {peak(pid) >> 20} MiB")
