"""What the cases of the console give it to show."""

from collections.abc import Iterable

from confluent_kafka import Consumer, TopicPartition


def commit(configs: dict[str, object], group: str, topic: str, offsets: Iterable[int]) -> None:
    consumer = Consumer({**configs, "group.id": group})
    consumer.commit(offsets=[TopicPartition(topic, p, offset) for p, offset in enumerate(offsets)], asynchronous=False)
    consumer.close()


MARKUP = '<img src=x onerror=alert(1)><script>alert(2)</script>"&amp;'
