"""Java, librdkafka and franz-go as members of share groups."""

import contextlib
import signal
import time
from collections import defaultdict
from collections.abc import Iterator
from itertools import chain

import pytest
from confluent_kafka import ShareConsumer, TopicPartition
from confluent_kafka.admin import NewPartitions

from cases.commands.program import Lipno, consumed
from cases.quotas.metered import CONSUME, Allowance, waited_ms
from cases.share_groups.members import (
    BRIEF,
    FRANZ,
    JAVA,
    LIBRARIES,
    LIBRDKAFKA,
    NEEDS,
    DrivenMember,
    Member,
    Queues,
    as_written,
    first_poll,
    values,
    work,
)
from cases.support.background import Background
from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster
from cases.support.cold import COLD, QUICK, wait_released
from cases.support.context import Context, logger
from cases.support.drivers import Driver
from cases.support.secured import secured
from cases.support.tools import CONFIGS, T

pytestmark = pytest.mark.needs(*NEEDS)

COUNTS = {"accept": [1], "reject": [1], "retry": [1, 2], "release": [1, 2, 3, 4, 5]}


@pytest.fixture
def brief(context: Context) -> Iterator[Broker]:
    with Broker(context.binary, context.work / "broker", [*BRIEF, "log.cleaner.backoff.ms=200"]) as broker:
        yield broker
        assert not broker.complaints(), broker.complaints()


def lag(context: Context, broker: Broker, group: str) -> int:
    return int(Lipno.at(context, broker).json("group", "describe", group)["lag"])


def wait_finished(context: Context, broker: Broker, group: str) -> None:
    def described() -> list[dict[str, int]]:
        return list(Lipno.at(context, broker).json("group", "describe", group)["partitions"])

    wait_for(lambda: f"no lag: {described()}", lambda: {partition["lag"] for partition in described()} == {0})


def check_verdicts(context: Context, *brokers: Broker) -> None:
    queues = Queues(context, *brokers)
    queues.create("jobs", 3)
    wanted = {}
    for partition in range(3):
        texts = [f"{word} {partition} {n}" for n in range(5) for word in COUNTS]
        queues.send("jobs", texts, partition)
        wanted |= {text: COUNTS[text.split()[0]] for text in texts}

    for library in LIBRARIES:
        queues.configure(library)
        counts = defaultdict(list)
        with queues.member(library, library, "jobs") as member:
            for delivery in work(member, len([*chain(*wanted.values())]), as_written):
                counts[delivery.value].append(delivery.count)
        assert counts == wanted, library
        wait_finished(context, brokers[0], library)


@pytest.mark.case("share groups: three libraries accept, reject and release up to the limit, on three brokers")
def test_verdicts(context: Context) -> None:
    with Cluster(context.binary, context.work) as cluster:
        check_verdicts(context, *cluster.brokers)


@pytest.mark.case("share groups: three libraries accept, reject and release up to the limit, on one broker")
@pytest.mark.full
def test_verdicts_alone(context: Context, broker: Broker) -> None:
    check_verdicts(context, broker)


@pytest.mark.case("share groups: with default settings, members of three libraries get each record of one partition once")
@pytest.mark.full
def test_defaults(context: Context, broker: Broker) -> None:
    """Each poll accepts the records of the one before."""
    queues = Queues(context, broker)
    queues.create("jobs")
    queues.configure("g")
    sent = [str(n) for n in range(30)]
    queues.send("jobs", sent)
    at = ["--bootstrap-server", broker.bootstrap, "--topic", "jobs", "--group", "g"]
    printed = context.tool_alone(T + "consumer.ConsoleShareConsumer", *at, "--max-messages", "30")
    assert printed.split() == sent
    wait_finished(context, broker, "g")

    polled: list[object] = []
    with ShareConsumer({**queues.configs, "group.id": "g", "logger": logger("librdkafka")}) as consumer:
        consumer.subscribe(["jobs"])
        with Driver(context, FRANZ, "drain", bootstrap=broker.bootstrap, group="g", topic="jobs") as franz:

            def counts() -> list[int]:
                polled.extend(consumer.poll(0.3))
                return [len(polled), sum(event["count"] for event in franz.of("drained"))]

            total = 0
            while not all(counts()):
                queues.send("jobs", sent)
                total += len(sent)
            wait_for("all records", lambda: sum(counts()) >= total and lag(context, broker, "g") == 0)
            franz.leave()
            assert sum(counts()) == total


