"""`lipno restore` on a bad day: from a copy of the lake, from an older save, without some objects, configs or the secret."""

import random
import shutil
from typing import Any

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, ScramCredentialInfo, ScramMechanism, UserScramCredentialUpsertion

from cases.recovery.saving import (
    NO_UPKEEP,
    SECRET,
    Report,
    by_topic,
    consumed,
    contents,
    rehearse,
    run_rehearsal,
    save_all,
    saving_broker,
)
from cases.support import engines, stores
from cases.support.arranging import AT_ONCE, arranged, verify
from cases.support.broker import Broker, wait_for
from cases.support.cold import COLD, restore, wait_released
from cases.support.context import Context
from cases.support.latest import apply, state
from cases.support.published import numbers
from cases.support.schemas import expect, select, send_pairs, settled
from cases.support.topics import alter, create, send


def wait_saved(broker: Broker, topic: str, offsets: int) -> Report:
    settled(broker, topic)

    def saved() -> Report | None:
        report = rehearse(broker)
        return (
            report
            if sum(by_topic(report, "next_offsets").get(topic, [])) == offsets and not by_topic(report, "lost_offsets")[topic]
            else None
        )

    return dict(wait_for(lambda: f"a save of {topic}: {rehearse(broker)}", saved))


def restore_as_rehearsed(broker: Broker, *flags: str) -> Report:
    rehearsal = rehearse(broker, *flags)
    report = restore(broker, *flags)
    for field in ("topics", "warnings", "groups_set_back"):
        expect(rehearsal.get(field), report.get(field))
    broker.start()
    return report


def config_of(broker: Broker, topic: str, name: str) -> str:
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    (described,) = admin.describe_configs([ConfigResource("topic", topic)]).values()
    return str(described.result(30)[name].value)


@stores.case("restore: a lake goes from a folder to a bucket and to another folder, with all kinds of tables", pytest.mark.full)
@pytest.mark.limit(300)
def test_moved_lake(context: Context, store: stores.Store) -> None:
    with saving_broker(context, AT_ONCE) as b:
        create(b.bootstrap, "t", lake_partition_by="n", lake_latest="true", **COLD)
        create(b.bootstrap, "strict", lake_bad_records="dlq", lake_value_format="json")
        apply(b, "t", *zip((b"a", b"b", b"a"), numbers(1, 2, 3), strict=True))
        for values in (numbers(1), [b"{oops", *numbers(2)]):
            send(b.bootstrap, "strict", values)
            settled(b, "strict")
        arranged(b, "t")
        save_all(b)
        b.kill()

        for path, body in contents(context.work / "lake").items():
            store.write(f"copy/{path}", body)
        shutil.rmtree(context.work / "lake")
        in_folder = b.settings
        b.settings = [*in_folder, *store.settings("copy")]
        report = restore_as_rehearsed(b)
        expect((report["copy_of"], by_topic(report, "lost_offsets")["strict"]), (f"file://{context.work}/lake", 1))
        apply(b, "t", (b"b", numbers(4)[0]))
        expect(store.in_duckdb(b.http, "SELECT n FROM lake.lipno.t ORDER BY kafka_offset"), [(1,), (2,), (3,), (4,)])
        save_all(b)
        b.kill()

        last = context.work / "last"
        for key in store.names():
            file = last / key.removeprefix("copy/")
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_bytes(store.read(key))
        store.stop()
        b.settings = [*in_folder, f"lake.url={last}"]
        restore(b)
        by_hint = [engines.connect().execute(f"FROM iceberg_scan('{table}')").fetchall() for table in (last / "lipno").glob("*/")]
        assert len(by_hint) == 5 and all(by_hint), by_hint

        b.start()
        expect(consumed(b, "t"), numbers(1, 2, 3, 4))
        expect(consumed(b, "strict"), numbers(1, 2))
        expect(state(b, "t", "n"), [(3,), (4,)])
        expect(select(b, "strict_dlq", "kafka_value"), [(b"{oops",)])
        table = engines.catalog(b.http).load_table("lipno.strict")
        first = next(snapshot for snapshot in table.snapshots() if snapshot.summary["total-records"] == "1")
        expect(table.scan(snapshot_id=first.snapshot_id).to_arrow()["n"].to_pylist(), [1])
        verify(b, "t")
        verify(b, "strict")


