"""How long a table takes to be whole again after a column became wider, and what that costs.

`python -m cases.scripts.lake_whole BROKER [MB] [SETTING=VALUE ...]`. Measures, asserts only the sum. Rows are of a kilobyte
that does not get smaller, so that the table is about as large as what was sent.
"""

import base64
import json
import os
import sys
import tempfile
import time
from pathlib import Path

from confluent_kafka import Producer

from cases.scripts.lake_many import lag, processor
from cases.support import engines
from cases.support.broker import Broker

PAD_BYTES = 720


def price(broker):
    """The column's type and sum, as an engine sees them."""
    try:
        d = engines.attached(broker.http)
        return d.execute("SELECT any_value(typeof(price)), sum(price) FROM lake.lipno.whole").fetchone()
    except Exception:
        # There is no table yet, or no such column.
        return None, None


def main(binary, megabytes="950", *settings):
    rows = int(megabytes) * 1_000
    with tempfile.TemporaryDirectory(prefix="lipno-whole-") as folder, Broker(binary, folder, settings) as broker:
        producer = Producer({"bootstrap.servers": broker.bootstrap, "linger.ms": 20})
        for i in range(rows):
            pad = base64.b64encode(os.urandom(PAD_BYTES)).decode()
            while True:
                try:
                    producer.produce("whole", json.dumps({"price": i, "pad": pad}).encode())
                    break
                except BufferError:
                    producer.poll(0.1)
            producer.poll(0)
        assert producer.flush(120) == 0
        while lag(broker) > 0 or price(broker)[1] != rows * (rows - 1) // 2:
            time.sleep(1)
        size = sum(f.stat().st_size for f in Path(folder).rglob("*.parquet"))
        producer.produce("whole", b'{"price":0.5}')
        assert producer.flush(120) == 0
        began, used = time.monotonic(), processor(broker)
        while price(broker) != ("DOUBLE", rows * (rows - 1) // 2 + 0.5):
            time.sleep(0.5)
        seconds, used = time.monotonic() - began, processor(broker) - used
        print(f"{rows:,} rows, {size / 1e6:.0f} MB of Parquet: whole after {seconds:.0f} s, {used:.1f} CPU-s")


if __name__ == "__main__":
    main(*sys.argv[1:])
