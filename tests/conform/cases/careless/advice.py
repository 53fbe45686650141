"""After a mistake the operator does what Lipno's messages advise, until each record is served or reported as lost."""

import json
import re
import shutil
import signal
import time

from cases.careless.day import Day
from cases.careless.deployment import Deployment, Node, wait_until
from cases.careless.judge import Acked, among, in_segments, on_disks, require_none
from cases.careless.lakes import Lake
from cases.careless.traffic import PATIENCE_S, read_topic, unserved

RECOVER = "lipno cluster recover"
REPAIR = "lipno lake repair"
CREATE_MARKER = re.compile(r"(?P<key>\w+/_lipno-cluster\.json) .*?with the text (?P<text>\{.*?\})")


def successor(day: Day, lake: Lake, brokers: int) -> Deployment:
    """Empty folders for a restore, which is run without the brokers' file, as in the manual."""
    new = day.new_deployment("restored", lake, brokers)
    new.partitions = dict(day.live.partitions)
    new.cold_topics = set(day.live.cold_topics)
    return new


def accept_loss(day: Day, reported: set[Acked]) -> None:
    require_none(reported - among(reported, day.judge.harmed), "are given up, although the operator did not harm them")
    day.live.owed.write_off(reported)


def restore(day: Day, lake: Lake, *flags: str, is_whole: bool = True) -> None:
    """Replaces the stopped cluster. It may lose what the report names, but from a whole lake nothing that was released."""
    old = day.live
    new = successor(day, lake, day.brokers)
    report = new.ask("restore", "--from", lake.url, "--yes", *flags)
    topics = {topic["name"]: topic for topic in report["topics"]}

    owed = old.owed.records()
    beyond = {r for r in owed if r.topic not in topics or r.offset >= topics[r.topic]["next_offsets"][r.partition]}
    new.owed.add(owed - beyond)
    day.live = new
    if is_whole:
        accept_loss(day, beyond - among(beyond, on_disks(old.folders)))

    # Below the tables' ends, the report only counts what is lost.
    holes = day.judge.without_copy(owed - beyond, new.folders, [lake])
    for name, topic in topics.items():
        lost = {record for record in holes if record.topic == name}
        if len(lost) > topic["lost_offsets"]:
            require_none(lost, f"are lost, but the restore reports {topic['lost_offsets']}")
        accept_loss(day, lost - among(lost, on_disks(old.folders)))
        day.judge.harmed |= {record.value for record in lost}
        new.owed.write_off(lost)

    new.configs = dict(old.configs)
    new.partitions = {topic: count for topic, count in old.partitions.items() if topic in topics}
    new.cold_topics &= set(topics)
    new.start()


def recover(day: Day) -> None:
    """The first broker goes on, and the others join it with empty folders."""
    live = day.live
    live.end(signal.SIGTERM)
    live.ask("cluster", "recover", "--yes")

    # The command warns that it loses what only the others have.
    on_others = among(live.owed.records(), on_disks(live.folders[1:]))
    only_there = day.judge.without_copy(on_others, live.folders[:1], [live.lake])
    day.judge.harmed |= {record.value for record in only_there}
    live.owed.write_off(only_there)
    for data in live.folders[1:]:
        shutil.rmtree(data)
    live.start()


def create_marker_if_told(day: Day, message: str) -> None:
    if marker := CREATE_MARKER.search(message):
        day.live.lake.write(marker["key"], marker["text"].encode())


def repair(day: Day, topic: str) -> bool:
    done = day.live.run("lake", "repair", topic, "--yes", "--accept-gaps")
    if done.returncode != 0:
        create_marker_if_told(day, done.stderr)
        return False

    owed = {record for record in day.live.owed.records() if record.topic == topic}
    for gap in json.loads(done.stdout.splitlines()[-1])["missing"]:
        accept_loss(day, {r for r in owed if r.partition == gap["partition"] and gap["start"] <= r.offset < gap["end"]})
    return True


def take_back(day: Day) -> None:
    """Records that were set aside count as served once a consumer has them from a new topic."""
    for node in day.live.nodes:
        waiting = among(day.live.owed.records(), in_segments([node.data / "logs/set-aside"]))
        for topic in sorted({record.topic for record in waiting}):
            take_back_from(day, node, topic)


def take_back_from(day: Day, node: Node, topic: str) -> None:
    live = day.live

    def waiting() -> set[Acked]:
        aside = among(live.owed.records(), in_segments([node.data / "logs/set-aside"]))
        return {record for record in aside if record.topic == topic}

    def is_settled() -> bool:
        # A log whose files were seen goes by itself, and its topic then owes the records as before.
        if not (records := waiting()):
            return True

        name = day.name("aside")
        if live.run("cluster", "set-aside", topic, "--as", name, at=node).returncode != 0:
            return False

        live.wait_known()
        live.owed.write_off(among(records, {record.value for record in read_topic(live.bootstrap, name)}))
        return True

    wait_until(f"what {node.folder.name} has set aside of {topic} comes back", is_settled)


def follow_messages(day: Day) -> bool:
    """Returns whether the cluster was recovered."""
    problems = day.live.problems()
    if problems:
        day.say(f"status: {problems}")
    if RECOVER in problems:
        recover(day)
        return True
    create_marker_if_told(day, problems)
    if "the lake cannot be written" in problems:
        status = json.loads(day.live.run("lake", "status").stdout)
        create_marker_if_told(day, status.get("store_error") or "")

    for topic in day.live.partitions:
        if error := day.live.table(topic).get("error"):
            day.say(f"status of {topic}: {error}")
            if REPAIR in error or REPAIR in problems:
                repair(day, topic)
    return False


def wait_working(day: Day) -> None:
    """Follows the messages until new records reach the tables and leave the disks."""
    live = day.live
    earlier = live.owed.records()
    live.load.hurry()

    def is_working() -> bool:
        oldest = {(r.topic, r.partition): r for r in sorted(live.owed.records() - earlier, reverse=True)}
        records = set(oldest.values())
        return len(records) == sum(live.partitions.values()) and live.has_released(records) and live.has_committed(records)

    day.check_copies()
    until = time.monotonic() + PATIENCE_S
    while not is_working():
        if time.monotonic() > until:
            day.check_copies()
            raise AssertionError(f"the advice does not lead to a cluster that releases records: {live.problems()}")
        if follow_messages(day):
            earlier = live.owed.records()
        time.sleep(0.5)


def wait_served(day: Day) -> None:
    """Follows the messages until a consumer has got all that the cluster owes."""
    live = day.live
    take_back(day)
    waiting = live.owed.records()

    until = time.monotonic() + PATIENCE_S
    while waiting := unserved(live.bootstrap, waiting & live.owed.records()):
        if time.monotonic() > until:
            require_none(waiting, "are neither served nor reported as lost")
        day.check_copies()
        follow_messages(day)
        take_back(day)


def settle(day: Day) -> None:
    wait_working(day)
    wait_served(day)

    if day.has_lost_objects:
        # A cache may still hide the loss, which would then surprise the next mistake.
        for topic in day.live.partitions:
            wait_until(f"a repair of {topic}", lambda: repair(day, topic))
        day.has_lost_objects = False
        wait_working(day)
        wait_served(day)
    day.check_copies()
