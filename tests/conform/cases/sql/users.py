"""A broker with ACLs and several users, who log in without TLS. Only `admin` is a super user."""

import base64
import contextlib
import http.client
import json
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass

from cases.support.broker import Broker
from cases.support.context import Context
from cases.support.sql import Connection, connect, port_of, sql_broker

PASSWORD = "a-password-for-tests"


@dataclass
class Users:
    broker: Broker

    def connect(self, user: str, options: str = "") -> Connection:
        return connect(port_of(self.broker), user=user, password=PASSWORD, options=options)

    def command(self, *words: str) -> str:
        done = subprocess.run([*self.broker.command(), *words], capture_output=True, text=True, timeout=100)
        assert done.returncode == 0, done.stderr
        return done.stdout + done.stderr

    def acl(self, user: str, operations: str, topic: str, effect: str = "allow", verb: str = "add") -> None:
        """A name that ends with `*` is a prefix."""
        pattern = "prefixed" if topic[1:].endswith("*") else "literal"
        resource = [f"--topic={topic.rstrip('*') or '*'}", f"--resource-pattern-type={pattern}"]
        listed = [f"--operation={operation}" for operation in operations.split()]
        self.command("acl", verb, f"--{effect}-principal=User:{user}", *resource, *listed)

    def call(self, user: str, path: str, body: object = None) -> tuple[int, str]:
        """Status and text of a GET, or of a POST if there is a body."""
        login = base64.b64encode(f"{user}:{PASSWORD}".encode()).decode()
        headers = {"Authorization": f"Basic {login}", "Content-Type": "application/json"}

        with contextlib.closing(http.client.HTTPConnection(self.broker.http, timeout=60)) as connection:
            connection.request("POST" if body else "GET", path, json.dumps(body) if body else None, headers)
            answer = connection.getresponse()
            return answer.status, answer.read().decode()

    def topic(self, name: str, **fields: object) -> None:
        """Makes a producer's topic with one record."""
        for path, body in {name: {"partitions": 1}, f"{name}/messages": {"messages": [{"value": json.dumps(fields)}]}}.items():
            status, text = self.call("admin", f"/console/v1/topics/{path}", body)
            assert status == 200, text


@contextlib.contextmanager
def with_users(context: Context, names: str, *settings: str) -> Iterator[Users]:
    file = context.work / "users"
    file.touch(0o600)
    file.write_text("".join(f"{name}={PASSWORD}\n" for name in ["admin", *names.split()]))

    logins = ["listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT", "super.users=User:admin", f"bootstrap.user.file={file}"]
    with sql_broker(context, *logins, *settings) as broker:
        yield Users(broker)
