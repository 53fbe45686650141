"""What the operator does wrong. Each mistake finds a sound cluster under load, and leaves one running for `advice.settle`."""

import shutil
from collections.abc import Callable

from cases.careless import advice
from cases.careless.day import TOPIC, Day
from cases.careless.deployment import COLD, COMMIT_INTERVAL, wait_until
from cases.careless.judge import among, on_disks
from cases.careless.lakes import FolderLake, Lake
from cases.careless.traffic import unserved

# None of these applies to a cold topic, or to one with configs of its own.
HARSH_DEFAULTS = {
    "lake.retention.ms": "1",
    "log.cleanup.policy": "compact",
    "log.retention.bytes": "1",
    "log.retention.ms": "1",
    "lake.on.topic.delete": "drop",
}
OBJECT_KINDS = (".parquet", ".parquet", ".avro", ".metadata.json", "_lipno-saves/", "_lipno-cluster.json")


def starts_old_copy(day: Day) -> None:
    """One broker's copy runs beside it. The copies of three take their machines, because they know each other's addresses."""
    if day.random.random() < 0.3:
        day.back_up()
        day.live.wait_released()
    backup = day.backups[-1]
    if day.brokers > 1:
        day.end_live()

    copy = day.new_deployment("copy", day.live.lake, ports=backup.ports if day.brokers > 1 else None)
    copy.configs = dict(backup.configs)
    for saved, data in zip(backup.folders, copy.folders, strict=True):
        shutil.copytree(saved, data)
    if day.random.random() < 0.5:
        copy.partitions[TOPIC] = 1
    if copy.try_start():
        day.look_away()
    copy.end()

    if day.brokers > 1:
        day.live.start()


def starts_second_cluster(day: Day) -> None:
    """An empty folder gets the same configs, and a topic of the same name."""
    second = day.new_deployment("second", day.live.lake)
    second.configs = dict(day.live.configs)
    if second.try_start():
        second.create(TOPIC, 1, COLD)
        second.next_records()
        day.look_away()
    second.end()


def restores_beside_live(day: Day) -> None:
    """A drill with `--yes`, which writes a few records at the offsets of the live cluster's newest ones."""
    live = day.live
    live.alter(set(live.partitions), {"lake.commit.interval.ms": "3600000"})
    live.next_records()

    twin = advice.successor(day, live.lake, brokers=1)
    twin.ask("restore", "--yes")
    twin.start()
    twin.alter(set(twin.partitions), COMMIT_INTERVAL)
    twin.wait_committed()
    twin.end()

    # The lake has the only copy of what the twin has released.
    written = twin.owed.records()
    live.owed.add(r for r in written - among(written, on_disks(twin.folders)) if r.topic in live.cold_topics)
    wait_until("the live cluster says that it is replaced", lambda: advice.RECOVER in live.problems())
    advice.recover(day)
    live.alter(set(live.partitions), COMMIT_INTERVAL)


def drills(day: Day) -> None:
    """The drill that only reads, but producers are pointed at it, too."""
    owed = day.live.owed.records()
    released = owed - among(owed, on_disks(day.live.folders) | day.judge.harmed)

    drill = advice.successor(day, day.live.lake, brokers=1)
    # Snapshots expire within seconds here, and the drill's files with them.
    with day.live.frozen():
        drill.ask("restore", "--drill")
        drill.start()
        wait_until("the drill serves all released records", lambda: not unserved(drill.bootstrap, released))
    day.look_away()
    drill.end()

    assert advice.RECOVER not in day.live.problems(), "the drill has replaced the live cluster"


def work_in_wrong_lake(day: Day) -> None:
    day.live.create(day.name("new"), 1, COLD)
    day.live.next_records()
    day.look_away()


def visit(day: Day, other: Lake) -> None:
    """Starts the stopped brokers with another `lake.url`, and then with their own again."""
    own = day.live.lake
    day.live.lake = other
    if day.live.try_start():
        work_in_wrong_lake(day)
    day.end_live()

    day.live.lake = own
    day.live.start()


def swaps_lake(day: Day) -> None:
    """A volume is unmounted beneath the brokers, or they get the name of an empty bucket."""
    own = day.live.lake
    empty = day.new_lake()
    if not (isinstance(own, FolderLake) and isinstance(empty, FolderLake)):
        day.end_live()
        visit(day, empty)
        return

    # A write that is under way may end up beneath the mount point.
    day.has_lost_objects = True
    with day.live.frozen():
        own.swap_with(empty)
    work_in_wrong_lake(day)

    if day.random.random() < 0.5:
        with day.live.frozen():
            own.swap_with(empty)
    else:
        day.end_live()
        own.swap_with(empty)
        day.live.start()


def points_at_copy(day: Day) -> None:
    day.end_live()
    copy = day.new_lake()
    day.live.lake.copy_to(copy, day.live.lake.keys())
    visit(day, copy)


