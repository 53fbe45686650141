"""What a table must say of given values: truths, and how they are held against a broker.

A truth is a topic of its own: lists of values, each a commit of its own, and what its columns must then have. All of a
case share a broker and are sent side by side, so a hundred cost little more than one. Used by `columns/test_truth.py`.
"""

import json
import re
from datetime import UTC, date, datetime, timedelta

from confluent_kafka import KafkaException, Producer
from confluent_kafka.admin import AdminClient, NewTopic

from cases.support import engines
from cases.support.broker import wait_for

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
ANY = object()


def micros(text):
    """A time as truths have it, which is how every engine's rows are compared."""
    return plain(datetime.fromisoformat(text).replace(tzinfo=UTC))


def plain(value):
    if isinstance(value, datetime):
        return (value - EPOCH) // timedelta(microseconds=1)
    return value.isoformat() if isinstance(value, date) else value


def record(value):
    """A record's value: JSON of an object, or what was given."""
    if isinstance(value, dict):
        return json.dumps(value, ensure_ascii=False).encode()
    return value.encode() if isinstance(value, str) else value


class Truth:
    """`commits`: lists of values, in the order in which the columns have them.

    `columns`: name -> its values. `texts`: name of a column of numbers -> every value as text; its `doc` names the column
    that has them. `docs`: the original key -> the values of the one column whose `doc` has it. `errors`: row -> what
    `kafka_error` says of it; all other rows have none. `lacks`: columns that must not be there. Everything else is the
    topic's configuration."""

    def __init__(
        self, name, *commits, columns=None, texts=None, docs=None, errors=None, types=None, lacks=(), partitions=1, **config
    ):
        self.name, self.commits, self.partitions = name, commits, partitions
        self.config = {k.replace("_", "."): v for k, v in config.items()}
        self.columns, self.texts, self.docs = columns or {}, texts or {}, docs or {}
        self.errors, self.types, self.lacks = errors or {}, types or {}, lacks
        self.topic = re.sub("[^a-z0-9]+", "_", name.lower()).strip("_")
        self.places = []
        self.refused = None

    def lies_in(self, places):
        """Its records were sent before, to these places."""
        self.places = [list(p) for p in places]
        return self


class Table:
    """A table's typed columns as one engine shows them."""

    def __init__(self, fields, rows):
        self.types = {name: kind for name, kind, _ in fields}
        self.docs = {name: doc or "" for name, _, doc in fields}
        self.rows = rows

    def column(self, name):
        return [row[name] for row in self.rows]


def fields_of(catalog, topic):
    """(name, type, doc) of every column."""
    table = catalog.load_table(f"lipno.{topic}")
    return table, [(f.name, str(f.field_type), f.doc) for f in table.schema().fields]


def of_duckdb(d, topic, names):
    found = d.execute(f"SELECT {', '.join(quoted(n) for n in names)} FROM lake.lipno.{topic}").fetchall()
    return [dict(zip(names, map(plain, row), strict=True)) for row in found]


def quoted(name):
    return f'"{name}"'


def of_pyiceberg(table, names):
    found = table.scan(selected_fields=tuple(names)).to_arrow().to_pylist()
    return [{name: plain(row[name]) for name in names} for row in found]


def same(found, wanted):
    """Equal, and of one sort: true is not 1."""
    return wanted is ANY or (found == wanted and isinstance(found, bool) == isinstance(wanted, bool))


def faults(truth, table):
    """Everything in which a table differs from a truth."""
    for name, kind in truth.types.items():
        if table.types.get(name) != kind:
            yield f"{name} is {table.types.get(name, 'no column')} and not {kind}"
    for name, wanted in truth.columns.items():
        yield from of_column(table, name, wanted)
    for name, wanted in truth.texts.items():
        yield from of_texts(table, name, wanted)
    for key, wanted in truth.docs.items():
        names = [n for n, doc in table.docs.items() if key in doc]
        if len(names) != 1 or not re.fullmatch("[a-z0-9_]*[a-z0-9][a-z0-9_]*", names[0]):
            yield f"{names or 'no column'} says that it is {key}"
        else:
            yield from of_column(table, names[0], wanted)
    for name in truth.lacks:
        if name in table.types:
            yield f"there is a column {name}"
    for n, error in enumerate(table.column("kafka_error")):
        wanted = truth.errors.get(n)
        if (error is None) != (wanted is None) or (wanted and not re.search(wanted, error)):
            yield f"kafka_error of row {n} is {error!r} and not {wanted!r}"


def of_column(table, name, wanted):
    if name not in table.types:
        typed = [n for n in table.types if not n.startswith("kafka_")]
        yield f"there is no column {name}, only {typed[:12]}"
        return
    found = table.column(name)
    wrong = [n for n, (f, w) in enumerate(zip(found, wanted, strict=True)) if not same(f, w)]
    if wrong:
        n = wrong[0]
        yield f"{name} is {found[n]!r} and not {wanted[n]!r} in row {n}, and wrong in {len(wrong)} of {len(found)} rows"


