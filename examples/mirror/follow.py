"""The example: `./run`. Fills a Kafka with flights, mirrors it, queries the copy, and moves a consumer to it."""

import argparse
import contextlib
import re
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic
from flights import data
from flights.lake import attached

ROOT = Path(__file__).resolve().parents[2]
TOPIC = "flights"
QUERY = "SELECT origin, count(*) AS flights, sum(distance) AS miles FROM {} GROUP BY origin ORDER BY origin"
CONSUMED_AT_KAFKA = 1_000


def arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="run", description="A mirror of Apache Kafka: a table, and a move")
    parser.add_argument("--lipno", type=Path, help="the program; without it, it is built")
    parser.add_argument("--sample", type=int, default=1, help="only every so many-th flight, up to 100")
    return parser.parse_args()


def free_ports() -> list[int]:
    with socket.create_server(("127.0.0.1", 0)) as first, socket.create_server(("127.0.0.1", 0)) as second:
        return [first.getsockname()[1], second.getsockname()[1]]


def start(running: contextlib.ExitStack, command: list[str], log: Path, stdout: int | None = None) -> subprocess.Popen[str]:
    file = running.enter_context(log.open("w"))
    process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=stdout or file, stderr=file, text=True)
    running.enter_context(process)
    running.callback(process.kill)
    return process


def start_kafka(running: contextlib.ExitStack, folder: Path) -> str:
    print("starting Apache Kafka; the first time, Maven fetches it")
    port, controller_port = free_ports()
    log = folder / "kafka.log"
    script = ROOT / "benches/peers/kafka/start"
    kafka = start(running, ["env", f"CONTROLLER_PORT={controller_port}", str(script), str(port), str(folder / "kafka")], log)

    while True:
        if kafka.poll() is not None:
            sys.exit(f"Kafka did not start:\n{log.read_text()}")
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                return f"127.0.0.1:{port}"
        time.sleep(0.5)


class Lipno:
    def __init__(self, running: contextlib.ExitStack, folder: Path, program: Path | None) -> None:
        if not program:
            print("building the broker (cargo build --release)")
            subprocess.run(["cargo", "build", "--quiet", "--release"], cwd=ROOT, check=True)
        self.program = str(program or ROOT / "target/release/lipno")

        log = folder / "lipno.log"
        settings = ["--set=listeners=PLAINTEXT://127.0.0.1:0", "--set=http.listeners=127.0.0.1:0", "--set=sql.listeners="]
        broker = start(running, [self.program, "--data-dir", str(folder / "lipno"), *settings], log, subprocess.PIPE)
        found = re.search(r"kafka (\S+) http (\S+) ", broker.stdout.readline() if broker.stdout else "")
        if not found:
            sys.exit(f"the broker did not start:\n{log.read_text()}")
        self.bootstrap = found[1]
        self.http = found[2]

    def run(self, *words: str) -> None:
        print(f"\n$ lipno {' '.join(words)}", flush=True)
        subprocess.run([self.program, *words, "--http", self.http], check=True)


def produce_flights(bootstrap: str, sample: int) -> None:
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([NewTopic(TOPIC, 1, 1)])[TOPIC].result(60)

    producer = Producer({"bootstrap.servers": bootstrap, "compression.type": "zstd", "queue.buffering.max.messages": 0})
    for _, carrier, record in data.flights(sample):
        producer.produce(TOPIC, record, carrier)
    if producer.flush(120):
        sys.exit("Kafka has not taken all flights")


def consume(bootstrap: str, count: int) -> list[int | None]:
    """The group `dashboard` reads on from its committed offset, and commits. Returns the offsets that it has read."""
    settings = {"group.id": "dashboard", "auto.offset.reset": "earliest", "enable.auto.commit": False}
    with contextlib.closing(Consumer({"bootstrap.servers": bootstrap, **settings})) as consumer:
        consumer.subscribe([TOPIC])
        messages = consumer.consume(count, 120)
        consumer.commit(messages[-1], asynchronous=False)
        return [message.offset() for message in messages]


def wait_for_copy(kafka: str, lipno: str) -> None:
    def end(bootstrap: str) -> int:
        with contextlib.closing(Consumer({"bootstrap.servers": bootstrap, "group.id": "ends"})) as consumer:
            is_there = TOPIC in consumer.list_topics(timeout=60).topics
            return consumer.get_watermark_offsets(TopicPartition(TOPIC, 0), 60)[1] if is_there else 0

    while end(lipno) < end(kafka):
        time.sleep(0.5)


def query(http: str, folder: Path, sample: int) -> None:
    table = f"lake.lipno_live.{TOPIC}"
    numbered = f"SELECT *, row_number() OVER () - 1 AS n FROM read_csv('{data.extract_csv(folder)}', parallel = false)"
    original = f"(SELECT * FROM ({numbered}) WHERE n % {sample} = 0)"

    with attached(http) as duckdb:
        print(f"\nDuckDB: {QUERY.format(table)}\n{duckdb.sql(QUERY.format(table))}")
        if duckdb.execute(QUERY.format(table)).fetchall() != duckdb.execute(QUERY.format(original)).fetchall():
            sys.exit("the table differs from the CSV file")
    print("The same query on the original CSV file gives the same rows.")


def main() -> None:
    args = arguments()
    with contextlib.ExitStack() as running:
        folder = Path(running.enter_context(tempfile.TemporaryDirectory(prefix="lipno-mirror-")))
        lipno = Lipno(running, folder, args.lipno)
        kafka = start_kafka(running, folder)

        produce_flights(kafka, args.sample)
        print(f"Kafka has the flights, and a group has read them up to offset {consume(kafka, CONSUMED_AT_KAFKA)[-1]}.")

        lipno.run("mirror", "add", "old", "--from", kafka)
        wait_for_copy(kafka, lipno.bootstrap)
        lipno.run("mirror", "verify", "old")
        lipno.run("mirror", "status")
        query(lipno.http, folder, args.sample)

        lipno.run("mirror", "promote", "old", "--all")
        print(f"\nThe group goes on at Lipno with offset {consume(lipno.bootstrap, 1)[0]}.")


if __name__ == "__main__":
    main()
