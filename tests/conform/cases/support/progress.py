"""Numbered records while brokers fail: how far clients are, and that each record is there once."""

from cases.support import groups, programs
from cases.support.broker import wait_for
from cases.support.matrix import PARTITIONS, in_order


class Progress:
    """How far a member has read in each partition, while drivers must stay alive."""

    def __init__(self, member, *others):
        self.member, self.drivers = member, (member, *others)

    def counts(self):
        for d in self.drivers:
            assert d.process.poll() is None, f"{d.shown} gave up: {d.errors.read_text(errors='replace')[-2000:]}"
        got = groups.consumed([self.member])
        return [len(set(got[p])) for p in range(PARTITIONS)]

    def reach(self, wanted):
        wait_for(lambda: f"{wanted} records of each partition: {self.counts()}", lambda: min(self.counts()) >= wanted)


def check_numbers(cluster, topic, n):
    rows = {p: [] for p in range(PARTITIONS)}
    for key, value in programs.read(cluster.bootstrap, topic, PARTITIONS):
        rows[int(key)].append(int(value))
    in_order(rows, dict.fromkeys(rows, n))
