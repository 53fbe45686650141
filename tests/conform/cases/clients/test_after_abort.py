"""What each library makes of UNKNOWN_PRODUCER_ID, the answer to a batch that looks like the repeat of an aborted one.

Only librdkafka sends such a batch by itself. So a proxy spoils one batch, which the broker then does not store, and puts that
code into the refusal, until the producer has another epoch. The copy must be exact afterwards, whether the library aborts,
or ends and is started anew.
"""

import contextlib
import itertools
import re
import socket
import struct
import threading

import pytest
from confluent_kafka import Producer

from cases.support.broker import Broker
from cases.support.context import Context
from cases.support.drivers import CLIENTS
from cases.support.matrix import PARTITIONS, Copying, OwnBroker, create
from cases.support.variants import of_client

pytestmark = pytest.mark.cold_reads

PRODUCE = b"\0\0"
# From this version on an abort moves the epoch, so no batch looks like an aborted one. Such a producer is refused only once.
MOVES_EPOCH = 12
# Error code, base offset, append time and log start.
CORRUPT_MESSAGE = re.compile(struct.pack(">hqq", 2, -1, -1) + b".{8}", re.DOTALL)
UNKNOWN_PRODUCER_ID = struct.pack(">hqqq", 59, -1, -1, 0)
# A transactional batch from its magic on, with its producer id and epoch.
PRODUCER = re.compile(rb"\x02.{4}\x00\x10.{20}(.{10})", re.DOTALL)
SPOILED = 1_000_003
# The client id of the producer whose batches stay as they are.
SOURCE = b"fills-the-source"


class Proxy:
    """It spoils the batches with the value `SPOILED` of the first producer id and epoch that copies one."""

    def __init__(self) -> None:
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port = self.listener.getsockname()[1]
        self.producer: bytes | None = None
        self.has_refused = threading.Event()

    def serve(self, broker: Broker) -> None:
        host, port = broker.address.split(":")
        while True:
            near, far = self.listener.accept()[0], socket.create_connection((host, int(port)))
            threading.Thread(target=self.pump, args=(near, far, True), daemon=True).start()
            threading.Thread(target=self.pump, args=(far, near, False), daemon=True).start()

    def pump(self, source: socket.socket, sink: socket.socket, is_request: bool) -> None:
        value = b"%d" % SPOILED
        with contextlib.suppress(OSError), source.makefile("rb") as frames:
            while len(size := frames.read(4)) == 4:
                frame = frames.read(int.from_bytes(size))
                if is_request and frame.startswith(PRODUCE) and SOURCE not in frame and value in frame:
                    producer = PRODUCER.findall(frame)[0]
                    self.producer = self.producer or producer
                    is_new = int.from_bytes(frame[2:4]) >= MOVES_EPOCH
                    if producer == self.producer and not (is_new and self.has_refused.is_set()):
                        frame = frame.replace(value, value[::-1], 1)
                elif not is_request and self.producer and CORRUPT_MESSAGE.search(frame):
                    self.has_refused.set()
                    frame = CORRUPT_MESSAGE.sub(lambda _: UNKNOWN_PRODUCER_ID, frame)
                sink.sendall(size + frame)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)


@pytest.mark.case("after an abort: {name} copies exactly")
@pytest.mark.parametrize("name", [of_client(name, full=name != "confluent-kafka") for name in CLIENTS])
def test_goes_on(context: Context, name: str) -> None:
    proxy = Proxy()
    with OwnBroker(context, settings=[f"advertised.listeners=PLAINTEXT://127.0.0.1:{proxy.port}"]) as own:
        threading.Thread(target=proxy.serve, args=(own.broker,), daemon=True).start()
        create(own.context, "source", "target")
        producer = Producer({"bootstrap.servers": own.broker.bootstrap, "enable.idempotence": True, "client.id": SOURCE.decode()})
        copying = Copying(own, name, CLIENTS[name].copying, 20)
        rounds = [[1, 2], [3, SPOILED, 4], [5]]
        sent: list[int] = []
        try:
            for numbers in rounds:
                sent += numbers
                for n, partition in itertools.product(numbers, range(PARTITIONS)):
                    producer.produce("source", b"%d" % n, b"%d" % partition, partition)
                assert producer.flush(60) == 0
                copying.until(
                    lambda: f"{sent} in {own.numbers('target')}",
                    lambda: all(got[-1:] == sent[-1:] for got in own.numbers("target").values()),
                )
        finally:
            copying.driver.end()
        assert proxy.has_refused.is_set()
        assert own.numbers("target") == dict.fromkeys(range(PARTITIONS), sent), own.numbers("target")
        context.note(f"started anew: {copying.gave_up[0][:150]}" if copying.gave_up else "goes on")
