"""The classes of Kafka's command-line tools, and checks of what they print."""

T = "org.apache.kafka.tools."
TOPICS = T + "TopicCommand"
GROUPS = T + "consumer.group.ConsumerGroupCommand"
CONFIGS = "kafka.admin.ConfigCommand"
OFFSETS = T + "GetOffsetShell"
CONSOLE_PRODUCER = T + "ConsoleProducer"
CONSOLE_CONSUMER = T + "consumer.ConsoleConsumer"


def same(got, want):
    assert got == want, f"got:\n{got}\nwanted:\n{want}"


def has(text, *wanted):
    for w in wanted:
        assert w in text, f"{w!r} is not in:\n{text}"


def rows(text):
    """Lines of a table as lists of words, without blank ones."""
    return [line.split() for line in text.splitlines() if line.strip()]
