"""`lipno-sql` as a program: beside a broker and apart from it, its shell, time travel, and live tables under load."""

import json
import os
import pty
import select
import signal
import socket
import subprocess
import urllib.request
from pathlib import Path

import pytest

from cases.sql.standalone import alone
from cases.support import s3
from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.live_load import COLUMNS, TOPIC, place, prove
from cases.support.ports import free_port
from cases.support.sql import ANY_PORT, child_of, connect, one, port_of, program, refused, rows, sql_broker, use_sql
from cases.support.topics import create, get, send, wait_for_lake
from cases.support.variants import BROKERS, variant


def metric(broker: Broker, name: str) -> str | None:
    lines = urllib.request.urlopen(f"http://{broker.http}/metrics", timeout=30).read().decode().splitlines()
    return next((line.split()[1] for line in lines if line.startswith(f"{name}{{")), None)


def is_gone(pid: int) -> bool:
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].startswith("Z")
    except OSError:
        return True


@pytest.mark.case("sql: lipno-sql shows the version and commit of its broker")
def test_version(context: Context) -> None:
    of_broker = subprocess.check_output([context.values["sql_broker"], "--version"], text=True)
    own = subprocess.check_output([program(context), "--version"], text=True)

    assert own == of_broker.replace("lipno", "lipno-sql").partition(", format")[0] + ")\n"


@pytest.mark.case("sql: a broker starts lipno-sql again and ends it and goes on without it")
@pytest.mark.limit(200)
def test_beside(context: Context) -> None:
    with Broker(context.binary, context.work / "without") as broker:
        said = subprocess.run([broker.binary, "sql", "--http", broker.http, "SELECT 1"], capture_output=True, text=True)
        assert said.returncode == 2 and "sql/Cargo.toml" in said.stderr and metric(broker, "lipno_sql_up") is None, said
    context.allow_warning("lipno-sql has ended", "it is killed on purpose")
    with sql_broker(context) as broker:
        port_of(broker)
        os.kill(child_of(broker), signal.SIGKILL)
        wait_for(
            "a new process", lambda: (metric(broker, "lipno_sql_restarts_total"), metric(broker, "lipno_sql_up")) == ("1", "1")
        )
        access = broker.data / "raft/sql.access"
        assert access.stat().st_mode & 0o077 == 0
        assert get(json.loads(access.read_text())["http"], "/v1/config", **{"lipno-secret": "guess"})[0] == 403
        for end in (broker.kill, broker.stop):
            with connect(port_of(broker)) as c:
                assert one(c, "SELECT 1") == 1
            pid = child_of(broker)
            end()
            wait_for("the process ends with its broker", lambda pid=pid: is_gone(pid))
            broker.start()
        open_to_all = subprocess.run(
            [program(context), "--http", broker.http, "--listen", "0.0.0.0:0"], capture_output=True, text=True
        )
        assert open_to_all.returncode == 2 and "needs TLS" in open_to_all.stderr, open_to_all
    with (
        socket.create_server(("127.0.0.1", 0)) as taken,
        sql_broker(context, f"sql.listeners=127.0.0.1:{taken.getsockname()[1]}") as broker,
    ):
        wait_for("the broker says so", lambda: "goes on without SQL" in broker.log_text())
        wait_for("a note", lambda: "is taken" in get(broker.http, "/cluster/v1/status")[2].decode())
        send(broker.bootstrap, "t", ['{"n": 1}'])
        assert metric(broker, "lipno_sql_up") == "0" and shell(broker, "--format=csv", "SELECT n FROM t").stdout == "n\n1\n"


def shell(broker: Broker, *words: str, stdin: str = "") -> subprocess.CompletedProcess[str]:
    command = [broker.binary, "sql", "--data-dir", str(broker.data), *words]
    return subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=100)


def at_the_prompt(context: Context, broker: Broker) -> None:
    pid, terminal = pty.fork()
    if not pid:
        os.execve(broker.binary, [broker.binary, "sql", "--http", broker.http], {"HOME": str(context.work), "TERM": "xterm"})

    def says(text: str, keys: str) -> None:
        shown = b""
        while text.encode() not in shown:
            assert select.select([terminal], [], [], 60)[0], shown
            shown += os.read(terminal, 1 << 16)
        os.write(terminal, keys.encode())

    says("lipno>", "SELECT 6 *\r")
    says("->", "7;\r")
    says("42\r\n", "")
    wait_for("the history", lambda: "7;" in (context.work / ".lipno_sql_history").read_text())
    os.close(terminal)
    os.waitpid(pid, 0)
    pid, terminal = pty.fork()
    if not pid:
        endless = (
            "SELECT count(*) FROM generate_series(1, 1000000) a, generate_series(1, 1000000) b, orders WHERE a + b + amount < 0"
        )
        os.execv(broker.binary, [broker.binary, "sql", "--http", broker.http, endless])
    says("MB read", "\x03")
    says("canceling statement", "")
    assert os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]) == 1


