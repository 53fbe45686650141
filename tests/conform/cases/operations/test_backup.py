"""docs/operate/backup.md: the page's commands, as they stand there, bring a broker back whole."""

import os
import re
import subprocess
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition

from cases.support.broker import Broker
from cases.support.paths import ROOT
from cases.support.topics import create, send, wait_for_lake

PAGE = ROOT / "docs/operate/backup.md"
TOPIC, GROUP = "orders", "backup"


def run(heading, **variables):
    """Runs the first commands below a heading."""
    section = PAGE.read_text().split(f"\n### {heading}\n")[1].split("\n##")[0]
    commands = re.search(r"```sh\n(.*?)```", section, re.DOTALL)[1]
    env = {"PATH": os.environ["PATH"], **{k: str(v) for k, v in variables.items()}}
    done = subprocess.run(["bash", "-euc", commands], env=env, capture_output=True, text=True, timeout=100)
    assert done.returncode == 0, f"{commands}{done.stdout}{done.stderr}"


def consumer(broker):
    return Consumer({"bootstrap.servers": broker.bootstrap, "group.id": GROUP, "enable.auto.commit": False})


def commit(broker, offset):
    c = consumer(broker)
    c.commit(offsets=[TopicPartition(TOPIC, 0, offset)], asynchronous=False)
    c.close()


def check(broker, records, committed):
    """The broker has just these records and this commit, and takes more."""
    c = consumer(broker)
    end = c.get_watermark_offsets(TopicPartition(TOPIC, 0), timeout=30)[1]
    (found,) = c.committed([TopicPartition(TOPIC, 0)], timeout=30)
    c.close()
    assert (end, found.offset) == (records, committed), (end, found)
    send(broker.bootstrap, TOPIC, [b'{"after": %d}' % n for n in range(100)])
    status = wait_for_lake(broker.lake_command, TOPIC)
    verdict = broker.lake_command("verify", TOPIC)
    assert status["rows"] == records + 100 and verdict["ok"], (status, verdict)


def orders(count):
    return [b'{"order": %d}' % n for n in range(count)]


def ended(broker):
    code = broker.stop()
    assert code == 0 and not broker.complaints(), (code, broker.complaints()[:10])


@pytest.mark.case("backup: a stopped broker's, restored after more was written")
def test_stopped(context, folder):
    broker = Broker(context.binary, folder, ["lake.commit.interval.ms=300"])
    places = {"DATA": broker.data, "BACKUP": Path(folder) / "backup.tar"}
    with broker:
        create(broker.bootstrap, TOPIC)
        send(broker.bootstrap, TOPIC, orders(1_000))
        commit(broker, 600)
        wait_for_lake(broker.lake_command, TOPIC)
        ended(broker)
        run("Back up a stopped broker", **places)
        broker.start()
        send(broker.bootstrap, TOPIC, orders(500))
        commit(broker, 1_500)
        wait_for_lake(broker.lake_command, TOPIC)
        ended(broker)
        run("Restore", **places)
        broker.start()
        check(broker, 1_000, 600)
        ended(broker)


@pytest.mark.case("backup: a running broker's, which is paused for the copy")
def test_paused(context, folder):
    broker = Broker(context.binary, folder, ["lake.commit.interval.ms=300"])
    copy = Path(folder) / "backup"
    with broker:
        create(broker.bootstrap, TOPIC)
        send(broker.bootstrap, TOPIC, orders(1_000))
        commit(broker, 600)
        run("Back up a running broker", DATA=broker.data, BACKUP=copy, PID=broker.process.pid)
        send(broker.bootstrap, TOPIC, orders(500))
        ended(broker)
        broker.data.rename(broker.data.with_name("damaged"))
        copy.rename(broker.data)
        broker.start()
        check(broker, 1_000, 600)
        ended(broker)