@pytest.mark.case("share groups: a record comes again when its lock ends, or its member leaves or dies")
def test_locks(context: Context, brief: Broker) -> None:
    queues = Queues(context, brief)
    queues.create("jobs")
    queues.send("jobs", ["a", "b"])

    queues.configure("slow", share_record_lock_duration_ms="1000", share_delivery_count_limit="10")
    with queues.member(LIBRDKAFKA, "slow", "jobs") as slow, queues.member(LIBRDKAFKA, "slow", "jobs") as other:
        assert [delivery.count for delivery in first_poll(slow)] == [1, 1]
        queues.configure("slow", share_record_lock_duration_ms="60000")
        assert [delivery.count for delivery in first_poll(other)] == [2, 2]
        assert "INVALID_RECORD_STATE" in slow.acknowledge(["accept"] * 2)[0]
        assert other.acknowledge(["accept"] * 2) == {0: ""}

    # These locks outlast the wait for records.
    brief.stop()
    brief.settings.append("group.share.max.record.lock.duration.ms=3600000")
    brief.start()
    queues.configure("gone", share_record_lock_duration_ms="3600000")
    with queues.member(LIBRDKAFKA, "gone", "jobs") as leaving:
        first_poll(leaving)
    with DrivenMember(context, FRANZ, bootstrap=brief.bootstrap, group="gone", topic="jobs") as dying:
        assert [delivery.count for delivery in first_poll(dying)] == [2, 2]
        dying.crash()
    with queues.member(LIBRDKAFKA, "gone", "jobs") as last:
        assert [delivery.count for delivery in work(last, 2)] == [3, 3]


@pytest.mark.case("share groups: {library} gets no more than its limit of records, and renews their locks")
@pytest.mark.full
@pytest.mark.parametrize("library", [JAVA, FRANZ])
def test_renewal(context: Context, brief: Broker, library: str) -> None:
    queues = Queues(context, brief)
    queues.create("jobs")
    queues.send("jobs", map(str, range(20)))
    queues.configure("g", share_record_lock_duration_ms="8000")

    with queues.member(library, "g", "jobs", count=3) as member:
        polls = []
        while len([*chain(*polls)]) < 20:
            polls.append(work(member, 1))
        assert max(map(len, polls)) == 3
        assert [(d.offset, d.count) for poll in polls for d in poll] == [(n, 1) for n in range(20)]

        queues.send("jobs", ["long"])
        assert values(first_poll(member)) == ["long"]
        for _ in range(20):
            assert member.acknowledge(["renew"]) == {0: ""}
            time.sleep(0.5)
        assert member.acknowledge(["accept"]) == {0: ""}

        queues.send("jobs", ["next"])
        assert values(work(member, 1)) == ["next"]


