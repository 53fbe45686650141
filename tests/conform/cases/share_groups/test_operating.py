"""Dead letters, and what an operator has for share groups: Kafka's tool, `lipno group`, the console, metrics and restores."""

import contextlib
import json
import urllib.request

import pytest
from confluent_kafka import KafkaException

from cases.commands.program import Lipno, consumed
from cases.share_groups.members import LIBRDKAFKA, Queues, as_written, first_poll, values, work
from cases.streams.wire import Wire, codes
from cases.support import browser
from cases.support.broker import Broker, wait_for
from cases.support.cold import COLD, QUICK, restore, wait_released
from cases.support.context import Context
from cases.support.tools import T, has, rows

SHARE_GROUPS = T + "consumer.group.ShareGroupCommand"
TAKES_LETTERS = {"errors_deadletterqueue_group_enable": "true"}


def fetched(broker: Broker, path: str) -> str:
    with urllib.request.urlopen(f"http://{broker.http}{path}", timeout=60) as answer:
        return str(answer.read().decode())


def letters(queues: Queues, topic: str, count: int) -> list[dict[str, str | None]]:
    wait_for(f"{count} dead letters", lambda: len(consumed(queues.configs, topic)) >= count)
    return [
        {name.removeprefix("__dlq.errors."): value and value.decode() for name, value in fields}
        for fields in ([*m.headers(), ("key", m.key()), ("value", m.value())] for m in consumed(queues.configs, topic))
    ]


def starts(context: Context, broker: Broker, group: str) -> list[int | None]:
    return [partition["offset"] for partition in Lipno.at(context, broker).json("group", "describe", group)["partitions"]]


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


@pytest.mark.case("share groups: dead letters wait for their topic and show in the status, unless their group is deleted")
def test_waiting_letters(context: Context, broker: Broker) -> None:
    queues = Queues(context, broker)
    queues.create("jobs")
    queues.send("jobs", ["reject"])
    for group in ("kept", "deleted"):
        queues.create(f"dlq.{group}", **TAKES_LETTERS)
        queues.configure(group, errors_deadletterqueue_topic_name=f"dlq.{group}")
        queues.admin.delete_topics([f"dlq.{group}"])[f"dlq.{group}"].result(60)
        with queues.member(LIBRDKAFKA, group, "jobs") as member:
            work(member, 1, as_written)

    def status() -> str:
        return fetched(broker, "/cluster/v1/status")

    wait_for(status, lambda: "dead letters wait" in status())
    assert starts(context, broker, "kept") == [0]

    Lipno.at(context, broker)("group", "delete", "deleted", "--yes")
    wait_for(status, lambda: "dlq.kept does not exist" in status() and "dlq.deleted" not in status())
    queues.create("dlq.kept", **TAKES_LETTERS)
    assert [letter["offset"] for letter in letters(queues, "dlq.kept", 1)] == ["0"]
    wait_for(status, lambda: json.loads(status())["is_healthy"] and starts(context, broker, "kept") == [1])


@pytest.mark.case("share groups: kafka-share-groups lists, describes, resets and deletes")
@pytest.mark.needs("java")
def test_kafkas_tool(context: Context, broker: Broker) -> None:
    def tool(*words: str) -> str:
        return str(context.tool(SHARE_GROUPS, "--bootstrap-server", broker.bootstrap, *words))

    def start_and_lag() -> list[tuple[str, str]]:
        head, *lines = rows(tool("--describe", "--group", "g"))
        return [(line[head.index("START-OFFSET")], line[head.index("LAG")]) for line in lines]

    queues = Queues(context, broker)
    queues.create("jobs")
    queues.send("jobs", "abcd")
    queues.configure("g")
    with queues.member(LIBRDKAFKA, "g", "jobs") as member:
        first_poll(member)
        assert member.acknowledge(["accept", "release", "accept", "release"]) == {0: ""}
        assert rows(tool("--list", "--state"))[1:] == [["g", "Stable"]]
        has(tool("--describe", "--group", "g", "--members", "--verbose"), "rdkafka", "jobs:0")
        has(tool("--describe", "--group", "g", "--state"), "Stable")
        assert start_and_lag() == [("1", "2")]

    # The leader still has the state from before each change.
    tool("--reset-offsets", "--group", "g", "--topic", "jobs", "--to-earliest", "--execute")
    assert start_and_lag() == [("0", "4")]
    for change in ([], ["--delete-offsets", "--topic", "jobs"], ["--delete"]):
        if change:
            tool("--group", "g", *change)
            queues.configure("g")
        with queues.member(LIBRDKAFKA, "g", "jobs") as member:
            assert [(delivery.value, delivery.count) for delivery in work(member, 4)] == [(value, 1) for value in "abcd"]

    has(tool("--delete", "--group", "g"), "successful")
    assert not rows(tool("--list"))