def incomplete_copies(context: Context, patterns: list[str], partitions: int) -> None:
    """Each copy lacks those objects of the last commit that match a pattern, or for "" a random part of them."""
    lake = context.work / "lake"
    with saving_broker(context, NO_UPKEEP) as b:

        def add_round(n: int) -> None:
            producer = Producer({"bootstrap.servers": b.bootstrap})
            producer.list_topics("t", 30)
            for partition in range(partitions):
                producer.produce("t", numbers(n)[0], b"%d" % partition, partition)
            assert producer.flush(60) == 0
            apply(b, "t")

        create(b.bootstrap, "t", partitions, lake_latest="true", **COLD)
        for n in (1, 2, 3):
            older = {path.relative_to(lake) for path in lake.rglob("*")}
            add_round(n)
            save_all(b)
        b.kill()
        original = contents(lake)
        newest = sorted(original.keys() - older)

        for number, pattern in enumerate(patterns):
            copy = shutil.copytree(lake, context.work / f"copy{number}")
            chance = random.Random(number)
            lacking = [path for path in newest if (path.match(pattern) if pattern else chance.random() < 0.2)]
            for path in lacking:
                (copy / path).unlink()
            b.settings.append(f"lake.url={copy}")
            report = restore_as_rehearsed(b)

            kept = len(consumed(b, "t", partitions))
            assert kept >= 2 * partitions and kept == sum(by_topic(report, "next_offsets")["t"]), (lacking, report)
            if pattern:
                expect((kept, by_topic(report, "lost_offsets")["t"]), (2 * partitions, partitions))
            add_round(4)
            expect(len(select(b, "t", "n")), kept + partitions)
            expect(state(b, "t", "n"), [(4,)] * partitions)
            verify(b, "t")
            b.kill()
        assert contents(lake) == original, "the original has changed"


@pytest.mark.case("restore: a copy that lacks its newest objects goes back to what is whole")
@pytest.mark.limit(240)
def test_lagging_copy(context: Context) -> None:
    incomplete_copies(context, ["*.parquet", "*.metadata.json", "_lipno-saves/lipno/0*"], 1)


@pytest.mark.case("restore: copies that lack random parts of their newest objects")
@pytest.mark.limit(900)
@pytest.mark.full
def test_random_copies(context: Context) -> None:
    incomplete_copies(context, ["*.parquet", "snap-*", "*-m*.avro", *[""] * 20], 9)


@pytest.mark.case("restore: an older save can be chosen, and the newer one after it")
@pytest.mark.limit(180)
def test_older_save(context: Context) -> None:
    with saving_broker(context, NO_UPKEEP) as b:
        create(b.bootstrap, "t", **COLD)
        send(b.bootstrap, "t", numbers(1))
        older = wait_saved(b, "t", 1)["save"]
        create(b.bootstrap, "later", **COLD)
        for topic in ("later", "t"):
            send(b.bootstrap, topic, numbers(2))
            settled(b, topic)
        newer = wait_saved(b, "t", 2)["save"]
        b.kill()
        listed = {save["save"]: save["offsets"] for save in rehearse(b, "--list-saves")["saves"]}
        expect((listed[older], listed[newer]), (1, 3))
        assert "--list-saves" in run_rehearsal(b, "--save", "999999").stderr

        b.settings += ["lake.upkeep.interval.ms=200", "lake.orphan.age.ms=1000"]
        report = restore_as_rehearsed(b, "--save", str(older))
        expect(by_topic(report, "lost_offsets"), {"t": 1})
        assert "topic later is newer" in str(report["warnings"])
        orphan = context.work / "lake/lipno/t/metadata/00000000-0000-0000-0000-000000000000-m0.avro"
        orphan.touch()
        send(b.bootstrap, "t", numbers(9))
        wait_released(b, "t", 2)
        wait_for("a sweep", lambda: not orphan.exists())
        expect(consumed(b, "t"), numbers(1, 9))
        b.kill()

        report = restore_as_rehearsed(b, "--save", str(newer))
        expect(by_topic(report, "lost_offsets"), {"t": 1, "later": 0})
        expect(len(list(context.work.glob("lake/lost+found/lipno/t/data/*/*/*.parquet"))), 1)
        b.lake_command("repair", "t", "--lost-and-found", "--as", "undone", "--yes")
        expect(consumed(b, "undone"), numbers(9))
        expect((consumed(b, "t"), consumed(b, "later")), (numbers(1, 2), numbers(2)))
        expect(select(b, "t", "n"), [(1,), (2,)])