@pytest.mark.case("share groups: the first start is stored before any delivery, and added partitions lose nothing")
def test_first_start(context: Context, brief: Broker) -> None:
    context.allow_lost_connections()
    queues = Queues(context, brief)
    queues.create("jobs")
    queues.send("jobs", ["old"], timestamp=int(time.time() * 1000) - 7_200_000)
    queues.send("jobs", ["recent"])

    for group, start, wanted in [("all", "earliest", ["old", "recent"]), ("hour", "by_duration:PT1H", ["recent"])]:
        queues.configure(group, share_auto_offset_reset=start)
        with queues.member(LIBRDKAFKA, group, "jobs") as member:
            assert values(work(member, len(wanted))) == wanted

    def start_of_latest() -> list[int | None]:
        groups = Lipno.at(context, brief).json("group", "list")
        described = Lipno.at(context, brief).json("group", "describe", "latest") if "latest" in str(groups) else {}
        return [partition["offset"] for partition in described.get("partitions", [])]

    # Nothing is acknowledged before the kill, so only the first start can have been stored.
    with queues.member(LIBRDKAFKA, "latest", "jobs") as member:
        wait_for("the first start", lambda: not member.poll() and start_of_latest() == [2])
    brief.kill()
    brief.start()
    queues.send("jobs", ["new"])
    queues.admin.create_partitions([NewPartitions("jobs", 2)])["jobs"].result(60)
    queues.send("jobs", ["added"], 1)
    with queues.member(LIBRDKAFKA, "latest", "jobs") as member:
        assert values(work(member, 2)) == ["new", "added"]


@contextlib.contextmanager
def brief_brokers(context: Context, size: int, name: str, env: dict[str, str]) -> Iterator[list[Broker]]:
    if size == 1:
        with Broker(context.binary, context.work / name, BRIEF, env) as broker:
            yield [broker]
        return

    with Cluster(context.binary, context.work / name, BRIEF, envs=[env] * 3) as cluster:
        yield cluster.brokers


def outlasts_kill(context: Context, library: str, brokers: list[Broker]) -> bool:
    """Whether the first record that a group with the default start got comes again, after its member and the brokers died."""
    queues = Queues(context, *brokers)
    queues.create("jobs")

    def offsets(member: Member) -> list[int]:
        queues.send("jobs", ["job"])
        return [delivery.offset for delivery in member.poll()]

    with queues.member(library, "g", "jobs", may_complain=True) as member:
        first = min(wait_for("a record", lambda: offsets(member)))
        for broker in brokers:
            broker.kill()
        # It must not give its records back, which would be the first change.
        if isinstance(member, DrivenMember):
            member.crash()
    for starting in [Background(broker.start) for broker in brokers]:
        starting.join()

    with queues.member(library, "g", "jobs", may_complain=True) as member:
        return bool(min(wait_for("a record", lambda: offsets(member))) <= first)


@pytest.mark.case("share groups: what {library} got first comes again after a kill of {size} brokers")
@pytest.mark.full
@pytest.mark.parametrize("size", [1, 3])
@pytest.mark.parametrize("library", LIBRARIES)
def test_first_delivery(context: Context, library: str, size: int) -> None:
    context.allow_lost_connections()
    with brief_brokers(context, size, "brokers", {}) as brokers:
        assert outlasts_kill(context, library, brokers)


@pytest.mark.case("share groups: a first start that is not stored is found")
def test_unstored_first_start(context: Context) -> None:
    context.allow_lost_connections()
    for name, env, is_right in [("right", {}, True), ("wrong", {"CRASH_TEST_WRONG": "FirstStartUnstored"}, False)]:
        with brief_brokers(context, 1, name, env) as brokers:
            assert outlasts_kill(context, FRANZ, brokers) == is_right


@contextlib.contextmanager
def frozen(member: Member) -> Iterator[None]:
    """Java and franz-go fetch by themselves, and would get their own records again."""
    if not isinstance(member, DrivenMember):
        yield
        return

    member.process.send_signal(signal.SIGSTOP)
    try:
        yield
    finally:
        member.process.send_signal(signal.SIGCONT)


