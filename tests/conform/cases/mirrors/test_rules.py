"""Rules that only whole brokers show. Each scenario must hold, and must fail with its planted bugs."""

import itertools
import urllib.error
import urllib.request
from collections.abc import Callable

import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import (
    AclBinding,
    AclBindingFilter,
    AclOperation,
    AclPermissionType,
    AdminClient,
    ResourcePatternType,
    ResourceType,
)

from cases.commands.program import Lipno
from cases.mirrors import sources
from cases.mirrors.mirroring import QUICK, Proxy, commit, committed, ends, seen, status, wait_copied, whole
from cases.support import schemas
from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster
from cases.support.context import Context
from cases.support.topics import create, send, wait_for_lake
from cases.support.variants import variant

DESCRIBE_ACLS = 29
AUTHORIZER = ["authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer", "super.users=User:ANONYMOUS"]


class BrokenRule(AssertionError):
    """Any other error says that a scenario did not get to its end."""


def require(found: object, wanted: object) -> None:
    if found != wanted:
        raise BrokenRule(f"{found!r:.500} instead of {wanted!r:.500}")


def group_offsets(context: Context, env: dict[str, str]) -> None:
    """They have no epoch, and do not pass the copy."""
    with (
        Broker(context.binary, context.work / "a", QUICK) as source,
        Broker(context.binary, context.work / "b", QUICK, env) as target,
    ):
        create(source.bootstrap, "orders")
        send(source.bootstrap, "orders", [b"x"] * 10)
        Lipno.at(context, target)("mirror", "add", "m", "--from", source.bootstrap)
        wait_copied(source.bootstrap, target.bootstrap, "orders")

        commit(source.bootstrap, "too-far", "orders", 500)
        consumer = Consumer({"bootstrap.servers": source.bootstrap, "group.id": "reader", "enable.auto.commit": False})
        consumer.commit(offsets=[TopicPartition("orders", 0, 4, leader_epoch=0)], asynchronous=False)
        consumer.close()

        for group, offset in [("reader", 4), ("too-far", 10)]:
            wait_for(group, lambda group=group: committed(target.bootstrap, group, "orders").offset >= 0)
            copied = committed(target.bootstrap, group, "orders")
            require((copied.offset, copied.leader_epoch), (offset, None))


def acls(context: Context, env: dict[str, str]) -> None:
    """They stay while their listing fails."""
    proxy = Proxy()
    target = Broker(context.binary, context.work / "b", [*QUICK, *AUTHORIZER], env)

    with target, sources.lipno_behind(context, proxy, *AUTHORIZER) as source:
        at_source = AdminClient({"bootstrap.servers": source.bootstrap})
        at_target = AdminClient({"bootstrap.servers": target.bootstrap})
        parts = (
            ResourceType.TOPIC,
            "pay",
            ResourcePatternType.LITERAL,
            "User:ann",
            "*",
            AclOperation.READ,
            AclPermissionType.DENY,
        )
        denial = AclBinding(*parts)
        chosen = AclBindingFilter(*parts)

        at_source.create_acls([denial])[denial].result(30)
        Lipno.at(context, target)("mirror", "add", "m", "--from", proxy.address, "--acls")
        wait_for("the ACL", lambda: at_target.describe_acls(chosen).result(30))

        proxy.forge = lambda key, answer: whole(key, answer[:6] if key == DESCRIBE_ACLS else answer)
        before = proxy.requests[DESCRIBE_ACLS]
        wait_for("two more listings", lambda: proxy.requests[DESCRIBE_ACLS] >= before + 2)
        require(at_target.describe_acls(chosen).result(30), [denial])

        proxy.forge = whole
        at_source.delete_acls([chosen])[chosen].result(30)
        wait_for("the ACL to go", lambda: not at_target.describe_acls(chosen).result(30))


