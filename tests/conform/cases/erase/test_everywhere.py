"""A mark is found in each place before its erasure, and in none after it. All other records stay as they are."""

import json
import re
import time
from collections.abc import Callable

import pytest
from confluent_kafka import Producer

from cases.erase.erasing import OTHERS, Site, among_others, lacking_places, offsets_in, orders, site, without
from cases.support import drivers, engines, records, s3
from cases.support.arranging import arranged
from cases.support.broker import wait_for
from cases.support.cold import COLD, wait_released
from cases.support.context import Context
from cases.support.latest import MERGING, apply
from cases.support.marks import new_mark
from cases.support.matrix import read
from cases.support.published import metric
from cases.support.schemas import Writer, expect, record, settled
from cases.support.spark import Spark
from cases.support.topics import alter, wait_for_lake
from cases.support.trino import Trino
from cases.support.variants import variant

PLACES = {
    "segment": r"/logs/.*\.log$",
    "data file": r"/plain/data/.*\.parquet$",
    "manifest": r"/plain/metadata/(?!snap-).*\.avro$",
    "manifest list": r"/arranged/metadata/snap-.*\.avro$",
    "arranged file": r"/arranged/data/.*/by=",
    "ordered copy": r"/arranged__log_.*\.parquet$",
    "dead letter": r"/letters__dlq_.*\.parquet$",
    "state table": r"/state__latest_.*\.parquet$",
    "trace of a deleted key": r"/merged__latest_.*/traces/",
    "index of state tables": r"^unnamed ",
    "live file": r"/slow/live/.*\.parquet$",
    "journal": r"/logs/journal",
}


def fill_plain(at: Site, mark: bytes) -> None:
    """Each codec has a batch with neighbours, and one of the person alone. The last record is the person's, too."""
    at.create("plain", 3)
    for codec in records.CODECS:
        at.commit("plain", among_others(mark, 20), **{"compression.type": codec})
        at.send("plain", orders([mark] * 20), **{"compression.type": codec})

    producer = Producer({"bootstrap.servers": at.bootstrap, "transactional.id": "shop", "compression.type": "lz4"})
    producer.init_transactions(60)
    for pairs in (among_others(mark), orders([mark])):
        for end in (producer.abort_transaction, producer.commit_transaction):
            producer.begin_transaction()
            for key, value in pairs:
                producer.produce("plain", value, key)
            assert producer.flush(60) == 0
            end(60)
    at.commit("plain", orders([mark]))


def fill_compacted(at: Site, mark: bytes) -> None:
    """The table keeps what compaction has taken from the log."""
    at.create("compacted", cleanup_policy="compact", segment_ms="100", min_cleanable_dirty_ratio="0")
    at.commit("compacted", among_others(mark))

    def is_compacted() -> bool:
        at.commit("compacted", orders([b"filler"]))
        return sum(held.has(mark) for held in at.held("compacted")) == 1

    wait_for("a compaction", is_compacted)
    alter(at.bootstrap, "compacted", min_compaction_lag_ms="3600000")


def fill_cold(at: Site, mark: bytes) -> None:
    at.create("cold", segment_ms="200", **COLD)
    for pairs in (among_others(mark), orders([mark] * 3), among_others(mark)):
        at.commit("cold", pairs)
    wait_released(at.first, "cold", 27)


def fill_arranged(at: Site, mark: bytes) -> None:
    at.create("arranged", 2, lake_partition_by="user", lake_sort_by="n", lake_arrange_interval_ms="0", segment_ms="200", **COLD)
    at.commit("arranged", among_others(mark))
    arranged(at.first, "arranged")
    wait_released(at.first, "arranged", 12)


def fill_avro(at: Site, mark: bytes) -> None:
    at.create("avro")
    write = Writer(at.first, "avro", record(customer=record("Customer", id="string"), n="long"))
    at.commit("avro", [(None, write(customer={"id": person.decode()}, n=n)) for n, person in enumerate([*OTHERS, mark] * 2)])


def fill_typed(at: Site, mark: bytes) -> None:
    at.create("typed", lake_format="typed")
    at.commit("typed", [(None, value) for _, value in among_others(mark)])


def fill_letters(at: Site, mark: bytes) -> None:
    at.create("letters", lake_bad_records="dlq")
    at.commit("letters", [*among_others(mark), (mark, b"broken " + mark), (OTHERS[0], b"broken")])


def fill_state(at: Site, mark: bytes) -> None:
    at.create("state", lake_latest="true")
    apply(at.first, "state", *among_others(mark))


