"""An HTTP server on loopback whose answers come from a function, for proxies that add what a stand-in lacks."""

import contextlib
import http.client
import json
import ssl
import threading
from collections.abc import Callable
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any

# A status and a body. `None` closes the connection without an answer.
Answer = tuple[int, bytes] | None


@dataclass
class Request:
    method: str
    path: str
    # With names in lower case.
    headers: dict[str, str]
    body: bytes

    def forward(self, port: int) -> tuple[int, bytes]:
        headers = {name: value for name, value in self.headers.items() if name not in ("content-length", "accept-encoding")}
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as upstream:
            upstream.request(self.method, self.path, self.body, headers)
            answer = upstream.getresponse()
            return answer.status, answer.read()


def as_json(status: int, value: Any) -> tuple[int, bytes]:
    return status, json.dumps(value).encode()


class Front:
    def __init__(self, answer: Callable[[Request], Answer], tls: ssl.SSLContext | None = None) -> None:
        class Handler(BaseHTTPRequestHandler):
            protocol_version = "HTTP/1.1"
            disable_nagle_algorithm = True

            def log_message(self, *_: Any) -> None:
                pass

            def serve(self) -> None:
                body = self.rfile.read(int(self.headers.get("Content-Length") or 0))
                headers = {name.lower(): value for name, value in self.headers.items()}
                given = answer(Request(self.command, self.path, headers, body))
                # The client may have been killed meanwhile.
                with contextlib.suppress(ConnectionError):
                    self.reply(given)

            def reply(self, given: Answer) -> None:
                if given is None:
                    self.close_connection = True
                    return
                self.send_response(given[0])
                self.send_header("Content-Type", "application/json")
                self.send_header("Content-Length", str(len(given[1])))
                if self.command == "PUT":
                    self.send_header("ETag", '"any"')
                self.end_headers()
                self.wfile.write(given[1])

            do_GET = do_PUT = do_CONNECT = do_POST = do_DELETE = do_HEAD = serve

        self.server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self.port = self.server.server_address[1]
        if tls:
            self.server.socket = tls.wrap_socket(self.server.socket, server_side=True)
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.port}"
        threading.Thread(target=self.server.serve_forever, daemon=True).start()

    def stop(self) -> None:
        self.server.shutdown()
        self.server.server_close()
