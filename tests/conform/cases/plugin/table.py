"""docs/use/clients.md: which client library passed which scenario, written from the results of a run."""

from cases.support.drivers import CLIENTS

PREFIX = "client: "
COLUMNS = [
    "produce",
    "consume",
    "a group of three",
    "commit and resume",
    "seek by time",
    "idempotent through kills",
    "exactly once through kills",
    "admin",
    "failover",
    "exactly once through failovers",
]
SECURED = "secured: "
LOGINS = ["mutual TLS", "SCRAM-SHA-256", "SCRAM-SHA-512", "PLAIN", "told when refused"]
SECURED_COLUMNS = [*LOGINS, "transactions with ACLs", "manages ACLs"]
# kcat is a program and not a library: what it can do has cases of its own.
KCAT = {
    "produce": "produce: kcat",
    "consume": "consume: kcat reads every client's",
    "commit and resume": "groups: kcat -G, an old librdkafka",
    "seek by time": "client: kcat: seek by time",
    "failover": "client: kcat: failover",
    **{column: f"{SECURED}kcat: {column}" for column in LOGINS},
}
NOT_KCAT = "kcat is a command-line program, without transactions and administration; a group of it has one member here"
HEAD = """# Connect a Kafka client

Point any Kafka client's `bootstrap.servers` at the broker. Nothing else changes. This manual uses
[`lipno`'s commands](commands.md), but kcat and Kafka's own tools work as well:

```console
$ echo hello | kcat -b 127.0.0.1:9092 -P -t greetings
$ kcat -b 127.0.0.1:9092 -C -t greetings -e -q
hello
$ kafka-topics.sh --bootstrap-server 127.0.0.1:9092 --list --topic greetings
greetings
$ kafka-configs.sh --bootstrap-server 127.0.0.1:9092 --alter --topic greetings --add-config 'lake.columns=[text string, *]'
Completed updating config for topic greetings.
```

`kafka-configs.sh` needs the brackets around a value with commas. Use it for the configs that only Lipno has, because
`kafka-topics.sh --config` rejects names that are not on its own list.

Some libraries have [bugs of their own](../reference/limits.md#client-libraries), also with Apache Kafka. KafkaJS can lose
records when a broker fails.

## Tested libraries
Written by `cargo xtask conform --clients-table` from the results of a run: unmodified client libraries against one broker
([test_matrix.py](../../tests/conform/cases/clients/test_matrix.py) says what each scenario asks), and in the last two columns
against three, of which each is killed in turn ([test_failover.py](../../tests/conform/cases/cluster/test_failover.py)). "Gap"
is what is not possible now, with its reason below; one that starts to work fails the run.

"""
SECURED_HEAD = """
The same libraries over TLS, with ACLs ([test_logins.py](../../tests/conform/cases/security/test_logins.py); their settings are in
[Security](../operate/security.md)). In the first four columns an idempotent producer and a consumer go on while the broker's
certificate changes and SASL sessions end every 5 s, and the topic has each record once.

"""


def case_of(client, column):
    if client == "kcat":
        return KCAT.get(column)
    if column in COLUMNS:
        return f"{PREFIX}{client}: {column}"
    return None if column in CLIENTS[client].lacks else f"{SECURED}{client}: {column}"


def is_in(name):
    """Cases of the table, and those that produce what kcat reads."""
    return name.startswith((PREFIX, SECURED, "produce: ")) or name in KCAT.values()


def write(path, results, gaps):
    """Refuses to write what a run did not show."""
    states = {r.name: r.state for r in results}
    said = {r.name: r.note for r in results if r.state == "passed"}
    notes = []

    def cell(word, reasons):
        notes.extend(r for r in reasons if r not in notes)
        return " ".join([word, *(f"[{notes.index(r) + 1}]" for r in reasons)])

    def row_of(client, columns):
        names = {column: case_of(client, column) for column in columns}
        versions = [said[name].split("; ")[0] for name in names.values() if said.get(name)]
        row = [versions[0]]
        for column, name in names.items():
            if name is None:
                row.append(cell("n/a", [NOT_KCAT if client == "kcat" else CLIENTS[client].lacks[column]]))
                continue
            if states.get(name) not in ("passed", "gap"):
                raise SystemExit(f"{path} is not written: {name}: {states.get(name, 'did not run')}")
            # A gap may also be a variant of the case, named after it.
            reasons = [reason for gap, reason in gaps.items() if gap == name or gap.startswith(f"{name}, ")]
            if client in CLIENTS and column in CLIENTS[client].lacks:
                reasons.append(CLIENTS[client].lacks[column])
            row.append(cell("ok" if states[name] == "passed" else "gap", reasons))
        return row

    text = ""
    for head, columns in ((HEAD, COLUMNS), (SECURED_HEAD, SECURED_COLUMNS)):
        lines = [["client", *columns], ["---"] * (len(columns) + 1), *(row_of(c, columns) for c in [*CLIENTS, "kcat"])]
        text += head + "".join(f"| {' | '.join(line)} |\n" for line in lines)
    text += "".join(f"\n{i}. {reason}" for i, reason in enumerate(notes, 1)) + "\n"
    path.write_text(text)
    print(f"written: {path}")