def fill_merged(at: Site, mark: bytes) -> None:
    """The person's row is deleted, which leaves it in a file, and leaves a trace."""
    at.create("merged", **MERGING)
    source = {"connector": "any", "table": "t"}

    def change(op: str, person: bytes, ts_ms: int) -> tuple[bytes, bytes]:
        row = None if op == "d" else {"user": person.decode(), "n": ts_ms}
        event = {"op": op, "before": None, "after": row, "source": {**source, "ts_ms": ts_ms}}
        return json.dumps({"user": person.decode()}).encode(), json.dumps(event).encode()

    crowd = [b"p%03d" % n for n in range(200)]
    apply(at.first, "merged", *(change("c", person, 1) for person in [mark, *crowd]))
    apply(at.first, "merged", change("d", mark, 2), change("u", crowd[0], 2))


def fill_slow(at: Site, mark: bytes) -> None:
    """Only the log and a live table have its last records."""
    at.create("slow")
    at.commit("slow", orders(OTHERS))
    alter(at.bootstrap, "slow", lake_commit_interval_ms="3600000")
    at.send("slow", among_others(mark))

    duckdb = engines.attached(at.first.http, s3.secret_of(at.first))
    expect(duckdb.execute("SELECT count(*) FROM lake.lipno_live.slow").fetchone(), (15,))


FILLS: dict[str, Callable[[Site, bytes], None]] = {
    "plain": fill_plain,
    "compacted": fill_compacted,
    "cold": fill_cold,
    "arranged": fill_arranged,
    "avro": fill_avro,
    "typed": fill_typed,
    "letters": fill_letters,
    "state": fill_state,
    "merged": fill_merged,
    "slow": fill_slow,
}
TABLES = [*(topic for topic in FILLS if topic != "slow"), "arranged_log", "letters_dlq", "state_latest", "merged_latest"]


def choice(topic: str, mark: bytes) -> list[str]:
    person = mark.decode()
    by_column = {"avro": f"customer.id={person}", "typed": f"user={person}", "merged": f"@key.user={person}"}
    return ["--where", by_column[topic]] if topic in by_column else ["--key", person]


def journal_has(at: Site, mark: bytes) -> bool:
    """Only a sync round of several logs goes through the journal."""
    producer = Producer({"bootstrap.servers": at.bootstrap, "linger.ms": 20})
    for partition in range(3):
        producer.produce("plain", orders([mark])[0][1], mark, partition)
    assert producer.flush(60) == 0
    return any("journal" in name for name in at.having(mark))


@pytest.mark.case("erase: the mark goes from every place, {where}")
@pytest.mark.limit(400)
@pytest.mark.parametrize("where", ["one broker and a folder", variant("three brokers and MinIO", needs=["minio"], release=True)])
def test_everywhere(context: Context, where: str) -> None:
    mark = new_mark()
    is_three = where.startswith("three")
    with site(context, 3 if is_three else 1, is_three, "log.cleaner.backoff.ms=100", "lake.upkeep.interval.ms=1000") as at:
        for fill in FILLS.values():
            fill(at, mark)
        wait_for("the mark in a journal", lambda: journal_has(at, mark))
        for topic in FILLS.keys() - {"slow"}:
            settled(at.first, topic)

        expect(lacking_places(at.having(mark), PLACES), [])
        committed = {topic: at.held(topic) for topic in FILLS}
        uncommitted = at.held("plain", "read_uncommitted")
        rows = {table: at.rows(table) for table in TABLES}

        counts = {topic: at.lipno.json("erase", "--topic", topic, *choice(topic, mark)) for topic in FILLS}
        expect({topic: at.held(topic) for topic in FILLS}, committed)
        receipts = {topic: at.erase(topic, *choice(topic, mark)) for topic in FILLS}

        def check(view: Callable[[str], str] = str) -> None:
            expect(at.having(mark), [])
            expect(at.held("plain", "read_uncommitted"), without(mark, uncommitted))
            for topic in FILLS:
                expect(at.held(topic), without(mark, committed[topic]))
            for table in TABLES:
                wanted = [view(row[2]) for row in rows[table] if mark.decode() not in row[2]]
                expect([view(row[2]) for row in at.rows(table)], wanted)
            at.verify(*FILLS)

        check()
        assert mark.decode() not in json.dumps([counts, receipts])
        for topic, receipt in receipts.items():
            expect(offsets_in(counts[topic]), offsets_in(receipt))
            expect([broker["broker"] for broker in receipt["brokers"]], list(range(1, len(at.brokers) + 1)))
        expect(offsets_in(receipts["plain"]), [held[:2] for held in uncommitted if held.has(mark)])
        expect(receipts["plain"]["aborted"], 4)
        expect(receipts["compacted"]["records"], 3)

        for broker in at.brokers:
            broker.kill()
            broker.start()
            if at.cluster:
                at.cluster.wait_whole()
        for topic in FILLS:
            at.first.lake_command("rebuild", topic)
            at.first.lake_command("repair", topic, "--yes")
        arranged(at.first, "arranged")
        for topic in ("state", "merged"):
            apply(at.first, topic)
        # A rebuild takes the append times of the replica that it reads.
        check(lambda row: re.sub(r"'kafka_append_time': '[^']*'", "", row))

        # Later records of the person are not touched, and each table goes on.
        for topic in ("plain", "cold", "arranged", "state", "letters"):
            at.commit(topic, orders([mark], 1_000))
            assert sum(held.has(mark) for held in at.held(topic)) == 1, topic
            assert sum(mark.decode() in row[2] for row in at.rows(topic)) == 1, topic
            at.verify(topic)


