"""Erasures beside healing, brokers that are away, restores, mirrors and outer catalogs; and the wrong rules that these find."""

import contextlib
import json
import shutil
import socket
import struct
import time
from collections.abc import Callable
from pathlib import Path

import pytest
from confluent_kafka import Producer
from kafka.record.default_records import DefaultRecordBatchBuilder

from cases.commands.program import Lipno
from cases.erase.erasing import OTHERS, Site, among_others, begin, lacking_places, orders, receipts, restart, site, without
from cases.mirrors.mirroring import wait_copied, wait_state
from cases.support import marks
from cases.support.broker import Broker, wait_for
from cases.support.cold import COLD, restore, wait_released
from cases.support.context import Context
from cases.support.lake_glue import with_glue
from cases.support.marks import new_mark
from cases.support.published import SHOP, column, metric, wait_published
from cases.support.rest_catalog import with_catalog
from cases.support.schemas import expect
from cases.support.topics import alter, create, delete, send, wait_for_lake
from cases.support.variants import variant


def erase_without_a_broker(context: Context, wrong: str = "", *settings: str) -> None:
    mark = new_mark()
    with site(context, 3, False, *settings, wrong=wrong) as at:
        at.create("orders", 3)
        at.commit("orders", among_others(mark))
        wanted = without(mark, at.held("orders"))
        counted = Lipno.at(context, at.brokers[1]).json("erase", "--topic", "orders", "--key", mark.decode())
        expect((counted["records"], counted["lake"]["rows"]), (3, 3))

        away = at.brokers[2]
        away.kill()
        wait_for("other leaders", lambda: at.lipno.start("erase", "--topic", "orders", "--key", "x").wait(60) == 0)
        begin(at.first, "orders", {"keys": [mark.decode()]})

        # All goes that can go without it.
        wait_for(lambda: at.having(mark), lambda: all(str(away.folder) in name for name in at.having(mark)))
        wait_for("the broker is known to be away", lambda: (found := receipts(at.first)[0])["brokers_away"] or found["done"])
        (receipt,) = receipts(at.first)
        assert not receipt["done"] and at.having(mark), "the receipt has come before the last replica"
        assert "NOT DONE" in at.lipno("erase", "--receipt", receipt["id"], code=1)
        assert "broker 3 is away" in at.lipno("erase", "--receipt", receipt["id"], code=1)

        with at.lipno.start("erase", "--receipt", receipt["id"], "--wait", "--json") as following:
            assert any("broker 3 is away" in line for line in following.stderr), "it shows no progress"
            away.start()
            assert json.loads(following.communicate(timeout=100)[0])["done"]
        expect(at.having(mark), [])
        expect(at.held("orders"), wanted)
        at.verify("orders")


@pytest.mark.case("erase: is not done while a broker is away")
@pytest.mark.limit(240)
def test_broker_away(context: Context) -> None:
    """Only the first broker has the lake."""
    erase_without_a_broker(context, "", "lake.shared=false")


def flip(broker: Broker, text: bytes) -> None:
    """Damages the first batch of its logs that has this text."""
    segment = next(path for path in sorted(broker.data.glob("logs/*/0*.log")) if text in path.read_bytes())
    with segment.open("r+b") as file:
        file.seek(segment.read_bytes().index(text))
        file.write(text.swapcase())


@pytest.mark.case("erase: healing brings no record back, also from a replica that still has it")
@pytest.mark.limit(240)
def test_healing(context: Context) -> None:
    mark = new_mark()
    with site(context, 3, False, "log.scan.interval.ms=400") as at:
        at.create("orders", lake_mode="off")
        at.send("orders", among_others(mark))
        wanted = without(mark, at.held("orders"))
        *present, away = at.brokers

        def is_healed(broker: Broker, *remedies: str) -> bool:
            return any(metric(broker, f'lipno_log_damage_total{{remedy="{remedy}"}}', 0) for remedy in remedies)

        # The only sound copy of the batch is the one that still has the person.
        away.kill()
        wait_for("another leader", lambda: at.lipno.start("erase", "--topic", "orders", "--key", "x").wait(60) == 0)
        begin(at.first, "orders", {"keys": [mark.decode()]})
        wait_for(lambda: at.having(mark), lambda: all(str(away.folder) in name for name in at.having(mark)))
        for broker in present:
            flip(broker, OTHERS[1])
        wait_for("the scans", lambda: all(f"logs are damaged on broker {n}" in at.first.log.read_text() for n in (1, 2)))
        away.start()

        wait_for(lambda: receipts(at.first), lambda: receipts(at.first)[0]["done"], 120)
        # If the sound replica is in sync before it has erased its batch, that does not fit, and its whole log is copied.
        wait_for("the healing", lambda: all(is_healed(broker, "mended", "copied") for broker in present))
        assert at.cluster
        at.cluster.wait_whole()
        expect((at.having(mark), at.held("orders")), ([], wanted))

        flip(away, OTHERS[1])
        wait_for("the mending", lambda: is_healed(away, "mended"))
        expect((at.having(mark), at.held("orders")), ([], wanted))
        at.expects_errors = True


