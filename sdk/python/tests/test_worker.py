"""Workers with real threads, clocks and sockets, and the clients' `owner`."""

import asyncio
import contextlib
import ctypes
import json
import signal
import subprocess
import sys
import threading
import time
import unittest
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import drover
from drover import Client, Owner, Rejected, Shard, Unavailable, Worker


class Node(ThreadingHTTPServer):
    """Grants shard 0, and takes it back from a worker that leaves. It serves `maps` in turn, and repeats the last."""

    def __init__(self, test: unittest.TestCase, lease_ms: int = 60_000) -> None:
        super().__init__(("127.0.0.1", 0), _Handler)
        self.address, self.lease_ms, self.status = f"127.0.0.1:{self.server_port}", lease_ms, 200
        self.calls: list[dict[str, Any]] = []
        self.maps: list[dict[str, Any]] = []
        self.fetches = 0
        self.lists: Callable[[dict[str, Any]], dict[str, Any]] = lambda _: {"run": [[0, 7]]}
        threading.Thread(target=self.serve_forever, args=(0.005,)).start()
        test.addCleanup(self.server_close)
        test.addCleanup(self.shutdown)


class _Handler(BaseHTTPRequestHandler):
    server: Node

    def log_message(self, *_: object) -> None:
        pass

    def do_GET(self) -> None:
        node = self.server
        if self.path.startswith("/cluster/map/"):
            node.fetches += 1
            self.respond(node.status, node.maps.pop(0) if len(node.maps) > 1 else node.maps[0])
        else:
            self.respond(204, None)

    def do_POST(self) -> None:
        call = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        self.server.calls.append(call)
        held = call.get("running", []) + call.get("busy", [])
        lists = {"stop": held} if "state" in call else self.server.lists(call)
        reply = {"state": "up", "revision": 1, "shards": 1, "lease_ms": self.server.lease_ms, **lists}
        self.respond(self.server.status, reply)

    def respond(self, status: int, value: Any) -> None:
        with contextlib.suppress(ConnectionError):
            self.send_response(status)
            self.end_headers()
            self.wfile.write(b"" if value is None else json.dumps(value).encode())


class WorkerTest(unittest.TestCase):
    def test_sigterm_hands_off_the_shards(self) -> None:
        program = """if True:
            import sys, drover
            def poll(shard):
                print("started", shard.id, shard.epoch, flush=True)
                while shard.wait(60):
                    pass
                print("saved", shard.held)
            identity = {"zone": "z", "tags": {"a": "b"}, "capacity": 5, "address": "h:1"}
            drover.Worker(sys.argv[1], "poller", "w1", poll, **identity).run()
        """
        node = Node(self)
        command = [sys.executable, "-B", "-W", "error", "-c", program, node.address]
        root = Path(drover.__file__).parents[1]
        with subprocess.Popen(command, cwd=root, stdout=subprocess.PIPE, text=True) as process:
            self.addCleanup(process.kill)
            self.assertEqual(process.stdout.readline(), "started 0 7\n")
            process.send_signal(signal.SIGTERM)
            self.assertEqual((process.stdout.read(), process.wait()), ("saved True\n", 0))
        wanted = {"state": "gone", "name": "w1", "zone": "z", "tags": {"a": "b"}, "capacity": 5, "address": "h:1"}
        self.assertLessEqual(wanted.items(), node.calls[-1].items())

    def test_cancellation_hands_off_the_shards(self) -> None:
        node, saved = Node(self), []

        async def main() -> None:
            async def poll(shard: Shard) -> None:
                running.cancel()
                try:
                    await asyncio.Future()
                finally:
                    await asyncio.sleep(0)
                    saved.append(shard.held)

            running = asyncio.create_task(Worker(node.address, "poller", "w1", lambda shard: poll(shard)).run_async())
            await asyncio.wait([running])
            self.assertTrue(running.cancelled())

        asyncio.run(main())
        self.assertEqual((saved, node.calls[-1]["state"]), ([True], "gone"))

    def test_a_blocked_event_loop_loses_its_shards(self) -> None:
        node, checks = Node(self, lease_ms=2000), []

        async def poll(shard: Shard) -> None:
            before = len(node.calls)
            time.sleep(2.1)  # noqa: ASYNC251
            checks.append((shard.held, len(node.calls) > before))  # renewals do not need this loop
            worker.leave()

        worker = Worker(node.address, "poller", "w1", poll)
        with self.assertLogs("drover") as logs:
            worker.run()
        self.assertEqual(checks[0], (False, True))
        # On a busy machine, the whole process may have stood still too.
        self.assertRegex(
            "".join(logs.output), "lost without a handoff, because the (event loop is|interpreter was) bl"
        )

    def test_a_blocked_interpreter_loses_its_shards(self) -> None:
        node, checks = Node(self, lease_ms=1000), []

        def poll(shard: Shard) -> None:
            ctypes.PyDLL(None).usleep(1_100_000)  # keeps the interpreter's lock
            checks.append(shard.held)
            worker.leave()

        worker = Worker(node.address, "poller", "w1", poll)
        with self.assertLogs("drover") as logs:
            worker.run()
        self.assertFalse(checks[0])
        self.assertIn("the interpreter was blocked", "".join(logs.output))

    def test_errors(self) -> None:
        node = Node(self)
        node.status = 403
        worker = Worker(node.address, "poller", "w1")
        self.assertRaisesRegex(Rejected, "answered 403", worker.run)
        self.assertRaises(RuntimeError, worker.run)
        for options in ({"handle": print, "on_change": print}, {"linger": -1}, {"token": "a\n"}):
            self.assertRaises(ValueError, Worker, node.address, "poller", "w1", **options)

    def test_a_worker_that_has_left_never_calls(self) -> None:
        node = Node(self)
        worker = Worker(node.address, "poller", "w1")
        worker.leave()
        worker.run()
        self.assertEqual(node.calls, [])


