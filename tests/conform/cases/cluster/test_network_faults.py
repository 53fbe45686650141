"""Faults of hosts and links under real clients, most of them with their default settings.

A fault lasts until every client has got on in spite of it. At the end each record is there once and in order, no committed offset
went back, the judge of histories finds nothing, and the tables equal their logs. The longest pauses are noted, not judged.
"""

import contextlib
import gc
import os
import random
import signal
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient

from cases.cluster.history import History, Seen
from cases.cluster.probes import IMPATIENT, Member, Offsets, Probe, Records, Timed, Transactions
from cases.support import figures, hosts, records
from cases.support.broker import wait_for
from cases.support.context import Context
from cases.support.drivers import Driver
from cases.support.hosts import IDS, PEER_PORT, Hosts
from cases.support.matrix import PARTITIONS, create, in_order, numbered, say

SETTINGS = [
    "lake.commit.interval.ms=1000",
    "offsets.topic.num.partitions=3",
    "transaction.state.log.num.partitions=3",
    # Every broker leads again before the next fault.
    "leader.imbalance.check.interval.seconds=1",
]
# Longer than the cluster takes to notice any fault.
SECONDS_AT_LEAST = 6
TOPICS = ["default", "impatient", "transactions", "java"]

Fault = Callable[[Hosts], contextlib.AbstractContextManager[None]]
FAULTS: dict[str, Fault] = {}


def fault(name: str) -> Callable[[Callable[[Hosts], Iterator[None]]], None]:
    """Registers a fault that holds while its function yields."""
    return lambda run: FAULTS.__setitem__(name, contextlib.contextmanager(run))


def of_network(name: str, begin: Callable[[Hosts, int, int, int], object]) -> None:
    """`begin` gets the controller and the two other brokers."""

    @fault(name)
    def _(c: Hosts) -> Iterator[None]:
        begin(c, *c.roles())
        yield
        c.heal()


def mute(c: Hosts, n: int, *others: int, match: str = "") -> None:
    for other in others:
        c.deafen(other, n, match=match)


def cut(c: Hosts, n: int, *others: int) -> None:
    c.deafen(n, *others)
    mute(c, n, *others)


of_network("the controller's peer port is blocked", lambda c, boss, *_: c.hosts[boss].drop(f"tcp dport {PEER_PORT}"))
of_network("another peer port is blocked", lambda c, _, a, b: c.hosts[a].drop(f"tcp dport {PEER_PORT}"))
of_network("the controller is cut off from its peers", cut)
of_network("the link between the controller and a broker is cut", lambda c, boss, a, _: cut(c, boss, a))
of_network("the link between the two others is cut", lambda c, _, a, b: cut(c, a, b))
of_network("a broker gets nothing from the others", lambda c, boss, a, b: c.deafen(a, boss, b))
of_network("the others get nothing from the controller", mute)
of_network("large packets of a broker are lost", lambda c, boss, a, b: mute(c, a, boss, b, match="meta length > 1400"))
of_network("30 % of the packets to a broker are lost", lambda c, _, a, b: c.hosts[a].drop("numgen random mod 10 < 3"))
of_network("a host is a black hole", lambda c, _, a, b: c.hosts[a].drop())
of_network("the controller's host is a black hole", lambda c, boss, *_: c.hosts[boss].drop())


@fault("the controller is cut off six times")
def _flapping(c: Hosts) -> Iterator[None]:
    roles = c.roles()
    for _ in range(6):
        cut(c, *roles)
        time.sleep(3)
        c.heal()
        time.sleep(3)
    yield


@fault("kill -9 of the controller")
def _killed(c: Hosts) -> Iterator[None]:
    controller = c.brokers[c.roles()[0] - 1]
    controller.kill()
    yield
    controller.start()


@fault("SIGSTOP of the controller")
def _frozen(c: Hosts) -> Iterator[None]:
    process = c.brokers[c.roles()[0] - 1].process
    process.send_signal(signal.SIGSTOP)
    yield
    process.send_signal(signal.SIGCONT)