@pytest.mark.case("erase: {client} reads all other records")
@pytest.mark.parametrize(
    "client",
    [
        variant(name, needs=list(client.needs), full=name not in ("java-4", "franz-go"))
        for name, client in drivers.CLIENTS.items()
    ],
)
def test_clients(context: Context, client: str) -> None:
    """Batches have holes or are empty, also at the end of a partition."""
    mark = new_mark()
    with site(context) as at:
        at.create("plain")
        for codec in drivers.CLIENTS[client].codecs:
            for pairs in (orders([mark] * 20), among_others(mark, 20), orders([mark] * 20)):
                at.send("plain", pairs, **{"compression.type": codec})
        others = without(mark, at.held("plain"))
        at.erase("plain", "--key", mark.decode())
        at.send("plain", orders([b"later"]))
        others.append(at.held("plain")[-1])

        events = drivers.run(context, client, "consume", bootstrap=at.bootstrap, topic="plain", partitions=1, count=len(others))
        expect([(found.timestamp, found.key, found.value) for found in read(events)], [held[2:5] for held in others])


@pytest.mark.case("erase: kafkajs waits at an erased end, instead of asking again and again")
@pytest.mark.needs("node")
def test_erased_end(context: Context) -> None:
    with site(context) as at:
        at.create("plain")
        for person in OTHERS[:2]:
            at.send("plain", orders([person]))
        at.erase("plain", "--key", OTHERS[1].decode())

        def is_waiting() -> bool:
            series = 'lipno_request_seconds_count{api="Fetch"}'
            before = metric(at.first, series)
            time.sleep(1)
            return metric(at.first, series) - before < 3

        with drivers.Driver(context, "kafkajs", "consume", bootstrap=at.bootstrap, topic="plain", count=2) as driver:
            wait_for("the first record", lambda: read(driver.events))
            wait_for("a second without fetches", is_waiting, 30)
            at.send("plain", orders(OTHERS[2:]))
            driver.leave(60)
            expect([found.key for found in read(driver.events)], [OTHERS[0], OTHERS[2]])


@pytest.mark.case("erase: {engine} reads all other rows, also beside files without rows")
@pytest.mark.limit(400)
@pytest.mark.parametrize("engine", [variant("Spark", needs=["spark"], full=True), variant("Trino", needs=["trino"], full=True)])
def test_engines(context: Context, engine: str) -> None:
    mark = new_mark()
    topics = ("cold", "arranged", "state", "merged", "letters")
    with site(context, 1, False, "lake.upkeep.interval.ms=1000") as at:
        for topic in topics:
            FILLS[topic](at, mark)
            at.erase(topic, *choice(topic, mark))
            wait_for_lake(at.first.lake_command, topic)
        at.create("ends", 2)
        for people in ([mark], OTHERS, [mark]):
            at.commit("ends", orders(people))
        at.erase("ends", "--key", mark.decode())

        with (Spark if engine == "Spark" else Trino)(context, at.first.http) as sql:
            for table in (*topics, "arranged_log", "letters_dlq", "state_latest", "merged_latest"):
                found = sql.rows(f"SELECT kafka_partition, kafka_offset FROM lake.lipno.{table} ORDER BY 1, 2")
                expect([tuple(row) for row in found], [row[:2] for row in at.rows(table)])
            expect(sql.one("SELECT count(*) FROM lake.lipno.arranged WHERE n >= 0"), 9)
            expect(sql.one("SELECT max(kafka_offset) FROM lake.lipno.cold"), 26)
            times = sorted(time for (time,) in sql.rows("SELECT kafka_append_time FROM lake.lipno.ends"))
            (extremes,) = sql.rows("SELECT min(kafka_append_time), max(kafka_append_time) FROM lake.lipno.ends")
            expect(tuple(extremes), (times[0], times[-1]))