def of_texts(table, name, wanted):
    """A column of numbers, and one beside it with every value: the first names the other."""
    if name not in table.types:
        yield f"there is no column {name}"
        return
    if table.types[name] == "string":
        yield from of_column(table, name, wanted)
        return
    named = [n for n in table.types if n != name and re.search(rf"\b{n}\b", table.docs[name])]
    if len(named) != 1:
        yield f"{name} lacks values, and its doc names {named or 'no other column'}: {table.docs[name]!r}"
        return
    yield from of_column(table, named[0], wanted)
    for n, (number, text) in enumerate(zip(table.column(name), wanted, strict=True)):
        if number is not None and float(number) != float((text or "nan").replace(" ", "")):
            yield f"{name} of row {n} is {number} and not {text}"


class Held:
    """Truths that were sent to a broker and are in its lake; `sent`: they were before. `until`: only so many commits."""

    def __init__(self, broker, truths, sent=False, until=None):
        self.broker, self.truths = broker, truths
        self.producer = Producer({"bootstrap.servers": broker.bootstrap, "linger.ms": 5})
        if not sent:
            self.make(until or max(len(t.commits) for t in truths))

    def make(self, commits):
        broker, truths = self.broker, self.truths
        names = [t.topic for t in truths]
        assert len(set(names)) == len(names), "two truths have one name"
        admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        created = admin.create_topics([NewTopic(t.topic, t.partitions, 1, config=t.config) for t in truths])
        for t in truths:
            try:
                created[t.topic].result(30)
            except KafkaException as e:
                t.refused = f"the topic's configuration is refused: {e.args[0].str()}"
        for n in range(commits):
            self.send(n)

    def send(self, n):
        """The nth commit of every truth."""
        sent = [t for t in self.truths if len(t.commits) > n and not t.refused]
        for t in sent:
            for value in t.commits[n]:
                place = []
                t.places.append(place)

                def told(e, m, place=place):
                    place.extend((m.partition(), m.offset()) if not e else ())

                self.producer.produce(t.topic, value=record(value), partition=len(t.places) % t.partitions, on_delivery=told)
            self.producer.poll(0)
        assert self.producer.flush(60) == 0 and all(all(t.places) for t in sent)
        self.wait({t.topic for t in sent})

    def wait(self, topics):
        def behind():
            tables = self.broker.lake_command("status")["tables"]
            there = {t["topic"] for t in tables if t["lag_offsets"] == 0 and t["version"] > 0}
            return sorted(topics - there)

        wait_for(lambda: f"the lake has all of {behind()}", lambda: not behind())

    def ordered(self, truth, rows):
        """Rows in the order in which their records were sent."""
        by_place = {(r["kafka_partition"], r["kafka_offset"]): r for r in rows}
        missing = [p for p in truth.places if tuple(p) not in by_place]
        assert not missing and len(rows) == len(truth.places), (
            f"{len(rows)} rows, {len(truth.places)} records, without {missing[:5]}"
        )
        return [by_place[tuple(p)] for p in truth.places]

    def wrong(self, more=None):
        """One line for each thing that is not so. `more`: engine -> function of a table and its columns that gives rows."""
        catalog, d = engines.catalog(self.broker.http), engines.attached(self.broker.http)
        for t in self.truths:
            try:
                yield from ((t, what) for what in ([t.refused] if t.refused else self.of_one(t, catalog, d, more)))
            except Exception as e:
                # An engine that cannot read the table.
                yield t, f"{type(e).__name__}: {' '.join(str(e).split())[:400]}"

    def of_one(self, t, catalog, d, more):
        table, fields = fields_of(catalog, t.topic)
        names = [name for name, _, _ in fields if name not in ("kafka_headers", "kafka_value")]
        readers = {
            "DuckDB": lambda topic, names: of_duckdb(d, topic, names),
            "PyIceberg": lambda _, names, table=table: of_pyiceberg(table, names),
            **(more or {}),
        }
        told = {}
        for engine, rows in readers.items():
            found = Table(fields, self.ordered(t, rows(t.topic, names)))
            for fault in faults(t, found):
                told.setdefault(fault, []).append(engine)
        for fault, by in told.items():
            yield f"{fault} ({', '.join(by)})"
        status = json.dumps(self.broker.lake_command("status", t.topic))
        for name in t.texts:
            if found.types.get(name, "string") != "string" and not re.search(rf"\b{name}__\d+\b", status):
                yield f"`lake status` does not say where all values of {name} are"
        try:
            self.broker.lake_command("verify", t.topic)
        except AssertionError as e:
            yield f"`lake verify` ends with {' '.join(str(e).split())[:300]}"

    def check(self, more=None):
        """Fails with every truth that does not hold."""
        wrong = [f"{t.name}: {what}" for t, what in self.wrong(more)]
        assert not wrong, f"{len(wrong)} faults\n" + "\n".join(wrong)