@pytest.mark.case("sql: the shell and time travel")
@pytest.mark.limit(200)
def test_of_shell(context: Context) -> None:
    with sql_broker(context) as broker:
        create(broker.bootstrap, "orders", lake_commit_interval_ms=200)
        send(broker.bootstrap, "orders", [json.dumps({"city": "城市, \x1b[2J", "amount": 12}), '{"amount": 3}'])
        sql = "SELECT city, amount FROM orders ORDER BY kafka_offset"
        assert (
            shell(broker, sql).stdout
            == "city             amount\n---------------  ------\n城市, \\u{1b}[2J      12\nNULL                  3\n(2 rows)\n"
        )
        assert shell(broker, "--format", "csv", stdin=sql).stdout == 'city,amount\n"城市, \x1b[2J",12\n,3\n'
        lines = shell(broker, "--format=json", sql).stdout.splitlines()
        assert list(map(json.loads, lines)) == [{"city": "城市, \x1b[2J", "amount": 12}, {"city": None, "amount": 3}]
        wrong = shell(broker, "SELECT city,\n  amont FROM orders")
        assert wrong.returncode == 1 and wrong.stderr.endswith(
            'LINE 2:   amont FROM orders\n          ^\nHINT: Did you mean "amount"?\n'
        ), wrong
        assert 'Did you mean "orders"?' in shell(broker, "SELECT * FROM order_s").stderr
        assert "orders" in shell(broker, "\\d").stdout and "bigint" in shell(broker, "\\d orders").stdout
        at_the_prompt(context, broker)

        wait_for_lake(broker.lake_command, "orders")
        first = json.loads(get(broker.http, "/v1/namespaces/lipno/tables/orders")[2])["metadata"]["current-snapshot-id"]
        with connect(port_of(broker)) as c:
            then = one(c, "SELECT now()").isoformat()
            c.execute("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM orders")
            send(broker.bootstrap, "orders", ['{"amount": 0.5}'])
            assert one(c, "SELECT sum(amount) FROM orders") == 15
            c.execute("COMMIT")
            assert one(c, "SELECT sum(amount) FROM orders") == 15.5
            wait_for_lake(broker.lake_command, "orders")
            assert [one(c, f'SELECT sum(amount) FROM "orders@{when}"') for when in (first, then, "lake")] == [15, 15, 15.5]
            refused(c, 'SELECT * FROM "orders@2001-01-01"', "42P01", "history begins")


@pytest.mark.case("sql: a lake in S3 is read beside a broker and apart from it")
@pytest.mark.limit(200)
def test_in_s3(context: Context, moto: s3.Moto) -> None:
    with sql_broker(context, *s3.settings(moto.port, "sql")) as broker:
        send(broker.bootstrap, "orders", ['{"amount": 12}'])
        os.environ.update({name.upper(): key for name, key in s3.KEYS.items()})
        with alone(context, broker.http) as apart, connect(apart.port) as first, connect(port_of(broker)) as second:
            assert rows(first, "SELECT amount FROM orders") == rows(second, "SELECT amount FROM orders") == [(12,)]
        # The shell does not have the broker's flags. If it ignores the catalog, too, it must not go to AWS.
        os.environ["AWS_ENDPOINT_URL"] = f"http://127.0.0.1:{free_port()}"
        said = shell(broker, "--format=csv", "SELECT amount FROM orders")
        assert said.stdout == "amount\n12\n", said


@pytest.mark.case("sql: live tables under load on {size}: {on}")
@pytest.mark.limit(300)
@pytest.mark.alone_if_full
@pytest.mark.parametrize(
    ("size", "on"),
    [variant("one broker", "folder", full=True), ("three brokers", "private folder"), variant("three brokers", "S3", full=True)],
)
def test_under_load(context: Context, size: str, on: str) -> None:
    use_sql(context)
    with place(context, BROKERS[size], on, ANY_PORT) as (brokers, whole, _), connect(port_of(brokers[0])) as c:
        prove(context, brokers, [lambda: (rows(c, f"SELECT {', '.join(COLUMNS)} FROM {TOPIC}"), {})], whole)
