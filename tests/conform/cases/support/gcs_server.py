"""A stand-in for Google Cloud Storage, by its documents: the XML API, the JSON API's reads, and a metadata server's tokens.

Where Google differs from S3, so does this: only `x-goog-if-generation-match` makes a put conditional, a delete names one object
and fails if that is missing, a name takes about one write a second, and gzip is unpacked for whoever does not accept it.

Its argument is the service account's public key. It prints its port, and ends with its standard input.
"""

import base64
import contextlib
import gzip
import hashlib
import json
import re
import sys
import threading
import time
from dataclasses import dataclass, field
from datetime import UTC, datetime
from email.utils import format_datetime
from functools import cache
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import parse_qsl, quote, unquote, urlsplit
from xml.sax.saxutils import escape

import jwt

# What the metadata server gives out, and what the tests' own clients send.
TOKEN = "token-of-the-machine"
HMAC_ID = "reader"
# Google bears a short burst of writes to one name.
WRITES_AT_ONCE = 3
# While an object has this before its name, the rest of the name takes no writes, as if other clients had used them up.
BUSY = "busy/"
PAGE_KEYS = 1000


@dataclass(frozen=True)
class Stored:
    data: bytes
    generation: int
    encoding: str | None

    @property
    def e_tag(self) -> str:
        return f'"{hashlib.md5(self.data).hexdigest()}"'

    @property
    def time(self) -> datetime:
        return datetime.fromtimestamp(self.generation / 1e6, UTC)


@dataclass
class Reply:
    status: int
    body: bytes = b""
    headers: dict[str, str] = field(default_factory=dict)
    has_length: bool = True


class Refusal(Exception):
    def __init__(self, status: int, code: str) -> None:
        text = f"<?xml version='1.0' encoding='UTF-8'?><Error><Code>{code}</Code><Message>{code}</Message></Error>"
        self.reply = Reply(status, text.encode())


def element(name: str, value: object) -> str:
    return f"<{name}>{escape(str(value))}</{name}>"