@pytest.mark.case("share groups: the lock of {library} ends, and its late acknowledgement is refused, on {size} brokers")
@pytest.mark.full
@pytest.mark.parametrize("size", [1, 3])
@pytest.mark.parametrize("library", LIBRARIES)
def test_lock_ends(context: Context, library: str, size: int) -> None:
    with brief_brokers(context, size, "brokers", {}) as brokers:
        queues = Queues(context, *brokers)
        queues.create("jobs")
        queues.send("jobs", ["a", "b"])
        # Longer than a fetch waits that the member has sent ahead.
        queues.configure("g", share_record_lock_duration_ms="10000")

        with queues.member(library, "g", "jobs", may_complain=True) as slow:
            assert [delivery.count for delivery in first_poll(slow)] == [1, 1]
            with queues.member(LIBRDKAFKA, "g", "jobs") as other:
                with frozen(slow):
                    queues.configure("g", share_record_lock_duration_ms="60000")
                    assert [delivery.count for delivery in first_poll(other)] == [2, 2]
                assert slow.acknowledge(["reject"] * 2)[0]
                assert other.acknowledge(["accept"] * 2) == {0: ""}
        wait_finished(context, brokers[0], "g")


@pytest.mark.case("share groups: {library} follows added partitions, deleted records and a topic that is made anew")
@pytest.mark.full
@pytest.mark.parametrize("library", LIBRARIES)
def test_changes(context: Context, brief: Broker, library: str) -> None:
    context.allow_warning("jobs", "the topic is deleted on purpose")
    queues = Queues(context, brief)
    queues.create("jobs")
    queues.send("jobs", ["cut", "kept"])
    queues.configure("g")
    for done in queues.admin.delete_records([TopicPartition("jobs", 0, 1)]).values():
        done.result(60)

    with queues.member(library, "g", "jobs", may_complain=True) as member:
        assert values(work(member, 1)) == ["kept"]
        queues.admin.create_partitions([NewPartitions("jobs", 2)])["jobs"].result(60)
        queues.send("jobs", ["added"], 1)
        assert values(work(member, 1)) == ["added"]

    queues.admin.delete_topics(["jobs"])["jobs"].result(60)
    queues.create("jobs")
    queues.send("jobs", ["anew"])
    with queues.member(library, "g", "jobs") as member:
        assert values(work(member, 1)) == ["anew"]


@pytest.mark.case("share groups: no library gets aborted records or markers")
@pytest.mark.full
def test_transactions(context: Context, brief: Broker) -> None:
    queues = Queues(context, brief)
    queues.create("jobs")
    producer = queues.producer(transactional_id="t")
    producer.init_transactions(60)
    fates = ["aborted", "committed", "aborted", "aborted", "committed", "aborted"]
    for n, fate in enumerate(fates):
        producer.begin_transaction()
        # The third is wider than the group's window.
        for _ in range(3000 if n == 2 else 2):
            producer.produce("jobs", f"{fate} {n}")
        producer.flush(60)
        (producer.commit_transaction if fate == "committed" else producer.abort_transaction)(60)

    for library in LIBRARIES:
        queues.configure(library, share_isolation_level="read_committed")
        with queues.member(library, library, "jobs") as member:
            assert values(work(member, 4)) == ["committed 1"] * 2 + ["committed 4"] * 2, library
            wait_for("the end", lambda member=member, group=library: not member.poll() and lag(context, brief, group) == 0)

        queues.configure(f"all-{library}")
        with queues.member(library, f"all-{library}", "jobs") as member:
            assert len(work(member, 3010)) == 3010, library


@pytest.mark.case("share groups: every library reads a compacted topic, with {codec} batches")
@pytest.mark.full
@pytest.mark.parametrize("codec", ["none", "zstd"])
def test_compaction(context: Context, brief: Broker, codec: str) -> None:
    queues = Queues(context, brief)
    queues.create("jobs", cleanup_policy="compact", segment_ms="100", min_cleanable_dirty_ratio="0", max_compaction_lag_ms="200")
    # Batches lose their first, last, middle or all records. A producer's last batch stays even if it is empty.
    for keys in ["axb", "xxx", "xcx", "dxxe", "xx", "x", "y", "z"]:
        producer = queues.producer(linger_ms=1000, compression_type=codec)
        producer.list_topics("jobs", 60)
        for key in keys:
            producer.produce("jobs", key * 100, key)
        producer.flush(60)
        time.sleep(0.3)
    wait_for("the compaction", lambda: len(consumed(queues.configs, "jobs")) == 8)

    for library, count in [*((library, None) for library in LIBRARIES), (JAVA, 1), (FRANZ, 1)]:
        group = f"{library}-{count}"
        queues.configure(group)
        with queues.member(library, group, "jobs", count=count) as member:
            assert values(work(member, 8)) == [key * 100 for key in "abcdexyz"], group

        # Java 4.3 never acknowledges a fetch that has only a hole, if it has the next fetch already. The hole is then lent again.
        with queues.member(LIBRDKAFKA, group, "jobs") as successor:

            def is_finished(group: str = group) -> bool:
                assert not successor.poll(), group
                return lag(context, brief, group) == 0

            wait_for("no lag", is_finished)


