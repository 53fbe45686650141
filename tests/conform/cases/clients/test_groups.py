"""Classic groups with real clients: joins, leaves, a crash, static members, cooperative and eager, seek by time.

Each group reads a topic of numbered records while its members come and go. At the end every offset was handed out;
only what a crashed member had not committed may come twice; the commits stand at the ends; a new member of the same
group goes on there.
"""

import json

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from cases.support.broker import Broker, wait_for
from cases.support.context import Context
from cases.support.groups import CONSUMER, PARTITIONS, Group, assigned, come_and_go
from cases.support.variants import variant

pytestmark = pytest.mark.cold_reads


@pytest.mark.case("groups: {client}, the consumer protocol, members come, go and crash")
@pytest.mark.parametrize("client", ["confluent-kafka", variant("java", needs=["java"])])
def test_members_come_and_go(context: Context, client: str) -> None:
    come_and_go(context, client, "consumer", CONSUMER)


def cooperative(context, client, options, name="cooperative"):
    with Group(context, client, f"{name}-{client}", options) as g:
        g.produce(200)
        a = g.start()
        g.balanced(a)
        b = g.start()
        g.balanced(a, b)
        g.produce(200)
        c = g.start()
        # Records that come while the members join again make them commit in the middle of it.
        wait_for("the third member's partitions", lambda: g.produce(1) or assigned(c))
        g.balanced(a, b, c)
        g.produce(200)
        g.all_read()
        # Nobody ever gave up a partition that it kept afterwards: that is what cooperative means.
        revoked = [e["partitions"] for e in a.poll() if e["event"] == "revoked" and e["partitions"]]
        assert sorted(p for r in revoked for p in r) == sorted(set(range(PARTITIONS)) - set(assigned(a))), revoked
        b.leave()
        g.balanced(a, c)
        revoked_later = [e["partitions"] for e in a.poll() if e["event"] == "revoked" and e["partitions"]]
        assert revoked_later == revoked, f"a lost partitions because another left: {revoked_later}"
        g.produce(200)
        g.all_read()
        a.leave()
        c.leave()
        g.check_once()
        g.check_quiet()
        assert g.committed() == dict.fromkeys(range(PARTITIONS), g.produced)


STICKY = "org.apache.kafka.clients.consumer.CooperativeStickyAssignor"


@pytest.mark.case("groups: confluent, cooperative-sticky")
def test_sticky_confluent(context: Context) -> None:
    cooperative(context, "confluent-kafka", {"partition.assignment.strategy": "cooperative-sticky"})


@pytest.mark.case("groups: java, cooperative-sticky")
@pytest.mark.needs("java")
def test_sticky_java(context: Context) -> None:
    cooperative(context, "java", {"partition.assignment.strategy": STICKY})


@pytest.mark.case("groups: confluent, the consumer protocol, nobody gives up what it keeps")
def test_incremental_confluent(context: Context) -> None:
    cooperative(context, "confluent-kafka", CONSUMER, "incremental")


@pytest.mark.case("groups: java, the consumer protocol, nobody gives up what it keeps")
@pytest.mark.needs("java")
def test_incremental_java(context: Context) -> None:
    cooperative(context, "java", CONSUMER, "incremental")


@pytest.mark.case("groups: from the classic to the consumer protocol and back, live")
@pytest.mark.needs("java")
def test_migration(context):
    classic = {"partition.assignment.strategy": STICKY}
    with Group(context, "java", "migration") as g:
        g.produce(200)
        a = g.start(options=classic)
        b = g.start(options=classic)
        g.balanced(a, b)
        # One after the other is replaced, as in a rolling restart.
        c = g.start(options=CONSUMER)
        g.balanced(a, b, c)
        g.produce(200)
        g.all_read()
        a.leave()
        d = g.start("confluent-kafka", CONSUMER)
        g.balanced(b, c, d)
        b.leave()
        g.balanced(c, d)
        g.produce(200)
        g.all_read()
        # And back.
        e = g.start(options=classic)
        g.balanced(c, d, e)
        c.leave()
        d.leave()
        g.balanced(e)
        f = g.start(options=classic)
        g.balanced(e, f)
        g.produce(200)
        g.all_read()
        e.leave()
        f.leave()
        g.check_once()
        assert g.committed() == dict.fromkeys(range(PARTITIONS), g.produced)