def erase_in_a_batch(context: Context, wrong: str = "") -> None:
    mark = new_mark()
    with site(context, wrong=wrong) as at:
        at.create("orders")
        at.commit("orders", among_others(mark))
        wanted = without(mark, at.held("orders"))

        at.erase("orders", "--key", mark.decode())
        assert at.held("orders") == wanted, "a neighbour in the batch has gone too"
        assert not at.having(mark), "an old snapshot has stayed"


def restore_after_erasure(context: Context, wrong: str = "") -> None:
    """The cluster is lost after one erasure has ended, and in the middle of another."""
    done, begun = new_mark(), new_mark()
    with site(context, wrong=wrong) as at:
        at.create("orders", segment_ms="200", **COLD)
        at.commit("orders", [*among_others(done), *among_others(begun)])
        wait_released(at.first, "orders", 24)
        wanted = without(begun, without(done, at.held("orders")))
        at.erase("orders", "--key", done.decode())

        # It cannot go on while the table's files cannot be read.
        (file,) = (at.folder / "lake/lipno/orders/data").glob("*/*/*.parquet")
        parked = file.rename(at.folder / "parked")
        begin(at.first, "orders", {"keys": [begun.decode()]})
        assert at.first.stop() == 0
        parked.rename(file)

        restore(at.first)
        at.first.start()
        at.verify("orders")
        wait_for(lambda: f"the receipts: {receipts(at.first)}", lambda: all(found["done"] for found in receipts(at.first)))
        assert at.held("orders") == wanted, "a restore has brought the key back"
        expect(at.having(done) + at.having(begun), [])
        expect(len(receipts(at.first)), 2)


@pytest.mark.case("erase: a restore brings no key back, and goes on with an erasure")
def test_restore(context: Context) -> None:
    restore_after_erasure(context)


WRONG_RULES: dict[str, tuple[Callable[[Context, str], None], str]] = {
    "ErasureTakesNeighbours": (erase_in_a_batch, "a neighbour in the batch"),
    "ErasureKeepsSnapshots": (erase_in_a_batch, "an old snapshot"),
    "ReceiptBeforeLastReplica": (erase_without_a_broker, "before the last replica"),
    "RestoreForgetsErasure": (restore_after_erasure, "brought the key back"),
}


@pytest.mark.case("erase: the wrong rule {rule} is found")
@pytest.mark.limit(240)
@pytest.mark.parametrize("rule", WRONG_RULES)
def test_wrong_rules(context: Context, rule: str) -> None:
    scenario, words = WRONG_RULES[rule]
    with pytest.raises(AssertionError, match=words):
        scenario(context, rule)


def produce_raw(broker: Broker, topic: str, batch: bytes) -> tuple[int, int]:
    """Produce 3 to partition 0. Returns the error code and the base offset."""
    name = struct.pack(">h", len(topic)) + topic.encode()
    request = struct.pack(">hhihhhii", 0, 3, 1, -1, -1, -1, 30_000, 1) + name + struct.pack(">iii", 1, 0, len(batch)) + batch

    host, port = broker.address.split(":")
    with socket.create_connection((host, int(port)), 60) as connection, connection.makefile("rb") as answers:
        connection.sendall(len(request).to_bytes(4) + request)
        answer = answers.read(int.from_bytes(answers.read(4)))
    code, offset = struct.unpack_from(">hq", answer, 8 + len(name) + 8)
    return code, offset


