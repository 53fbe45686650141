"""Clusters of released versions, `tests/compat/*-cluster.tar.zst`: three brokers with users, ACLs and a shared lake.

Today's brokers open each whole and go on with it. `compat_world.py` says what is in one, and `compat_make.py` makes it.
"""

import subprocess
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from confluent_kafka.admin import AdminClient

from . import compat, engines
from . import compat_world as world
from .broker import Broker, wait_for
from .case import Context, case
from .cluster import Cluster
from .lake_cluster import wait_for_writers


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


def check_rights(broker: Member, mechanism: str) -> None:
    """Each user logs in with the password that it had, and sees what its ACLs allow."""
    assert [line.split("\t")[0] for line in broker.run("user", "list").splitlines()] == sorted(world.USERS)
    assert sorted(broker.run("acl", "list").splitlines()) == sorted(line for lines in world.ACLS.values() for line in lines)
    for name, password in world.USERS.items():
        login = {
            "security.protocol": "SASL_PLAINTEXT",
            "sasl.mechanism": mechanism,
            "sasl.username": name,
            "sasl.password": password,
        }
        seen = AdminClient({"bootstrap.servers": broker.for_users, **login}).list_topics(timeout=30).topics
        assert set(seen) & set(world.TOPICS) == world.SEEN[name], (name, sorted(seen))
        is_named = f"`lipno user password {name}`" in broker.log_text()
        assert is_named == (name in world.UNUSED), name


def check_audit(broker: Member) -> None:
    """The table has what the release recorded."""
    query = "SELECT DISTINCT resource FROM lake.lipno._lipno_audit WHERE resource_type = 'User' AND detail = 'created'"
    wait_for(
        "the audit log's rows",
        lambda: {name for (name,) in engines.attached(broker.http).execute(query).fetchall()} == set(world.USERS),
    )


def opens(context: Context, name: str) -> None:
    compat.unpack(context, name)
    with Three(context.binary, context.work, Path(f"/tmp/lipno-{name}"), compat.SETTINGS) as cluster:
        first, second, third = cluster.brokers
        for broker, mechanism in zip(cluster.brokers, ("PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"), strict=True):
            check_rights(broker, mechanism)
        compat.check_groups(first)
        compat.check_logs(second)
        compat.check_tables(third)
        check_audit(first)
        compat.go_on(second)
    context.note(f"{len(world.USERS)} users, {sum(len(sent) for _, _, sent in world.TOPICS.values()):,} records")


for _name in sorted(f.name.removesuffix(".tar.zst") for f in compat.FOLDERS.glob("*-cluster.tar.zst")):
    _title = f"compat: the cluster of {_name.removesuffix('-cluster')} opens whole"
    case(_title, needs=compat.NEEDS)(lambda context, name=_name: opens(context, name))