@pytest.mark.case("groups: java, static members restart without a rebalance")
@pytest.mark.needs("java")
def test_static_java(context):
    with Group(context, "java", "static-java") as g:
        g.produce(100)
        a = g.start(options={"group.instance.id": "one"})
        g.balanced(a)
        b = g.start(options={"group.instance.id": "two"})
        shares = g.balanced(a, b)
        g.all_read()
        generation = [e for e in a.poll() if e["event"] == "has"][-1]["generation"]
        seen = len(a.poll())
        b.leave()
        g.produce(100)
        again = g.start(options={"group.instance.id": "two"})
        assert g.balanced(a, again) == shares
        g.all_read()
        has = [e for e in again.poll() if e["event"] == "has"][-1]
        assert has["generation"] == generation, "a static member's restart began a new generation"
        moved = [e for e in a.poll()[seen:] if e["event"] in ("revoked", "assigned")]
        assert not moved, f"the other member noticed: {moved}"
        # The leader of the group restarts, too: still the same generation.
        a.leave()
        leader = g.start(options={"group.instance.id": "one"})
        assert g.balanced(leader, again) == shares
        has = [e for e in leader.poll() if e["event"] == "has"][-1]
        assert has["generation"] == generation, "the static leader's restart began a new generation"
        leader.leave()
        again.leave()
        g.check_once()
        # Static members do not leave by closing: an administrator removes them.
        out = context.tool(
            "org.apache.kafka.tools.consumer.group.ConsumerGroupCommand",
            *f"--bootstrap-server {context.bootstrap} --describe --group {g.name} --members".split(),
        )
        assert "one" in out and "two" in out, out
        context.java("remove_members", bootstrap=context.bootstrap, group=g.name, instances=["one", "two"])
        wait_for("an empty group", lambda: g.state() == "EMPTY")
        assert g.committed() == dict.fromkeys(range(PARTITIONS), g.produced)


@pytest.mark.case("groups: confluent, static members, and a twin is fenced")
def test_static_confluent(context):
    with Group(context, "confluent-kafka", "static-confluent") as g:
        g.produce(100)
        a = g.start(options={"group.instance.id": "one"})
        b = g.start(options={"group.instance.id": "two"})
        shares = g.balanced(a, b)
        g.all_read()
        seen = len(a.poll())
        b.leave()
        g.produce(100)
        again = g.start(options={"group.instance.id": "two"})
        assert g.balanced(a, again) == shares
        g.all_read()
        moved = [e for e in a.poll()[seen:] if e["event"] in ("revoked", "assigned")]
        assert not moved, f"the other member noticed: {moved}"
        g.check_once()
        # A twin with the same instance id takes the place; the elder is told that it is fenced, fatally.
        twin = g.start(options={"group.instance.id": "two"})
        fatal = wait_for(
            "the elder to be fenced",
            lambda: [e for e in again.poll() if e["event"] == "error" and e["fatal"]],
        )
        assert "fenced" in fatal[0]["text"].lower(), fatal
        assert g.balanced(a, twin) == shares
        a.leave()
        twin.leave()


@pytest.mark.case("groups: clients of four libraries share one group")
@pytest.mark.needs("java")
def test_mixed(context):
    java = {"partition.assignment.strategy": "org.apache.kafka.clients.consumer.RangeAssignor"}
    with Group(context, "confluent-kafka", "mixed") as g:
        g.produce(300)
        a = g.start("confluent-kafka", {"partition.assignment.strategy": "range"})
        b = g.start("kafka-python")
        g.balanced(a, b)
        g.produce(300)
        c = g.start("java", java)
        g.balanced(a, b, c)
        g.produce(300)
        a.leave()
        d = g.start("aiokafka")
        g.balanced(b, c, d)
        g.produce(300)
        g.all_read()
        for m in (b, c, d):
            m.leave()
        g.check_once()
        assert g.committed() == dict.fromkeys(range(PARTITIONS), g.produced)


