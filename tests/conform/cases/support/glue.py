"""AWS Glue for tests: moto behind a proxy that enforces what moto ignores, and that fails on request.

The proxy checks signatures, the limits in botocore's description of Glue, `VersionId` and `SkipArchive`, and it pages lists.
What a broker gets wrong is in `faults`.
"""

import json
import re
import threading
import time
from collections.abc import Callable, Iterator
from typing import Any

import boto3
import botocore.session
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from pyiceberg.catalog import Catalog, load_catalog

from cases.support import s3
from cases.support.front import Answer, Front, Request, as_json

DATABASE = "shop"
REGION = "us-east-1"
MODEL = botocore.session.get_session().get_service_model("glue")
KINDS = {"structure": dict, "map": dict, "list": list, "string": str, "boolean": bool, "integer": int}


def error(code: str, message: str, status: int = 400) -> Answer:
    return as_json(status, {"__type": code, "Message": message})


def invalid(value: Any, shape: Any, at: str) -> Iterator[str]:
    """What AWS would refuse in a value."""
    has_type = isinstance(value, KINDS.get(shape.type_name, object))
    if not has_type:
        yield f"{at} is no {shape.type_name}"
    elif shape.type_name == "structure":
        yield from (f"{at} lacks {name}" for name in shape.required_members if name not in value)
        for name, member in value.items():
            yield from invalid(member, shape.members[name], f"{at}.{name}") if name in shape.members else [f"{at} has {name}"]
    elif shape.type_name == "list":
        yield from (fault for item in value for fault in invalid(item, shape.member, at))
    elif shape.type_name == "map":
        yield from (fault for k, v in value.items() for fault in (*invalid(k, shape.key, at), *invalid(v, shape.value, at)))
    elif shape.type_name in ("string", "integer"):
        size, limits = value if isinstance(value, int) else len(value.encode("utf-16-le")) // 2, shape.metadata
        is_line = "pattern" in limits and r"\n" not in limits["pattern"]
        if not limits.get("min", size) <= size <= limits.get("max", size) or (is_line and re.search(r"[\0-\x08\n-\x1f]", value)):
            yield f"{at} is {value!r:.80}"


def is_signed(request: Request, secret: str) -> bool:
    found = re.search(r"SignedHeaders=(\S+), ?Signature=(\S+)", request.headers["authorization"])
    assert found, request.headers
    headers = {name: request.headers[name] for name in found[1].split(";")}
    again = AWSRequest(request.method, f"http://{headers['host']}{request.path}", headers, request.body)
    again.context["timestamp"] = headers["x-amz-date"]
    signer = SigV4Auth(Credentials("", secret), "glue", REGION)
    return bool(signer.signature(signer.string_to_sign(again, signer.canonical_request(again)), again) == found[2])


class Glue:
    def __init__(self, moto_port: int, keys: dict[str, str] = s3.KEYS, page: int = 2) -> None:
        """`keys` are the brokers'. Others are let in unchecked."""
        self.moto_port, self.keys, self.page = moto_port, keys, page
        self.lock, self.faults = threading.Lock(), list[str]()
        self.version_ids: dict[str, int] = {}
        # The brokers' calls, and their accepted writes, each with its time.
        self.calls: list[tuple[float, str]] = []
        self.writes: list[tuple[float, str, str]] = []
        # Called with the action of a broker and with what performs it. It returns the answer.
        self.trouble: Callable[[str, Callable[[], Answer]], Answer] | None = None
        self.front = Front(self.answer)
        self.settings = [f"lake.glue.database={DATABASE}", f"lake.glue.endpoint={self.front.url}"]
        self.client = boto3.client("glue", endpoint_url=self.front.url, region_name=REGION, **self.person)

    @property
    def person(self) -> dict[str, str]:
        return {"aws_access_key_id": "person", "aws_secret_access_key": "person-secret"}

    def deny(self, *actions: str) -> None:
        def trouble(action: str, perform: Callable[[], Answer]) -> Answer:
            why = f"User: arn:aws:iam::1:user/broker is not authorized to perform: glue:{action} on resource: catalog"
            return error("AccessDeniedException", why) if action in actions else perform()

        self.trouble = trouble

    def answer(self, request: Request) -> Answer:
        action, body = request.headers["x-amz-target"].removeprefix("AWSGlue."), json.loads(request.body)
        if f"Credential={self.keys['aws_access_key_id']}/" not in request.headers["authorization"]:
            return self.perform(request, action, body)
        self.calls.append((time.monotonic(), action))
        if not is_signed(request, self.keys["aws_secret_access_key"]):
            return error("InvalidSignatureException", "The request signature we calculated does not match.")
        faults = list(invalid(body, MODEL.operation_model(action).input_shape, action))
        if action == "UpdateTable" and not (body.get("SkipArchive") and body.get("VersionId")):
            faults.append("UpdateTable lacks SkipArchive or VersionId")
        if faults:
            self.faults += faults
            return error("ValidationException", faults[0])

        def perform() -> Answer:
            return self.perform(request, action, body, is_brokers=True)

        return self.trouble(action, perform) if self.trouble else perform()

    def perform(self, request: Request, action: str, body: dict[str, Any], is_brokers: bool = False) -> Answer:
        name = body.get("TableInput", body).get("Name", "")
        with self.lock:
            now = self.version_ids.get(name)
            if action == "UpdateTable" and now is not None and body.get("VersionId", str(now)) != str(now):
                return error("ConcurrentModificationException", "Update table failed due to concurrent modifications.")
            status, given = request.forward(self.moto_port)
            if status != 200:
                return status, given
            answer = json.loads(given or b"{}")
            if action in ("CreateTable", "UpdateTable"):
                self.version_ids[name] = 0 if action == "CreateTable" else self.version_ids[name] + 1
                if is_brokers:
                    self.writes.append((time.monotonic(), name, body["TableInput"]["Parameters"]["metadata_location"]))
            if action == "DeleteTable":
                del self.version_ids[name]
            if action == "GetTable":
                answer["Table"]["VersionId"] = str(now)
        if action == "GetTables":
            start, tables = int(body.get("NextToken", 0)), sorted(answer["TableList"], key=lambda t: t["Name"])
            more = {"NextToken": str(start + self.page)} if start + self.page < len(tables) else {}
            answer = {"TableList": tables[start : start + self.page], **more}
        return as_json(200, answer)

    def names(self) -> set[str]:
        with self.lock:
            return set(self.version_ids)

    def entry(self, name: str) -> dict[str, Any]:
        return dict(self.client.get_table(DatabaseName=DATABASE, Name=name)["Table"])

    def file(self, name: str) -> str | None:
        """The metadata file that an entry names, if there is one."""
        try:
            return str(self.entry(name)["Parameters"]["metadata_location"])
        except self.client.exceptions.EntityNotFoundException:
            return None

    def catalog(self, s3_port: int) -> Catalog:
        own = {"glue.endpoint": self.front.url, "glue.region": REGION, "glue.access-key-id": "person"}
        return load_catalog("glue", type="glue", **own, **{"glue.secret-access-key": "person-secret"}, **s3.of_reader(s3_port))

    def stop(self) -> None:
        self.front.stop()
        assert not self.faults, self.faults[:5]
