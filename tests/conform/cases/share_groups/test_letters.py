"""Dead letters: where they go, when they wait, and that none is dropped without a word."""

import json

import pytest
from confluent_kafka import KafkaException, TopicPartition

from cases.commands.program import Lipno, consumed
from cases.share_groups.members import LIBRDKAFKA, Queues, as_written, values, work
from cases.share_groups.watching import fetched, starts
from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster
from cases.support.cold import COLD, QUICK, wait_released
from cases.support.context import Context
from cases.support.tools import has

TAKES_LETTERS = {"errors_deadletterqueue_group_enable": "true"}


def letters(queues: Queues, topic: str, count: int) -> list[dict[str, str | None]]:
    wait_for(f"{count} dead letters", lambda: len(consumed(queues.configs, topic)) >= count)
    return [
        {name.removeprefix("__dlq.errors."): value and value.decode() for name, value in fields}
        for fields in ([*m.headers(), ("key", m.key()), ("value", m.value())] for m in consumed(queues.configs, topic))
    ]


@pytest.mark.case("share groups: dead letters say where their records are, and copy them from a cold topic")
def test_letters(context: Context) -> None:
    with Broker(context.binary, context.work / "broker", [*QUICK, f"lake.url={context.work / 'lake'}"]) as broker:
        queues = Queues(context, broker)
        queues.create("jobs", **COLD)
        queues.send("jobs", ["accept", "reject", "release"], key="k")
        wait_released(broker, "jobs", 3)
        queues.send("jobs", ["reject local"], key="k")

        queues.create("dlq.plain")
        for topic, why in [("dlq.none", "does not exist"), ("dlq.plain", "lacks"), ("jobs", "must begin with dlq.")]:
            with pytest.raises(KafkaException, match=why):
                queues.configure("g", errors_deadletterqueue_topic_name=topic)

        for group, copies in [("bare", False), ("copying", True)]:
            queues.create(f"dlq.{group}", **TAKES_LETTERS)
            queues.configure(
                group,
                errors_deadletterqueue_topic_name=f"dlq.{group}",
                errors_deadletterqueue_copy_record_enable=str(copies),
                share_delivery_count_limit="2",
            )
            with queues.member(LIBRDKAFKA, group, "jobs") as member:
                work(member, 5, as_written)

            found = sorted(letters(queues, f"dlq.{group}", 3), key=lambda letter: str(letter["offset"]))
            assert ["limit" in str(letter.pop("message")) for letter in found] == [False, True, False]
            assert found == [
                {"topic": "jobs", "partition": "0", "offset": offset, "group": group, "delivery.count": count}
                | ({"key": "k", "value": value} if copies else {"key": None, "value": None})
                for offset, count, value in [("1", "1", "reject"), ("2", "2", "release"), ("3", "1", "reject local")]
            ]
            wait_for("the start to pass them", lambda group=group: starts(context, broker, group) == [4])
        has(fetched(broker, "/metrics"), 'lipno_dead_letters_total{topic="dlq.copying"} 3')


@pytest.mark.case("share groups: a record that the broker cannot decompress gets a dead letter without a copy")
def test_unreadable(context: Context) -> None:
    with Broker(context.binary, context.work / "broker", ["lake.mode=off"]) as broker:
        queues = Queues(context, broker)
        queues.create("jobs")
        queues.create("dlq.jobs", **TAKES_LETTERS)
        queues.configure("g", errors_deadletterqueue_topic_name="dlq.jobs", errors_deadletterqueue_copy_record_enable="true")
        queues.send("jobs", ["reject before"])
        # It shrinks to less than a thousandth, which the broker does not unpack.
        producer = queues.producer(message_max_bytes=9_000_000, compression_type="zstd")
        producer.produce("jobs", "reject " + "x" * 3_000_000)
        assert producer.flush(60) == 0
        queues.send("jobs", ["reject after"])

        with queues.member(LIBRDKAFKA, "g", "jobs") as member:
            work(member, 3, as_written)
        assert [letter["value"] for letter in letters(queues, "dlq.jobs", 3)] == ["reject before", None, "reject after"]


def leave_letter_waiting(queues: Queues, group: str) -> None:
    """The group rejects the first record of `jobs`, while its dead-letter topic is missing."""
    topic = f"dlq.{group}"
    queues.create(topic, **TAKES_LETTERS)
    queues.configure(group, errors_deadletterqueue_topic_name=topic, errors_deadletterqueue_copy_record_enable="true")
    queues.admin.delete_topics([topic])[topic].result(60)
    with queues.member(LIBRDKAFKA, group, "jobs") as member:
        work(member, 1, as_written)


