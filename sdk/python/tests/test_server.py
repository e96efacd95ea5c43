"""The built-in server, signatures, and effects beside turns."""

import asyncio
import hmac
import http.client
import json
import os
import select
import socket
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from dataclasses import dataclass
from pathlib import Path
from unittest import mock

from drover import App, Effect, Service, _hangups
from drover._server import LINGER_SECONDS, SWITCH_SECONDS, Server

from .support import SDK, serve

DESCRIBE = b'{"v":1,"op":"describe","type":"a"}'


@dataclass
class Empty:
    pass


def effect_request(name: str) -> bytes:
    return json.dumps({"v": 1, "op": "effect", "type": "a", "id": "x", "name": name, "key": "k"}).encode()


def post(body: bytes, headers: bytes = b"") -> bytes:
    return b"POST / HTTP/1.1\r\nHost: x\r\n%bContent-Length: %d\r\n\r\n%b" % (headers, len(body), body)


class BusyServerTest(unittest.TestCase):
    """While turns hold the GIL, each system call and each pause of the accepting thread is long."""

    def test_a_burst_of_connections_takes_one_wake_up_and_one_thread_start(self) -> None:
        server = Server(lambda *_: (200, b"{}"), lambda: True, "127.0.0.1", 0)
        self.addCleanup(server.run)
        self.addCleanup(server.stop)
        address = "127.0.0.1", int(server.url.rpartition(":")[2])
        calls = [self.enterContext(socket.create_connection(address, 30)) for _ in range(100)]
        starters, start = [], threading.Thread.start

        def record(thread: threading.Thread) -> None:
            starters.append(threading.get_ident())
            start(thread)

        with mock.patch.object(threading.Thread, "start", record):
            server._accept()
            for call in calls:
                call.sendall(post(DESCRIBE))
                self.assertIn(b"200 OK", call.recv(100))
        self.assertEqual(starters.count(threading.get_ident()), 1)

    def test_calls_wait_while_a_batch_is_accepted(self) -> None:
        server, port = serve(self, App(Service("a", Empty), secrets=[]))
        call = self.enterContext(socket.create_connection(("127.0.0.1", port), 30))
        call.sendall(post(DESCRIBE))
        self.assertIn(b"200 OK", call.recv(1000))
        with server._accepting:
            call.sendall(post(DESCRIBE))
            self.assertEqual(select.select([call], [], [], 0.05)[0], [])
        self.assertIn(b"200 OK", call.recv(1000))

    def test_one_poll_checks_all_calls(self) -> None:
        hangups = _hangups.Hangups()
        pairs = [[self.enterContext(end) for end in socket.socketpair()] for _ in range(3)]
        calls = [self.enterContext(hangups.watch(ours)) for ours, _ in pairs]
        pairs[1][1].close()
        with (
            mock.patch.object(_hangups, "POLL_SECONDS", 3600),
            mock.patch.object(_hangups, "_Selector", wraps=_hangups._Selector) as selector,
        ):
            self.assertEqual([call.is_gone() for call in calls], [False, True, False])
        selector.assert_called_once()

    def test_the_wait_after_the_last_effect_outlasts_a_pause(self) -> None:
        ended = []

        def stop_effects() -> bool:
            if ended:
                return True
            threading.Event().wait(LINGER_SECONDS)
            ended.append(time.monotonic())
            return False

        server = Server(lambda *_: (200, b"{}"), stop_effects, "127.0.0.1", 0)
        server.stop()
        server.run()
        self.assertGreaterEqual(time.monotonic() - ended[0], 0.25)


