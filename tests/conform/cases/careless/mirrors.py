"""What the operator does wrong with mirrors. The live cluster is the source, and a new one follows it.

Invariant: the copy has no record that its source has not acknowledged at that offset, and it says why it lacks one.
"""

import json
import subprocess
from collections.abc import Callable
from typing import Any

from cases.careless.day import TOPIC, Day
from cases.careless.deployment import Deployment, wait_until
from cases.careless.judge import Acked, BrokenRule, require_none
from cases.careless.traffic import read_topic, unserved


def state_of(follower: Deployment, topic: str) -> dict[str, Any]:
    (mirror,) = follower.first.get("/mirrors/v1")["mirrors"]
    return next((status for status in mirror["topics"] if status["topic"] == topic), {})


def require_refusal(done: subprocess.CompletedProcess[str], reason: str) -> None:
    if done.returncode != 2 or reason not in done.stderr:
        raise BrokenRule(f"not refused with '{reason}': exit {done.returncode} {done.stdout} {done.stderr}")


def require_none_of(follower: Deployment, topic: str, strangers: set[Acked]) -> None:
    values = {record.value for record in strangers}
    require_none({record for record in read_topic(follower.bootstrap, topic) if record.value in values}, "are in the wrong copy")


def wait_copied(follower: Deployment, records: set[Acked]) -> None:
    wait_until("the copy has its topics", lambda: all(state_of(follower, topic) for topic in {r.topic for r in records}))
    wait_until("the copy has all records", lambda: not unserved(follower.bootstrap, records))


def follow(day: Day, source: Deployment, origin: Deployment | None = None) -> Deployment:
    """`origin` has the load, if the source only copies it."""
    follower = day.new_deployment("follower", day.new_lake())
    follower.configs["mirror.sync.interval.ms"] = "200"
    follower.start()

    follower.ask("mirror", "add", "m", "--from", source.bootstrap)
    wait_copied(follower, (origin or source).next_records())
    return follower


def start_stranger(day: Day, instead_of: Deployment | None = None) -> Deployment:
    """Another cluster with a topic of the same name."""
    stranger = day.new_deployment("stranger", day.new_lake(), ports=[instead_of.first.ports] if instead_of else None)
    stranger.start()
    stranger.create(TOPIC, 2, {})
    return stranger


def mirrors_wrong_source(day: Day) -> None:
    follower = follow(day, day.live)
    stranger = start_stranger(day)
    require_refusal(follower.run("mirror", "add", "own", "--from", follower.bootstrap), "this cluster itself")
    require_refusal(follower.run("mirror", "alter", "m", "--from", stranger.bootstrap), "answers at the source's address")
    stranger.end()

    # A name of the source now leads to another cluster.
    day.end_live()
    impostor = start_stranger(day, instead_of=day.live)
    wait_until("the mirror fails", lambda: state_of(follower, TOPIC)["state"] == "failing")
    impostor.next_records()
    day.look_away()
    impostor.end()
    require_none_of(follower, TOPIC, impostor.owed.records())

    day.live.start()
    wait_copied(follower, day.live.next_records())
    follower.end()


def recreates_mirrored_topic(day: Day) -> None:
    source = start_stranger(day)
    follower = follow(day, source)
    copied = read_topic(follower.bootstrap, TOPIC)
    if day.random.random() < 0.5:
        follower.end()

    source.ask("topic", "delete", TOPIC, "--yes")
    source.end()
    earlier = source.owed.records()
    day.judge.harmed |= {record.value for record in earlier - copied}
    source.partitions.clear()
    source.start()
    source.create(TOPIC, 2, {})
    source.next_records()

    if not follower.first.is_running:
        follower.start()
    wait_until("the topic stops", lambda: state_of(follower, TOPIC)["state"] == "stopped")
    day.look_away()
    require_none_of(follower, TOPIC, source.owed.records() - earlier)
    require_none(copied - read_topic(follower.bootstrap, TOPIC), "have left the copy")
    source.end()
    follower.end()


def mirrors_in_circle(day: Day) -> None:
    follower = follow(day, day.live)
    last = follow(day, follower, day.live) if day.random.random() < 0.5 else follower

    require_refusal(day.live.run("mirror", "add", "back", "--from", last.bootstrap, "--adopt"), "circle")
    day.live.ask("mirror", "add", "back", "--from", last.bootstrap)
    day.look_away()
    wait_copied(last, day.live.next_records())

    day.live.ask("mirror", "remove", "back", "--yes")
    last.end()
    follower.end()


def promotes_under_producers(day: Day) -> None:
    """The operator loses patience with the promotion, and forces it."""
    follower = follow(day, day.live)
    command = [follower.first.binary, "mirror", "promote", "m", TOPIC, "--http", follower.first.http]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as promotion:
        day.look_away()
        promotion.kill()
    wait_copied(follower, day.live.next_records())

    follower.ask("mirror", "promote", "m", TOPIC, "--force")
    day.live.next_records()
    wait_until("the status warns", lambda: "may still write there" in json.dumps(follower.first.get("/mirrors/v1")))
    follower.end()


MIRROR_MISTAKES: list[Callable[[Day], None]] = [
    mirrors_wrong_source,
    recreates_mirrored_topic,
    mirrors_in_circle,
    promotes_under_producers,
]
