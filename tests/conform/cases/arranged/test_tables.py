"""Tables that are partitioned and sorted by the user's columns: engines prune rightly, and all else goes on working."""

import random
import tempfile
import threading
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from typing import Any
from urllib.parse import unquote

import pytest
from confluent_kafka import Producer

from cases.support import engines, published, sql
from cases.support.arranging import AT_ONCE, Row, arranged, encoded, objects, verify
from cases.support.broker import Broker, wait_for
from cases.support.clock import DAY, clock_of
from cases.support.cold import COLD, QUICK, restore, values, wait_released
from cases.support.context import Context
from cases.support.lake_faults import world
from cases.support.lake_glue import stand_ins
from cases.support.latest import apply, state
from cases.support.live import column
from cases.support.schemas import expect, select, settled, status, types
from cases.support.spark import Spark
from cases.support.topics import alter, create, own_broker, send
from cases.support.trino import Trino

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
TYPES = "id long, n long, s string, t timestamptz, d date"
# Each applies to a part of the rows of one table.
SPECS = ("s, year(d)", "month(t)", "day(t), bucket(4, n)", "hour(t)", "truncate(10, n), truncate(2, s)", "year(t), bucket(3, s)")
SPECS_TOO = ("n", "month(d), kafka_partition", "d, bucket(2, t)", "day(kafka_timestamp), bucket(2, d)")
# Around 1970, where a transform that rounds towards zero differs.
HOURS = (-9_000, -745, -744, -25, -24, -1, 0, 1, 24, 500_000)


def row(r: random.Random, number: int) -> Row:
    at = EPOCH + timedelta(hours=r.choice(HOURS), microseconds=r.choice((0, 0, -1, 1)))
    own = {
        "n": r.choice((-11, -10, -1, 0, 9, 10)),
        "s": r.choice(("", "a", "ab", "abc", "äö/ü%", "हिन्दी")),
        "t": at,
        "d": at.date(),
    }
    return {"id": number} | {name: None if r.random() < 0.1 else value for name, value in own.items()}


def mixed(broker: Broker) -> list[Row]:
    """Makes the table `mixed`, which has files of every spec and some that are not arranged."""
    r, sent = random.Random(1), list[Row]()
    # The first snapshot has another column under the name `s`.
    create(broker.bootstrap, "mixed", 2, lake_columns=TYPES.replace("s string", "s long"), lake_sort_by="n desc, t")
    for columns, text in ((None, None), (TYPES, "a")):
        if columns:
            alter(broker.bootstrap, "mixed", lake_columns=columns)
        sent.append(row(r, len(sent)) | {"s": text})
        send(broker.bootstrap, "mixed", encoded(sent[-1:]))
        settled(broker, "mixed")
    for spec in (*SPECS, *SPECS_TOO, None):
        alter(broker.bootstrap, "mixed", **({"lake_partition_by": spec} if spec else {"lake_arrange_interval_ms": "3600000"}))
        rows = [row(r, len(sent) + n) for n in range(40)]
        sent += rows
        send(broker.bootstrap, "mixed", encoded(rows))
        arranged(broker, "mixed") if spec else settled(broker, "mixed")
    return sent


def questions(sent: list[Row]) -> list[tuple[str, str, Any, list[int]]]:
    """A column, an operator, a value, and the ids of the rows for which that holds."""
    tests: dict[str, Callable[[Any, Any], bool]] = {"=": lambda a, b: a == b, "<": lambda a, b: a < b, ">=": lambda a, b: a >= b}
    times = [EPOCH + timedelta(hours=hours) for hours in (-744, -24, 0, -25, -1)] + [EPOCH - timedelta(microseconds=1)]
    asked: dict[str, list[Any]] = {
        "n": [-10, -1, 10],
        "s": ["", "ab", "äö/ü%", "हिन्दी"],
        "t": times,
        "d": [at.date() for at in times[:3]],
    }
    out = [(name, "IS NULL", None, [one["id"] for one in sent if one[name] is None]) for name in asked]
    for name, own in asked.items():
        for value, (operator, holds) in ((value, test) for value in own for test in tests.items()):
            out.append((name, operator, value, [one["id"] for one in sent if one[name] is not None and holds(one[name], value)]))
    return out


def check_pruning(sent: list[Row], ids_where: Callable[[str], list[int]], stamp: str | None) -> None:
    """`stamp` is the engine's word before a time; without one, times and dates are plain text."""
    for name, operator, value, wanted in questions(sent):
        text = {"n": f"{value}", "s": f"'{value}'", "d": f"DATE '{value}'", "t": f"{stamp} '{value}'"}[name]
        if value is not None and not stamp and name in "td":
            text = f"'{value.isoformat()}'"
        condition = f"{name} {operator} {'' if value is None else text}"
        expect((condition, sorted(ids_where(condition))), (condition, wanted))


