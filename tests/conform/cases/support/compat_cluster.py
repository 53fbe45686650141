"""Three brokers on the folders of a released version's cluster."""

import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cases.support import compat_world as world
from cases.support import engines
from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster
from cases.support.lake_cluster import wait_for_writers


class Member(Broker):
    """Its first listener is in clear, and whoever comes that way is a super user. The second one is for users."""

    def __init__(self, binary, work: Path, root: Path, n: int, settings):
        self.there = root / str(n)
        # The metadata has the peers' addresses, so these are fixed, on hosts that no other test uses.
        own = [
            f"node.id={n}",
            f"peer.listener=127.0.35.{n}:9192",
            "controller.quorum.voters=" + ",".join(f"{i}@127.0.35.{i}:9192" for i in (1, 2, 3)),
            "peer.tls=true",
            f"listeners=PLAINTEXT://127.0.35.{n}:9092,SASL_PLAINTEXT://127.0.35.{n}:9094",
            "super.users=User:ANONYMOUS;User:admin",
            f"lake.url={root}/lake",
            "lake.shared=true",
        ]
        env = {
            "KAFKA_OPTS": f"-Djava.security.auth.login.config={root}/jaas.conf",
            "LIPNO_CLUSTER_SECRET": "the secret of an archive",
        }
        super().__init__(binary, work / str(n), [*own, *settings], env)

    @property
    def data(self):
        return self.there

    def start(self):
        super().start()
        self.address, self.for_users = self.address.split(",")

    def run(self, *words: str, stdin: str = "") -> str:
        """What a command of the data folder's owner prints."""
        command = [self.binary, "--data-dir", str(self.data), *words]
        done = subprocess.run(command, input=stdin, capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, done.stderr
        return done.stdout


class Three(Cluster):
    """The brokers on the folders 1, 2 and 3 below `root`. They start together, because each waits for a quorum."""

    def __init__(self, binary, work: Path, root: Path, settings):
        with ThreadPoolExecutor(3) as pool:
            starts = [pool.submit(Member, binary, work, root, n, settings) for n in (1, 2, 3)]
        self.brokers = [start.result() for start in starts if not start.exception()]
        try:
            for start in starts:
                start.result()
            self.wait_whole()
            wait_for_writers(self.brokers[0], [1, 2, 3])
        except BaseException:
            self.kill()
            raise


def check_audit(broker: Member) -> None:
    """The table has what the release recorded."""
    query = "SELECT DISTINCT resource FROM lake.lipno._lipno_audit WHERE resource_type = 'User' AND detail = 'created'"
    wait_for(
        "the audit log's rows",
        lambda: {name for (name,) in engines.attached(broker.http).execute(query).fetchall()} == set(world.USERS),
    )