class ServerTest(unittest.TestCase):
    def setUp(self) -> None:
        self.service = Service("a", Empty)
        self.server, self.port = serve(self, App(self.service, secrets=[]))

    def connect(self, request: bytes) -> socket.socket:
        connection = self.enterContext(socket.create_connection(("127.0.0.1", self.port), 30))
        connection.sendall(request)
        return connection

    def read(self, connection: socket.socket) -> tuple[int, bytes]:
        with http.client.HTTPResponse(connection) as response:
            response.begin()
            return response.status, response.read()

    def test_requests_that_are_not_calls(self) -> None:
        for request, status in (
            (b"GET /healthz HTTP/1.1\r\n\r\n", 200),
            (b"GET / HTTP/1.1\r\n\r\n", 405),
            (b"nonsense\r\n\r\n", 400),
            (b"POST / HTTP/1.1\r\n\r\n", 411),
            (b"POST / HTTP/1.1\r\nContent-Length: -1\r\n\r\n", 400),
            (b"POST / HTTP/1.1\r\nContent-Length: 8388609\r\n\r\n", 413),
            (post(DESCRIBE, b"Content-Length: 1\r\n"), 400),
            (post(DESCRIBE, b"Transfer-Encoding: chunked\r\n"), 411),
            (post(DESCRIBE, b"Origin: http://example.org\r\n"), 403),
            (post(DESCRIBE, b"X: " + b"x" * 40_000 + b"\r\n"), 431),
        ):
            self.assertEqual(self.read(self.connect(request))[0], status, request[:60])

    def test_large_and_pipelined_requests(self) -> None:
        requests = post(DESCRIBE + b" " * 1_000_000) + post(DESCRIBE) + post(DESCRIBE, b"Connection: Close\r\n")
        with self.connect(requests).makefile("rb") as responses:
            self.assertEqual(responses.read().count(b"200 OK"), 3)

    def test_slow_effects_hold_up_nothing_and_finish_before_the_server_stops(self) -> None:
        started, finish = threading.Semaphore(0), threading.Event()
        self.addCleanup(finish.set)

        @self.service.effect
        def blocking(effect: Effect) -> str:
            started.release()
            finish.wait()
            return effect.key

        @self.service.effect
        async def waiting(effect: Effect) -> str:
            return await asyncio.to_thread(blocking, effect)

        calls = [self.connect(post(effect_request(name))) for name in ("blocking", "waiting") * 2]
        self.assertTrue(all(started.acquire(timeout=30) for _ in calls))
        idle = self.connect(post(DESCRIBE))
        self.assertEqual(self.read(idle)[0], 200)
        self.server.stop()
        self.assertEqual(self.read(self.connect(post(DESCRIBE)))[0], 200)
        finish.set()
        self.assertEqual(idle.recv(1), b"")
        self.assertEqual([self.read(call) for call in calls], [(200, b'{"value":"k"}')] * 4)

    def test_threads_switch_often_while_the_server_runs(self) -> None:
        self.read(self.connect(post(DESCRIBE)))
        self.assertLessEqual(sys.getswitchinterval(), SWITCH_SECONDS)

    def test_an_effect_that_exits_does_not_stop_the_others(self) -> None:
        async def leave() -> None:
            sys.exit(2)

        async def leave_in_a_task() -> None:
            await asyncio.create_task(leave())

        self.service.effect(leave)
        self.service.effect(leave_in_a_task)
        self.service.effect(name="sync")(lambda: sys.exit(2))
        self.service.effect(name="works")(lambda: asyncio.sleep(0, 7))
        for name in ("leave", "leave_in_a_task", "sync"):
            with self.assertLogs("drover"):
                self.assertEqual(self.read(self.connect(post(effect_request(name)))), (500, b"SystemExit: 2\n"))
        self.assertEqual(self.read(self.connect(post(effect_request("works")))), (200, b'{"value":7}'))

    def test_signatures(self) -> None:
        path = Path(self.enterContext(tempfile.TemporaryDirectory()), "secrets")
        path.write_bytes(b"old\r\n\nnew\n")
        with mock.patch.dict(os.environ, DROVER_SECRET_FILE=str(path)):
            self.port = serve(self, App(self.service))[1]
            path.write_bytes(b"\n")
            self.assertRaisesRegex(ValueError, "no secret", App, self.service)

        def sign(*secrets: bytes, skew: int = 0, body: bytes = DESCRIBE) -> bytes:
            stamp = b"%d" % (time.time() + skew)
            digests = [hmac.new(secret, stamp + b"." + body, "sha256").hexdigest().encode() for secret in secrets]
            return b"Drover-Call: t=%b,s=%b\r\n" % (stamp, b",s=".join(digests))

        for header, status in (
            (sign(b"old"), 200),
            (sign(b"other", b"new"), 200),
            (sign(b"other"), 401),
            (sign(b""), 401),
            (sign(b"new", body=b"{}"), 401),
            (sign(b"new", skew=-400), 401),
            (sign(b"new", skew=400), 401),
            (b"Drover-Call: t=\xff,s=\xff\r\n", 401),
            (b"", 401),
        ):
            self.assertEqual(self.read(self.connect(post(DESCRIBE, header)))[0], status, header)

    def test_several_services_are_chosen_by_type(self) -> None:
        self.port = serve(self, App(Service("b", Empty), self.service, secrets=[]))[1]
        self.assertIn(b'"name":"a"', self.read(self.connect(post(DESCRIBE)))[1])
        self.assertEqual(self.read(self.connect(post(DESCRIBE.replace(b'"a"', b'"c"'))))[0], 404)

    def test_a_process_prints_its_address_and_stops_on_sigterm(self) -> None:
        command, environment = [sys.executable, SDK / "bench" / "counter.py"], {**os.environ, "PORT": "0"}
        with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True) as process:
            try:
                prefix, _, port = process.stdout.readline().rpartition(":")
                self.assertEqual(prefix, "listening on http://127.0.0.1")
                self.port = int(port)
                self.assertIn(b'"counter"', self.read(self.connect(post(DESCRIBE)))[1])
            finally:
                process.terminate()
        self.assertEqual(process.returncode, 0)