@fault("kill -9 of all")
def _all_killed(c: Hosts) -> Iterator[None]:
    c.kill()
    time.sleep(1)
    c.start_all()
    yield


@fault("a rolling restart")
def _rolling(c: Hosts) -> Iterator[None]:
    for broker in c.brokers:
        assert broker.stop() == 0
        broker.start()
        c.wait_whole()
    yield


@fault("all restart with other peer addresses, whose names are wrong, then unknown")
def _moved(c: Hosts) -> Iterator[None]:
    right = dict(zip(IDS, IDS, strict=True))
    c.name(right)
    c.kill()
    for broker in c.brokers:
        broker.peer_port, broker.has_name = PEER_PORT + 1, True
    c.start_all()
    c.wait_whole()
    c.kill()
    c.name({n: n % len(IDS) + 1 for n in IDS})
    with ThreadPoolExecutor(1) as pool:
        started = pool.submit(c.start_all)
        for names in ({}, right):
            time.sleep(SECONDS_AT_LEAST)
            c.name(names)
        started.result()
    yield


@fault("a disk is full, and its broker is killed meanwhile")
def _full(c: Hosts) -> Iterator[None]:
    filler, third = c.small_disk / "filler", c.brokers[-1]
    with filler.open("wb", buffering=0) as out, contextlib.suppress(OSError):
        for _ in range(hosts.DISK_BYTES >> 16):
            out.write(bytes(1 << 16))
    wait_for("a full disk", lambda: "a disk is full on broker 3" in str(c.status(c.brokers[0])["problems"]), 120)
    yield
    third.kill()
    third.start()
    filler.unlink()


class JavaRecords(Probe):
    """Java's producer as it comes."""

    def __init__(self, name: str, history: History, driver: Driver) -> None:
        super().__init__(name, history)
        self.driver = driver

    def step(self, n: int) -> bool:
        begun = time.monotonic()
        say(self.driver, [numbered(p, n) for p in range(PARTITIONS)])
        while len(sent := self.driver.of("sent")) <= n:
            assert self.driver.process.poll() is None, self.driver.errors.read_text(errors="replace")[-2000:]
            time.sleep(0.01)
        self.history.add(begun, "send", "ok", [self.history.send(self.name, p, n, at) for p, at in enumerate(sent[n]["offsets"])])
        return True

    def check(self, bootstrap: str) -> None:
        in_order(self.numbers(bootstrap), dict.fromkeys(range(PARTITIONS), self.steps))


class JavaReader(Probe):
    """Java's consumer as it comes. It reads what `JavaRecords` writes to `topic`."""

    def __init__(self, name: str, history: History, driver: Driver, topic: str) -> None:
        super().__init__(name, history)
        self.driver, self.topic = driver, topic
        self.rows: dict[int, list[int]] = {p: [] for p in range(PARTITIONS)}

    def step(self, n: int) -> bool:
        assert self.driver.process.poll() is None, self.driver.errors.read_text(errors="replace")[-2000:]
        begun, counts = time.monotonic(), [len(got) for got in self.rows.values()]
        new = [(records.from_json(e), e["offset"]) for e in self.driver.of("record")[sum(counts) :]]
        for r, _ in new:
            self.rows[r.partition].append(int(r.value))
        read = [Seen(r.partition, offset, int(r.value), r.value) for r, offset in new]
        self.history.add(begun, "poll", "ok", self.history.reads(self.topic, read))
        return min(map(len, self.rows.values())) > min(counts)

    def check(self, bootstrap: str) -> None:
        in_order(self.rows, {p: len(got) for p, got in self.rows.items()})


def get_on(probes: list[Probe]) -> None:
    wanted = [p.count() + 3 for p in probes]

    def late() -> list[str]:
        return [p.name for p, n in zip(probes, wanted, strict=True) if p.count() < n]

    wait_for(lambda: f"acknowledgements for {late()}", lambda: not late(), 150)