@pytest.mark.case("erase: a producer's retry of an erased batch is still a repeat")
def test_retry(context: Context) -> None:
    mark = new_mark()

    def batch(sequence: int, people: list[bytes]) -> bytes:
        builder = DefaultRecordBatchBuilder(2, 0, False, 4_711, 0, sequence, 1 << 20)
        for offset, (key, value) in enumerate(orders(people)):
            builder.append(offset, int(time.time() * 1000), key, value, [])
        return bytes(builder.build())

    with site(context) as at:
        at.create("orders")
        batches = {0: batch(0, [OTHERS[0], mark]), 2: batch(2, [mark, mark])}
        for offset, sent in batches.items():
            expect(produce_raw(at.first, "orders", sent), (0, offset))
        at.erase("orders", "--key", mark.decode())

        for _ in ("running", "restarted"):
            for offset, sent in batches.items():
                expect(produce_raw(at.first, "orders", sent), (0, offset))
            restart(at, None)
        expect(produce_raw(at.first, "orders", batch(4, [OTHERS[1]])), (0, 4))
        expect([held.offset for held in at.held("orders")], [0, 4])
        expect(at.having(mark), [])


@pytest.mark.case("erase: what a recovery and a restore have set aside loses the mark, and keeps all others")
@pytest.mark.limit(240)
def test_set_aside(context: Context) -> None:
    """A restore from an older copy of the lake takes over. The first cluster recovers, and sets its later records aside."""
    mark = new_mark()
    with site(context, 1, False, "lake.upkeep.interval.ms=3600000") as at:
        lake = at.folder / "lake"
        at.create("orders", **{**COLD, "local_retention_ms": "3600000"})
        at.commit("orders", orders(OTHERS))
        alter(at.bootstrap, "orders", lake_commit_interval_ms="3600000")
        wait_released(at.first, "orders", 0)
        at.send("orders", among_others(mark))
        at.first.kill()

        with Broker(context.binary, context.work / "twin", ["lake.commit.interval.ms=200"]) as twin:
            twin.stop()
            twin.settings = at.first.settings
            restore(twin)
            twin.start()
            alter(twin.bootstrap, "orders", lake_commit_interval_ms="200")
            send(twin.bootstrap, "orders", [b'{"n": -1}'])
            wait_released(twin, "orders", 0)
            wait_for_lake(twin.lake_command, "orders")

        Lipno(context, [*at.first.command()[1:]])("cluster", "recover", "--yes")
        at.first.start()
        at.commit("orders", among_others(mark))
        for path in lake.glob("lipno/orders/data/*/*/*.parquet"):
            stray = lake / "lost+found" / path.relative_to(lake)
            stray.parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(path, stray)
        expect(lacking_places(at.having(mark), {"aside": "/set-aside/", "found": r"/lost\+found/"}), [])
        strays = sorted(lake.glob("lost+found/**/*.parquet"))

        at.verify("orders")
        receipt = at.erase("orders", "--key", mark.decode())
        expect(at.having(mark), [])
        expect((receipt["brokers"][0]["set_aside_files"], receipt["lake"]["stray_files"]), (1, 1))
        expect(sorted(lake.glob("lost+found/**/*.parquet")), strays)
        assert marks.having(OTHERS[2], marks.files_below(lake / "lost+found"))

        at.lipno("cluster", "set-aside", "orders", "--as", "back")
        expect([held.key for held in at.held("back")], OTHERS * 3)


@pytest.mark.case("erase: a mirror that reads again leaves the erased records out")
@pytest.mark.limit(240)
def test_mirror(context: Context) -> None:
    mark = new_mark()
    source = Broker(context.binary, context.work / "source")
    with source, site(context, 1, False, "mirror.sync.interval.ms=200") as at:
        there = Site(context, source.folder, [source])
        there.create("orders")
        there.send("orders", [*among_others(mark), *orders([mark])], **{"compression.type": "gzip"})
        at.lipno("mirror", "add", "old", "--from", source.bootstrap)
        wait_copied(source.bootstrap, at.bootstrap, "orders")
        wanted = without(mark, at.held("orders"))

        receipt = at.erase("orders", "--key", mark.decode())
        assert "mirror_source" in [place["kind"] for place in receipt["out_of_reach"]]

        def check() -> None:
            there.send("orders", orders([b"later"]))
            wanted.append(there.held("orders")[-1])
            wait_copied(source.bootstrap, at.bootstrap, "orders")
            wait_state(at.lipno, "orders", "following")
            expect(at.held("orders"), wanted)
            expect(at.having(mark), [])
            at.lipno("mirror", "verify", "old")

        # A start compares the end of the log with the source's.
        restart(at, None)
        check()

        delete(at.bootstrap, "orders")
        check()


