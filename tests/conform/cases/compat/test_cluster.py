"""Clusters of released versions, `tests/compat/*-cluster.tar.zst`: three brokers with users, ACLs and a shared lake.

Today's brokers open each whole and go on with it. `compat_world.py` says what is in one, and `compat_make.py` makes it.
"""

from pathlib import Path

import pytest
from confluent_kafka.admin import AdminClient

from cases.support import compat
from cases.support import compat_world as world
from cases.support.compat_cluster import Member, Three, check_audit
from cases.support.context import Context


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


@pytest.mark.case("compat: the cluster of {release} opens whole")
@pytest.mark.needs(*compat.NEEDS)
@pytest.mark.parametrize(
    "release", sorted(f.name.removesuffix("-cluster.tar.zst") for f in compat.FOLDERS.glob("*-cluster.tar.zst"))
)
def test_opens(context: Context, release: str) -> None:
    name = f"{release}-cluster"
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