@pytest.mark.case("share groups: lipno group, the console and metrics show and reset them")
def test_own_tools(context: Context, broker: Broker) -> None:
    lipno = Lipno.at(context, broker)
    queues = Queues(context, broker)
    queues.create("jobs")
    queues.send("jobs", "abcd")
    queues.configure("g")

    with queues.member(LIBRDKAFKA, "g", "jobs") as member:
        first_poll(member)
        member.acknowledge(["accept", "release", "release", "release"])
        has(lipno("group", "list"), "g", "Stable")
        has(lipno("group", "describe", "g"), "1 members, lag 3", "rdkafka")
        assert lipno.json("group", "describe", "g")["protocol"] == "share"
        has(lipno("group", "reset", "g", "--to", "start", "--yes", code=2), "members")
        has(fetched(broker, "/metrics"), "lipno_share_sessions 1", 'lipno_consumer_lag{group="g",topic="jobs",partition="0"} 3')

        def listed() -> list[tuple[str, str, int]]:
            return [(group["name"], group["kind"], group["lag"]) for group in browser.get(broker, "groups")["groups"]["items"]]

        wait_for(lambda: f"the group in {listed()}", lambda: listed() == [("g", "share", 3)])
        has(json.dumps(browser.get(broker, "group?group=g")), "rdkafka", "jobs")

    lipno("group", "reset", "g", "--to", "2", "--yes")
    with queues.member(LIBRDKAFKA, "g", "jobs") as member:
        assert values(work(member, 2)) == ["c", "d"]

    assert browser.call(broker, "POST", "topics/jobs/reset?group=g&confirm=g", {"offsets": {"0": 3}})[0] == 200
    assert starts(context, broker, "g") == [3]
    assert browser.call(broker, "DELETE", "group?group=g&confirm=g")[0] == 200
    assert "Empty" not in lipno("group", "list")
    wait_for("the session to end", lambda: "lipno_share_sessions 0" in fetched(broker, "/metrics"))


@pytest.mark.case("share groups: the console's pages show one")
@pytest.mark.needs(*browser.NEEDS)
@pytest.mark.full
def test_pages(context: Context, broker: Broker) -> None:
    queues = Queues(context, broker)
    queues.create("jobs")
    queues.send("jobs", "abcd")
    queues.configure("workers")

    with queues.member(LIBRDKAFKA, "workers", "jobs") as member, browser.browser(context) as chromium:
        work(member, 4)
        console = chromium.console(broker, "groups")
        console.says("share")
        console.click("workers")
        console.says("rdkafka")
        console.says("jobs")


@pytest.mark.case("share groups: a restore brings back their starts and configs")
def test_restore(context: Context) -> None:
    with Broker(context.binary, context.work / "broker", [*QUICK, f"lake.url={context.work / 'lake'}"]) as broker:
        queues = Queues(context, broker)
        queues.create("jobs", **COLD)
        queues.send("jobs", "ab")
        queues.configure("g", share_delivery_count_limit="2")
        with queues.member(LIBRDKAFKA, "g", "jobs") as member:
            work(member, 2)
        queues.send("jobs", ["release"])
        wait_released(broker, "jobs", 3)

        # A stop in good order saves the groups' offsets.
        assert broker.stop() == 0
        restore(broker)
        broker.start()

        assert Lipno.at(context, broker).json("group", "describe", "g")["protocol"] == "share"
        with Queues(context, broker).member(LIBRDKAFKA, "g", "jobs") as member:
            assert [(delivery.offset, delivery.count) for delivery in work(member, 2, as_written)] == [(2, 1), (2, 2)]
        assert starts(context, broker, "g") == [3]


@pytest.mark.case("share groups: one connection cannot take all sessions")
def test_sessions_of_one_connection(context: Context) -> None:
    def opened(wire: Wire, member: int) -> list[int]:
        return codes(wire("ShareFetch", 2, GroupId="greedy", MemberId=f"m{member}", ShareSessionEpoch=0))

    with contextlib.closing(Wire(context.bootstrap)) as greedy, contextlib.closing(Wire(context.bootstrap)) as other:
        assert [opened(greedy, member) for member in range(9)] == [[]] * 8 + [[133]]
        assert opened(greedy, 0) == [], "a session is replaced"
        assert opened(other, 8) == []