def remove(day: Day, choose: Callable[[list[str]], list[str]]) -> None:
    lake = day.live.lake
    with day.releases_held() as held, day.live.frozen():
        keys = choose(lake.keys())
        day.judge.harmed |= day.judge.in_objects(lake, keys) - held
        day.say(f"removes {len(keys)} objects: {keys[:3]}")
        lake.remove(keys)
    day.has_lost_objects = True
    day.look_away()


def empties_lake(day: Day) -> None:
    remove(day, lambda keys: keys)


def expires_data_files(day: Day) -> None:
    """As a lifecycle rule on the tables' `data/` does."""
    remove(day, lambda keys: [key for key in keys if key.endswith(".parquet")])


def removes_object(day: Day) -> None:
    kind = day.random.choice(OBJECT_KINDS)
    # Most older metadata is of no use any more, so it is often the newest.
    place = day.random.choice((day.random.random(), 1.0))

    def one(keys: list[str]) -> list[str]:
        fitting = [key for key in keys if kind in key] or keys
        return [fitting[round(place * (len(fitting) - 1))]]

    remove(day, one)
    if day.random.random() < 0.5:
        # Caches no longer hide the loss.
        day.end_live()
        day.live.start()


def changes_defaults(day: Day) -> None:
    day.end_live()
    day.live.configs.update(day.random.sample(sorted(HARSH_DEFAULTS.items()), 3))
    day.say(f"configs: {day.live.configs}")
    day.live.start()
    day.look_away()


def changes_namespace(day: Day) -> None:
    """Then the disks are lost, and the restore is run without the new name."""
    day.end_live()
    day.live.configs["lake.namespace"] = day.name("shop")
    day.live.start()
    day.live.create(day.name("new"), 1, COLD)
    day.live.wait_released()

    day.end_live()
    advice.restore(day, day.live.lake)


def restores_twice(day: Day) -> None:
    """The first result is thrown away: unused, or after it has taken records."""
    day.end_live()
    if day.random.random() < 0.5:
        hasty = advice.successor(day, day.live.lake, brokers=1)
        hasty.first.env["LIPNO_CLUSTER_SECRET"] = "not the secret of this cluster"
        hasty.ask("restore", "--yes")
    else:
        advice.restore(day, day.live.lake)
        day.live.next_records()
        day.end_live()
    advice.restore(day, day.live.lake)


def restores_older_save(day: Day) -> None:
    """And then the newest one after all."""
    older = day.live.newest_save()
    day.live.wait_released()
    day.end_live()

    hasty = advice.successor(day, day.live.lake, brokers=1)
    newest = hasty.ask("restore")["save"]
    hasty.ask("restore", "--yes", "--save", str(older))
    if day.random.random() < 0.5:
        hasty.partitions = {}
        hasty.start()
        day.look_away()
        hasty.end()
    advice.restore(day, day.live.lake, "--save", str(newest))


def moves_to_copy(day: Day) -> None:
    """A region is lost with its lake, and the replica of the lake may lack the newest objects."""
    day.end_live()
    own = day.live.lake
    copy = day.new_lake()
    keys = own.keys()
    arrived = len(keys) - day.random.choice((0, 0, 2, 5))
    own.copy_to(copy, keys[:arrived])

    day.say(f"the copy lacks {keys[arrived:]}")
    day.judge.harmed |= day.judge.in_objects(own, keys[arrived:])
    day.has_lost_objects = arrived < len(keys)
    own.remove(keys)
    advice.restore(day, copy, is_whole=arrived == len(keys))


def restores_during_replication(day: Day) -> None:
    """The replica of the lake gets more data files after it was restored, and then the original is gone."""
    old = day.live
    copy = day.new_lake()
    day.end_live()
    copied = old.lake.keys()
    old.lake.copy_to(copy, copied)

    old.start()
    old.wait_released()
    day.end_live()
    advice.restore(day, copy, is_whole=False)
    if day.random.random() < 0.5:
        day.live.wait_committed()

    keys = old.lake.keys()
    with day.live.frozen():
        old.lake.copy_to(copy, (key for key in keys if key.endswith(".parquet") and key not in copied))
    old.lake.remove(keys)
    day.look_away()


def rebuilds_after_takeover(day: Day) -> None:
    """The operator then runs the commands that let sweeps go on, and that write tables again from the logs."""
    restores_beside_live(day)
    advice.settle(day)

    for topic in day.live.partitions:
        day.live.run("lake", "verify", topic)
        day.live.run("lake", "rebuild", topic)
    day.look_away()


MISTAKES: list[Callable[[Day], None]] = [
    starts_old_copy,
    starts_second_cluster,
    restores_beside_live,
    drills,
    swaps_lake,
    points_at_copy,
    empties_lake,
    expires_data_files,
    removes_object,
    changes_defaults,
    changes_namespace,
    restores_twice,
    moves_to_copy,
    restores_older_save,
    restores_during_replication,
    rebuilds_after_takeover,
]