@pytest.mark.case("lake arranged: DuckDB and PyIceberg and lipno-sql prune rightly by every transform in one table")
@pytest.mark.release
@pytest.mark.limit(300)
def test_pruning(context: Context) -> None:
    with sql.sql_broker(context, "lake.commit.interval.ms=100", AT_ONCE) as b:
        sent = mixed(b)
        verify(b, "mixed")
        duck, table = engines.attached(b.http), engines.catalog(b.http).load_table("lipno.mixed")
        expect(len({task.file.spec_id for task in table.scan().plan_files()}), len(SPECS) + len(SPECS_TOO) + 1)
        assert "kafka_by_s_identity" in {field.name for spec in table.specs().values() for field in spec.fields}
        assert len(list(table.scan("s = 'ab' AND n = 9").plan_files())) < len(list(table.scan().plan_files())) / 2
        query = "SELECT id FROM {} WHERE {}".format
        check_pruning(sent, lambda c: [n for (n,) in duck.execute(query("lake.lipno.mixed", c)).fetchall()], "TIMESTAMPTZ")
        with sql.connect(sql.port_of(b)) as connection:
            check_pruning(sent, lambda c: [n for (n,) in sql.rows(connection, query("mixed", c))], "TIMESTAMPTZ")
        # PyIceberg needs a third of a second for each question.
        if context.full:
            check_pruning(sent, lambda c: table.scan(c, ("id",)).to_arrow()["id"].to_pylist(), None)
        found = table.scan("t < '1970-01-01T00:00:00+00:00'", ("id",)).to_arrow()["id"].to_pylist()
        expect(sorted(found), [one["id"] for one in sent if one["t"] and one["t"] < EPOCH])


def in_engine(context: Context, start: Callable[[Context, str], Any]) -> None:
    with own_broker(context, AT_ONCE) as b:
        sent = mixed(b)
        with start(context, b.http) as engine:
            check_pruning(sent, lambda c: [n for (n,) in engine.rows(f"SELECT id FROM lake.lipno.mixed WHERE {c}")], "TIMESTAMP")


@pytest.mark.case("lake arranged: Spark prunes rightly by every transform")
@pytest.mark.needs("spark")
@pytest.mark.limit(600)
@pytest.mark.full
def test_in_spark(context: Context) -> None:
    in_engine(context, Spark)


@pytest.mark.case("lake arranged: Trino prunes rightly by every transform")
@pytest.mark.needs("trino")
@pytest.mark.limit(600)
@pytest.mark.full
def test_in_trino(context: Context) -> None:
    in_engine(context, Trino)


@pytest.mark.case("lake arranged: the status names a missing column and too many values and values that do not fit")
def test_troubles(context: Context) -> None:
    with own_broker(context, AT_ONCE) as b:
        create(b.bootstrap, "t", lake_partition_by="k", lake_sort_by="n", lake_partition_max=3)
        send(b.bootstrap, "t", objects({"n": 0}))
        settled(b, "t")
        why = wait_for("a reason", lambda: (status(b, "t").get("arranged") or {}).get("waits_because"))
        assert "the column k," in why and "raw" not in why, why
        wait_for("the metric", lambda: published.metric(b, "lipno_lake_arranging_stalled_tables") == 1)
        create(b.bootstrap, "raw", lake_partition_by="n", lake_format="raw")
        send(b.bootstrap, "raw", objects({"n": 0}))
        settled(b, "raw")
        why = wait_for("a reason", lambda: (status(b, "raw").get("arranged") or {}).get("waits_because"))
        assert "the column n," in why and "lake.format=raw" in why, why
        send(b.bootstrap, "t", objects(*({"k": n, "n": n} for n in range(1, 10))))
        found = arranged(b, "t")
        assert found["partitions"] == 3 and found["rest_rows"] == 7 and "bucket" in found["warnings"][0], found
        # The column that partitions keeps its type, and the one that sorts gets wider, for which older files are filled.
        send(b.bootstrap, "t", objects({"k": "nine", "n": 9}))
        arranged(b, "t")
        send(b.bootstrap, "t", objects({"k": "ten", "n": 10.5}))
        wait_for("the wider column", lambda: types(b, "t")["n"] == "DOUBLE")
        found = arranged(b, "t")
        assert found["unfit_rows"] == {"k": 2} and "lipno lake rebuild" in found["warnings"][-1], found
        expect([types(b, "t")[name] for name in ("k", "n")], ["BIGINT", "DOUBLE"])
        wanted = [(None, 0, False), *((n, n, False) for n in range(1, 10)), (None, 9, True), (None, 10.5, True)]
        expect(select(b, "t", "k, n, kafka_error IS NOT NULL"), wanted)
        verify(b, "t")