class Bucket:
    def __init__(self) -> None:
        self.objects: dict[str, Stored] = {}
        # For each name, when its writes so far would be done at one a second.
        self.busy_until: dict[str, float] = {}

    def find(self, name: str) -> Stored:
        if name not in self.objects:
            raise Refusal(404, "NoSuchKey")
        return self.objects[name]

    def count_write(self, name: str) -> None:
        now = time.monotonic()
        until = max(now, self.busy_until.get(name, now)) + 1
        if until > now + WRITES_AT_ONCE or BUSY + name in self.objects:
            raise Refusal(429, "SlowDown")
        self.busy_until[name] = until

    def put(self, name: str, data: bytes, headers: dict[str, str]) -> Reply:
        generation = self.objects[name].generation if name in self.objects else 0
        if int(headers.get("x-goog-if-generation-match", generation)) != generation:
            raise Refusal(412, "PreconditionFailed")
        self.count_write(name)

        stored = Stored(data, max(time.time_ns() // 1000, generation + 1), headers.get("content-encoding"))
        self.objects[name] = stored
        return Reply(200, headers={"ETag": stored.e_tag, "x-goog-generation": str(stored.generation)})

    def delete(self, name: str) -> Reply:
        self.find(name)
        self.count_write(name)
        del self.objects[name]
        return Reply(204)

    def get(self, name: str, headers: dict[str, str]) -> Reply:
        stored = self.find(name)
        size = len(stored.data)
        about = {"ETag": stored.e_tag, "x-goog-generation": str(stored.generation)}
        about["Last-Modified"] = format_datetime(stored.time, usegmt=True)

        if stored.encoding == "gzip":
            if "gzip" not in headers.get("accept-encoding", ""):
                return Reply(200, gzip.decompress(stored.data), about, has_length=False)
            about |= {"Content-Encoding": "gzip", "x-goog-stored-content-length": str(size)}
            return Reply(200, stored.data, about, has_length=False)

        wanted = re.fullmatch(r"bytes=(\d*)-(\d*)", headers.get("range", ""))
        if not wanted:
            return Reply(200, stored.data, about)

        first, last = wanted.groups()
        start = int(first) if first else max(0, size - int(last))
        end = min(size, int(last) + 1) if first and last else size
        if start >= size:
            raise Refusal(416, "InvalidRange")
        return Reply(206, stored.data[start:end], about | {"Content-Range": f"bytes {start}-{end - 1}/{size}"})

    def list(self, query: dict[str, str]) -> Reply:
        prefix = query.get("prefix", "")
        delimiter = query.get("delimiter")
        token = query.get("continuation-token")
        after = base64.b64decode(token).decode() if token else query.get("start-after", "")
        is_encoded = query.get("encoding-type") == "url"

        def entry_of(name: str) -> str:
            end = name.find(delimiter, len(prefix)) if delimiter else -1
            return name if end < 0 else name[: end + 1]

        def described(entry: str) -> str:
            shown = quote(entry) if is_encoded else entry
            if delimiter and entry != prefix and entry.endswith(delimiter):
                return f"<CommonPrefixes>{element('Prefix', shown)}</CommonPrefixes>"
            stored = self.objects[entry]
            modified = stored.time.isoformat(timespec="milliseconds").replace("+00:00", "Z")
            fields = {"Key": shown, "Generation": stored.generation, "LastModified": modified}
            fields |= {"ETag": stored.e_tag, "Size": len(stored.data)}
            return f"<Contents>{''.join(element(*pair) for pair in fields.items())}</Contents>"

        entries = sorted(entry for entry in {entry_of(name) for name in self.objects if name.startswith(prefix)} if entry > after)
        page = entries[: min(PAGE_KEYS, int(query.get("max-keys", PAGE_KEYS)))]
        is_truncated = len(page) < len(entries)

        parts = [element("KeyCount", len(page)), element("IsTruncated", str(is_truncated).lower())]
        if is_truncated:
            parts.append(element("NextContinuationToken", base64.b64encode(page[-1].encode()).decode()))
        if is_encoded:
            parts.append(element("EncodingType", "url"))
        parts += sorted(map(described, page), key=lambda part: part.startswith("<CommonPrefixes>"))
        return Reply(200, f"<ListBucketResult>{''.join(parts)}</ListBucketResult>".encode())


class Storage:
    def __init__(self, public_key: str) -> None:
        self.public_key = public_key
        self.buckets: dict[str, Bucket] = {}
        self.lock = threading.Lock()
        self.is_known = cache(self.check_login)

    def check_login(self, token: str) -> bool:
        try:
            return token == TOKEN or bool(jwt.decode(token, self.public_key, ["RS256"], leeway=60)["scope"])
        except jwt.InvalidTokenError:
            return False

    def bucket(self, name: str) -> Bucket:
        if name not in self.buckets:
            raise Refusal(404, "NoSuchBucket")
        return self.buckets[name]

    def read_by_json(self, bucket: str, name: str, query: dict[str, str], headers: dict[str, str]) -> Reply:
        if query.get("alt") == "media":
            return self.bucket(bucket).get(name, headers)
        stored = self.bucket(bucket).find(name)
        about = {"bucket": bucket, "name": name, "size": str(len(stored.data)), "generation": str(stored.generation)}
        return Reply(200, json.dumps(about).encode())

    def answer(self, method: str, target: str, headers: dict[str, str], body: bytes) -> Reply:
        url = urlsplit(target)
        query = dict(parse_qsl(url.query, keep_blank_values=True))
        if url.path == "/computeMetadata/v1/instance/service-accounts/default/token" and headers["metadata-flavor"] == "Google":
            return Reply(200, json.dumps({"access_token": TOKEN, "expires_in": 3599, "token_type": "Bearer"}).encode())

        login = headers.get("authorization", "")
        if f"Credential={HMAC_ID}/" not in login and not self.is_known(login.removeprefix("Bearer ")):
            raise Refusal(401, "AuthenticationRequired")
        if by_json := re.fullmatch(r"/storage/v1/b/([^/]+)/o/([^/]+)", url.path):
            return self.read_by_json(by_json[1], unquote(by_json[2]), query, headers)

        bucket, _, name = unquote(url.path).removeprefix("/").partition("/")
        match method, name:
            case "PUT", "":
                self.buckets[bucket] = Bucket()
                return Reply(200)
            case "DELETE", "":
                if self.bucket(bucket).objects:
                    raise Refusal(409, "BucketNotEmpty")
                del self.buckets[bucket]
                return Reply(204)
            case "GET", "":
                return self.bucket(bucket).list(query)
            case "GET" | "HEAD", _:
                return self.bucket(bucket).get(name, headers)
            case "PUT", _ if source := headers.get("x-goog-copy-source"):
                from_bucket, _, from_name = unquote(source).partition("/")
                return self.bucket(bucket).put(name, self.bucket(from_bucket).find(from_name).data, headers)
            case "PUT", _:
                return self.bucket(bucket).put(name, body, headers)
            case "DELETE", _:
                return self.bucket(bucket).delete(name)
        raise Refusal(400, "NotImplemented")


def serve(storage: Storage) -> ThreadingHTTPServer:
    class Handler(BaseHTTPRequestHandler):
        protocol_version = "HTTP/1.1"
        disable_nagle_algorithm = True

        def log_message(self, *_: Any) -> None:
            pass

        def serve(self) -> None:
            length = int(self.headers.get("Content-Length") or 0)
            body = self.rfile.read(length)
            # Its sender was killed.
            if len(body) < length:
                self.close_connection = True
                return

            headers = {name.lower(): value for name, value in self.headers.items()}
            try:
                with storage.lock:
                    reply = storage.answer(self.command, self.path, headers, body)
            except Refusal as refusal:
                reply = refusal.reply
            with contextlib.suppress(ConnectionError):
                self.send(reply)

        def send(self, reply: Reply) -> None:
            self.send_response(reply.status)
            end = {"Content-Length": str(len(reply.body))} if reply.has_length else {"Connection": "close"}
            for name, value in (reply.headers | end).items():
                self.send_header(name, value)
            self.end_headers()
            if self.command != "HEAD":
                self.wfile.write(reply.body)

        do_GET = do_PUT = do_POST = do_DELETE = do_HEAD = serve

    class Server(ThreadingHTTPServer):
        request_queue_size = 512

    server = Server(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    return server


if __name__ == "__main__":
    print(serve(Storage(sys.argv[1])).server_address[1], flush=True)
    sys.stdin.read()
