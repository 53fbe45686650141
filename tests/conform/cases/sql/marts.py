"""What the cases of marts look at beside a query's rows: notices, and topics as a consumer gets them."""

import json

from confluent_kafka import OFFSET_BEGINNING, Consumer, KafkaError, TopicPartition
from psycopg.errors import Diagnostic

from cases.support.sql import Connection, rows


def column(c: Connection, sql: str) -> list[object]:
    """The values of the first column, sorted."""
    return sorted(row[0] for row in rows(c, sql))


def notices(c: Connection, sql: str) -> str:
    said = []

    def note(notice: Diagnostic) -> None:
        said.append(str(notice.message_primary))

    c.add_notice_handler(note)
    c.execute(sql)
    c.remove_notice_handler(note)
    return "\n".join(said)


def consumed(bootstrap: str, topic: str) -> list[dict[str, object]]:
    config = {"bootstrap.servers": bootstrap, "group.id": "none", "enable.partition.eof": True, "enable.auto.commit": False}
    consumer, values = Consumer(config), []
    consumer.assign([TopicPartition(topic, 0, OFFSET_BEGINNING)])
    while not (message := consumer.poll(60)).error():
        values.append(json.loads(message.value()))
    assert message.error().code() == KafkaError._PARTITION_EOF, message.error()
    consumer.close()
    return values