@pytest.mark.case("share groups: every library reads a cold topic from its table")
@pytest.mark.full
def test_cold(context: Context) -> None:
    with Broker(context.binary, context.work / "broker", [*QUICK, f"lake.url={context.work / 'lake'}"]) as broker:
        queues = Queues(context, broker)
        queues.create("jobs", **COLD)
        texts = [f"{'retry' if n % 1000 == 7 else 'accept'} {n}" for n in range(5000)]
        queues.send("jobs", texts)
        wait_released(broker, "jobs", 5000)
        queues.send("jobs", ["accept last"])

        for library in LIBRARIES:
            queues.configure(library)
            with queues.member(library, library, "jobs") as member:
                seen = work(member, 5006, as_written)
            assert values(delivery for delivery in seen if delivery.count == 1) == [*texts, "accept last"], library
            wait_finished(context, broker, library)


@pytest.mark.case("share groups: members log in and need Read on group and topic")
@pytest.mark.needs("openssl")
@pytest.mark.full
def test_rights(context: Context) -> None:
    with secured(context, "SCRAM-SHA-256") as s:
        queues = Queues(context, *s.brokers, login=s.security("admin"))
        queues.create("jobs")
        queues.send("jobs", ["a"])
        for library in LIBRARIES:
            queues.configure(library)

        def refusal() -> str:
            arguments = {"bootstrap": s.bootstrap, "group": JAVA, "topic": "jobs", "security": s.security("alice")}
            with DrivenMember(context, JAVA, **arguments) as member, pytest.raises(AssertionError) as failure:
                first_poll(member)
            return str(failure.value) + member.errors.read_text()

        s.allow(("DESCRIBE", "TOPIC", "jobs"))
        assert "GroupAuthorizationException" in refusal()
        s.allow(*(("READ", "GROUP", library) for library in LIBRARIES))
        assert "TopicAuthorizationException" in refusal()

        s.allow(("READ", "TOPIC", "jobs"))
        for library in LIBRARIES:
            with queues.member(library, library, "jobs", security=s.security("alice")) as member:
                assert [(delivery.value, delivery.count) for delivery in work(member, 1)] == [("a", 1)], library


@pytest.mark.case("share groups: a quota slows {library} down, and no record comes twice")
@pytest.mark.full
@pytest.mark.parametrize("library", LIBRARIES)
def test_quota(context: Context, brief: Broker, library: str) -> None:
    context.allow_warning("hrottl", "the quota is meant to hold")
    queues = Queues(context, brief)
    queues.create("jobs")
    for _ in range(10):
        queues.send("jobs", ["x" * 10_000] * 5)
    queues.configure("g")
    quota = f"{CONSUME}=100000"
    context.tool(CONFIGS, "--bootstrap-server", brief.bootstrap, "--alter", "--client-defaults", "--add-config", quota)

    allowance = Allowance(100_000, 200_000)
    with queues.member(library, "g", "jobs", may_complain=True) as member:
        assert [(delivery.offset, delivery.count) for delivery in work(member, 50)] == [(n, 1) for n in range(50)]
        allowance.check(500_000)
    assert waited_ms(brief, CONSUME) > 0