def lost_records(context: Context, env: dict[str, str]) -> None:
    """What an unclean election here has cost is copied again, although the table has it."""
    context.allow_lost_connections()
    careless = ["default.replication.factor=2", "min.insync.replicas=1", "unclean.leader.election.enable=true"]
    settings = [*QUICK, *careless, "lake.shared=true", f"lake.url={context.work / 'lake'}"]
    numbers = (b'{"n": %d}' % n for n in itertools.count())

    source = Broker(context.binary, context.work / "source", QUICK)
    with source, Cluster(context.binary, context.work, settings, envs=[env] * 3) as cluster:

        def copy_more(address: str) -> None:
            send(source.bootstrap, "orders", itertools.islice(numbers, 10))
            wait_copied(source.bootstrap, address, "orders")

        create(source.bootstrap, "orders")
        Lipno.at(context, cluster.brokers[0])("mirror", "add", "m", "--from", source.bootstrap)
        copy_more(cluster.bootstrap)
        partition = AdminClient({"bootstrap.servers": cluster.bootstrap}).list_topics(timeout=30).topics["orders"].partitions[0]
        leader = cluster.brokers[partition.leader - 1]
        (follower,) = (cluster.brokers[node - 1] for node in partition.replicas if node != partition.leader)
        (third,) = (broker for broker in cluster.brokers if broker not in (leader, follower))

        follower.kill()
        copy_more(third.bootstrap)
        wait_for("the table", lambda: schemas.status(third, "orders")["rows"] == 20)
        leader.kill()
        follower.start()

        def leader_now() -> int:
            topics = AdminClient({"bootstrap.servers": third.bootstrap}).list_topics(timeout=30).topics
            return int(topics["orders"].partitions[0].leader)

        wait_for("the election", lambda: leader_now() == cluster.brokers.index(follower) + 1)

        def is_settled() -> bool:
            has_stopped = status(Lipno.at(context, third))["orders"]["state"] == "stopped"
            return has_stopped or ends(third.bootstrap, "orders") == [30]

        send(source.bootstrap, "orders", itertools.islice(numbers, 10))
        wait_for("the rest of the copy", is_settled)
        # A cluster with a stopped mirror never counts as whole.
        require(ends(third.bootstrap, "orders"), [30])

        leader.start()
        cluster.wait_whole()
        require(seen(cluster.bootstrap, "orders"), seen(source.bootstrap, "orders"))
        wait_for_lake(third.lake_command, "orders")
        require([n for (n,) in schemas.select(third, "orders", "n")], list(range(30)))


Scenario = Callable[[Context, dict[str, str]], None]
SCENARIOS: dict[str, Scenario] = {"group offsets": group_offsets, "ACLs": acls, "lost records": lost_records}
PLANTED: dict[str, Scenario] = {
    "CommittedEpochCopied": group_offsets,
    "OffsetPassesCopy": group_offsets,
    "FailedListingRemovesAcls": acls,
    "CopySkipsLost": lost_records,
}


@pytest.mark.case("mirrors: the rules for {subject} hold")
@pytest.mark.limit(240)
@pytest.mark.parametrize("subject", SCENARIOS)
def test_holds(context: Context, subject: str) -> None:
    SCENARIOS[subject](context, {})


@pytest.mark.case("mirrors: the wrong rule {rule} is found")
@pytest.mark.limit(240)
@pytest.mark.parametrize("rule", [variant(rule, full=scenario is lost_records) for rule, scenario in PLANTED.items()])
def test_finds(context: Context, rule: str) -> None:
    with pytest.raises(BrokenRule):
        PLANTED[rule](context, {"CRASH_TEST_WRONG": rule})


@pytest.mark.case("mirrors: a request as large as a trust store is read whole")
def test_large_request(broker: Broker) -> None:
    body = b'{"dry_run": true,%s"settings": {"from": "%s"}}' % (b" " * 300_000, broker.bootstrap.encode())
    with pytest.raises(urllib.error.HTTPError) as refusal:
        urllib.request.urlopen(f"http://{broker.http}/mirrors/v1/own", body, timeout=60)

    with refusal.value as answer:
        assert answer.code == 409, answer.read()