def suffer(c: Hosts, name: str, probes: list[Probe], counts_recovery: bool = True) -> dict[str, float]:
    """The longest pause of each client in seconds: while the fault lasts, and by default until the cluster is whole again."""

    def is_even() -> bool:
        return all(broker["leaders"] >= PARTITIONS for broker in c.status(c.brokers[0])["brokers"])

    wait_for("every broker leads", is_even)
    get_on(probes)
    # librdkafka looks for new leaders once a second, so its pause depends on where in that second the fault begins.
    time.sleep(random.random())
    began = time.monotonic()
    with FAULTS[name](c):
        time.sleep(SECONDS_AT_LEAST)
        get_on(probes)
        during = {p.name: p.longest_pause(began) for p in probes}
    c.wait_whole()
    get_on(probes)
    return {p.name: p.longest_pause(began) for p in probes} if counts_recovery else during


def listed(pauses: dict[str, float]) -> str:
    return ", ".join(f"{name} {seconds:.2f} s" for name, seconds in pauses.items())


@contextlib.contextmanager
def under_load(context: Context, binary: str, work: Path) -> Iterator[tuple[Hosts, list[Probe]]]:
    """Three hosts and their clients, whose records and history are checked at the end."""
    with contextlib.ExitStack() as stack:
        c = Hosts(binary, work, SETTINGS)
        stack.callback(c.take_down)
        own = Context({**context.values, "bootstrap": c.bootstrap})
        create(own, *TOPICS, replicas=len(IDS))
        default = {"bootstrap.servers": c.bootstrap}
        producer = stack.enter_context(Driver(own, "java-4", "produce", topic="java"))
        consumer = stack.enter_context(Driver(own, "java-4", "consume", topic="java", count=1 << 30))
        history = History(TOPICS)
        probes = [
            Records("default", history, default),
            Records("impatient", history, {**default, **IMPATIENT, "request.timeout.ms": 2000}),
            Transactions("transactions", history, {**default, **IMPATIENT, "request.timeout.ms": 2000}),
            Offsets("offsets", history, {**default, **IMPATIENT}, "default"),
            Member("member", history, default, "default"),
            JavaRecords("java", history, producer),
            JavaReader("java reads", history, consumer, "java"),
        ]
        for probe in probes:
            probe.start()
        yield c, probes
        for probe in probes:
            probe.stop()
        # Another build is only timed, because an older release can lose a record of a committed transaction.
        if binary != context.binary:
            return
        for probe in probes:
            probe.check(c.bootstrap)
        history.judge(context.binary, work / "history.txt")
        assert not any("panicked" in line for broker in c.brokers for line in broker.complaints())


def has_preferred_leaders(c: Hosts, topic: str) -> bool:
    """Whether they lead, and every broker knows it."""
    partitions = AdminClient({"bootstrap.servers": c.bootstrap}).list_topics(topic, timeout=30).topics[topic].partitions
    known = {tuple(b["leaders"] for b in c.status(broker)["brokers"]) for broker in c.brokers}
    return all(p.leader == p.replicas[0] for p in partitions.values()) and len(known) == 1


def run(context: Context, names: list[str]) -> None:
    hosts.enter()
    with under_load(context, context.binary, context.work) as (c, probes):
        for name in names:
            context.note(f"{name}: {listed(suffer(c, name, probes))}")
        for probe in probes:
            probe.stop()
        # A table's owner changes with its leaders, and that ends a rebuild.
        wait_for("the preferred leaders", lambda: has_preferred_leaders(c, "java"))
        first = c.brokers[0]
        wait_for("complete tables", lambda: not any(t["lag_offsets"] for t in first.lake_command("status")["tables"]))
        for topic in TOPICS:
            first.lake_command("verify", topic)
        # Two of them do not own the table.
        for broker in c.brokers:
            broker.lake_command("rebuild", "java")


IN_THE_GATE = ["the controller's peer port is blocked", "large packets of a broker are lost"]


@pytest.mark.case("hosts: a blocked port and a wrong MTU")
@pytest.mark.needs("java", hosts.NEEDS)
@pytest.mark.limit(400)
def test_a_few(context: Context) -> None:
    run(context, IN_THE_GATE)


