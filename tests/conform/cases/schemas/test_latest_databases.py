"""State tables equal real databases. A seed fixes the steps and the sessions' choices, but not their timing."""

import contextlib
import os
import random
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from cases.schemas.databases.dialects import COMMON, Dialect, MySql, Postgres
from cases.schemas.databases.documents import Documents
from cases.schemas.databases.relational import Database, Table
from cases.schemas.databases.servers import maxwell, mongodb, mongodb_source, mysql, mysql_source
from cases.schemas.databases.trial import MODES, Trial, create_topics, topic_of
from cases.support import sql
from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.database import EXAMPLE, Connect, postgres, postgres_source
from cases.support.latest import FAST
from cases.support.ports import free_port
from cases.support.programs import read
from cases.support.schemas import expect, select, types

STREAMING = "Starting streaming"
FLAT = "flat_switched"
# The connector soon sees new partitions, and its transform `flatten` applies to the topics `flat_*`.
CONNECTOR = {
    "producer.override.metadata.max.age.ms": "500",
    "transforms.flatten.predicate": "flat",
    "predicates": "flat",
    "predicates.flat.type": "org.apache.kafka.connect.transforms.predicates.TopicNameMatches",
    "predicates.flat.pattern": "shop.public.flat_.*",
}
RELATIONAL = CONNECTOR | {
    "signal.data.collection": "public.signals",
    "transforms": "route,flatten",
    "transforms.route.type": "io.debezium.transforms.ByLogicalTableRouter",
    "transforms.route.topic.regex": "(.*shards_.*)_[12]",
    "transforms.route.topic.replacement": "$1",
    "transforms.flatten.type": "io.debezium.transforms.ExtractNewRecordState",
    "transforms.flatten.replace.null.with.default": "false",
}
DOCUMENTS = CONNECTOR | {
    "transforms": "flatten",
    "transforms.flatten.type": "io.debezium.connector.mongodb.transforms.ExtractNewDocumentState",
}


def seeded(context: Context) -> random.Random:
    seed = context.seed(random.randrange(2**32) if context.full else 1)
    context.note(f"seed {seed}")
    return random.Random(seed)


def programs(context: Context, tool: str) -> Path:
    return Path(context.values[tool]).parent


@contextlib.contextmanager
def kept_broker(context: Context) -> Iterator[Broker]:
    """Its data stays among the logs, because a seed does not bring the same events again."""
    with Broker(context.binary, context.work / "broker", FAST) as broker:
        yield broker
        expect([line for line in broker.complaints() if "WARN" not in line], [])


def tables_of(dialect: Dialect) -> list[Table]:
    whole = [Table(f"whole_{mode}", f"whole_{mode}", dialect.columns) for mode in MODES]
    shards = [Table(f"shards_{mode}_{n}", f"shards_{mode}", dialect.columns) for mode in MODES[:2] for n in (1, 2)]

    # Flattening drops truncates, and the large values of a changed key.
    flat = Table(FLAT, FLAT, COMMON, sends_truncates=False)
    return [*whole, *shards, flat]


def lose_log(context: Context, trial: Trial, database: Database) -> None:
    """The connector starts anew with a snapshot. MySQL's positions begin again, as they do on a restored server."""
    trial.connector.kill()
    for table in database.tables:
        database.execute(f"UPDATE {table.name} SET amount = amount + 1")

    database.execute(database.dialect.lose_log)
    (context.work / "offsets").unlink()
    starts = trial.connector.log.read_text().count(STREAMING)

    trial.connector.start()
    trial.wait_for_log(STREAMING, starts + 1)


def follow_debezium(context: Context, broker: Broker, dialect: Dialect, jars: str, source: dict[str, str]) -> None:
    chance = seeded(context)
    database = Database(dialect, tables_of(dialect), chance)
    create_topics(broker, database)

    with Connect(Path(context.values[jars]), context.work, broker.bootstrap, RELATIONAL | source) as connect:
        trial = Trial(broker, database, connect, chance)
        ddl = (database.add_column, database.drop_column, database.drop_and_add_column, database.widen, database.truncate)
        random_steps = (*ddl, database.next_log_file, trial.kill_connector)
        turns = 8 if context.full else 0

        def wait_until_sent(key: int) -> None:
            def is_sent() -> bool:
                records = read(broker.bootstrap, topic_of(FLAT), trial.partitions)
                return any(b":%d}" % key in (sent_key or b"") for sent_key, _ in records)

            wait_for(f"the row {key}", is_sent, 120)

        database.waits_until_sent[FLAT] = wait_until_sent

        def first_snapshot() -> None:
            trial.wait_for_log(STREAMING)

        def incremental_snapshot() -> None:
            database.request_snapshot()
            trial.wait_for_log("incremental snapshotting of table", len(database.tables))

        trial.turn(first_snapshot, database.add_column, trial.switch_mode, database.next_log_file)
        trial.turn(database.truncate, trial.add_partitions, trial.kill_connector, database.drop_column)
        trial.turn(database.widen, trial.kill_broker, database.drop_and_add_column, trial.switch_mode)
        trial.random_turns(turns, random_steps)

        # PostgreSQL's connector asks the database for the key's name, so it must have sent all older changes by now.
        database.rename_key()
        trial.turn(incremental_snapshot)
        trial.random_turns(turns, random_steps)

        if context.full:
            lose_log(context, trial, database)
            trial.turn(trial.add_partitions)
            trial.turn(database.truncate, trial.rebuild)

    for target in database.targets:
        found = types(broker, f"shop_public_{target}_latest")
        expect((found["amount"], found["price"]), ("BIGINT", f"DECIMAL({10 + database.scale},{database.scale})"))


