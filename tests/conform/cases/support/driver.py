"""The driver of the Python libraries: `python -m cases.support.driver CLIENT OPERATION ARGUMENTS`. See drivers.py."""

import importlib
import json
import logging
import os
import sys
import threading
import time
import traceback
from types import ModuleType

from cases.support import records

MODULES = {"confluent-kafka": "confluent", "kafka-python": "kafka_python", "aiokafka": "aiokafka_client"}


def module_of(client: str) -> ModuleType:
    """Our module for a library. It is imported only now, because some libraries take half a second to load."""
    return importlib.import_module(f"cases.support.clients.{MODULES[client]}")


class Events:
    """Prints events; `has` only when it changed."""

    def __init__(self):
        self.lock = threading.Lock()
        self.has = None

    def __call__(self, **e):
        with self.lock:
            if e["event"] == "has":
                if e == self.has:
                    return
                self.has = e
            print(json.dumps(e), flush=True)


def produce(library, a, event):
    sender, codec = None, None
    for line in sys.stdin:
        batch = json.loads(line)
        if batch["codec"] != codec:
            if sender:
                sender.close()
            codec = batch["codec"]
            sender = library.Sender(a["bootstrap"], codec, idempotent=True)
        rows = [records.from_json(r) for r in batch["records"]]
        sender.send(a["topic"], rows)
        event(event="sent", count=len(rows))
    sender.close()


def consume(library, a, event):
    start = None
    if a.get("time") is not None:
        start = library.offsets_at(a["bootstrap"], a["topic"], a["partitions"], a["time"])
        event(event="start", offsets=start)
    for r in library.consume(a["bootstrap"], a["topic"], a["partitions"], start, a["count"]):
        event(event="record", **records.to_json(r))


def until_stopped(stop):
    def wait():
        sys.stdin.read()
        stop.set()

    threading.Thread(target=wait, daemon=True).start()


def member(library, a, event):
    options = a.get("options", {}) | ({"client.rack": a["rack"]} if "rack" in a else {})
    m = library.Member(a["bootstrap"], a["topic"], a["group"], options, event)
    until_stopped(m.stop)
    m.run()


def copy(library, a, event):
    """Read, write and commit in one transaction; what a library calls fatal ends the driver."""
    stop = threading.Event()
    until_stopped(stop)
    copier = library.Copier(a["bootstrap"], a["topic"], a["to"], a["group"], a["id"], a["options"])
    while not stop.is_set():
        rows = copier.poll()
        if not rows:
            continue
        try:
            copier.begin()
            copier.send(rows)
            time.sleep(a["pause"] / 1000)
            copier.commit()
        except library.ERROR as e:
            if copier.is_fatal(e):
                raise
            event(event="aborted", text=repr(e))
            copier.abort()
    copier.close()


def admin(library, a, event):
    library.admin(a["bootstrap"], a["topic"], a["filled"], event)


def acls(library: ModuleType, a: dict[str, str], event: Events) -> None:
    library.acls(a["bootstrap"], a["topic"], event)


def main(client, operation, arguments):
    logging.basicConfig(stream=sys.stderr, level=logging.WARNING, format="%(levelname)s %(name)s: %(message)s")
    library = module_of(client)
    event = Events()
    event(event="client", version=f"{client} {library.version()}")
    operations = {"produce": produce, "consume": consume, "member": member, "copy": copy, "admin": admin, "acls": acls}
    code = 0
    try:
        a = json.loads(arguments)
        if "security" in a:
            library.LOGIN.update(library.secured(a["security"]))
        operations[operation](library, a, event)
        event(event="left")
    except Exception:
        traceback.print_exc()
        code = 1
    # Not sys.exit: the thread that reads standard input may hold its lock, and a library's own threads may hang.
    sys.stderr.flush()
    os._exit(code)


if __name__ == "__main__":
    main(*sys.argv[1:])