@pytest.mark.case("share groups: dead letters wait for their topic and show in the status, unless their group is deleted")
def test_waiting_letters(context: Context, broker: Broker) -> None:
    queues = Queues(context, broker)
    queues.create("jobs")
    queues.send("jobs", ["reject"])
    for group in ("kept", "deleted"):
        leave_letter_waiting(queues, group)

    def status() -> str:
        return fetched(broker, "/cluster/v1/status")

    wait_for(status, lambda: "dead letters wait" in status())
    assert starts(context, broker, "kept") == [0]

    Lipno.at(context, broker)("group", "delete", "deleted", "--yes")
    wait_for(status, lambda: "dlq.kept does not exist" in status() and "dlq.deleted" not in status())
    queues.create("dlq.kept", **TAKES_LETTERS)
    assert [letter["offset"] for letter in letters(queues, "dlq.kept", 1)] == ["0"]
    wait_for(status, lambda: json.loads(status())["is_healthy"] and starts(context, broker, "kept") == [1])


@pytest.mark.case("share groups: dropped letters and deleted records are counted and logged, and retention takes no letter")
def test_losses(context: Context) -> None:
    with Broker(context.binary, context.work / "broker", ["lake.mode=off"]) as broker:
        lipno = Lipno.at(context, broker)
        queues = Queues(context, broker)
        queues.create("jobs")
        queues.send("jobs", ["reject"])
        for group in ("reset", "deleted", "unset", "kept"):
            leave_letter_waiting(queues, group)

        lipno("group", "reset", "reset", "--to", "1", "--yes")
        lipno("group", "delete", "deleted", "--yes")
        queues.configure("unset", errors_deadletterqueue_topic_name="")
        for group in ("reset", "deleted", "unset"):
            wait_for(group, lambda group=group: f"group {group}: 1 waiting dead letters are dropped" in broker.log_text())
        has(fetched(broker, "/metrics"), "lipno_dead_letters_dropped_total 3")

        queues.admin.delete_records([TopicPartition("jobs", 0, 1)])[TopicPartition("jobs", 0)].result(60)
        queues.create("dlq.kept", **TAKES_LETTERS)
        assert [(letter["offset"], letter["value"]) for letter in letters(queues, "dlq.kept", 1)] == [("0", None)]
        wait_for("a word of the lost copy", lambda: "group kept: 1 offsets of jobs-0 were deleted" in broker.log_text())


@pytest.mark.case("share groups: records that are deleted before their delivery are counted and logged")
def test_missed_records(context: Context) -> None:
    with Broker(context.binary, context.work / "broker", ["lake.mode=off"]) as broker:
        queues = Queues(context, broker)
        queues.create("jobs")
        queues.send("jobs", ["first"])
        queues.configure("g")
        with queues.member(LIBRDKAFKA, "g", "jobs") as member:
            work(member, 1)

        queues.send("jobs", ["lost", "lost", "kept"])
        queues.admin.delete_records([TopicPartition("jobs", 0, 3)])[TopicPartition("jobs", 0)].result(60)
        with queues.member(LIBRDKAFKA, "g", "jobs") as member:
            assert values(work(member, 1)) == ["kept"]
        wait_for("the warning", lambda: "group g: 2 offsets of jobs-0 were deleted" in broker.log_text())
        has(fetched(broker, "/metrics"), "lipno_share_missed_offsets_total 2")


@pytest.mark.case("share groups: a new leader writes waiting dead letters although the group has no member")
def test_letters_after_failover(context: Context) -> None:
    context.allow_lost_connections()
    with Cluster(context.binary, context.work, ["lake.mode=off"]) as cluster:
        queues = Queues(context, *cluster.brokers)
        queues.create("jobs")
        queues.send("jobs", ["reject"])
        leave_letter_waiting(queues, "g")

        leader = cluster.brokers[queues.admin.list_topics("jobs", 60).topics["jobs"].partitions[0].leader - 1]
        leader.kill()
        leader.start()
        cluster.wait_whole()

        queues = Queues(context, *cluster.brokers)
        queues.create("dlq.g", **TAKES_LETTERS)
        assert letters(queues, "dlq.g", 1)[0]["value"] == "reject"