@pytest.mark.case("lake arranged: a partition column has its reason even after three others")
def test_fourth_reason(context: Context) -> None:
    with own_broker(context, AT_ONCE) as b:
        create(b.bootstrap, "t", lake_partition_by="k")
        for value in (1, "x"):
            send(b.bootstrap, "t", objects(dict.fromkeys(("a", "b", "c", "kk", "k"), value)))
            found = arranged(b, "t")
        expect(found["unfit_rows"], {"k": 1})
        reasons = "".join(f"{name}: 'x' is not a long; " for name in "abck") + "and 1 more"
        expect(select(b, "t", "kafka_error"), [(None,), (reasons,)])
        verify(b, "t")


def wait_for_warning(broker: Broker, topic: str, words: str) -> None:
    wait_for(lambda: f"'{words}' in {status(broker, topic)}", lambda: words in str(status(broker, topic)["arranged"]["warnings"]))


@pytest.mark.case("lake arranged: a partition column says that it keeps its unit")
def test_other_unit(context: Context) -> None:
    with own_broker(context, AT_ONCE) as b:
        create(b.bootstrap, "t", lake_partition_by="day(k)", lake_columns="k timestamptz millis")
        send(b.bootstrap, "t", objects({"k": 1_767_225_600}))
        expect(arranged(b, "t")["warnings"], [])
        alter(b.bootstrap, "t", lake_columns="k timestamptz seconds")
        wait_for_warning(b, "t", "keeps its unit")


@pytest.mark.case("lake arranged: a partition column gets the type that its new transform waits for")
def test_other_transform(context: Context) -> None:
    row = objects({"k": 1_767_225_600_000})
    with own_broker(context, AT_ONCE, "lake.snapshots.min=1", "lake.snapshot.retention.ms=0", "lake.snapshot.hourly.days=0") as b:
        create(b.bootstrap, "t", lake_partition_by="k")
        send(b.bootstrap, "t", row)
        arranged(b, "t")
        alter(b.bootstrap, "t", lake_partition_by="day(k)", lake_columns="k timestamptz,*")
        wait_for_warning(b, "t", "needs one run of lipno lake rebuild")
        b.lake_command("rebuild", "t")
        # The first commit expires the rebuild's snapshot, which still names the old files as deleted.
        for _ in range(2):
            send(b.bootstrap, "t", row)
            settled(b, "t")
        wait_for(lambda: f"the new type: {status(b, 't')}", lambda: types(b, "t")["k"] == "TIMESTAMP WITH TIME ZONE")
        expect(arranged(b, "t")["partitions"], 1)
        expect(select(b, "t", "epoch_ms(k)"), [(1_767_225_600_000,)] * 3)
        verify(b, "t")