@pytest.mark.case("restore: each loss has its number, and no topic stops the others")
@pytest.mark.limit(180)
def test_losses(context: Context) -> None:
    tables = context.work / "lake/lipno"
    with saving_broker(context, NO_UPKEEP) as b:
        compacted = {"cleanup_policy": "compact"}
        topics: dict[str, dict[str, Any]] = {
            "gone": COLD,
            "holed": COLD,
            "rotten": compacted,
            "unlisted": {},
            "bounded": {"retention_bytes": 1 << 30},
            "unwanted": compacted,
        }
        for topic, configs in topics.items():
            create(b.bootstrap, topic, **configs)
        for n in (1, 2, 3):
            for topic in topics:
                send_pairs(b.bootstrap, topic, [(b"%d" % n, numbers(n)[0])])
            for topic in topics:
                settled(b, topic)
        create(b.bootstrap, "dropped", cleanup_policy="compact", lake_bad_records="drop", lake_value_format="json")
        send_pairs(b.bootstrap, "dropped", [(b"a", b"{}"), (b"b", b"{oops"), (b"c", b"{}")])
        settled(b, "dropped")
        alter(b.bootstrap, "dropped", lake_bad_records="raw")
        create(b.bootstrap, "history", cleanup_policy="compact", lake_format="raw")
        history = [(b"%d" % (n % 3), b"%01000d" % n) for n in range(2_000)]
        send_pairs(b.bootstrap, "history", [*history, (history[-3][0], None)])
        settled(b, "history")
        save_all(b)
        b.kill()

        (tables / "gone").rename(tables / "unsaved")
        sorted(tables.glob("holed/**/*.parquet"))[1].unlink()
        next(tables.glob("unlisted/metadata/*-m0.avro")).unlink()
        with sorted(tables.glob("rotten/**/*.parquet"))[1].open("r+b") as file:
            file.write(bytes(100))
        holed = contents(tables / "holed/data")

        report = restore_as_rehearsed(b, "--leave-empty", "unwanted")
        lost = {topic: offsets for topic, offsets in by_topic(report, "lost_offsets").items() if offsets}
        expect(lost, {"gone": 3, "holed": 1, "rotten": 1, "dropped": 1, "unwanted": 3})
        assert "lipno lake repair holed" in str(report["warnings"]) and contents(tables / "holed/data") == holed
        assert "lipno/unsaved, so it is left out. Its 3 data files" in str(report["warnings"])
        expect(consumed(b, "rotten"), numbers(1, 3))
        expect(consumed(b, "dropped"), [b"{}", b"{}"])
        expect(consumed(b, "unlisted"), numbers(1, 2, 3))
        expect(consumed(b, "bounded"), numbers(1, 2, 3))
        expect(consumed(b, "history"), [history[-2][1], history[-1][1], None])
        verify(b, "bounded")
        verify(b, "history")


