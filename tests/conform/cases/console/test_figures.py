"""How quick the console is, and what it costs producers."""

import contextlib
import multiprocessing
import os
import statistics
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from multiprocessing.synchronize import Event

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewTopic

from cases.console.samples import commit
from cases.support import figures
from cases.support.broker import Broker, wait_for
from cases.support.browser import NEEDS, browser, get
from cases.support.context import Context
from cases.support.latency import p99_ms, warm_up
from cases.support.topics import create

# The milliseconds from the request until the overview has its verdict. Playwright's own waiting breaks the page's content policy.
WHEN_SHOWN = """() => new Promise((done) => {
    const look = () => (document.querySelector(".health") ? done(performance.now()) : setTimeout(look, 2));
    look();
})"""


@contextlib.contextmanager
def own_broker(context: Context, *settings: str) -> Iterator[Broker]:
    """Its data is large, so it is not kept with the case's logs."""
    with (
        tempfile.TemporaryDirectory(prefix="lipno-conform-") as folder,
        Broker(context.values["released_broker"], folder, settings) as broker,
    ):
        yield broker


def seconds(broker: Broker, path: str) -> float:
    began = time.monotonic()
    get(broker, path)
    return time.monotonic() - began


def times(broker: Broker, *paths: str) -> list[figures.Metric]:
    """Those of the slowest path."""
    passes = [[seconds(broker, path) for _ in range(6)] for path in paths]
    again = max(statistics.median(each[1:]) for each in passes)
    return [("the first time", max(each[0] for each in passes), "s"), ("again", again, "s")]


@pytest.mark.case("console: figures: the first page")
@pytest.mark.needs(*NEEDS, "released")
@pytest.mark.limit(600)
@pytest.mark.full
@pytest.mark.alone
def test_first_page(context: Context) -> None:
    with Broker(context.values["released_broker"], context.work / "broker") as broker, browser(context) as b:
        loads = []
        for _ in range(5):
            c = b.console(broker)
            shown_ms = c.page.evaluate(WHEN_SHOWN)
            loads.append((shown_ms, c.page.evaluate("performance.getEntries().reduce((n, e) => n + (e.transferSize ?? 0), 0)")))
            c.page.close()
        ms, size = (statistics.median(each) for each in zip(*loads, strict=True))
        assert size < 250_000, size
        figures.note(context, "the first page on loopback, with an empty cache", ("time", ms, "ms"), ("size", size / 1000, "KB"))


@pytest.mark.case("console: figures: lists of 10,000 topics with 100,000 partitions")
@pytest.mark.needs("released")
@pytest.mark.limit(600)
@pytest.mark.full
@pytest.mark.alone
def test_lists(context: Context) -> None:
    with own_broker(context) as broker:
        admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        for first in range(0, 9_990, 999):
            for done in admin.create_topics([NewTopic(f"t{n}", 10, 1) for n in range(first, first + 999)]).values():
                done.result(300)
        # The topic of the groups' offsets has the last 50 partitions.
        for n in range(9_990, 9_999):
            create(broker.bootstrap, f"t{n}", 5)
        for n in range(100):
            commit({"bootstrap.servers": broker.bootstrap}, f"g{n}", f"t{n}", [0] * 10)
        wait_for("the tables", lambda: get(broker, "tables")["tables"]["total"] == 9_999, 400)
        paths = ["topics", "topics?sort=rate&page=100", "topics?search=t99", "overview", "groups", "tables", "brokers"]
        figures.note(context, "the slowest list with 10,000 topics and 100,000 partitions", *times(broker, *paths))


def fill(broker: Broker, gigabytes: int) -> None:
    create(broker.bootstrap, "large", 6, write_caching="true", retention_bytes=-1)
    p = Producer({"bootstrap.servers": broker.bootstrap, "linger.ms": 50, "queue.buffering.max.kbytes": 200_000})
    value = os.urandom(2_500).hex().encode()
    for n in range(gigabytes * 200_000):
        p.produce("large", value, partition=n % 6)
        if n % 20_000 == 0:
            assert p.flush(120) == 0
    assert p.flush(120) == 0


def browse(broker: Broker, ending: Event) -> None:
    """What five open pages ask, and a search that finds nothing. No browser runs, because it would be on another machine."""

    def poll(path: str) -> None:
        while not ending.wait(2):
            get(broker, "session")
            get(broker, path)

    with ThreadPoolExecutor(5) as pool:
        polls, cursor = pool.map(poll, ["overview", "topics", "topics/large", "groups", "brokers"]), ""
        while not ending.is_set():
            page = get(broker, f"topics/large/messages?search=needle&cursor={cursor}")
            cursor = page["next"] if page["offsets_left"] else ""
        list(polls)


@contextlib.contextmanager
def consoles(broker: Broker) -> Iterator[None]:
    """In another process, because a message's latency lasts until this one's interpreter has time to poll."""
    processes = multiprocessing.get_context("fork")
    ending = processes.Event()
    process = processes.Process(target=browse, args=[broker, ending])
    process.start()
    try:
        yield
    finally:
        ending.set()
        process.join()
    assert process.exitcode == 0


@pytest.mark.case("console: figures: a topic of 10 GB, and produce beside five consoles and a search")
@pytest.mark.needs("released")
@pytest.mark.limit(600)
@pytest.mark.full
@pytest.mark.alone
def test_large(context: Context) -> None:
    with own_broker(context, "lake.mode=off") as broker:
        fill(broker, 10)
        figures.note(context, "the newest 50 messages of a topic of 10 GB", *times(broker, "topics/large/messages"))
        create(broker.bootstrap, "small")
        os.sync()
        producer = Producer({"bootstrap.servers": broker.bootstrap, "linger.ms": 0, "socket.nagle.disable": True})
        warm_up(producer)
        alone, beside = [], []
        for _ in range(5):
            alone.append(p99_ms(producer))
            with consoles(broker):
                beside.append(p99_ms(producer))
        for a, b in zip(alone, beside, strict=True):
            figures.note(context, "p99 of durable produce", ("alone", a, "ms"), ("beside five consoles and a search", b, "ms"))
