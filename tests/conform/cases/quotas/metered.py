"""Sets quotas, and tells whether they have held.

Invariant: a time is only checked from below, so a slow machine fails no case.
"""

import random
import re
import socket
import struct
import time
import urllib.request
from dataclasses import dataclass
from typing import Self

from cases.commands.program import Lipno
from cases.support import records
from cases.support.broker import Broker
from cases.support.context import Context
from cases.support.drivers import Driver
from cases.support.records import Record

PRODUCE = "producer_byte_rate"
CONSUME = "consumer_byte_rate"
# The client ids of producer and consumer, if nobody sets one.
USUAL_IDS = {
    "java-4": ("producer-1", "consumer-null-1"),
    "confluent-kafka": ("rdkafka", "rdkafka"),
    "franz-go": ("kgo", "kgo"),
}


def set_quota(context: Context, broker: Broker, client_id: str, **values: float) -> None:
    Lipno.at(context, broker)("quota", "set", "--for-client-id", client_id, *(f"{key}={value}" for key, value in values.items()))


def waited_ms(broker: Broker, *labels: str) -> int:
    """How long the broker has made clients wait, in the series that have all of these values among their labels."""
    with urllib.request.urlopen(f"http://{broker.http}/metrics", timeout=60) as answer:
        series = re.findall(r"(?m)^lipno_quota_wait_milliseconds_total\{(.*)\} (\d+)$", answer.read().decode())
    return sum(int(value) for names, value in series if all(f'"{label}"' in names for label in labels))


class Allowance:
    """What a new meter lets pass from now on: a second's worth at once, and one request before it is paid for."""

    def __init__(self, quota: int, request_bytes: int) -> None:
        self.quota = quota
        self.burst = quota + request_bytes
        self.began = time.monotonic()

    def check(self, passed: int) -> None:
        seconds = time.monotonic() - self.began
        assert passed <= self.quota * seconds + self.burst, f"{passed} bytes in {seconds:.1f} s, at a quota of {self.quota}"


def numbered(count: int, size: int, partitions: int = 1) -> list[Record]:
    """Their values do not compress."""
    noise = random.Random(count)
    return [Record(n % partitions, records.BASE_TIMESTAMP + n, b"%d" % n, noise.randbytes(size), ()) for n in range(count)]


def hand_over(producer: Driver, rows: list[Record]) -> None:
    """The driver sends them, and waits for their acknowledgement before it takes the next."""
    producer.say(codec="none", records=[records.to_json(row) for row in rows])


def string(text: str) -> bytes:
    return struct.pack(">h", len(text.encode())) + text.encode()


@dataclass
class Fetched:
    throttle_ms: int
    batches: bytes


class Connection:
    """A client that does not wait as it is told."""

    def __init__(self, address: str, client_id: str | None = None, source: str = "127.0.0.1") -> None:
        host, port = address.split(":")
        self.socket = socket.create_connection((host, int(port)), 60, (source, 0))
        self.answers = self.socket.makefile("rb")
        self.client_id = b"\xff\xff" if client_id is None else string(client_id)

    def ask(self, key: int, version: int, body: bytes = b"") -> bytes:
        """The response without its header; empty if the broker has closed the connection."""
        request = struct.pack(">hhi", key, version, 0) + self.client_id + body
        try:
            self.socket.sendall(struct.pack(">i", len(request)) + request)
            return self.answers.read(int.from_bytes(self.answers.read(4)))[4:]
        except ConnectionError:
            return b""

    def api_versions(self) -> int | None:
        """The throttle time; None if the broker has closed the connection."""
        answer = self.ask(18, 1)
        return int.from_bytes(answer[-4:]) if answer else None

    def fetch(self, topic: str, offset: int = 0) -> Fetched:
        """Of partition 0, in version 4."""
        name = string(topic)
        limits = struct.pack(">iiiibi", -1, 0, 1, 50 << 20, 0, 1)
        answer = self.ask(1, 4, limits + name + struct.pack(">iiqi", 1, 0, offset, 1 << 20))
        assert answer, "the broker has closed the connection"

        partition = answer[8 + len(name) + 4 :]
        assert partition[4:6] == b"\0\0", f"error {int.from_bytes(partition[4:6])}"
        return Fetched(int.from_bytes(answer[:4]), partition[30:])

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.answers.close()
        self.socket.close()