@pytest.mark.case("lake arranged: a rebuild applies a new spec to all days and retention removes whole days")
@pytest.mark.needs("cc")
def test_days(context: Context) -> None:
    shim = clock_of(context)
    with own_broker(context, AT_ONCE, "lake.upkeep.interval.ms=300") as b:
        create(b.bootstrap, "t", lake_partition_by="k", message_timestamp_after_max_ms=9 * DAY * 1000)
        for back in (6, 3, 0):
            assert b.stop() == 0
            b.env = {"LD_PRELOAD": shim, "RING_CLOCK_SECONDS": str(-back * DAY)}
            b.start()
            send(b.bootstrap, "t", objects(*({"k": n % 2, "n": n % 3, "back": back} for n in range(6))))
            arranged(b, "t")
        before = select(b, "t", "k, n, back")
        expect(arranged(b, "t")["arranged_files"], 3 * 2)
        alter(b.bootstrap, "t", lake_partition_by="n")
        b.lake_command("rebuild", "t")
        wait_for(lambda: f"the new spec: {status(b, 't')}", lambda: arranged(b, "t")["arranged_files"] == 3 * 3)
        expect(select(b, "t", "k, n, back"), before)
        verify(b, "t")
        alter(b.bootstrap, "t", lake_retention_ms=str(9 * DAY * 1000 // 2))
        wait_for("the oldest day goes", lambda: select(b, "t", "k, n, back") == before[6:])
        verify(b, "t")


@pytest.mark.case("lake arranged: the status forgets a rebuild that has ended while arranging is still slow")
def test_after_rebuild(context: Context) -> None:
    may_rebuild, may_arrange = threading.Event(), threading.Event()

    def hold(method: str, path: str) -> None:
        if method == "PUT" and "/rebuild/" in path:
            may_rebuild.wait()
        if method == "PUT" and "/by=" in unquote(path):
            may_arrange.wait()

    with world(context, "S3") as (b, proxy), ThreadPoolExecutor() as pool:
        create(b.bootstrap, "t", lake_partition_by="k", lake_arrange_interval_ms=1000)
        send(b.bootstrap, "t", objects({"k": 0}, {"k": 1}))
        expect(arranged(b, "t")["arranged_files"], 2)
        proxy.before = hold
        try:
            rebuild = pool.submit(b.lake_command, "rebuild", "t")
            wait_for("the rebuild in the status", lambda: "rebuild" in str(status(b, "t")["arranged"]["waits_because"]))
            may_rebuild.set()
            rebuild.result()
            expect(status(b, "t")["arranged"]["waits_because"], None)
            wait_for(lambda: f"the new counts: {status(b, 't')}", lambda: status(b, "t")["arranged"]["arranged_files"] == 0)
        finally:
            may_rebuild.set()
            may_arrange.set()
        expect(arranged(b, "t")["arranged_files"], 2)


@pytest.mark.case("lake arranged: cold reads and live and state tables and Glue go on after a restore from S3")
@pytest.mark.release
@pytest.mark.needs("minio")
@pytest.mark.limit(240)
def test_other_features(context: Context) -> None:
    context.allow_lost_connections()
    settings = [*QUICK, AT_ONCE, "lake.publish.interval.ms=0"]
    with stand_ins(context) as (glue, port, own), Broker(context.binary, context.work / "broker", [*settings, *own]) as b:
        create(b.bootstrap, "t", lake_partition_by="k", lake_latest="true", **COLD)
        sent = objects(*({"k": n % 2, "n": n} for n in range(6)))
        apply(b, "t", *zip((b"a", b"b", b"a", b"b"), sent, strict=False))
        assert arranged(b, "t")["log_bytes"] > 0
        wait_released(b, "t", 4)
        published.wait_published(b, "t")
        expect(sorted(published.column(glue.catalog(port), "t")), [0, 1, 2, 3])
        b.kill()
        restore(b)
        b.start()
        expect(values(b, "t"), sent[:4])
        apply(b, "t", *zip((b"c", b"a"), sent[4:], strict=True))
        expect(sorted(column(b, "t")), list(range(6)))
        arranged(b, "t")
        expect(sorted(state(b, "t", "n")), [(3,), (4,), (5,)])
        expect(values(b, "t"), sent)
        published.wait_published(b, "t")
        expect(sorted(published.column(glue.catalog(port), "t")), list(range(6)))
        expect(glue.catalog(port).list_tables(published.SHOP), [(published.SHOP, "t"), (published.SHOP, "t_latest")])
        verify(b, "t")


@pytest.mark.case("lake arranged: a cold table is rebuilt although a partition has got only markers")
def test_only_markers(context: Context) -> None:
    with (
        tempfile.TemporaryDirectory(prefix="lipno-conform-") as lake,
        own_broker(context, *QUICK, AT_ONCE, f"lake.url={lake}") as b,
    ):
        create(b.bootstrap, "t", 12, lake_partition_by="k", lake_mode="off")
        p = Producer({"bootstrap.servers": b.bootstrap, "transactional.id": "t"})
        p.init_transactions(30)
        for partitions, end in ((range(12), p.abort_transaction), (range(11), p.commit_transaction)):
            p.begin_transaction()
            for n in partitions:
                p.produce("t", objects({"k": n % 2, "n": n})[0], partition=n)
            assert p.flush(30) == 0
            end(30)
        # All partitions are converted at once, and so share a file.
        alter(b.bootstrap, "t", lake_mode="copy", **COLD)
        for _ in range(2):
            arranged(b, "t")
            wait_released(b, "t", 11)
            b.lake_command("rebuild", "t")
        p.begin_transaction()
        p.produce("t", objects({"k": 1, "n": 11, "late": True})[0], partition=11)
        p.commit_transaction(30)
        wait_for("the last row", lambda: status(b, "t")["rows"] == 12)
        settled(b, "t")
        arranged(b, "t")
        expect(sorted(select(b, "t", "n")), [(n,) for n in range(12)])
        verify(b, "t")


@pytest.mark.case("lake arranged: a topic becomes cold after its rows were arranged")
def test_becomes_cold(context: Context) -> None:
    with (
        tempfile.TemporaryDirectory(prefix="lipno-conform-") as lake,
        own_broker(context, *QUICK, AT_ONCE, f"lake.url={lake}") as b,
    ):
        create(b.bootstrap, "t", lake_partition_by="k", lake_sort_by="n desc")
        sent = objects(*({"k": n % 3, "n": n} for n in range(50)))
        send(b.bootstrap, "t", sent)
        expect(arranged(b, "t")["log_bytes"], 0)
        alter(b.bootstrap, "t", **COLD)
        wait_released(b, "t", 50)
        assert arranged(b, "t")["log_bytes"] > 0
        expect(values(b, "t"), sent)
        verify(b, "t")
