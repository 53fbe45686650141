"""A producer's latency, to tell what other work costs it."""

import statistics
import time

from confluent_kafka import Producer


def p99_ms(producer: Producer) -> float:
    """Of 1,000 messages a second for 8 s, each until its report is polled."""
    latencies = []
    for _ in range(8_000):
        producer.produce("small", b"x" * 1_000, on_delivery=lambda _, m: latencies.append(m.latency()))
        producer.poll(0)
        time.sleep(0.00093)
    assert producer.flush(60) == 0
    return 1000 * statistics.quantiles(latencies, n=100)[98]


def warm_up(producer: Producer) -> None:
    """After gigabytes were written, the syncs of a virtual disk stay slow for a while, which would hide what is measured."""
    any(p99_ms(producer) < 2 for _ in range(15))
