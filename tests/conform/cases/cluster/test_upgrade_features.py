"""Three brokers are upgraded under load, and then have quotas, tokens, share groups, streams groups and the balancer.

They begin with the last release's program, which OLDER_LIPNO names, or with today's, held back by `level.max`.
"""

import contextlib
import os

import pytest
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource

from cases.compat.compat_groups import APP, TASKS, active_tasks
from cases.quotas.metered import set_quota, waited_ms
from cases.security.issuers import CLIENT, Issuer, mock
from cases.share_groups.members import LIBRDKAFKA, Queues, values, work
from cases.streams.streams_steps import App
from cases.streams.wire import Wire, codes
from cases.support.broker import Broker, wait_for
from cases.support.cluster import Cluster
from cases.support.context import Context
from cases.support.drivers import Driver
from cases.support.feed import Feed
from cases.support.matrix import PARTITIONS, create, numbered, say
from cases.support.progress import Progress, check_numbers

HELD_BACK = "level.max=9"
UNSUPPORTED_VERSION = 35
# All brokers are on one disk, which other programs may have filled.
BALANCING = ["cluster.rebalance.patience.ms=4000", "cluster.rebalance.full.percent=100"]


def upgraded_settings(broker: Broker, issuer: Issuer) -> list[str]:
    listeners = f"listeners=PLAINTEXT://{broker.address},SASL_PLAINTEXT://127.0.0.1:0"
    tokens = [listeners, "sasl.enabled.mechanisms=OAUTHBEARER", *issuer.settings()]
    return [*(setting for setting in broker.settings if setting != HELD_BACK), *tokens, *BALANCING]


def check_refused(broker: Broker) -> None:
    with contextlib.closing(Wire(broker.address)) as wire:
        answer = wire("ShareGroupHeartbeat", 1, GroupId="early", MemberId="m", SubscribedTopicNames=["live"])
    assert codes(answer) == [UNSUPPORTED_VERSION], answer


def use_quota(context: Context, cluster: Cluster, queues: Queues) -> None:
    set_quota(context, cluster.brokers[0], "held", producer_byte_rate=100_000)
    queues.create("held")
    producer = queues.producer(client_id="held")

    def is_held() -> bool:
        producer.produce("held", bytes(100_000))
        assert producer.flush(60) == 0
        return any(waited_ms(broker, "producer_byte_rate") for broker in cluster.brokers)

    wait_for("a wait for the quota", is_held)


def use_token(address: str, issuer: Issuer) -> None:
    login = {
        "security.protocol": "SASL_PLAINTEXT",
        "sasl.mechanism": "OAUTHBEARER",
        "sasl.oauthbearer.method": "oidc",
        "sasl.oauthbearer.client.id": CLIENT,
        "sasl.oauthbearer.client.secret": issuer.secrets[CLIENT],
        "sasl.oauthbearer.token.endpoint.url": issuer.token_url,
    }
    assert "live" in AdminClient({"bootstrap.servers": address, **login}).list_topics(timeout=60).topics


def use_share_group(queues: Queues) -> None:
    jobs = [f"job {number}" for number in range(20)]
    queues.create("jobs")
    queues.configure("workers")
    queues.send("jobs", jobs)
    with queues.member(LIBRDKAFKA, "workers", "jobs") as member:
        assert values(work(member, len(jobs))) == jobs


def use_streams_group(cluster: Cluster, queues: Queues) -> None:
    for topic in ("stream", "table"):
        queues.create(f"{APP}-{topic}", 2)
    with contextlib.closing(Wire(cluster.brokers[0].address)) as wire:
        (found,) = wire("FindCoordinator", 4, CoordinatorKeys=[APP])["Coordinators"]

    with contextlib.closing(App(f"{found['Host']}:{found['Port']}", APP)) as app:
        assert app.join("only") == 0
        wait_for("the tasks", lambda: app.beat("only") == 0 and active_tasks(app) == TASKS)


def use_balancer(cluster: Cluster, queues: Queues) -> None:
    cluster.add()
    assert cluster.command("balance")["mode"] == "off"
    for number in range(1, len(cluster.brokers) + 1):
        entry = ConfigEntry("cluster.rebalance", "all", incremental_operation=AlterConfigOpType.SET)
        resource = ConfigResource("broker", str(number), incremental_configs=[entry])
        queues.admin.incremental_alter_configs([resource])[resource].result(30)

    def replicas() -> list[int]:
        return [broker["replicas"] for broker in cluster.status(cluster.brokers[0])["brokers"]]

    wait_for(lambda: f"the fourth broker's share: {replicas()}", lambda: 2 * replicas()[3] > max(replicas()), 120)


@pytest.mark.case("cluster: after a rolling upgrade under load, each newer feature works")
@pytest.mark.needs("openssl", "node")
@pytest.mark.limit(300)
@pytest.mark.full
def test_features_after_upgrade(context: Context) -> None:
    older = os.environ.get("OLDER_LIPNO")
    with (
        mock(context, has_tls=False) as issuer,
        Cluster(older or context.binary, context.work, [] if older else [HELD_BACK]) as cluster,
    ):
        own = Context({**context.values, "bootstrap": cluster.bootstrap})
        create(own, "live", replicas=3)
        with (
            Driver(own, "confluent-kafka", "produce", topic="live") as producer,
            Driver(own, "confluent-kafka", "member", topic="live", group="readers") as reader,
        ):
            progress = Progress(reader, producer)
            with Feed(lambda some: say(producer, [numbered(p, i) for i in some for p in range(PARTITIONS)]), 5, 0.1) as feed:
                for broker in cluster.brokers:
                    progress.reach(feed.count + 10)
                    assert broker.stop() == 0
                    broker.binary, broker.settings = context.binary, upgraded_settings(broker, issuer)
                    broker.start()
                    broker.address, token_address = broker.address.split(",")
                    cluster.wait_whole()
                    if broker is not cluster.brokers[-1]:
                        check_refused(broker)
                cluster.binary, cluster.settings = context.binary, BALANCING

                queues = Queues(context, *cluster.brokers)
                use_quota(context, cluster, queues)
                use_token(token_address, issuer)
                use_share_group(queues)
                use_streams_group(cluster, queues)
                use_balancer(cluster, queues)
                progress.reach(feed.count + 10)
            progress.reach(feed.count)
            producer.leave()
        check_numbers(cluster, "live", feed.count)
    context.note(f"from {older or HELD_BACK}, {feed.count * PARTITIONS:,} records")
