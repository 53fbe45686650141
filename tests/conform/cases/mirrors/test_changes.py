"""A source that changes under the mirror, sends nonsense or is the wrong one; promotions, and the way back."""

import itertools
import random
import shutil
import time

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, OffsetSpec

from cases.commands.program import Lipno
from cases.mirrors import mirroring, sources
from cases.mirrors.mirroring import FETCH, QUICK, Proxy, commit, committed, ends, seen, status, wait_copied, wait_state, whole
from cases.support import cold, schemas
from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.tools import has
from cases.support.topics import alter, create, delete, get, send, wait_for_lake


def numbers(first: int, count: int, word: str = "n") -> list[bytes]:
    return [b'{"%s": %d}' % (word.encode(), n) for n in range(first, first + count)]


def metrics(broker: Broker) -> str:
    return str(get(broker.http, "/metrics")[2].decode())


def lose_records(lipno: Lipno, source: Broker, target: Broker) -> None:
    """The source comes back from an older copy of its folder, and takes other records at the lost offsets."""
    source.stop()
    shutil.copytree(source.data, source.folder / "copy")
    source.start()
    for topic in ("shorter", "replaced"):
        send(source.bootstrap, topic, numbers(10, 10))
    wait_copied(source.bootstrap, target.bootstrap, "shorter", "replaced")

    paused = 'lipno_mirror_paused{mirror="m",topic="shorter"}'
    assert f"{paused} 0" in metrics(target)
    lipno("mirror", "pause", "m")
    assert f"{paused} 1" in metrics(target)

    source.stop()
    shutil.rmtree(source.data)
    (source.folder / "copy").rename(source.data)
    source.start()
    send(source.bootstrap, "replaced", numbers(10, 15, "other"))


@pytest.mark.case("mirrors: a source that has lost, deleted or replaced records stops a topic or is counted")
@pytest.mark.limit(240)
def test_changed_source(context: Context) -> None:
    context.allow_lost_connections()
    topics = ["again", "replaced", "shorter", "sound", "trimmed"]
    with (
        Broker(context.binary, context.work / "source", QUICK) as source,
        Broker(context.binary, context.work / "b", QUICK) as target,
    ):
        lipno = Lipno.at(context, target)
        for topic in [*topics, "taken"]:
            create(source.bootstrap, topic)
            send(source.bootstrap, topic, numbers(0, 10))
        create(target.bootstrap, "taken")
        has(lipno("mirror", "add", "m", "--from", target.bootstrap, code=2), "this cluster itself")
        has(lipno("mirror", "add", "m", "--from", source.http, code=2), "no answer")
        has(lipno("mirror", "add", "m", "--from", source.bootstrap), "copies 5 topics", "exist here: taken")
        wait_copied(source.bootstrap, target.bootstrap, *topics)

        lose_records(lipno, source, target)
        delete(source.bootstrap, "again")
        create(source.bootstrap, "again")
        for topic in ("again", "sound", "trimmed"):
            send(source.bootstrap, topic, numbers(10, 20))
        admin = AdminClient({"bootstrap.servers": source.bootstrap})
        next(iter(admin.delete_records([TopicPartition("trimmed", 0, 25)]).values())).result(30)
        assert status(lipno)["sound"]["lag"] is None

        lipno("mirror", "resume", "m")
        has(wait_state(lipno, "again", "stopped")["error"], "created another")
        has(wait_state(lipno, "replaced", "stopped")["error"], "another record at offset 1")
        has(wait_state(lipno, "shorter", "stopped")["error"], "ends at offset 10")
        wait_state(lipno, "trimmed", "following", missed=15, lag=0)
        wait_copied(source.bootstrap, target.bootstrap, "sound")
        assert [ends(target.bootstrap, topic) for topic in topics] == [[10], [20], [20], [30], [30]]
        has(metrics(target), 'failing{mirror="m",topic="again"} 1', 'missed_offsets_total{mirror="m",topic="trimmed"} 15')
        wait_for("the cluster's status", lambda: b"mirrors stand still" in get(target.http, "/cluster/v1/status")[2])
        has(lipno("mirror", "verify", "m", code=1), "replaced: DIFFERS in 10 places", "shorter: DIFFERS", "sound: 30 records")
        has(lipno("mirror", "promote", "m", "shorter", code=2), "is stopped")

        lipno("mirror", "resume", "m", "replaced", "--accept")
        delete(target.bootstrap, "again")
        wait_copied(source.bootstrap, target.bootstrap, "replaced", "again")
        assert seen(target.bootstrap, "again") == seen(source.bootstrap, "again")
        wait_for_lake(target.lake_command, "trimmed")
        assert [offset for (offset,) in schemas.select(target, "trimmed", "kafka_offset")] == [*range(10), *range(25, 30)]

        # Another cluster takes the address.
        source.stop()
        shutil.rmtree(source.data)
        source.start()
        create(source.bootstrap, "sound")
        send(source.bootstrap, "sound", numbers(0, 50))
        wait_for("the cause", lambda: "so nothing is copied" in wait_state(lipno, "sound", "failing", lag=None)["error"])
        assert "warning: the source was not asked" in lipno("mirror", "promote", "m", "sound", "--force")
        assert ends(target.bootstrap, "sound") == [30]
        lipno("mirror", "remove", "m", "--delete-topics", "--yes")
        assert [topic["name"] for topic in lipno.json("topic", "list")["topics"]] == ["sound", "taken"]


