"""What Lipno does not do yet fails clearly and at once: the error's kind proves that no client kept retrying.

Each client gets a long time-out of its own. An endless retry would end in that time-out's error, which is another
one than what is expected here.
"""

import pytest
from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, AlterConfigOpType, ConfigEntry, ConfigResource, NewTopic, ResourceType


@pytest.mark.case("refused: config values without effect, with a message")
def test_config_values(context):
    admin = AdminClient({"bootstrap.servers": context.bootstrap})

    def create(name, **config):
        topic = NewTopic(name, 1, 1, config={k.replace("_", "."): v for k, v in config.items()})
        try:
            admin.create_topics([topic])[name].result(30)
        except KafkaException as e:
            return e.args[0]
        return None

    for value in (
        {"cleanup_policy": "squash"},
        {"remote_storage_enable": "true", "cleanup_policy": "compact"},
        {"min_cleanable_dirty_ratio": "2"},
        {"lake_mode": "single"},
        {"no_such_config": "1"},
    ):
        error = create("refused.config", **value)
        assert error and error.name() == "INVALID_CONFIG", (value, error)
        key = next(iter(value)).replace("_", ".")
        assert key in error.str(), f"the message does not name {key}: {error.str()}"
    # None of them left a topic behind.
    assert "refused.config" not in admin.list_topics(timeout=30).topics
    assert create("refused.config", lake_mode="off", write_caching="true") is None

    def alter(name, value, operation=AlterConfigOpType.SET):
        entry = ConfigEntry(name, value, incremental_operation=operation)
        resource = ConfigResource(ResourceType.TOPIC, "refused.config", incremental_configs=[entry])
        try:
            next(iter(admin.incremental_alter_configs([resource]).values())).result(30)
        except KafkaException as e:
            return e.args[0].name()
        return None

    assert alter("cleanup.policy", "squash") == "INVALID_CONFIG"
    assert alter("cleanup.policy", "compact", AlterConfigOpType.APPEND) is None
    assert alter("retention.ms", "1000", AlterConfigOpType.APPEND) == "INVALID_CONFIG"
    assert alter("retention.ms", "1000") is None
    described = admin.describe_configs([ConfigResource(ResourceType.TOPIC, "refused.config")])
    values = {k: v.value for k, v in next(iter(described.values())).result(30).items()}
    assert values["cleanup.policy"] == "delete,compact" and values["retention.ms"] == "1000", values


@pytest.mark.case("refused: records and topics out of bounds")
def test_out_of_bounds(context):
    admin = AdminClient({"bootstrap.servers": context.bootstrap})
    topic = NewTopic("refused.bounds", 1, 1, config={"max.message.bytes": "2000"})
    admin.create_topics([topic])["refused.bounds"].result(30)
    errors = []
    p = Producer({"bootstrap.servers": context.bootstrap})

    def told(error, message):
        errors.append(error and error.name())

    p.produce("refused.bounds", value=b"x" * 3000, on_delivery=told)
    p.flush(60)
    p.produce("refused.bounds", value=b"x" * 100, on_delivery=told)
    p.flush(60)
    assert errors == ["MSG_SIZE_TOO_LARGE", None], errors
    for name, partitions, replicas, want in (
        ("refused/name", 1, 1, "TOPIC_EXCEPTION"),
        ("x" * 250, 1, 1, "TOPIC_EXCEPTION"),
        ("refused.zero", 0, 1, "INVALID_PARTITIONS"),
        ("refused.many", 90_000, 1, "INVALID_PARTITIONS"),
        ("refused.rf", 1, 2, "INVALID_REPLICATION_FACTOR"),
    ):
        try:
            admin.create_topics([NewTopic(name, partitions, replicas)])[name].result(30)
            raise AssertionError(f"{name} was created")
        except KafkaException as e:
            assert e.args[0].name() == want, (name, e)


@pytest.mark.case("idempotence: four clients produce with it and nothing is there twice")
@pytest.mark.needs("java")
def test_idempotent(context):
    """More than five batches in flight and small batches: the window of five is passed many times."""
    from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition
    from kafka import KafkaProducer

    admin = AdminClient({"bootstrap.servers": context.bootstrap})
    admin.create_topics([NewTopic("idempotent", 1, 1)])["idempotent"].result(30)
    n = 3000
    small = {"enable.idempotence": True, "batch.num.messages": 7, "linger.ms": 1}
    p = Producer({"bootstrap.servers": context.bootstrap, **small})
    for i in range(n):
        p.produce("idempotent", value=b"confluent-%d" % i)
    assert p.flush(60) == 0
    k = KafkaProducer(bootstrap_servers=context.bootstrap, batch_size=300, linger_ms=1)
    for f in [k.send("idempotent", b"kafka-python-%d" % i) for i in range(n)]:
        f.get(60)
    k.close()
    load = f"--topic idempotent --num-records {n} --record-size 30 --throughput -1".split()
    how = ["--bootstrap-server", context.bootstrap, "--command-property", "batch.size=300"]
    context.tool("org.apache.kafka.tools.ProducerPerformance", *load, *how)
    c = Consumer({"bootstrap.servers": context.bootstrap, "group.id": "idempotent", "enable.auto.commit": False})
    c.assign([TopicPartition("idempotent", 0, OFFSET_BEGINNING)])
    end = c.get_watermark_offsets(TopicPartition("idempotent", 0), timeout=30)[1]
    assert end == 3 * n, end
    values = []
    while len(values) < end:
        values += [m.value() for m in c.consume(1000, timeout=10)]
    c.close()
    for at, name in enumerate((b"confluent", b"kafka-python")):
        want = [b"%s-%d" % (name, i) for i in range(n)]
        assert values[at * n : (at + 1) * n] == want, f"{name.decode()}: out of order or twice"
