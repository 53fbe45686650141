"""What an operator has for share groups: Kafka's tool, `lipno group`, the console, metrics and restores."""

import contextlib
import json

import pytest

from cases.commands.program import Lipno
from cases.share_groups.members import LIBRDKAFKA, Queues, as_written, first_poll, values, work
from cases.share_groups.watching import fetched, starts
from cases.streams.wire import Wire, codes
from cases.support import browser
from cases.support.broker import Broker, wait_for
from cases.support.cold import COLD, QUICK, restore, wait_released
from cases.support.context import Context
from cases.support.tools import T, has, rows

SHARE_GROUPS = T + "consumer.group.ShareGroupCommand"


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