@pytest.mark.case("mirrors: damaged and huge answers harm no other topic, and a backlog keeps to the rate")
def test_bad_answers(context: Context) -> None:
    proxy = Proxy()
    settings = [*QUICK, "mirror.max.bytes.per.second=20000"]
    with sources.lipno_behind(context, proxy) as source, Broker(context.binary, context.work / "b", settings) as target:
        lipno = Lipno.at(context, target)
        for topic in ("damaged", "sound"):
            create(source.bootstrap, topic)
        create(source.bootstrap, "backlog", 4)
        send(source.bootstrap, "damaged", [b"fragile"])
        # At this rate it takes over eight minutes.
        send(source.bootstrap, "backlog", [b"x" * 1000] * 10_000, **{"batch.size": 10_000, "sticky.partitioning.linger.ms": 0})

        proxy.forge = lambda key, answer: whole(key, answer.replace(b"fragile", b"fragilE"))
        lipno("mirror", "add", "m", "--from", proxy.address)
        has(wait_state(lipno, "damaged", "failing")["error"], "checksum")
        send(source.bootstrap, "sound", numbers(0, 10))
        wait_copied(source.bootstrap, target.bootstrap, "sound")
        assert ends(target.bootstrap, "damaged") == [0]
        wait_for("each partition to get its turn", lambda: min(ends(target.bootstrap, "backlog")) > 20)
        assert sum(ends(target.bootstrap, "backlog")) < 5_000
        wait_for("the lag as time", lambda: status(lipno)["backlog"]["lag_ms"])

        noise = random.Random(context.seed(1))
        forgeries = itertools.cycle(
            [
                lambda _: (200 << 20).to_bytes(4),
                lambda answer: whole(FETCH, answer[: len(answer) // 2]),
                lambda answer: whole(FETCH, answer[:15] + noise.randbytes(200)),
            ]
        )
        proxy.forge = lambda key, answer: next(forgeries)(answer) if key == FETCH else whole(key, answer)
        before = proxy.requests[FETCH]
        wait_for("more fetches", lambda: proxy.requests[FETCH] > before + 9)

        proxy.forge = whole
        send(source.bootstrap, "sound", numbers(10, 10))
        wait_copied(source.bootstrap, target.bootstrap, "damaged", "sound")
        for topic in ("damaged", "sound"):
            assert seen(target.bootstrap, topic) == seen(source.bootstrap, topic)


@pytest.mark.case("mirrors: a promotion waits for producers and transactions, and --adopt is the way back")
@pytest.mark.limit(240)
def test_there_and_back(context: Context) -> None:
    with Broker(context.binary, context.work / "a", QUICK) as first, Broker(context.binary, context.work / "b", QUICK) as second:
        at_first = Lipno.at(context, first)
        at_second = Lipno.at(context, second)
        create(first.bootstrap, "orders")
        producer = mirroring.transactional(first.bootstrap, "shop")
        mirroring.transaction(producer, "orders", numbers(0, 5), commits=True)
        mirroring.transaction(producer, "orders", numbers(5, 5), commits=False)
        at_second("mirror", "add", "there", "--from", first.bootstrap)
        wait_copied(first.bootstrap, second.bootstrap, "orders")

        has(at_first("mirror", "add", "circle", "--from", second.bootstrap, "--dry-run"), "exist here: orders")
        has(at_first("mirror", "add", "circle", "--from", second.bootstrap, "--adopt", code=2), "would be a circle")
        producer.begin_transaction()
        producer.produce("orders", b'{"n": 10}')
        assert producer.flush(30) == 0
        promotion = at_second.start("mirror", "promote", "there", "orders")
        time.sleep(7)
        assert promotion.poll() is None
        producer.commit_transaction(30)
        commit(first.bootstrap, "readers", "orders", 3)
        assert promotion.wait(100) == 0, promotion.communicate()
        assert committed(second.bootstrap, "readers", "orders").offset == 3

        moved = mirroring.transactional(second.bootstrap, "shop")
        mirroring.transaction(moved, "orders", numbers(11, 5), commits=True)
        commit(second.bootstrap, "readers", "orders", 15)
        at_first("mirror", "add", "back", "--from", second.bootstrap, "--adopt")
        wait_copied(second.bootstrap, first.bootstrap, "orders")
        at_first("mirror", "promote", "back", "--all")
        assert committed(first.bootstrap, "readers", "orders").offset == 15

        send(first.bootstrap, "orders", numbers(16, 1))
        assert [record.value for record in seen(first.bootstrap, "orders")] == numbers(0, 5) + numbers(10, 7)
        wait_for_lake(first.lake_command, "orders")
        assert [n for (n,) in schemas.select(first, "orders", "n")] == [*range(5), *range(10, 17)]
        assert not mirroring.errors(first) + mirroring.errors(second)


@pytest.mark.case("mirrors: the way back names the step that a registry needs")
def test_back_with_schemas(context: Context) -> None:
    with Broker(context.binary, context.work / "a", QUICK) as first, Broker(context.binary, context.work / "b", QUICK) as second:
        at_first = Lipno.at(context, first)
        at_second = Lipno.at(context, second)
        schema = context.work / "orders-value.avsc"
        schema.write_text('"string"')
        at_first("schema", "add", str(schema))

        at_second("mirror", "add", "there", "--from", first.bootstrap)
        wait_copied(first.bootstrap, second.bootstrap, "_schemas")
        at_second("mirror", "promote", "there", "--all")
        at_second("schema", "adopt")

        back = ["mirror", "add", "back", "--from", second.bootstrap, "--adopt"]
        has(at_first(*back, code=2), "lipno schema release")
        at_first("schema", "release")
        at_first(*back)


@pytest.mark.case("mirrors: a cold copy keeps what its source has deleted, and goes on after a restore")
@pytest.mark.limit(240)
def test_history(context: Context) -> None:
    settings = [*QUICK, *cold.QUICK, f"lake.url={context.work / 'lake'}", "cluster.secret=" + "s" * 32]
    with (
        Broker(context.binary, context.work / "a", QUICK) as source,
        Broker(context.binary, context.work / "b", settings) as target,
    ):
        create(source.bootstrap, "orders")
        send(source.bootstrap, "orders", numbers(0, 50))
        commit(source.bootstrap, "early", "orders", 10)
        configs = [f"--topic-config={key.replace('_', '.')}={value}" for key, value in cold.COLD.items()]
        Lipno.at(context, target)("mirror", "add", "m", "--from", source.bootstrap, "--start", "latest", *configs)
        wait_copied(source.bootstrap, target.bootstrap, "orders")
        wait_for("the warning", lambda: "early lie before the start" in Lipno.at(context, target)("mirror", "status"))

        producer = mirroring.transactional(source.bootstrap, "shop")
        mirroring.transaction(producer, "orders", numbers(50, 10), commits=True)
        mirroring.transaction(producer, "orders", numbers(0, 10), commits=False)
        wait_copied(source.bootstrap, target.bootstrap, "orders")
        cold.wait_released(target, "orders", 72)
        admin = AdminClient({"bootstrap.servers": source.bootstrap})
        next(iter(admin.delete_records([TopicPartition("orders", 0, 72)]).values())).result(30)

        assert target.stop() == 0
        cold.restore(target, "--skip-offsets", "1000")
        target.start()
        send(source.bootstrap, "orders", numbers(60, 10))
        wait_copied(source.bootstrap, target.bootstrap, "orders")
        assert [record.value for record in seen(target.bootstrap, "orders")] == numbers(50, 20)
        wait_state(Lipno.at(context, target), "orders", "following", lag=0, missed=0)


@pytest.mark.case("mirrors: the old keys of a compacted topic stay in a cold mirror and verify finds it if not")
def test_compacted_beside_cold(context: Context) -> None:
    settings = [*QUICK, *cold.QUICK]
    with (
        Broker(context.binary, context.work / "a", QUICK) as source,
        Broker(context.binary, context.work / "b", settings) as target,
    ):
        lipno = Lipno.at(context, target)
        admin = AdminClient({"bootstrap.servers": target.bootstrap})

        def config(topic: str, name: str) -> str:
            (described,) = admin.describe_configs([ConfigResource("topic", topic)]).values()
            return str(described.result(30)[name].value)

        create(source.bootstrap, "state", cleanup_policy="compact")
        create(source.bootstrap, "later")
        schemas.send_pairs(source.bootstrap, "state", [(b"a", b"1"), (b"b", b"2")])
        lipno("mirror", "add", "m", "--from", source.bootstrap, "--topic-config", "remote.storage.enable=true")
        wait_copied(source.bootstrap, target.bootstrap, "state", "later")
        assert (config("state", "cleanup.policy"), config("later", "remote.storage.enable")) == ("compact", "true")

        alter(source.bootstrap, "later", cleanup_policy="compact")
        wait_for("endless retention", lambda: config("later", "retention.ms") == "-1")

        alter(target.bootstrap, "state", cleanup_policy="delete", retention_ms="1")
        wait_for("retention", lambda: ends(target.bootstrap, "state", OffsetSpec.earliest) == [2])
        has(lipno("mirror", "verify", "m", "state", code=1), "state: DIFFERS in 2 places")