def owned_by(name: str, revision: int) -> dict[str, Any]:
    nodes = [{"name": name, "http": "", "address": f"{name}:9"}] if name else []
    return {"shards": 1, "revision": revision, "nodes": nodes, "owners": [len(nodes) - 1], "epochs": [revision]}


class OwnerTest(unittest.TestCase):
    def setUp(self) -> None:
        self.node = Node(self)
        self.client = self.enterContext(Client(self.node.address))

    def test_it_is_cached_until_refreshed_and_never_goes_back(self) -> None:
        self.node.maps = [owned_by("", 4), owned_by("w1", 5), owned_by("w2", 6), owned_by("w1", 5)]
        with ThreadPoolExecutor() as pool:
            owners = set(pool.map(lambda key: self.client.owner("t", key), "abcdef"))
        self.assertEqual((owners, self.node.fetches), ({Owner("w1", "w1:9", 0, 5)}, 2))
        self.assertEqual([self.client.owner("t", "a", refresh=True).name for _ in range(2)], ["w2", "w2"])

    def test_the_key_of_a_named_type_is_the_name(self) -> None:
        names = [
            {"name": "new", "shard": 7, "owner": 0, "epoch": 3},
            {"name": "starting", "shard": 1, "owner": -1, "epoch": 1},
            {"name": "paused", "shard": 2, "owner": -1, "epoch": 1, "paused": True},
        ]
        view = {**owned_by("w1", 1), "owners": [-1]}
        self.node.maps = [{**view, "names": []}, {**view, "names": names}]
        self.assertRaises(Rejected, self.client.owner, "t", "new")
        self.assertEqual(self.client.owner("t", "new"), Owner("w1", "w1:9", 7, 3))
        self.assertRaises(Rejected, self.client.owner, "t", "paused")
        self.assertEqual(self.node.fetches, 3)
        self.assertRaises(Unavailable, self.client.owner, "t", "starting", timeout=0.5)

    def test_errors(self) -> None:
        for view in (owned_by("", 4), {"shards": 0}):
            self.node.maps = [view]
            self.assertRaises(Unavailable, self.client.owner, "t", "a", timeout=0.1)
        self.node.status = 404
        self.assertRaises(Rejected, self.client.owner, "unknown", "a")
