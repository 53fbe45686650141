"""dbt-postgres, unmodified, builds examples/dbt. Whatever happens meanwhile, each model has its old rows or its new ones."""

import json
import os
import random
import signal
import subprocess
import time
from collections import Counter
from collections.abc import Callable, Iterator
from typing import Any

import pytest
from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition
from confluent_kafka.admin import AclBinding, AdminClient
from dashboard.data import FLIGHTS, WEATHER

from cases.sql.mart import EXAMPLE, MODELS, STORED, Dbt, Mart, check, mart_of, portions, records_of, watched
from cases.support import s3
from cases.support.background import Background
from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.engines import catalog
from cases.support.lake_cluster import world
from cases.support.ports import free_port
from cases.support.secured import secured
from cases.support.sql import ANY_PORT, PATIENT, Connection, child_of, connect, port_of, refused, rows, sql_broker, use_sql
from cases.support.topics import wait_for_lake

QUICK = "lake.commit.interval.ms=1000"
AIRLINES = "nyc_marts.airlines"
# dbt logs each statement before it sends it. A build is killed soon after one with such a text.
MOMENTS = (
    'rename to "airlines"',
    'insert into "lipno"."nyc_marts"."cancellations"',
    'insert into "lipno"."nyc"."airports"',
    "refresh materialized view",
    "airport_days: COMMIT",
    "cancellations: COMMIT",
    "airports: COMMIT",
    'rename to "flights"',
    'drop table if exists "lipno"."nyc_marts"."airlines__dbt_backup"',
)


def build_twice(dbt: Dbt, connection: Connection, steps: Iterator[Mart]) -> Mart:
    old = next(steps)
    dbt.run("build")
    check(connection, old)

    new = next(steps)
    with watched(connection, old, new):
        dbt.run("build")
    check(connection, new)

    return new


def check_topics(config: dict[str, Any]) -> None:
    """Temporary tables and backups leave no topic behind."""
    admin = AdminClient(config)

    def wrong() -> set[str]:
        return {name for name in admin.list_topics(timeout=30).topics if not name.startswith("_")} ^ {FLIGHTS, WEATHER, *STORED}

    wait_for(lambda: f"only the models' topics: {wrong()}", lambda: not wrong(), 120)


def consumed(bootstrap: str, topic: str) -> Iterator[dict[str, Any]]:
    config = {"bootstrap.servers": bootstrap, "group.id": "none", "enable.partition.eof": True, "enable.auto.commit": False}
    consumer = Consumer(config)
    consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])

    while not (message := consumer.poll(60)).error():
        yield json.loads(message.value())

    assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
    consumer.close()


def check_final_names(broker: Broker, mart: Mart) -> None:
    check_topics({"bootstrap.servers": broker.bootstrap})

    wanted = Counter(row[:2] for row in mart[AIRLINES])
    assert Counter((value["airline"], value["flights"]) for value in consumed(broker.bootstrap, AIRLINES)) == wanted

    wait_for_lake(broker.lake_command, AIRLINES)
    table = catalog(broker.http, **s3.own_of(broker)).load_table("lipno.nyc_marts_airlines")
    columns = ("airline", "flights", "late", "mean_delay_minutes")
    assert Counter(tuple(row[name] for name in columns) for row in table.scan().to_arrow().to_pylist()) == mart[AIRLINES]


def check_docs(dbt: Dbt) -> None:
    dbt.run("docs", "generate")
    found = dbt.artifact("catalog")
    nodes = {"{schema}.{name}".format(**node["metadata"]): node for node in found["nodes"].values()}

    assert not found["errors"] and set(nodes) == set(MODELS) and len(found["sources"]) == 2
    assert Counter(node["metadata"]["type"] for node in nodes.values()) == {"BASE TABLE": 4, "VIEW": 1, "MATERIALIZED VIEW": 1}
    assert all(node["metadata"]["comment"] for node in nodes.values())

    late = nodes[AIRLINES]["columns"]["late"]
    assert (late["type"], late["comment"]) == ("bigint", "Flights that left at least 15 minutes late.")


@pytest.mark.case("sql: dbt builds a mart twice while it is read")
@pytest.mark.release
@pytest.mark.limit(300)
def test_builds(context: Context) -> None:
    with sql_broker(context, QUICK) as broker, connect(port_of(broker)) as connection:
        dbt = Dbt(context, port_of(broker))
        mart = build_twice(dbt, connection, portions(10, broker.bootstrap))

        check_docs(dbt)
        check_final_names(broker, mart)


@pytest.mark.case("sql: dbt's strategies that change rows are refused with advice")
def test_strategies(context: Context) -> None:
    strategies = {"merged": "merge", "replaced": "delete+insert"}
    project = context.work / "project"
    (project / "models").mkdir(parents=True)
    (project / "dbt_project.yml").write_text("{name: strategies, profile: lipno, flags: {send_anonymous_usage_stats: false}}")

    with sql_broker(context) as broker, connect(port_of(broker)) as connection:
        connection.execute("CREATE SCHEMA nyc")
        for name, strategy in strategies.items():
            config = f"config(materialized='incremental', incremental_strategy='{strategy}', unique_key='id')"
            (project / f"models/{name}.sql").write_text("{{ %s }} select 1 as id, 'new' as state" % config)
            # dbt uses a strategy only if the table is there.
            connection.execute(f"CREATE TABLE nyc.{name} AS SELECT 1 AS id, 'old' AS state")

        dbt = Dbt(context, port_of(broker), project)
        dbt.run("run", code=1)

        messages = {result["unique_id"]: result["message"] for result in dbt.artifact("run_results")["results"]}
        for name in strategies:
            assert "incremental_strategy='append'" in messages[f"model.strategies.{name}"]
            assert rows(connection, f"TABLE nyc.{name}") == [(1, "old")]


