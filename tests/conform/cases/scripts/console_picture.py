"""Makes the README's picture: `python -m cases.scripts.console_picture BROKER FILE`, which `cargo xtask screenshot` runs.

It shows the topic of sample orders beside its table, while the console sends orders and a consumer reads them.
"""

import sys
import tempfile
import time

from confluent_kafka import Consumer

from cases.support.broker import Broker
from cases.support.browser import browser
from cases.support.context import Context

SECONDS = 58


def main(binary: str, picture: str) -> None:
    with tempfile.TemporaryDirectory(prefix="lipno-picture-") as folder, Broker(binary, folder) as broker:
        places = {"bootstrap": broker.bootstrap, "http": broker.http, "work": folder, "lake": broker.lake}
        with browser(Context({"binary": binary, "full": False, **places})) as b:
            c = b.console(broker, viewport={"width": 1280, "height": 800}, device_scale_factor=1.5)
            c.click("Send sample orders")
            c.says("Your sample orders")
            consumer = Consumer({"bootstrap.servers": broker.bootstrap, "group.id": "billing", "auto.offset.reset": "earliest"})
            consumer.subscribe(["sample-orders"])
            until = time.monotonic() + SECONDS
            while time.monotonic() < until:
                consumer.consume(1_000, 0.2)
                if c.offers("Send more"):
                    c.click("Send more")
            c.open("topics/sample-orders")
            c.says("Typed columns")
            c.page.screenshot(path=picture)
            consumer.close()
            c.page.close()


if __name__ == "__main__":
    main(*sys.argv[1:])
