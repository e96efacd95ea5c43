"""A node for the tests of clients, built on the standard library's HTTP server."""

import contextlib
import json
import socket
import ssl
import threading
import unittest
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any, NamedTuple
from urllib.parse import parse_qsl, unquote

DROP = (0, None)  # no answer


def problem(status: int, kind: str, **members: Any) -> tuple[int, Any]:
    return status, {"type": "urn:drover:problem:" + kind, "status": status, **members}


def _key(key: str | None, command_id: str | None) -> str | None:
    return f"id:{command_id}" if command_id else key


class Received(NamedTuple):
    id: str
    message: Any
    key: str | None
    direct: bool


class MockNode(ThreadingHTTPServer):
    """Answers from `script` and, once that is used up, with the entity's ID. Every type has one shard."""

    request_queue_size = 128

    def __init__(self, test: unittest.TestCase, tls: ssl.SSLContext | None = None) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        self.address = f"127.0.0.1:{self.server_port}"
        self.owner: str | None = None
        self.max_body = 1 << 20
        self.script: list[tuple[int, Any]] = []
        self.streams: list[bytes] = []
        self.commands: list[Received] = []
        self.batches: list[int] = []
        self.gets: list[tuple[str, dict[str, str]]] = []
        self.tokens: set[str | None] = set()
        self.traces: list[tuple[str | None, str | None]] = []
        self.clusters: set[str | None] = set()
        self.connections: set[Any] = set()
        self.arrived, self.gate = threading.Event(), threading.Event()
        self.gate.set()
        threading.Thread(target=self.serve_forever, args=(0.005,)).start()
        for cleanup in (self.server_close, self.shutdown, self.gate.set):
            test.addCleanup(cleanup)

    def take(self, command: Received) -> tuple[int, Any]:
        self.commands.append(command)
        self.arrived.set()
        self.gate.wait()
        return self.script.pop(0) if self.script else (200, {"id": command.id, "later": True})


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    server: MockNode

    def log_message(self, *_: object) -> None:
        pass

    def handle(self) -> None:
        self.server.connections.add(self.client_address)
        self.connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        with contextlib.suppress(ConnectionError, ssl.SSLError):
            super().handle()

    def do_GET(self) -> None:
        node = self.server
        path, _, query = self.path.partition("?")
        if path.startswith("/cluster/map/"):
            nodes = [{"name": "a", "http": node.owner}] if node.owner else []
            view = {"shards": 1, "nodes": nodes, "owners": [len(nodes) - 1], "epochs": [1]}
            self.respond(200, {**view, "cluster": "one", "durable": True})
            return
        if path == "/healthz":
            self.respond(200, None)
            return
        node.gets.append((path, dict(parse_qsl(query))))
        if path.endswith("/watch") or query.startswith("follow"):
            self.stream(node.streams.pop(0))
        else:
            self.respond(*node.script.pop(0))

    def do_POST(self) -> None:
        node, direct = self.server, self.headers["Drover-Route"] == "direct"
        node.clusters.add(self.headers["Drover-Cluster"])
        node.tokens.add(self.headers["Authorization"])
        node.traces.append((self.headers["traceparent"], self.headers["tracestate"]))
        body = self.rfile.read(int(self.headers["Content-Length"]))
        _, _, _, *id = self.path.partition("?")[0].split("/")
        if len(body) > node.max_body:
            self.respond(*problem(413, "too-large"))
        elif id:
            (segment,) = id
            key = _key(self.headers["Idempotency-Key"], self.headers["Drover-Command-Id"])
            status, value = node.take(Received(unquote(segment), json.loads(body), key, direct))
            self.respond(202 if status == 200 and "mode=tell" in self.path else status, value)
        else:
            lines = [json.loads(line) for line in body.splitlines()]
            node.batches.append(len(lines))
            results = [
                node.take(Received(line["id"], line["message"], _key(line.get("key"), line.get("commandId")), direct))
                for line in lines
            ]
            answers = [
                json.dumps({"index": index, "status": status, "reply" if status == 200 else "problem": value}) + "\n"
                for index, (status, value) in enumerate(results)
                if status
            ]
            self.stream("".join(reversed(answers)).encode())

    def respond(self, status: int, value: Any) -> None:
        if not status:
            self.close_connection = True
            return
        body = b"" if status == 202 else json.dumps(value).encode()
        self.send_response(status)
        self.send_header("Content-Type", "application/json" if status == 200 else "application/problem+json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def stream(self, data: bytes) -> None:
        """Uses chunks that end in the middle of lines."""
        self.send_response(200)
        self.send_header("Transfer-Encoding", "chunked")
        self.end_headers()
        chunks = [data[i : i + 7] for i in range(0, len(data), 7)]
        self.wfile.write(b"".join(b"%x\r\n%b\r\n" % (len(chunk), chunk) for chunk in [*chunks, b""]))
