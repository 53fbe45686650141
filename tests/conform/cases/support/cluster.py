"""Three brokers of one's own, made as the README makes them: the second and third join the first one's folder."""

import json
import socket
import struct
import subprocess
import urllib.request
from collections.abc import Callable
from typing import Self

from cases.support.broker import Broker, wait_for


class Cluster:
    """`brokers[n - 1]` is the broker with the id n. Unless the lake is shared, the first one writes the tables."""

    def __init__(self, binary, folder, settings=(), first=None, envs=(None, None, None)):
        """`first`: a broker that runs already, alone so far. `envs`: more variables for each of the three."""
        self.binary, self.folder, self.settings = binary, folder, settings
        self.brokers = [first] if first else []
        try:
            while len(self.brokers) < 3:
                self.add(envs[len(self.brokers)])
            self.wait_whole()
        except BaseException:
            self.kill()
            raise

    def add(self, env=None) -> Broker:
        """One more broker with an empty folder."""
        join = [f"cluster.join={b.data}" for b in self.brokers[:1]]
        folder = self.folder / "abcd"[len(self.brokers)]
        self.brokers.append(Broker(self.binary, folder, ["peer.listener=127.0.0.1:0", *join, *self.settings], env))
        return self.brokers[-1]

    def command(self, *words: str) -> dict:
        """What `lipno cluster ... --json` says at the first broker; fails unless it ends with 0."""
        first = self.brokers[0]
        command = [first.binary, "cluster", *words, "--json", "--http", first.http]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=120)
        assert done.returncode == 0, f"{' '.join(words)}: exit {done.returncode}\n{done.stdout}\n{done.stderr}"
        return json.loads(done.stdout)

    @property
    def bootstrap(self):
        return ",".join(b.address for b in self.brokers)

    def status(self, broker: Broker) -> dict:
        return json.load(urllib.request.urlopen(f"http://{broker.http}/cluster/v1/status", timeout=30))

    def statuses(self):
        """What each broker says of the cluster."""
        return [self.status(b) for b in self.brokers]

    def wait_whole(self):
        """Returns when any one broker may be lost: three vote, and every replica is in sync."""
        wait_for(
            lambda: f"a whole cluster: {self.statuses()}",
            lambda: all(s["is_healthy"] and s["voters"] == 3 for s in self.statuses()),
        )

    def wait_forgotten(self, topic: str) -> None:
        """Returns when no broker's Metadata has a deleted topic, whose leader epochs would make librdkafka ignore a new one's."""

        def has_it(broker: Broker) -> bool:
            host, port = broker.address.split(":")
            # Metadata 1 for all topics, because a client chooses for itself which broker it asks.
            request = struct.pack(">ihhihi", 14, 3, 1, 0, -1, -1)
            with socket.create_connection((host, int(port)), 30) as s, s.makefile("rb") as f:
                s.sendall(request)
                answer = f.read(int.from_bytes(f.read(4)))
            assert answer, "no response to Metadata"
            return struct.pack(">h", len(topic)) + topic.encode() in answer

        wait_for(f"all brokers to forget {topic}", lambda: not any(map(has_it, self.brokers)))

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
        assert not any(codes) and not bad, (codes, bad[:5])
