"""A load on a broker that dies at named steps, and the check of its table afterwards."""

import contextlib
import json
import subprocess
import tempfile
import threading
import time
from collections.abc import Iterator
from typing import Any

from confluent_kafka import Producer

from cases.support import engines, s3
from cases.support.background import Background
from cases.support.broker import Broker
from cases.support.clouds import CloudStore
from cases.support.context import logger
from cases.support.topics import create, wait_for_lake

STEPS = [
    "cut",
    "encode",
    "put",
    "put-reply",
    "manifest",
    "list",
    "metadata",
    "cas-proposed",
    "cas-applied",
    "copy",
    "local-release",
]
PARTITIONS = 3
TOPIC = "load"
PAD = "some text that compresses well " * 16


def value_of(n):
    """Most are objects with a column that comes and goes; some are no objects at all."""
    return json.dumps({"n": n, f"c{n // 5_000 % 40}": n / 2, "pad": PAD}) if n % 50 else f"text {n}"


class Load:
    """Produces numbered records until it is told to stop, through whatever happens to the broker."""

    def __init__(self, bootstrap, rate, value=value_of):
        self.value = value
        self.acked = []
        self.sent = 0
        self.rate = rate
        self.stopping = threading.Event()
        self.producer = Producer(
            {
                "bootstrap.servers": bootstrap,
                "enable.idempotence": True,
                "linger.ms": 2,
                "message.timeout.ms": 300_000,
                "reconnect.backoff.max.ms": 200,
                "retry.backoff.max.ms": 200,
                "logger": logger("librdkafka"),
            }
        )
        self.failed = []
        self.thread = Background(self.run)

    def told(self, error, message):
        if error:
            self.failed.append(error)
        else:
            self.acked.append((message.partition(), message.offset(), message.value()))

    def run(self):
        while not self.stopping.is_set():
            n = self.sent
            value = self.value(n)
            try:
                self.producer.produce(TOPIC, value=value.encode(), partition=n % PARTITIONS, on_delivery=self.told)
                self.sent += 1
            except BufferError:
                pass
            self.producer.poll(0)
            if self.sent % 10 == 0:
                time.sleep(10 / self.rate)

    def stop(self):
        self.stopping.set()
        self.thread.join()
        assert self.producer.flush(120) == 0 and not self.failed, self.failed[:3]
        return self.acked


def in_duckdb(broker: Broker, query: str, cloud: CloudStore | None) -> list[tuple[Any, ...]]:
    """Without `cloud`, the broker's lake is a folder or in S3."""
    if cloud:
        return cloud.in_duckdb(broker.http, query)
    return list(engines.attached(broker.http, s3.secret_of(broker)).execute(query).fetchall())


def check(broker, acked, cloud=None):
    """Every acknowledged record is one row, with its bytes, and the table equals the log."""
    wait_for_lake(broker.lake_command, TOPIC, 120)
    verdict = broker.lake_command("verify", TOPIC)
    assert verdict["ok"], json.dumps(verdict)
    query = f"SELECT kafka_partition, kafka_offset, decode(kafka_value) FROM lake.lipno.{TOPIC} ORDER BY ALL"
    rows = in_duckdb(broker, query, cloud)
    found = [(partition, offset, text.encode()) for partition, offset, text in rows]
    # A producer whose broker dies may report no offset (None or -1) for what the broker had already. Only those records
    # are compared without one; no two have the same value.
    stored = {(p, value): offset for p, offset, value in found}
    wanted = sorted((p, stored.get((p, v), -1) if offset is None or offset < 0 else offset, v) for p, offset, v in acked)
    assert found == wanted, f"{len(found)} rows, {len(wanted)} acknowledged; these differ: {sorted({*found} ^ {*wanted})[:4]}"
    return len(found)


@contextlib.contextmanager
def world(context, on, seed=1, faults=False) -> Iterator[tuple[Broker, s3.Proxy]]:
    """A broker whose lake is a folder, or behind the proxy: S3, or the `CloudStore` that `on` is."""
    context.allow_lost_connections()
    moto = proxy = None
    settings = [
        "lake.commit.interval.ms=100",
        "log.segment.bytes=1048576",
        "log.retention.bytes=1048576",
        "log.retention.check.interval.ms=200",
        "lake.orphan.age.ms=3000",
        "lake.upkeep.interval.ms=500",
    ]
    with tempfile.TemporaryDirectory(prefix="lipno-conform-") as folder, contextlib.ExitStack() as stack:
        if on == "S3":
            moto = s3.Moto()
            stack.callback(moto.stop)
            proxy = s3.Proxy(moto.port, seed)
            stack.callback(proxy.stop)
            settings += s3.settings(proxy.port, "faults")
        elif isinstance(on, CloudStore):
            proxy = s3.Proxy(on.port, seed)
            stack.callback(proxy.stop)
            settings += on.settings("faults", f"127.0.0.1:{proxy.port}")
        broker = stack.enter_context(Broker(context.binary, folder, settings))
        stack.callback(lambda: (context.work / "broker.log").write_text(broker.log_text()))
        create(broker.bootstrap, TOPIC, PARTITIONS)
        yield broker, proxy
        code = broker.stop()
        assert code == 0, f"the broker ended with {code}"
        # A write that a kill cut short leaves a tail, and failures of a store that was made to fail are spoken of.
        of_store = ("WARN lake:", "the lake cannot be written by", "tables stand still on")
        known = ("torn bytes", *of_store) if faults else ("torn bytes", "of unknown outcome")
        bad = [line for line in broker.complaints() if not any(k in line for k in known)]
        assert not bad, bad[:10]


def die_at(broker, step, n):
    """Restarts the broker with the order to die at a step, and waits until it has."""
    broker.kill()
    broker.crash_at = f"{step}:{n}"
    broker.start()
    try:
        # A commit to S3 takes many seconds on a machine that is busy.
        broker.process.wait(150)
    except subprocess.TimeoutExpired:
        raise AssertionError(f"the broker never came to step {step} for the {n}. time") from None
    finally:
        broker.crash_at = None
    assert broker.process.returncode == -9, f"it ended with {broker.process.returncode}"
    broker.process.stdout.close()
    broker.start()
