"""Every client library with TLS, each kind of login and ACLs: the second table of docs/use/clients.md.

Each case has brokers of its own (secured.py), and alice has no right but those that Kafka's documentation names for her work.
"""

import contextlib
import functools
import re
import subprocess
import time
from collections.abc import Callable, Iterator

import pytest
from confluent_kafka import Consumer, KafkaError, TopicPartition
from confluent_kafka.admin import AclBinding, AdminClient

from cases.support.broker import wait_for
from cases.support.certificates import P256, RSA
from cases.support.clients import confluent, kcat
from cases.support.context import Context
from cases.support.drivers import CLIENTS, Driver, run
from cases.support.feed import Feed
from cases.support.matrix import PARTITIONS, in_order, numbered, say
from cases.support.progress import Progress
from cases.support.secured import LOGINS, MUTUAL, Secured, secured
from cases.support.variants import of_client

SESSION_SECONDS = 5
SHORT_SESSIONS = f"connections.max.reauth.ms={SESSION_SECONDS * 1000}"
# These connect anew when the broker ends their session.
CANNOT_RENEW = ("aiokafka", "librdkafka-2.0.2")
RIGHTS = (("WRITE", "TOPIC", "numbers"), ("READ", "TOPIC", "numbers"), ("READ", "GROUP", "readers"))


def check_numbers(s: Secured, topic: str, count: int) -> None:
    """Each partition has the numbers below `count`, once and in order."""
    rows: dict[int, list[int]] = {p: [] for p in range(PARTITIONS)}
    left = set(rows)
    with contextlib.closing(
        Consumer({**s.configs(), "group.id": "judge", "enable.partition.eof": True, "enable.auto.commit": False})
    ) as c:
        c.assign([TopicPartition(topic, p, 0) for p in rows])
        while left:
            for m in c.consume(500, timeout=0.1):
                if m.error():
                    assert m.error().code() == KafkaError._PARTITION_EOF, m.error()
                    left.discard(m.partition())
                else:
                    rows[m.partition()].append(int(m.value()))
    in_order(rows, dict.fromkeys(rows, count))


@contextlib.contextmanager
def feeding(producer: Driver) -> Iterator[Feed]:
    feed = Feed(lambda some: say(producer, [numbered(p, i) for i in some for p in range(PARTITIONS)]), each=2, pause=0.1)
    try:
        yield feed
    finally:
        feed.stop()


def through_changes(s: Secured, goes_on: Callable[[], None]) -> None:
    """The broker gets keys of both kinds. `goes_on` is called after each, when every earlier session has ended."""
    for kind in (RSA, P256):
        s.change_certificate(s.new, kind)
        time.sleep(0 if s.login == MUTUAL else SESSION_SECONDS)
        goes_on()


def produce_and_consume(context: Context, name: str, login: str) -> None:
    """An idempotent producer and a member of a group. The member trusts only the CA that the broker changes to."""
    with secured(context, login, SHORT_SESSIONS) as s:
        s.create("numbers")
        s.allow(*RIGHTS)
        with s.driver(name, "produce") as producer, feeding(producer) as feed:
            wait_for(lambda: f"an acknowledgement: {producer.complaints()[-5:]}", lambda: producer.of("sent"))
            s.change_certificate(s.new)
            with s.driver(
                name, "member", group="readers", security=s.security("alice") | {"ca": str(s.new.certificate)}
            ) as member:
                progress = Progress(member, producer)
                progress.reach(1)
                through_changes(s, lambda: progress.reach(feed.count + 5))
                if login != MUTUAL and name not in CANNOT_RENEW:
                    wait_for("sessions that are renewed on their connections", lambda: s.logins("renewed") >= 2)
                progress.reach(feed.stop())
                producer.leave()
                member.leave()
        check_numbers(s, "numbers", feed.count)
        assert s.logins("failed") == 0


def kcat_arguments(s: Secured, security: dict[str, str]) -> list[str]:
    return ["-b", s.bootstrap, *(f"-X{key}={value}" for key, value in confluent.secured(security).items())]


@pytest.mark.case("secured: kcat: {login}")
@pytest.mark.needs("openssl", "kcat")
@pytest.mark.full
@pytest.mark.parametrize("login", LOGINS)
def test_produce_and_consume_kcat(context: Context, login: str) -> None:
    """kcat ends when it loses its only broker, unless it has -E; its librdkafka cannot renew a session."""
    context.version(kcat.version())
    with secured(context, login, SHORT_SESSIONS) as s:
        s.create("numbers")
        s.allow(*RIGHTS)
        common = [*kcat_arguments(s, s.security("alice")), "-E", "-t", "numbers", "-p", "0"]
        lines: list[bytes] = []

        def read() -> list[bytes]:
            return kcat.run("-C", "-e", "-o", "beginning", "-Xfetch.wait.max.ms=10", *common, quiet=False).splitlines(
                keepends=True
            )

        with subprocess.Popen(["kcat", "-P", "-Xenable.idempotence=true", *common], stdin=subprocess.PIPE) as producer:

            def goes_on() -> None:
                before = len(lines)
                # It reads its input in blocks.
                lines.extend(b"%099d\n" % n for n in range(before, before + 200))
                producer.stdin.writelines(lines[before:])
                producer.stdin.flush()
                wait_for("further records", lambda: len(read()) > before)

            goes_on()
            through_changes(s, goes_on)
        assert producer.returncode == 0
        assert read() == lines


