"""Makes a data folder for `tests/compat`: `python -m cases.compat_make BROKER NAME`, with the broker of a release.

The broker writes what `compat_world.py` says below `/tmp/lipno-NAME` and is killed in the middle of a transaction. Needs root.
A NAME that ends with `-cluster` makes three brokers with users, ACLs and a shared lake.
"""

import sys
import tarfile
import time
from pathlib import Path

import zstandard
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from . import compat_world as world
from . import private_tmp
from .broker import wait_for
from .clients import confluent
from .compat import FOLDERS, Opened
from .compat_cluster import Three, check_audit
from .lake_engines import create, delete, send, wait_for_lake
from .records import CODECS
from .truth import Held


def transactions(broker):
    """The last of them stays open; its producer must live until the broker is dead."""
    p = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "kept"})
    p.init_transactions(60)
    for n in range(world.TRANSACTIONS):
        p.begin_transaction()
        for r in world.transaction(n):
            p.produce("money", value=r.value, key=r.key, partition=r.partition)
        p.flush(60)
        p.abort_transaction(60) if world.is_aborted(n) else p.commit_transaction(60)
    p.begin_transaction()
    p.produce("money", value=world.OPEN.value, key=world.OPEN.key, partition=world.OPEN.partition)
    assert p.flush(60) == 0
    return p


def groups(broker):
    for name, protocol in zip(world.GROUPS, ("classic", "consumer"), strict=True):
        settings = {"bootstrap.servers": broker.bootstrap, "group.id": name, "group.protocol": protocol}
        c = Consumer({**settings, "enable.auto.commit": False, "auto.offset.reset": "earliest"})
        c.subscribe(["plain"])
        wait_for("the group's partitions", lambda: c.poll(0.1) and len(c.assignment()) == 3)
        c.commit(offsets=[TopicPartition("plain", p, offset, note) for p, offset, note in world.COMMITTED], asynchronous=False)
        c.close()


def write(broker, replicas):
    admin = AdminClient({"bootstrap.servers": broker.bootstrap})
    new = [NewTopic(name, partitions, replicas, config=config) for name, (partitions, config, _) in world.TOPICS.items()]
    for answer in admin.create_topics(new).values():
        answer.result(30)
    for n, codec in enumerate(CODECS):
        sender = confluent.Sender(broker.bootstrap, codec, True)
        sender.send("plain", world.coded()[n * 200 : (n + 1) * 200])
        sender.close()
    sender = confluent.Sender(broker.bootstrap, "none", False)
    for topic in ("Orders.v1", "latest", "raw_only"):
        now = time.time_ns() // 1_000_000
        sender.send(topic, [r._replace(timestamp=now) for r in world.TOPICS[topic][2]])
    groups(broker)


def write_odd_tables(broker):
    Held(broker, list(world.old_tables()))
    create(broker.bootstrap, "letters", lake_bad_records="dlq")
    create(broker.bootstrap, "gone")
    send(broker.bootstrap, "letters", world.LETTERS)
    send(broker.bootstrap, "gone", world.GONE)
    for topic in ("letters", "gone"):
        wait_for_lake(broker.lake_command, topic)
    delete(broker.bootstrap, "gone")
    for topic, config in world.ODD_TOPICS.items():
        create(broker.bootstrap, topic, retention_ms="-1", **config)
        for values in (world.USUAL, world.ODD):
            send(broker.bootstrap, topic, values)
            wait_for_lake(broker.lake_command, topic)


def wait_for_rows(broker):
    """The lake has what is committed, as it mostly has."""
    for topic, (_, config, sent) in world.TOPICS.items():
        if config.get("lake.mode") != "off":
            # By its rows, because the open transaction counts as lag.
            wait_for(f"the rows of {topic}", lambda: broker.lake_command("status", topic)["tables"][0]["rows"] == len(sent))


def make_one(binary, data, settings):
    with Opened(binary, Path("/tmp/made"), data, settings) as broker:
        write(broker, 1)
        write_odd_tables(broker)
        producer = transactions(broker)
        wait_for_rows(broker)
        broker.kill()
        del producer
        assert not broker.complaints(), broker.complaints()[:10]


def make_three(binary, data, settings):
    data.mkdir()
    (data / "jaas.conf").write_text(world.JAAS)
    cluster = Three(binary, Path("/tmp/made"), data, settings)
    try:
        first = cluster.brokers[0]
        first.run("user", "add", "ann", "--password-file", "-", stdin=world.USERS["ann"])
        for flags in world.ACLS:
            first.run("acl", "add", *flags.split())
        write(first, 3)
        check_audit(first)
        producer = transactions(first)
        wait_for_rows(first)
    finally:
        cluster.kill()
    del producer


def main(binary, name):
    binary = Path(binary).resolve()
    private_tmp.enter(binary, sys.prefix, FOLDERS)
    data = Path(f"/tmp/lipno-{name}")
    settings = ["lake.commit.interval.ms=300", "offsets.topic.num.partitions=3", "transaction.state.log.num.partitions=3"]
    (make_three if name.endswith("-cluster") else make_one)(binary, data, settings)
    with (FOLDERS / f"{name}.tar.zst").open("wb") as f:
        with zstandard.ZstdCompressor(level=19).stream_writer(f) as out, tarfile.open(fileobj=out, mode="w|") as archive:
            archive.add(data, data.name)
    print(FOLDERS / f"{name}.tar.zst")


if __name__ == "__main__":
    main(*sys.argv[1:])
