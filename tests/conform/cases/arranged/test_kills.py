"""Arranging on three brokers while specs, types and the table's owner change at random, and brokers die at its steps."""

import json
import random
from typing import Any

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from cases.support import engines
from cases.support.arranging import AT_ONCE, arranged, verify
from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster
from cases.support.cold import COLD, QUICK, values, wait_released
from cases.support.context import Context
from cases.support.lake_cluster import world
from cases.support.schemas import expect, select, status
from cases.support.topics import alter, create, send, wait_for_lake

SPECS = ("k", "bucket(3, id)", "k, truncate(2, s)", "hour(kafka_timestamp)")
ORDERS = ("w", "s desc, id", "w desc")
# Those of a commit come twice: first the rows arrive, then they are arranged.
STEPS = ("arranged:1", "cas-applied:2", "cas-proposed:2", "manifest:2", "list:2", "metadata:2", "put-reply:1", "copy:2")


def change(cluster: Cluster, r: random.Random, sent: list[dict[str, Any]]) -> None:
    """Changes the configs and sends rows. The column `w` gets wider twice, and each round adds a column."""
    alter(cluster.bootstrap, "t", lake_partition_by=r.choice(SPECS), lake_sort_by=r.choice(ORDERS))
    turn = len(sent) // 30
    wide = (1, 1.5, "wide")[min(turn, 2)]
    rows = [
        {"id": len(sent) + n, "k": r.choice((None, 1, 2)), "s": r.choice("abc") * 3, "w": wide, f"c{turn}": n} for n in range(30)
    ]
    send(cluster.bootstrap, "t", [json.dumps(row).encode() for row in rows], **{"enable.idempotence": True})
    sent += rows


def logged(broker: Broker) -> int:
    """The rows that consumers can get from `t_log`."""
    catalog = engines.catalog(broker.http)
    return len(select(broker, "t_log", "kafka_offset")) if catalog.table_exists("lipno.t_log") else 0


def check(broker: Broker, sent: list[dict[str, Any]]) -> None:
    def is_filled() -> bool:
        # Once `w` has got text, it has only the numbers for good.
        return all(why.startswith("numbers only") for why in status(broker, "t")["columns_incomplete"].values())

    wait_for_lake(broker.lake_command, "t")
    wait_for(lambda: f"complete columns: {status(broker, 't')}", is_filled)
    arranged(broker, "t")
    expect(logged(broker), len(sent))
    expect(select(broker, "t", "id, k, s"), [(row["id"], row["k"], row["s"]) for row in sent])
    expect([json.loads(value) for value in values(broker, "t")], sent)
    verify(broker, "t")


def die_at(cluster: Cluster, step: str, r: random.Random, sent: list[dict[str, Any]]) -> None:
    """All brokers get the order, because a restart may give the table another owner. The first to die ends the round."""
    for broker in r.sample(cluster.brokers, 3):
        broker.kill()
        broker.crash_at = step
        broker.start()
        broker.crash_at = None
    cluster.wait_whole()
    change(cluster, r, sent)
    wait_for(f"a broker dies at {step}", lambda: any(broker.process.poll() is not None for broker in cluster.brokers))
    for broker in cluster.brokers:
        broker.kill()
        broker.start()
    cluster.wait_whole()


def campaign(context: Context, steps: tuple[str, ...]) -> None:
    r, sent = random.Random(len(steps)), list[dict[str, Any]]()
    with world(context, "shared folder", own=[*QUICK, AT_ONCE, "lake.cold.read.always=true"]) as (cluster, _):
        admin = AdminClient({"bootstrap.servers": cluster.bootstrap})
        config = {name.replace("_", "."): value for name, value in COLD.items()}
        admin.create_topics([NewTopic("t", 1, 3, config=config)])["t"].result(30)
        change(cluster, r, sent)
        check(cluster.brokers[0], sent)
        for step in steps:
            die_at(cluster, step, r, sent)
            check(r.choice(cluster.brokers), sent)
        wait_released(cluster.brokers[0], "t", len(sent))
        check(cluster.brokers[0], sent)
        context.note(f"{len(sent)} rows, {len(steps)} deaths at a step")


@pytest.mark.case("lake arranged: specs and types and owners change at random while brokers die at each step")
@pytest.mark.limit(1200)
@pytest.mark.full
def test_at_random(context: Context) -> None:
    campaign(context, STEPS * 2)


@pytest.mark.case("lake arranged: three brokers of a cold topic lose no row when the owner dies while it arranges")
def test_short(context: Context) -> None:
    campaign(context, STEPS[:1])


@pytest.mark.case("lake arranged: the wrong rule that commits without the log table is found")
def test_planted(context: Context) -> None:
    settings = [*QUICK, AT_ONCE, f"lake.url={context.work / 'lake'}"]
    with Broker(context.binary, context.work / "broker", settings, {"CRASH_TEST_WRONG": "ArrangedWithoutLog"}) as b:
        create(b.bootstrap, "t", lake_partition_by="k", **COLD)
        send(b.bootstrap, "t", [b'{"k": 1}', b'{"k": 2}'])
        arranged(b, "t")
        expect(logged(b), 0)
