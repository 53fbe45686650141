"""The lake's jobs leave no memory behind."""

import json
import os
import threading

import pytest

from cases.support.background import Background
from cases.support.broker import wait_for
from cases.support.context import Context
from cases.support.measuring import BATCHES
from cases.support.speed import memory
from cases.support.topics import alter, create, get, own_broker, send, wait_for_lake

TOPICS = 6
KEPT_BYTES_MAX = 24 << 20


@pytest.mark.case("lake costs: a broker that is never calm returns the memory of its conversions")
@pytest.mark.release
def test_memory_returns(context: Context) -> None:
    values = [json.dumps({"n": n, "text": os.urandom(500).hex()}).encode() for n in range(20_000)]
    topics = [f"t{n}" for n in range(TOPICS)]
    stop = threading.Event()

    with own_broker(context, "lake.mode=off", "lake.convert.threads=4") as broker:

        def keep_busy() -> None:
            while not stop.is_set():
                assert get(broker.http, "/metrics")[0] == 200

        for topic in topics:
            create(broker.bootstrap, topic)
            send(broker.bootstrap, topic, values, **BATCHES)
        before = memory(broker)

        busy = Background(keep_busy)
        try:
            for topic in topics:
                alter(broker.bootstrap, topic, lake_mode="copy")
            for topic in topics:
                wait_for_lake(broker.lake_command, topic)
            wait_for(
                lambda: f"{memory(broker) >> 20} MiB fall to about {before >> 20}",
                lambda: memory(broker) <= before + KEPT_BYTES_MAX,
            )
        finally:
            stop.set()
            busy.join()
        context.note(f"{before >> 20} MiB before, {memory(broker) >> 20} MiB after")