@pytest.mark.case("erase: more records than one erasure can note need another, {kind}")
@pytest.mark.release
@pytest.mark.limit(400)
@pytest.mark.parametrize("kind", ["in a table without their bytes", variant("in a mirrored topic", full=True)])
def test_partial(context: Context, kind: str) -> None:
    """Each of the person's records is a range of its own."""
    mark = new_mark()
    count = 100_010
    source = Broker(context.binary, context.work / "source", ["lake.mode=off"])
    with source, site(context, 1, False, "mirror.sync.interval.ms=200") as at:
        is_mirrored = "mirrored" in kind
        origin = Site(context, source.folder, [source]) if is_mirrored else at
        origin.create("orders", 2, **({} if is_mirrored else {"lake_format": "typed"}))
        producer = Producer({"bootstrap.servers": origin.bootstrap, "queue.buffering.max.messages": 0})
        for n, (_, value) in enumerate(orders([mark, OTHERS[0]] * count)):
            producer.produce("orders", value, partition=n // 2 % 2)
        assert producer.flush(120) == 0

        def wait_for_all() -> None:
            if is_mirrored:
                wait_copied(source.bootstrap, at.bootstrap, "orders")
            wait_for_lake(at.first.lake_command, "orders")

        if is_mirrored:
            at.lipno("mirror", "add", "old", "--from", source.bootstrap)
        wait_for_all()
        words = ("--where", f"user={mark.decode()}")
        assert "100000 records, but NOT ALL" in at.lipno("erase", "--topic", "orders", *words, "--yes", code=1)
        assert not receipts(at.first)[0]["done"] and "PARTIAL" in at.lipno("erase", "--list")
        at.verify("orders")
        expect(at.erase("orders", *words)["records"], 10)

        if is_mirrored:
            delete(at.bootstrap, "orders")
            wait_for_all()
        expect((at.having(mark), len(at.held("orders"))), ([], count))
        at.verify("orders")


@pytest.mark.case("erase: {catalog} names the new version before the old files go")
@pytest.mark.limit(240)
@pytest.mark.parametrize(
    "catalog", [variant("Glue", needs=["minio"]), variant("a REST catalog", needs=["minio", "java"], release=True)]
)
def test_outer_catalogs(context: Context, catalog: str) -> None:
    mark = new_mark()
    with contextlib.ExitStack() as stack:
        if catalog == "Glue":
            broker, glue, port = stack.enter_context(with_glue(context))
            theirs = glue.catalog(port)
        else:
            broker, outer = stack.enter_context(with_catalog(context, "commits"))
            theirs = outer.catalog()
            port = int(next(one for one in broker.settings if "s3.endpoint" in one).rsplit(":", 1)[1])
        at = Site(context, Path(broker.folder), [broker], store_port=port)

        create(broker.bootstrap, "orders")
        for first in (0, 4):
            at.commit("orders", orders([*OTHERS, mark], first))
            wait_published(broker, "orders")
        if catalog == "Glue":
            glue.deny("UpdateTable")
            begin(broker, "orders", {"keys": [mark.decode()]})
            wait_for(lambda: receipts(broker), lambda: f"Glue database {SHOP}" in str(receipts(broker)[0]["waits_for"]))

            # The same request again finds no record, and must wait all the same.
            begin(broker, "orders", {"keys": [mark.decode()]})
            wait_for(lambda: receipts(broker), lambda: all(SHOP in str(each["waits_for"]) for each in receipts(broker)))
            expect([(each["records"], each["done"]) for each in receipts(broker)], [(0, False), (2, False)])
            expect(column(theirs, "orders"), list(range(8)))
            glue.deny()
        else:
            begin(broker, "orders", {"keys": [mark.decode()]})

        wait_for(lambda: receipts(broker), lambda: all(each["done"] for each in receipts(broker)), 120)
        expect(column(theirs, "orders"), [0, 1, 2, 4, 5, 6])
        expect(at.having(mark), [])
