"""A consumer group of real clients, and what its members read."""

from collections import Counter
from typing import Self

from confluent_kafka import ConsumerGroupTopicPartitions, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from cases.support.broker import wait_for
from cases.support.drivers import Driver

PARTITIONS = 6


class JavaMember:
    """A Java client in the JVM host."""

    count = 0

    def __init__(self, context, topic, group, options):
        JavaMember.count += 1
        self.context = context
        self.id = f"{topic}-{JavaMember.count}"
        self.events = []
        properties = {
            "group.id": group,
            "auto.offset.reset": "earliest",
            "enable.auto.commit": "false",
            "session.timeout.ms": "6000",
            "heartbeat.interval.ms": "1000",
            **options,
        }
        properties = {k: v for k, v in properties.items() if v is not None}
        context.java("member.start", id=self.id, bootstrap=context.bootstrap, topic=topic, properties=properties)
        self.running = True

    def poll(self):
        if self.running:
            self.events += self.context.java("member.events", id=self.id)["events"]
        return self.events

    def leave(self):
        self.running = False
        self.events += self.context.java("member.stop", id=self.id)["events"]

    def end(self):
        if self.running:
            self.leave()

    def complaints(self):
        """None here: the client suite reads the JVM's log when it ends."""
        return []


def assigned(member):
    """The partitions that a member has now."""
    has = [e for e in member.poll() if e["event"] == "has"]
    return has[-1]["partitions"] if has else []


def consumed(members):
    """partition -> offsets in the order in which they were handed out."""
    out = {p: [] for p in range(PARTITIONS)}
    for m in members:
        for e in m.poll():
            if e["event"] == "records":
                out[e["partition"]] += range(e["first"], e["first"] + e["count"])
    return out


class Group:
    """A topic, a producer of numbered records, and the members that there ever were."""

    def __init__(self, context, client, name, options=None):
        self.context, self.client, self.name, self.options = context, client, name, options or {}
        self.topic = f"g.{name}"
        self.members = []
        self.produced = 0
        self.admin = AdminClient({"bootstrap.servers": context.bootstrap})
        for f in self.admin.create_topics([NewTopic(self.topic, PARTITIONS, 1)]).values():
            f.result(30)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_):
        for m in self.members:
            m.end()

    def produce(self, each):
        p = Producer({"bootstrap.servers": self.context.bootstrap, "enable.idempotence": True})
        for partition in range(PARTITIONS):
            for _ in range(each):
                p.produce(self.topic, value=b"x", partition=partition)
        assert p.flush(30) == 0
        self.produced += each

    def start(self, client=None, options=None):
        client, options = client or self.client, {**self.options, **(options or {})}
        m: JavaMember | Driver
        if client == "java":
            m = JavaMember(self.context, self.topic, self.name, options)
        else:
            m = Driver(self.context, client, "member", topic=self.topic, group=self.name, options=options)
        self.members.append(m)
        return m

    def balanced(self, *members):
        """Waits until these members share the partitions evenly."""
        share = PARTITIONS // len(members)

        def even():
            has = [assigned(m) for m in members]
            flat = sorted(p for h in has for p in h)
            return flat == list(range(PARTITIONS)) and all(len(h) == share for h in has) and has

        return wait_for(lambda: f"{len(members)} members balanced: {[m.poll()[-4:] for m in members]}", even)

    def all_read(self):
        def complete():
            return all(set(o) >= set(range(self.produced)) for o in consumed(self.members).values())

        def missing():
            got = consumed(self.members)
            return {p: len(set(o)) for p, o in got.items()}

        wait_for(lambda: f"all {self.produced} records of each partition: {missing()}", complete)

    def committed(self):
        wanted = [ConsumerGroupTopicPartitions(self.name)]
        result = self.admin.list_consumer_group_offsets(wanted)[self.name].result(30)
        return {p.partition: p.offset for p in result.topic_partitions if p.topic == self.topic}

    def state(self):
        described = self.admin.describe_consumer_groups([self.name])[self.name].result(30)
        return described.state.name

    def check_once(self, twice=None):
        """Every offset exactly once, in order; in the partitions `twice` some may be repeated."""
        for p, offsets in consumed(self.members).items():
            if twice and p in twice:
                assert sorted(set(offsets)) == list(range(self.produced)), f"partition {p}: gaps"
            else:
                assert sorted(offsets) == list(range(self.produced)), f"partition {p}: {repeats(offsets)}"

    def check_quiet(self, *allowed):
        bad = {"error", "commit failed", "failed", "lost"} - set(allowed)
        seen = [e for m in self.members for e in m.poll() if e["event"] in bad]
        seen += [line for m in self.members for line in m.complaints()]
        assert not seen, seen[:10]


def repeats(offsets):
    return sorted((Counter(offsets) - Counter(set(offsets))).elements())[:20]


def come_and_go(context, client, name="eager", options=None):
    with Group(context, client, f"{name}-{client}", options) as g:
        g.produce(300)
        a = g.start()
        g.balanced(a)
        b = g.start()
        g.balanced(a, b)
        g.produce(300)
        c = g.start()
        g.balanced(a, b, c)
        g.produce(300)
        g.all_read()
        b.leave()
        g.balanced(a, c)
        twice = set()
        if client != "java":
            twice = set(assigned(c))
            g.produce(300)
            c.crash()
            g.produce(300)
            # Only when its session has ended does the other get everything.
            g.balanced(a)
            c = g.start()
            g.balanced(a, c)
        g.produce(300)
        g.all_read()
        a.leave()
        c.leave()
        g.check_once(twice)
        g.check_quiet(*(["commit failed"] if client in ("kafka-python", "aiokafka") else []))
        wait_for("an empty group", lambda: g.state() == "EMPTY")
        assert g.committed() == dict.fromkeys(range(PARTITIONS), g.produced), g.committed()
        # A new member goes on where the group stopped.
        g.produce(10)
        d = g.start()
        g.all_read()
        d.leave()
        g.check_once(twice)
        assert g.committed() == dict.fromkeys(range(PARTITIONS), g.produced), g.committed()


# The broker assigns, and says how often it wants to hear of its members (KIP-848).
CONSUMER = {
    "group.protocol": "consumer",
    "session.timeout.ms": None,
    "heartbeat.interval.ms": None,
    "partition.assignment.strategy": None,
}