@pytest.mark.case("restore: the brokers' defaults stay in effect, also when a topic becomes cold or ceases to be")
def test_defaults(context: Context) -> None:
    year = str(365 * 86_400_000)
    file = ["log.cleanup.policy=compact", f"lake.retention.ms={year}"]
    with saving_broker(context, *file) as b:
        create(b.bootstrap, "thawed", **COLD)
        alter(b.bootstrap, "thawed", remote_storage_enable="false", remote_log_delete_on_disable="true")
        expect([config_of(b, "thawed", name) for name in ("lake.retention.ms", "cleanup.policy")], ["-1", "delete"])
        create(b.bootstrap, "frozen")
        alter(b.bootstrap, "frozen", remote_storage_enable="true")
        expect(config_of(b, "frozen", "retention.ms"), "-1")

        create(b.bootstrap, "users")
        create(b.bootstrap, "clicks", cleanup_policy="delete")
        for topic in ("users", "clicks"):
            send_pairs(b.bootstrap, topic, [(b"k", b"{}")])
            wait_saved(b, topic, 1)
        b.kill()
        expect(rehearse(b)["kept_configs"], [f"lake.retention.ms={year}"])
        b.settings = [setting for setting in b.settings if setting not in file]
        fates = by_topic(restore_as_rehearsed(b), "fate")
        expect((fates["users"], config_of(b, "users", "cleanup.policy")), ("filled", "compact"))
        expect((fates["clicks"], config_of(b, "clicks", "lake.retention.ms")), ("cold", year))


@pytest.mark.case("restore: groups go back unless told otherwise, and a second restore corrects the first")
@pytest.mark.limit(180)
def test_corrected(context: Context) -> None:
    def commit(group: str, offset: int) -> None:
        admin = AdminClient({"bootstrap.servers": b.bootstrap})
        admin.alter_consumer_group_offsets([ConsumerGroupTopicPartitions(group, [TopicPartition("t", 0, offset)])])[group].result(
            60
        )

    def committed() -> list[int]:
        admin = AdminClient({"bootstrap.servers": b.bootstrap})
        found = [admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions(group)])[group] for group in ("old", "young")]
        return [partition.offset for group in found for partition in group.result(60).topic_partitions]

    with saving_broker(context) as b:
        admin = AdminClient({"bootstrap.servers": b.bootstrap})
        user = UserScramCredentialUpsertion("app", ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096), b"password")
        admin.alter_user_scram_credentials([user])["app"].result(30)
        del admin
        create(b.bootstrap, "t", **COLD)
        create(b.bootstrap, "slow", lake_commit_interval_ms=3_600_000)
        send(b.bootstrap, "t", numbers(*range(10)))
        send(b.bootstrap, "slow", numbers(1))
        commit("old", 1)
        wait_for("safe offsets", lambda: rehearse(b).get("groups") == 1)
        send(b.bootstrap, "slow", numbers(2))
        commit("old", 9)
        commit("young", 5)
        told = "old by 8 offsets, young by 5 offsets (to the start)"
        wait_for("the newest offsets", lambda: told in run_rehearsal(b).stdout)
        wait_for("a sign of life", lambda: "seems alive" in run_rehearsal(b).stdout)
        b.kill()

        b.settings.remove(SECRET)
        restore(b, "--newest-offsets")
        first = restore_as_rehearsed(b)
        expect((first["has_secrets"], first["seems_alive"], first["lagging_topics"]), (False, False, ["slow"]))
        expect(committed(), [1, 0])
        save_all(b)
        b.kill()

        b.settings.append(SECRET)
        assert rehearse(b)["has_secrets"], "an earlier save has them"
        restore_as_rehearsed(b, "--save", str(first["save"]), "--newest-offsets")
        expect(committed(), [9, 5])
        admin = AdminClient({"bootstrap.servers": b.bootstrap})
        expect(admin.describe_user_scram_credentials(["app"])["app"].result(30).user, "app")


@pytest.mark.case("restore: a stale line of saves is refused, and the namespaces with saves are named")
def test_namespaces(context: Context) -> None:
    saves = context.work / "lake/_lipno-saves"
    with saving_broker(context) as b:
        save_all(b)
        save_all(b)
        b.kill()
        # What an earlier release left when lake.namespace was changed.
        shutil.copytree(saves / "lipno", saves / "former")
        max((saves / "former").glob("?" * 20)).unlink()

        expect(run_rehearsal(b).returncode, 0)
        assert "Add --set lake.namespace=lipno" in run_rehearsal(b, "--set", "lake.namespace=former").stderr
        assert "have saves: former, lipno" in run_rehearsal(b, "--set", "lake.namespace=typo").stderr