@pytest.mark.case("hosts: {name}")
@pytest.mark.needs("java", hosts.NEEDS)
@pytest.mark.limit(400)
@pytest.mark.full
@pytest.mark.parametrize("name", FAULTS)
def test_one_fault(context: Context, name: str) -> None:
    run(context, [name])


PUBLISHED = [
    *IN_THE_GATE,
    "the controller is cut off from its peers",
    "the link between the controller and a broker is cut",
    "kill -9 of the controller",
    "a host is a black hole",
]
CLIENTS = {"default": "records", "java": "records of Java", "transactions": "transactions", "offsets": "offsets"}


@pytest.mark.case("hosts: the published pauses")
@pytest.mark.needs("java", hosts.NEEDS)
@pytest.mark.limit(400)
@pytest.mark.full
def test_published(context: Context) -> None:
    """`cargo xtask figures` names a file for them in FIGURES_FILE, and an optimised program in FIGURES_BROKER."""
    hosts.enter()
    with under_load(context, os.environ.get("FIGURES_BROKER", context.binary), context.work) as (c, probes):
        for name in PUBLISHED:
            pauses = suffer(c, name, probes)
            figures.note(context, name, *[(shown, pauses[p], "s") for p, shown in CLIENTS.items()])


def four_kills(context: Context, binary: str, work: Path) -> list[dict[str, float]]:
    with under_load(context, binary, work) as (c, probes):
        create(Context({**context.values, "bootstrap": c.bootstrap}), "timed", replicas=len(IDS))
        # One producer's pause is mostly its own timer, which ticks once a second from its start.
        timed: list[Probe] = []
        for n in range(10):
            timed.append(Timed(f"timed-{n}", "timed", {"bootstrap.servers": c.bootstrap}))
            timed[-1].start()
            time.sleep(0.1)
        kills = [suffer(c, "kill -9 of the controller", probes + timed, counts_recovery=False) for _ in range(4)]
        for probe in timed:
            probe.stop()
        for pauses in kills:
            pauses["mean of ten"] = statistics.mean([pauses.pop(probe.name) for probe in timed])
        return kills


@pytest.mark.case("hosts: twelve kills of the controller, beside an older release")
@pytest.mark.needs("java", hosts.NEEDS)
@pytest.mark.limit(400)
@pytest.mark.full
def test_kills(context: Context) -> None:
    """One kill says little, because elections wait a random time. OLDER_LIPNO names the program that takes turns with ours."""
    hosts.enter()
    binaries = {"this": context.binary} | ({"older": older} if (older := os.environ.get("OLDER_LIPNO")) else {})
    pauses: dict[str, list[dict[str, float]]] = {which: [] for which in binaries}
    for turn in range(3):
        for which, binary in binaries.items():
            pauses[which] += four_kills(context, binary, context.work / f"{which}-{turn}")
            # Ends the clients, which would find the next cluster at the same addresses and create their topics there.
            gc.collect()
    for which, each in pauses.items():
        print(which, *map(listed, each), sep="\n")
        context.note(f"medians of {which}: {listed({name: statistics.median(p[name] for p in each) for name in each[0]})}")


@pytest.mark.case("hosts: the lake's commands and its catalog work on every host")
@pytest.mark.needs(hosts.NEEDS)
def test_lake_everywhere(context: Context) -> None:
    hosts.enter()
    with Hosts(context.binary, context.work, [*SETTINGS, "lake.shared=false"]) as c:
        create(Context({**context.values, "bootstrap": c.bootstrap}), "t", replicas=len(IDS))
        Records("t", History(["t"]), {"bootstrap.servers": c.bootstrap}).step(0)
        third = c.brokers[-1]
        wait_for("the rows", lambda: third.lake_command("status", "t")["tables"][0]["rows"] == PARTITIONS)
        for command in ("verify", "rebuild"):
            third.lake_command(command, "t")
        load = f"import urllib.request as r; print(r.urlopen('http://{third.http}/v1/namespaces/lipno/tables/t').read())"
        assert b"metadata-location" in subprocess.check_output([*third.host.prefix, sys.executable, "-c", load], timeout=60)
