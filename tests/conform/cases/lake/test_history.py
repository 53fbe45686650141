"""Tables as they were, and what came since: time travel over three days, and readers of changes that pause or start anew."""

import json

import pytest

from cases.support import engines
from cases.support.time_travel import HOURS, check_times, paused, three_days
from cases.support.topics import create, own_broker, send, wait_for_lake


def numbers(scan):
    return sorted(scan.to_arrow()["n"].to_pylist())


@pytest.mark.case("engines: a table of three days is found by time, in whole hours")
@pytest.mark.needs("cc")
def test_by_time(context):
    with three_days(context) as (broker, times):
        table, d = engines.catalog(broker.http).load_table("lipno.days"), engines.attached(broker.http)
        for asked, rows in times:
            found = table.snapshot_as_of_timestamp(int(asked.timestamp() * 1000))
            assert table.scan(snapshot_id=found.snapshot_id).to_arrow().num_rows == rows, (asked, found, rows)
        d.execute("SET TimeZone = 'UTC'")
        query = "SELECT count(*) FROM lake.lipno.days AT (TIMESTAMP => TIMESTAMP '{}')"
        check_times(lambda at: d.execute(query.format(at)).fetchone()[0], times)
        context.note(f"{len(table.history())} snapshots of {HOURS[0]} hours")


@pytest.mark.case("engines: PyIceberg reads changes after a pause, and all rows when it starts anew")
def test_changes(context):
    def read(feed, held):
        return numbers(feed.table().incremental_append_scan(from_snapshot_id_exclusive=held))

    with own_broker(context, "lake.upkeep.interval.ms=1000") as broker:
        paused(context, broker, read, 8)


@pytest.mark.case("engines: readers of changes never miss what older rows got later")
def test_completed(context, lake_broker):
    create(lake_broker.bootstrap, "prices")

    def commit(*prices):
        send(lake_broker.bootstrap, "prices", [json.dumps({"price": p}).encode() for p in prices])
        wait_for_lake(lake_broker.lake_command, "prices")
        return engines.catalog(lake_broker.http).load_table("lipno.prices")

    def after(table, held):
        return sorted(table.incremental_append_scan(from_snapshot_id_exclusive=held).to_arrow()["price"].to_pylist())

    behind = commit(1, 2).current_snapshot().snapshot_id
    read_all = commit(3, 4).current_snapshot().snapshot_id
    table = commit(4.5)
    assert after(table, None) == [1, 2, 3, 4, 4.5], "a reader that starts anew"
    assert after(table, read_all) == [4.5], "one that had read all"
    try:
        found = after(table, behind)
    except Exception as e:
        context.note(f"one that is behind is told: {e}")
    else:
        assert found == [3, 4, 4.5], found
    for s in table.history():
        rows = table.scan(snapshot_id=s.snapshot_id).to_arrow()
        assert rows.num_rows == 0 or rows["price"].null_count == 0, "time travel shows what was"
