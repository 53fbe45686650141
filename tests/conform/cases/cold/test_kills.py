"""A cold topic on three test hosts, with its bucket behind a proxy that fails: kills, and then the loss of all data folders.

`COLD_KILLS` sets the number of kills. Without it there are 12, and with --full 500.
"""

import contextlib
import json
import os
import random
import shutil
import subprocess
import time
from collections.abc import Iterator
from dataclasses import dataclass

import pytest
from confluent_kafka import ConsumerGroupTopicPartitions, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from cases.cold.replays import Replays, counts, replay, value_of
from cases.support import clouds, hosts, s3
from cases.support.broker import Broker, wait_for
from cases.support.cold import COLD, QUICK, cold, restore
from cases.support.context import Context, logger
from cases.support.lake_faults import PARTITIONS, TOPIC, Load

KILLS = int(os.environ.get("COLD_KILLS", "0"))
STEPS = ("put-reply", "proven", "cas-applied", "save", "save-reply", "local-release")
TROUBLES = ("503", "500", "500-after", "drop", "hang", "truncate")


def kill_some(c: hosts.Hosts, r: random.Random) -> int:
    """One broker, which may die at a step next, or all three. Returns how many died."""
    if r.random() < 0.05:
        c.kill()
        c.start_all()
        return 3
    victim, step = r.choice(c.brokers), f"{r.choice(STEPS)}:{r.randrange(2, 4)}" if r.random() < 0.3 else None
    victim.kill()
    victim.crash_at = step
    victim.start()
    victim.crash_at = None
    if step:
        # It comes to most steps only while it leads, owns the table or saves.
        with contextlib.suppress(subprocess.TimeoutExpired):
            victim.process.wait(2)
        victim.kill()
        victim.start()
    return 2 if step else 1


def is_in_sync(c: hosts.Hosts) -> bool:
    partitions = c.status(c.brokers[0]).get("partitions", {})
    return bool(partitions.get("under_replicated") == 0 and partitions["offline"] == 0)


def lose_everything(c: hosts.Hosts, admin: AdminClient) -> list[int]:
    """Deletes all data folders under load, restores, and returns where the partitions go on."""
    first: Broker = c.brokers[0]
    group = [ConsumerGroupTopicPartitions("kept", [TopicPartition(TOPIC, 0, 7)])]
    admin.alter_consumer_group_offsets(group)["kept"].result(60)
    look = [*(word.replace(str(first.data), str(c.folder / "unused")) for word in first.command()), "restore", "--json"]

    def saved() -> list[int]:
        report = json.loads(subprocess.run(look, capture_output=True, text=True, timeout=60).stdout)
        return [n for t in report.get("topics", []) if t["name"] == TOPIC and report["groups"] for n in t["next_offsets"]]

    before = wait_for("a save with the group", saved)
    c.kill()
    for broker in c.brokers[1:]:
        for path in broker.data.iterdir():
            shutil.rmtree(path) if path.is_dir() else path.unlink()
    (ends,) = (t["next_offsets"] for t in restore(first)["topics"] if t["name"] == TOPIC)
    assert all(end >= was for end, was in zip(ends, before, strict=True)), (ends, before)
    return list(ends)


@dataclass(frozen=True)
class FailingLake:
    proxy: s3.Proxy
    settings: list[str]


@contextlib.contextmanager
def failing_lake(context: Context, on: str) -> Iterator[FailingLake]:
    with s3.minio(context) if on == "S3" else clouds.started(context, on) as store:
        # Only this case's own network has this address.
        proxy = s3.Proxy(store.port, host="0.0.0.0")
        address = f"{hosts.address(100)}:{proxy.port}"
        if isinstance(store, s3.Minio):
            yield FailingLake(proxy, [*s3.settings(proxy.port, "cold"), *store.settings, f"lake.s3.endpoint=http://{address}"])
        else:
            yield FailingLake(proxy, store.settings("cold", address))


@pytest.mark.case("cold: kills beside a store that fails and then a restore, {on}")
@pytest.mark.soak
@pytest.mark.needs("minio", hosts.NEEDS)
@pytest.mark.limit(400 + 5 * KILLS, full=3_600)
@pytest.mark.parametrize("on", ["S3", *clouds.variants()])
def test_kills(context: Context, on: str) -> None:
    hosts.enter()
    hosts.ip("link set lo up\n")
    context.allow_lost_connections()
    context.allow_warning("REQTMOUT|GETPID|METADATA|CLUSTERID", "brokers are killed, and the restored cluster has another id")
    wanted, done, r = KILLS or (500 if context.full else 12), 0, random.Random(context.seed(7))
    with failing_lake(context, on) as lake:
        proxy = lake.proxy
        own = [
            "lake.commit.interval.ms=1000",
            "lake.orphan.age.ms=2000",
            "lake.upkeep.interval.ms=2000",
            "lake.saves.interval.ms=500",
        ]
        c = hosts.Hosts(context.binary, context.work, [*QUICK, *lake.settings, *own, "lake.snapshot.retention.ms=1000"])
        admin = AdminClient({"bootstrap.servers": c.bootstrap, "logger": logger("librdkafka")})
        configs = {key.replace("_", "."): value for key, value in COLD.items()}
        admin.create_topics([NewTopic(TOPIC, PARTITIONS, 3, config=configs)])[TOPIC].result(60)
        load = Load(c.bootstrap, 300, value_of)
        replays = Replays(c.bootstrap, load)
        try:
            while done < wanted and not replays.failure:
                proxy.trouble = s3.Trouble(r.choice(TROUBLES), r.choice((0.0, 0.02, 0.1)))
                time.sleep(r.uniform(0, 1))
                done += kill_some(c, r)
                wait_for(lambda: f"replicas in sync: {c.statuses()}", lambda: r.random() < 0.1 or is_in_sync(c))
            proxy.trouble = None
            replays.stopping.set()
            replays.join()
            assert not replays.failure and not load.failed, (replays.failure, load.failed[:3])
            acked = counts(list(load.acked))
            wait_for("the release", lambda: cold(c.brokers[0], TOPIC)["cold_offsets"] >= sum(acked), 120)
            replay(c.bootstrap, acked, 120)
            ends = lose_everything(c, admin)
        finally:
            load.stopping.set()
        load.thread.join()
        load.producer.purge()
        assert all(end >= had for end, had in zip(ends, acked, strict=True)), (ends, acked)
        c.brokers[0].start()
        for broker in c.brokers[1:]:
            broker.start()
        with c:
            c.wait_whole()
            replay(c.bootstrap, ends, 120)
            admin = AdminClient({"bootstrap.servers": c.bootstrap})
            kept = admin.list_consumer_group_offsets([ConsumerGroupTopicPartitions("kept")])["kept"].result(60)
            assert [p.offset for p in kept.topic_partitions] == [7], kept.topic_partitions
            assert c.brokers[0].lake_command("verify", TOPIC)["ok"]
        context.note(f"{done} kills, {proxy.made} failed requests, {sum(acked):,} records, {replays.count + 2} replays")