@pytest.mark.case("latest: equals PostgreSQL under random changes and kills")
@pytest.mark.soak
@pytest.mark.needs("java", "postgres")
@pytest.mark.limit(400, full=1500)
def test_postgres(context: Context) -> None:
    port = free_port()
    log = context.work / "postgres.log"

    with kept_broker(context) as broker, postgres(programs(context, "postgres"), port, log, "wal_level=logical"):
        follow_debezium(context, broker, Postgres(port), "debezium_jars", postgres_source(port))

        lacks_large_values = "bool_or(contains(decode(kafka_value), '__debezium_unavailable_value'))"
        expect(select(broker, "shop_public_whole_merged", lacks_large_values, "1"), [(True,)])


@pytest.mark.case("latest: equals MySQL under random changes and kills")
@pytest.mark.soak
@pytest.mark.needs("java", "mysqld")
@pytest.mark.limit(400, full=1500)
def test_mysql(context: Context) -> None:
    port = free_port()

    with kept_broker(context) as broker, mysql(programs(context, "mysqld"), port, context.work / "mysql.log"):
        follow_debezium(context, broker, MySql(port), "mysql_jars", mysql_source(port, broker.bootstrap))


@pytest.mark.case("latest: equals MongoDB with whole and flattened events")
@pytest.mark.needs("java", "mongod")
@pytest.mark.limit(300)
@pytest.mark.full
def test_mongodb(context: Context) -> None:
    port = free_port()
    chance = seeded(context)
    jars = Path(context.values["mongodb_jars"])

    with kept_broker(context) as broker, mongodb(context.values["mongod"], port, context.work / "mongodb.log") as client:
        documents = Documents(client, [f"{form}_{mode}" for form in ("whole", "flat") for mode in MODES], chance)
        create_topics(broker, documents)

        with Connect(jars, context.work, broker.bootstrap, DOCUMENTS | mongodb_source(port)) as connect:
            trial = Trial(broker, documents, connect, chance)

            def first_snapshot() -> None:
                trial.wait_for_log(STREAMING)

            trial.turn(first_snapshot)
            trial.turn(trial.switch_mode, trial.add_partitions, trial.kill_connector)
            trial.random_turns(4)

        for target in documents.targets:
            found = types(broker, f"shop_public_{target}_latest")
            expect((target, found["huge"], found["ratio"]), (target, "BIGINT", "DOUBLE"))


@pytest.mark.case("latest: follows Maxwell with partitions by {partition_by}")
@pytest.mark.needs("java", "old_mysqld")
@pytest.mark.limit(300)
@pytest.mark.full
@pytest.mark.parametrize("partition_by", ["database", "primary_key"])
def test_maxwell(context: Context, partition_by: str) -> None:
    port = free_port()
    chance = seeded(context)
    old_programs = programs(context, "old_mysqld")
    jars = context.values["maxwell_jars"]
    tables = [Table(mode, mode, COMMON, sends_truncates=False) for mode in MODES]

    # By default a table's changes are in one partition, and have no positions.
    options = [] if partition_by == "database" else [f"--producer_partition_by={partition_by}", "--output_binlog_position=true"]

    with kept_broker(context) as broker, mysql(old_programs, port, context.work / "mysql.log"):
        database = Database(MySql(port), tables, chance)
        create_topics(broker, database)

        with maxwell(old_programs, jars, port, broker.bootstrap, context.work / "maxwell.log", *options) as program:
            trial = Trial(broker, database, program, chance)
            trial.wait_for_log("Binlog connected")
            for table in tables:
                database.execute(f"INSERT INTO maxwell.bootstrap (database_name, table_name) VALUES ('public', '{table.name}')")
            trial.becomes_equal()

            trial.turn(database.add_column, trial.switch_mode)
            trial.turn(trial.add_partitions, trial.kill_connector)
            trial.random_turns(4, [database.add_column, database.next_log_file])


@pytest.mark.case("examples: Debezium against a running broker")
@pytest.mark.needs("java", "postgres")
@pytest.mark.limit(240)
def test_example(context: Context) -> None:
    with sql.sql_broker(context, *FAST) as b:
        options = ["--bootstrap", b.bootstrap, "--http", b.http, "--jars", context.values["debezium_jars"]]
        command = [sys.executable, "-m", "changes", *options, "--postgres", str(Path(context.values["postgres"]).parent)]
        env = os.environ | {"PYTHONPATH": os.pathsep.join([str(EXAMPLE.with_name("flights")), *sys.path])}
        done = subprocess.run(command, cwd=EXAMPLE, env=env, capture_output=True, text=True, timeout=200)
        assert done.returncode == 0 and "│    11 │ kettle" in done.stdout, (done.stdout, done.stderr)
