"""What each job of the lake costs under a mix of topics: `cargo xtask bench-lake --mix [--brokers 1|3] [--minutes N]`.

Measures, asserts nothing. The brokers have default settings, and their lake is in MinIO behind a proxy that delays each request
by 30 ms. There are 1,000 quiet topics, 20 moderate ones and a hot one. Two minutes, in which the tables begin, do not count.
"""

import argparse
import statistics
import tempfile
from collections import Counter
from pathlib import Path

from cases.support import figures
from cases.support.lake_usage import JobUsage, counted_minio, monthly_dollars
from cases.support.trickle import TopicGroup, brokers_of, create_group, trickling, watch

DELAY_SECONDS = 0.03
WARM_UP_SECONDS = 120
# A shorter run has too few passes of maintenance to show whether memory is level.
LONG_RUN_MINUTES = 60
MIX = [TopicGroup("quiet", 1_000, 3, 0.2), TopicGroup("moderate", 20, 6, 200), TopicGroup("hot", 1, 6, 20_000)]


def measure(options: argparse.Namespace, count: int) -> None:
    seconds = 60 * options.minutes
    with (
        tempfile.TemporaryDirectory(prefix="lipno-bench-") as folder,
        counted_minio(options.minio, Path(folder), DELAY_SECONDS) as store,
        brokers_of(options.broker, Path(folder), count, store.settings) as brokers,
    ):
        for group in MIX:
            create_group(brokers, group)

        with trickling(brokers, MIX):
            watch(brokers, WARM_UP_SECONDS)
            store.take()
            before = JobUsage.of(brokers)
            used = watch(brokers, seconds)
            JobUsage.of(brokers).since(before).show(seconds)
            requests = Counter(request.kind for request in store.take())

    sixth = len(used.memory_mib) // 6
    medians = [statistics.median(used.memory_mib[part * sixth : (part + 1) * sixth]) for part in range(6)]

    metrics = [
        ("CPU", used.cpu_seconds / seconds, "cores"),
        ("requests", monthly_dollars(requests, seconds), "$/month"),
        ("peak memory of a broker", max(used.memory_mib), "MiB"),
    ]
    what = f"{options.minutes:g} minutes of the mix, brokers: {count}"
    figures.write(options.out, "Lipno", what, metrics)

    if options.minutes >= LONG_RUN_MINUTES:
        sixths = [(f"sixth {part}", median, "MiB") for part, median in enumerate(medians, 1)]
        figures.write(options.out, "Lipno", "its median memory through that time", sixths)


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--broker", required=True)
    parser.add_argument("--minio", required=True)
    parser.add_argument("--brokers", type=int, choices=(1, 3))
    parser.add_argument("--minutes", type=float, default=10)
    parser.add_argument("--out", type=Path)
    options = parser.parse_args()

    for count in [options.brokers] if options.brokers else [1, 3]:
        measure(options, count)


if __name__ == "__main__":
    main()
