"""Three brokers of one's own, made as the README makes them: the second and third join the first one's folder."""

import json
import urllib.request
from collections.abc import Callable
from typing import Self

from .broker import Broker, wait_for


class Cluster:
    """`brokers[n - 1]` is the broker with the id n. The first one writes the tables."""

    def __init__(self, binary, folder, settings=()):
        self.brokers = []
        try:
            for name in "abc":
                join = [f"cluster.join={b.data}" for b in self.brokers[:1]]
                self.brokers.append(Broker(binary, folder / name, ["peer.listener=127.0.0.1:0", *join, *settings]))
            self.wait_whole()
        except BaseException:
            self.kill()
            raise

    @property
    def bootstrap(self):
        return ",".join(b.address for b in self.brokers)

    def statuses(self):
        """What each broker says of the cluster."""
        return [json.load(urllib.request.urlopen(f"http://{b.http}/cluster/v1/status", timeout=30)) for b in self.brokers]

    def wait_whole(self):
        """Returns when any one broker may be lost: three vote, and every replica is in sync."""
        wait_for(
            lambda: f"a whole cluster: {self.statuses()}",
            lambda: all(s["is_healthy"] and s["voters"] == 3 for s in self.statuses()),
        )

    def each_away(self, meanwhile):
        """Kills each broker in turn. It comes back only after `meanwhile`, so the other two must do its work."""
        for broker in self.brokers:
            broker.kill()
            meanwhile()
            broker.start()
            self.wait_whole()

    def restarts(self, meanwhile: Callable[[], object], is_full: bool) -> None:
        """Ends each broker in turn, by kill -9 or by SIGTERM, and by both if `is_full`. It comes back after `meanwhile`."""
        for turn, broker in enumerate(self.brokers * (2 if is_full else 1)):
            if turn % 2 == 0:
                broker.kill()
            else:
                code = broker.stop()
                assert code == 0, code
            meanwhile()
            broker.start()
            self.wait_whole()

    def kill(self):
        for broker in self.brokers:
            broker.kill()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind, *_):
        if kind:
            self.kill()
            return
        codes = [b.stop() for b in self.brokers]
        # A broker that is away is worth a warning, but no error.
        bad = [line for b in self.brokers for line in b.complaints() if " WARN " not in line]
        assert codes == [0, 0, 0] and not bad, (codes, bad[:5])
