"""What the figures of cold and of arranged tables are measured with."""

import contextlib
import statistics
import tempfile
import time
from collections.abc import Callable, Iterator

from confluent_kafka import Producer

from cases.support.broker import Broker
from cases.support.context import Context

PASSES = 3
SETTINGS = ["lake.commit.interval.ms=5000", "log.retention.check.interval.ms=500"]
BATCHES = {"batch.size": 1_000_000, "linger.ms": 50}


@contextlib.contextmanager
def released(context: Context, *settings: str, program: str | None = None) -> Iterator[Broker]:
    with tempfile.TemporaryDirectory(prefix="lipno-conform-") as folder:
        own = [*SETTINGS, f"lake.url={folder}/lake", *settings]
        with Broker(program or context.values["released_broker"], folder, own) as broker:
            yield broker


def timed(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def latencies(address: str, seconds: float, is_over: Callable[[], bool] = lambda: False) -> list[float]:
    """Of some 1,000 produce requests a second, one at a time, in milliseconds. `is_over` may end them earlier."""
    p = Producer({"bootstrap.servers": address, "linger.ms": 0, "socket.nagle.disable": True})
    seen: list[float] = []
    until = time.monotonic() + seconds
    while time.monotonic() < until and not (len(seen) % 100 == 99 and is_over()):
        p.produce("hot", b"x" * 100, on_delivery=lambda _, m: seen.append(m.latency()))
        # Before the pause, because a latency lasts until it is asked for.
        assert p.flush(30) == 0
        time.sleep(0.0007)
    return [1_000 * seconds for seconds in seen[10:]]


def p99(all_ms: list[float]) -> float:
    return statistics.quantiles(all_ms, n=100)[-1]


def cpu(broker: Broker) -> float:
    """Seconds on the process's CPU clock, which also counts the threads that have ended."""
    return time.clock_gettime((~broker.process.pid << 3) | 2)