@pytest.mark.case("groups: the broker restarts and nobody is asked to join again")
@pytest.mark.needs("java")
def test_broker_restarts(context, folder):
    """Groups are read back from their topic: same members, same generation, with SIGTERM and with kill -9."""
    with Broker(context.binary, folder) as broker:
        own = Context({**context.values, "bootstrap": broker.bootstrap})
        # Java and librdkafka say that a broker went away; that is what happens here.
        with Group(own, "java", "restart") as g:
            g.produce(100)
            long = {"session.timeout.ms": "20000"}
            # By default a Java client that reaches no broker forgets all topics, and so its member joins again.
            java = {
                "metadata.recovery.strategy": "none",
                "partition.assignment.strategy": "org.apache.kafka.clients.consumer.RangeAssignor",
            }
            a = g.start("java", java | long)
            b = g.start("confluent-kafka", {"partition.assignment.strategy": "range"} | long)
            shares = g.balanced(a, b)
            g.all_read()
            generation = [e for e in a.poll() if e["event"] == "has"][-1]["generation"]
            seen = {m: len(m.poll()) for m in (a, b)}
            for stop in (broker.stop, broker.kill):
                stop()
                broker.start()
                g.produce(100)
                g.all_read()
            now = [assigned(m) for m in (a, b)]
            assert now == shares, (now, shares)
            now = [e for e in a.poll() if e["event"] == "has"][-1]["generation"]
            assert now == generation, (now, generation, a.poll(), b.poll())
            for m in (a, b):
                moved = [e for e in m.poll()[seen[m] :] if e["event"] in ("revoked", "assigned", "lost")]
                assert not moved, moved
            a.leave()
            b.leave()
            g.check_once(twice=range(PARTITIONS))
            committed = g.committed()
            assert committed == dict.fromkeys(range(PARTITIONS), g.produced), (committed, a.poll()[-5:], b.poll()[-5:])
        code = broker.stop()
        assert code == 0, code
        bad = [line for line in broker.complaints() if "torn bytes" not in line]
        assert not bad, bad[:5]


@pytest.mark.case("groups: kcat -G, an old librdkafka")
@pytest.mark.needs("kcat")
def test_old_librdkafka(context):
    from cases.support.clients import kcat

    with Group(context, "confluent-kafka", "kcat") as g:
        g.produce(50)
        # -e: ends when every partition has been read.
        options = f"-b {context.bootstrap} -G kcat {g.topic} -q -e -X auto.offset.reset=earliest".split()
        out = kcat.run(*options, "-f", "%p %o\n", quiet=False)
        got = sorted(tuple(map(int, line.split())) for line in out.decode().splitlines())
        assert got == [(p, o) for p in range(PARTITIONS) for o in range(50)], got[:10]
        wait_for("an empty group", lambda: g.state() == "EMPTY")
        assert g.committed() == dict.fromkeys(range(PARTITIONS), 50), g.committed()
        out = json.loads(kcat.run("-L", "-J", "-b", context.bootstrap, "-t", g.topic))
        assert len(out["topics"][0]["partitions"]) == PARTITIONS and out["controllerid"] == 1, out
        out = kcat.run("-Q", "-b", context.bootstrap, "-t", f"{g.topic}:0:-1", "-t", f"{g.topic}:1:-2").decode()
        assert f"{g.topic} [0] offset 50" in out and f"{g.topic} [1] offset 0" in out, out


@pytest.mark.case("groups: seek by time and by offset")
@pytest.mark.needs("java")
def test_seek(context):
    from kafka import KafkaConsumer
    from kafka import TopicPartition as KafkaPythonPartition

    base = 1_700_000_000_000
    admin = AdminClient({"bootstrap.servers": context.bootstrap})
    for f in admin.create_topics([NewTopic("g.seek", 2, 1)]).values():
        f.result(30)
    p = Producer({"bootstrap.servers": context.bootstrap, "compression.type": "zstd"})
    for i in range(2000):
        p.produce("g.seek", value=b"%d" % i, partition=i % 2, timestamp=base + i)
    assert p.flush(30) == 0
    # Time t is record t: offset t / 2 in its partition, the next one in the other.
    for t in (0, 1, 777, 1998, 1999):
        want = {0: (t + 1) // 2, 1: t // 2}
        want = {q: o if o < 1000 else -1 for q, o in want.items()}
        found = context.java("offsets_for_time", bootstrap=context.bootstrap, topic="g.seek", time=base + t)
        assert {int(q): o for q, o in found.items()} == want, (t, found, want)
        c = Consumer({"bootstrap.servers": context.bootstrap, "group.id": "seek", "enable.auto.commit": False})
        got = c.offsets_for_times([TopicPartition("g.seek", q, base + t) for q in (0, 1)], timeout=30)
        # librdkafka answers "none" with the end.
        assert {x.partition: x.offset for x in got} == {q: o if o >= 0 else -1 for q, o in want.items()}, got
        if want[0] >= 0:
            c.assign([TopicPartition("g.seek", 0, got[0].offset)])
            assert c.poll(10).value() == b"%d" % (want[0] * 2)
        c.close()
        k = KafkaConsumer(bootstrap_servers=context.bootstrap, enable_auto_commit=False)
        got = k.offsets_for_times({KafkaPythonPartition("g.seek", q): base + t for q in (0, 1)})
        assert {x.partition: (o.offset if o else -1) for x, o in got.items()} == want, got
        k.close()
