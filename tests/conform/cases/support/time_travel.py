"""Tables with a history, for engines that travel in time or read changes."""

import contextlib
import json
import time
from collections.abc import Iterator
from datetime import UTC, datetime, timedelta

from cases.support import engines
from cases.support.broker import Broker, wait_for
from cases.support.clock import DAY, clock_of
from cases.support.topics import create, own_broker, send, wait_for_lake

HOUR = 3_600
# How long ago the broker ran, in hours: beyond the retention of all snapshots, and within it.
HOURS = (70, 50, 49, 30, 20, 0)


class Feed:
    """A topic whose rows are numbered, in many commits."""

    def __init__(self, broker, topic, **config):
        self.broker, self.topic, self.rows = broker, topic, 0
        create(broker.bootstrap, topic, **config)

    def commit(self, count=3):
        values = [json.dumps({"n": n}).encode() for n in range(self.rows, self.rows + count)]
        send(self.broker.bootstrap, self.topic, values)
        self.rows += count
        wait_for_lake(self.broker.lake_command, self.topic)

    def commit_for(self, seconds):
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            self.commit()

    def table(self):
        return engines.catalog(self.broker.http).load_table(f"lipno.{self.topic}")

    def operations(self):
        return [s.summary.operation.value for s in self.table().metadata.snapshots]

    def roots(self):
        return [s for s in self.table().metadata.snapshots if "lipno.root" in s.summary.additional_properties]


@contextlib.contextmanager
def three_days(context) -> Iterator[tuple[Broker, list]]:
    """A broker with the table `days`, and times with how many rows the table had then."""
    shim, seen = clock_of(context), []
    with own_broker(context) as broker:
        feed = None
        for back in HOURS:
            assert broker.stop() == 0
            broker.env = {"LD_PRELOAD": shim, "RING_CLOCK_SECONDS": str(-back * HOUR)}
            broker.start()
            feed = feed or Feed(broker, "days", lake_snapshots_min=1, message_timestamp_after_max_ms=7 * DAY * 1000)
            for _ in range(3):
                feed.commit()
            seen.append((datetime.now(UTC) - timedelta(hours=back), feed.rows))
        # The next whole hour, or the present: what was there then.
        now = datetime.now(UTC)
        hours = [(at.replace(minute=0, second=0, microsecond=0) + timedelta(hours=1), rows) for at, rows in seen]
        yield broker, [(min(hour, now), rows) for hour, rows in hours]
        assert broker.lake_command("verify", "days")["ok"]


def check_times(counted, times):
    """`counted` gives the rows of a time, as text in UTC."""
    for asked, rows in times:
        found = counted(f"{asked:%Y-%m-%d %H:%M:%S.%f}")
        assert found == rows, f"{found} rows instead of {rows} at {asked}"


def paused(context, broker, read, seconds):
    """Runs readers of changes while a table forgets its first snapshots.

    `read(feed, held)` gives the numbers that came after a snapshot, or all without one."""
    retention = {"lake_snapshot_retention_ms": seconds * 1000, "lake_snapshots_min": 3, "lake_snapshot_hourly_days": 0}
    feed = Feed(broker, "changes", **retention)
    feed.commit_for(seconds)
    assert read(feed, None) == list(range(feed.rows))
    held, rows = feed.table().current_snapshot().snapshot_id, feed.rows
    first = feed.table().metadata.snapshots[0].snapshot_id
    wait_for("a root", lambda: feed.commit() or feed.roots(), 3 * seconds)
    assert first not in [s.snapshot_id for s in feed.table().metadata.snapshots]
    assert read(feed, held) == list(range(rows, feed.rows)), "what came after the pause"
    assert read(feed, None) == list(range(feed.rows)), "a reader that starts anew gets all rows"
    end = broker.lake_command("offsets", "changes", "--snapshot", str(held))
    assert end["offsets"] == {"0": rows}, end
    found = broker.lake_command("snapshot", "changes", "--partition", "0", "--offset", str(rows - 1))
    assert found["snapshot_id"] == held or found["offsets"]["0"] == rows, found
    # A busy machine may have made too few files for a merge by now.
    wait_for("a merge", lambda: "replace" in feed.operations() or feed.commit())
    assert read(feed, None) == list(range(feed.rows)), "merges change no rows"
    assert broker.lake_command("verify", "changes")["ok"]
    context.note(f"{feed.rows} rows, {len(feed.operations())} snapshots are left")
