"""The real-client suite: unmodified Kafka clients and tools against a broker. `cargo xtask conform` runs it."""

import sys

from cases.support.paths import ROOT

# Cases and scripts use the packages of these examples, `flights`, `changes` and `dashboard`.
sys.path[:0] = [str(ROOT / "examples" / example) for example in ("flights", "debezium", "superset")]