def acls(context: Context, name: str) -> None:
    """The library's admin client makes, lists and deletes ACLs."""
    with secured(context, "SCRAM-SHA-512") as s:
        admin = AdminClient(s.configs())
        alices = [2, "shop.", 4, "User:alice", "*", 4, 3]
        bobs = [[3, "readers", 3, "User:bob", "127.0.0.1", 3, 2], [5, "*", 3, "User:bob", "*", 2, 3]]
        # The Python package of librdkafka 2.0.2 has no name for transactional ids.
        bobs = bobs[:1] if name == "librdkafka-2.0.2" else bobs
        for done in admin.create_acls([AclBinding(*acl) for acl in bobs]).values():
            done.result(60)
        events = run(context, name, "acls", bootstrap=s.bootstrap, topic="shop.", security=s.security("admin"))
        assert sorted(e["acl"] for e in events if e["event"] == "listed") == [alices, *bobs], events
        assert sorted(e["acl"] for e in events if e["event"] == "deleted") == bobs, events
        assert [confluent.on_the_wire(a) for a in admin.describe_acls(confluent.acls_of(None)).result(60)] == [alices]


def refusals(context: Context, name: str) -> None:
    """A producer's user learns of a wrong password and of a missing right, and nothing is written."""
    with secured(context, "PLAIN") as s:
        s.create("numbers")
        s.allow(("WRITE", "TOPIC", "another"), ("READ", "TOPIC", "numbers"))
        wrong = s.security("alice") | {"password": s.password("nobody")}
        for security, text in (
            (wrong, rb"authentication.?failed"),
            (s.security("alice"), rb"topic.?authorization|not authorized"),
        ):
            if name == "kcat":
                command = ["kcat", "-P", "-t", "numbers", *kcat_arguments(s, security)]
                said = subprocess.run(command, input=b"0\n", capture_output=True, timeout=100).stderr
                assert re.search(text, said, re.IGNORECASE), said
            else:
                with s.driver(name, "produce", security=security) as d:
                    say(d, [numbered(0, 0)])
                    wait_for(
                        lambda: f"{text!r}: {d.complaints()[-5:]}", lambda: re.search(text, d.errors.read_bytes(), re.IGNORECASE)
                    )
                said = d.errors.read_bytes()
            s.said[f"the answer {text!r}"] = said
        check_numbers(s, "numbers", 0)


def copy(context: Context, name: str, brokers: int = 1) -> None:
    """A topic is copied in transactions. Of several brokers each is killed in turn."""
    with secured(context, "SCRAM-SHA-256", brokers=brokers) as s:
        # sarama has an id for each partition.
        ids = ["copying", *(f"copying-{p}" for p in range(PARTITIONS))]
        s.allow(*RIGHTS, ("WRITE", "TOPIC", "target"), *(("WRITE", "TRANSACTIONAL_ID", i) for i in ids))
        s.create("numbers", "target")
        s.wait_whole()
        with (
            s.driver("confluent-kafka", "produce") as producer,
            s.driver(name, "copy", to="target", group="readers", id="copying", pause=20, options=CLIENTS[name].copying) as copier,
            s.driver("confluent-kafka", "member", topic="target", group="judges", security=s.security("admin")) as reader,
            feeding(producer) as feed,
        ):
            progress = Progress(reader, copier, producer)
            progress.reach(10)
            s.change_certificate(s.new)
            for broker in s.brokers if brokers > 1 else ():
                broker.kill()
                progress.reach(feed.count + 5)
                broker.start()
                s.wait_whole()
            progress.reach(feed.stop())
            copier.leave()
        check_numbers(s, "target", feed.count)


SCENARIOS: dict[str, Callable[..., None]] = {
    **{login: functools.partial(produce_and_consume, login=login) for login in LOGINS},
    "transactions with ACLs": copy,
    "told when refused": refusals,
    "manages ACLs": acls,
}
# Each implementation and each login at least once; the others run with --full.
IN_THE_GATE = {
    "java-4": ("SCRAM-SHA-512",),
    "confluent-kafka": ("PLAIN", "transactions with ACLs", "told when refused"),
    "franz-go": ("SCRAM-SHA-256", "manages ACLs"),
    "sarama": (MUTUAL, "manages ACLs"),
    "kafkajs": (MUTUAL, "manages ACLs"),
    "kafka-python": (MUTUAL, "manages ACLs"),
    "aiokafka": (MUTUAL,),
    "librdkafka-2.0.2": ("manages ACLs",),
}


@pytest.mark.case("secured: {name}: {what}")
@pytest.mark.needs("openssl")
@pytest.mark.limit(180)
@pytest.mark.parametrize(
    ("name", "what"),
    [
        of_client(name, what, full=what not in IN_THE_GATE.get(name, ()))
        for name, client in CLIENTS.items()
        for what in SCENARIOS
        if what not in client.lacks
    ],
)
def test_scenario(context: Context, name: str, what: str) -> None:
    SCENARIOS[what](context, name=name)


@pytest.mark.case("secured: kcat: told when refused")
@pytest.mark.needs("openssl", "kcat")
@pytest.mark.full
def test_refusals_kcat(context: Context) -> None:
    refusals(context, "kcat")


@pytest.mark.case("secured cluster: exactly once through failovers")
@pytest.mark.needs("openssl", "java")
@pytest.mark.full
def test_copy_on_three(context: Context) -> None:
    copy(context, "java-4", brokers=3)
