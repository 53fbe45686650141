"""The cost of conversion beside DuckDB, and the time to load a live table: `cargo xtask bench-lake --convert [--out FILE]`.

Measures, asserts nothing. A million JSON orders are produced with `lake.mode=off`, and the broker's CPU time counts from
switching the table on until it has them all. DuckDB reads the same orders from a file of lines and writes Parquet with zstd 1,
on one thread. They take turns, after a pass that is not counted. `--before BINARY` adds another build of the broker.
"""

import argparse
import contextlib
import datetime
import json
import random
import statistics
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

import duckdb
from confluent_kafka import Producer

from cases.support import figures
from cases.support.broker import Broker
from cases.support.speed import cpu_of
from cases.support.topics import alter, create, delete, get, send

ORDERS = 1_000_000
PARTITIONS = 6
PASSES = 5
FORMATS = {"typed": "`lake.format=typed`", "raw+typed": "by default, which also keeps the bytes"}
PLACES = [("CZ", "Prague"), ("DE", "Berlin"), ("FR", "Lyon"), ("US", "Austin"), ("JP", "Osaka"), ("BR", "Recife"), ("PL", "Lodz")]


def orders(count: int) -> Iterator[bytes]:
    """20 fields and 350 bytes each: unique values, many different ones, and few."""
    r, began = random.Random(1), datetime.datetime(2026, 3, 1, tzinfo=datetime.UTC)
    for n in range(count):
        (country, city), customer = r.choice(PLACES), r.randrange(200_000)
        order = {
            "id": 10_000_000 + n,
            "ref": f"{r.getrandbits(48):012x}",
            "at": (began + datetime.timedelta(milliseconds=37 * n)).isoformat(timespec="milliseconds")[:-6] + "Z",
            "customer": customer,
            "email": f"user{customer}@example.com",
            "country": country,
            "city": city,
            "zip": f"{r.randrange(5_000):05}",
            "sku": f"SKU-{r.randrange(8_000)}",
            "kind": r.choice(["books", "garden", "toys", "food", "tools", "shoes"]),
            "qty": r.randrange(1, 10),
            "price": r.randrange(100, 50_000) / 100,
            "discount": r.choice([0.0, 0.05, 0.1, 0.25]),
            "currency": r.choice(["EUR", "USD", "CZK"]),
            "paid": r.random() < 0.9,
            "status": r.choice(["new", "packed", "sent", "returned"]),
            "channel": r.choice(["web", "app", "store"]),
            "grams": r.randrange(20, 20_000),
            "due": f"2026-03-{r.randrange(1, 29):02}",
            "note": r.choice([None, None, None, "leave at the door", "gift"]),
        }
        yield json.dumps(order, separators=(",", ":")).encode()


def table_of(broker: Broker, topic: str) -> dict[str, int]:
    status, _, body = get(broker.http, f"/lake/v1/topics/{topic}")
    return dict(json.loads(body)["tables"][0]) if status == 200 else {"rows": 0}


def by_lipno(broker: Broker, lake_format: str, values: list[bytes]) -> tuple[float, int]:
    """CPU seconds, and the bytes of the files."""
    create(broker.bootstrap, "orders", PARTITIONS, lake_mode="off", lake_format=lake_format, lake_on_topic_delete="drop")
    send(broker.bootstrap, "orders", values, **{"linger.ms": 100})
    before = cpu_of(broker.process.pid)
    alter(broker.bootstrap, "orders", lake_mode="copy")
    while (table := table_of(broker, "orders"))["rows"] < len(values):
        time.sleep(0.25)
    seconds = cpu_of(broker.process.pid) - before
    delete(broker.bootstrap, "orders")
    return seconds, table["bytes"]


def by_duckdb(lines: Path) -> tuple[float, int]:
    d, out = duckdb.connect(config={"threads": 1}), lines.with_suffix(".parquet")
    d.execute("SET enable_progress_bar = false")
    before = time.process_time()
    d.execute(f"COPY (SELECT * FROM read_json('{lines}')) TO '{out}' (FORMAT parquet, COMPRESSION zstd, COMPRESSION_LEVEL 1)")
    return time.process_time() - before, out.stat().st_size


def live_loads(broker: Broker, values: list[bytes]) -> list[float]:
    """The milliseconds of loads that each find 1,000 new records."""
    create(broker.bootstrap, "live", PARTITIONS, lake_commit_interval_ms=60_000)
    producer, took = Producer({"bootstrap.servers": broker.bootstrap}), []
    for n in range(102):
        for value in values[1_000 * n : 1_000 * (n + 1)]:
            producer.produce("live", value)
        assert producer.flush(60) == 0
        time.sleep(0.1)
        began = time.perf_counter()
        status, _, body = get(broker.http, "/v1/namespaces/lipno_live/tables/live")
        took.append(1_000 * (time.perf_counter() - began))
        assert status == 200 and json.loads(body)["metadata"]["snapshots"][0]["summary"]["total-records"] == str(1_000 * (n + 1))
    # The first ones make the columns.
    return took[2:]


def main() -> None:
    p = argparse.ArgumentParser()
    p.add_argument("--broker", required=True)
    p.add_argument("--before")
    p.add_argument("--out", type=Path)
    args = p.parse_args()
    values = list(orders(ORDERS))
    megabytes = sum(map(len, values)) / 1e6
    with tempfile.TemporaryDirectory(prefix="lipno-bench-") as folder, contextlib.ExitStack() as stack:
        lines = Path(folder) / "orders.json"
        lines.write_bytes(b"\n".join(values))
        builds = {"Lipno": args.broker, **({"before": args.before} if args.before else {})}
        settings = ["lake.commit.interval.ms=200", "lake.verify.sample.rows=0"]
        brokers = {name: stack.enter_context(Broker(binary, Path(folder) / name, settings)) for name, binary in builds.items()}
        turns = [("DuckDB", "typed"), *((name, lake_format) for lake_format in FORMATS for name in brokers)]
        speeds: dict[tuple[str, str], list[float]] = {turn: [] for turn in turns}
        for n in range(1 + PASSES):
            for name, lake_format in turns[:: 1 if n % 2 else -1]:
                seconds, size = by_duckdb(lines) if name == "DuckDB" else by_lipno(brokers[name], lake_format, values)
                if n > 0:
                    speeds[name, lake_format].append(megabytes / seconds)
                    metrics = [("speed", megabytes / seconds, "MB/CPU-s"), ("files", size / 1e6, "MB")]
                    # DuckDB's one way is the peer of both formats.
                    for shown in FORMATS if name == "DuckDB" else [lake_format]:
                        figures.write(args.out, name, f"a million JSON orders to Parquet, {FORMATS[shown]}", metrics)
        for (name, lake_format), passes in speeds.items():
            ratio = statistics.median(passes) / statistics.median(speeds["DuckDB", "typed"])
            print(f"median: {name}, {lake_format}: {statistics.median(passes):.0f} MB/CPU-s, {ratio:.2f} of DuckDB's")
        took = sorted(live_loads(brokers["Lipno"], values))
        metrics = [("p50", statistics.median(took), "ms"), ("max", took[-1], "ms")]
        figures.write(args.out, "Lipno", "a load of a live table with 1,000 new records, in a folder", metrics)


if __name__ == "__main__":
    main()
