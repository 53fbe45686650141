"""What is imported once, in the process from which the cases are forked. That saves each of them a second of processor time."""

import gc
import importlib
from pathlib import Path

# Neither DuckDB nor Arrow: importing them starts threads.
for library in ("pytest", "boto3", "confluent_kafka.admin", "kafka", "psycopg", "pyiceberg.catalog.rest"):
    importlib.import_module(library)

assert len(list(Path("/proc/self/task").iterdir())) == 1, "a library has started a thread, which a fork would lose"

# Otherwise the collector of each fork would touch, and so copy, all these objects.
gc.freeze()