def kill_broker(broker: Broker) -> None:
    broker.kill()
    broker.start()


def kill_sql(broker: Broker) -> None:
    starts = broker.log_text().count("SQL is at")
    os.kill(child_of(broker), signal.SIGKILL)
    wait_for("another lipno-sql", lambda: broker.log_text().count("SQL is at") > starts)


def interrupted_build(dbt: Dbt, moment: str, delay_seconds: float, kill: Callable[[], None]) -> None:
    with dbt.start("build", "--debug") as build:
        assert any(moment in line for line in build.stdout), f"dbt did not get to {moment}"

        # dbt would stand still at a full pipe.
        rest = Background(lambda: print(build.stdout.read()[-300:]))
        time.sleep(delay_seconds)
        kill()
        rest.join()


@pytest.mark.case("sql: kill -9 during a build of dbt leaves each model old or new")
@pytest.mark.full
@pytest.mark.limit(400, full=1500)
def test_kills(context: Context) -> None:
    context.allow_lost_connections()
    context.allow_warning("started again", "lipno-sql is killed on purpose")
    chance = random.Random(context.seed(1))
    # The number of moments is odd, so the second round has the other victim at each.
    moments = MOMENTS * 2 if context.full else MOMENTS[:2]

    # With another port in its profile, dbt would parse the project anew.
    with sql_broker(context, QUICK, f"sql.listeners=127.0.0.1:{free_port()}") as broker:
        dbt, steps = Dbt(context, port_of(broker)), portions(20, broker.bootstrap)
        old = next(steps)
        dbt.run("build")

        for turn, moment in enumerate(moments):
            new, kill = next(steps), (kill_broker, kill_sql)[turn % 2]
            print(f"{kill.__name__} after {moment}")
            interrupted_build(dbt, moment, chance.uniform(0, 0.15), lambda: kill(broker))

            with connect(port_of(broker)) as connection:
                check(connection, old, new)
                dbt.run("build")
                check(connection, new)
            old = new

        # The topics of a killed process are deleted only after it has been silent for a while.
        if context.full:
            check_final_names(broker, old)


@pytest.mark.case("sql: dbt builds on one of three brokers while another is read: {on}")
@pytest.mark.full
@pytest.mark.parametrize("on", ["private folder", "S3"])
def test_on_three(context: Context, on: str) -> None:
    use_sql(context)
    with world(context, on, own=[ANY_PORT, PATIENT, QUICK]) as (cluster, _), connect(port_of(cluster.brokers[2])) as connection:
        dbt = Dbt(context, port_of(cluster.brokers[1]))
        mart = build_twice(dbt, connection, portions(2, cluster.bootstrap))

        check_final_names(cluster.brokers[0], mart)


@pytest.mark.case("sql: dbt needs only ACLs on the prefixes of its schemas")
@pytest.mark.full
@pytest.mark.needs("openssl")
def test_with_acls(context: Context) -> None:
    use_sql(context)
    rights = [(prefix, op) for prefix in ("nyc.", "nyc_staging.", "nyc_marts.") for op in ("CREATE", "WRITE", "READ")]
    rights += [(FLIGHTS, "READ"), (WEATHER, "READ")]
    acls = [AclBinding("TOPIC", prefix, "PREFIXED", "User:alice", "*", op, "ALLOW") for prefix, op in rights]

    with secured(context, "SCRAM-SHA-256", ANY_PORT, PATIENT) as s:
        s.create(FLIGHTS, WEATHER)
        admin = AdminClient(s.configs())
        for done in admin.create_acls(acls).values():
            done.result(60)

        port, password = port_of(s.brokers[0]), s.passwords["alice"]
        dbt = Dbt(context, port, LIPNO_SQL_USER="alice", DBT_ENV_SECRET_PASSWORD=password)
        with connect(port, user="alice", password=password) as alice:
            build_twice(dbt, alice, portions(10, s.bootstrap, **s.configs()))
            refused(alice, "CREATE SCHEMA other", "42501")

        check_docs(dbt)
        check_topics(s.configs())


@pytest.mark.case("sql: the example of dbt builds a mart of all flights by one command")
@pytest.mark.full
@pytest.mark.limit(300)
def test_example(context: Context, folder: str) -> None:
    with sql_broker(context, QUICK) as broker, connect(port_of(broker)) as connection:
        for months in (6, 12):
            command = [EXAMPLE / "run", "--bootstrap", broker.bootstrap, "--http", broker.http, "--months", str(months)]
            done = subprocess.run(command, env=os.environ | {"LIPNO_CACHE": folder}, capture_output=True, text=True)

            assert done.returncode == 0 and "United Air Lines" in done.stdout, done.stdout[-3000:] + done.stderr
            check(connection, mart_of(records_of(months)))
