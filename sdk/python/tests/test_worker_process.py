"""Workers amid forks, signals, cancellations and a failing name service."""

import asyncio
import contextlib
import socket
import subprocess
import sys
import textwrap
import threading
import time
import unittest
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import mock

import drover
from drover import Shard, Worker
from drover._holder import Holder, Reply

from .test_worker import Node

TIMEOUT = 30
getaddrinfo = socket.getaddrinfo


def run_program(node: Node, program: str) -> tuple[str, int]:
    prelude = f"import os, signal, threading, time, drover\nNODE = 'localhost:{node.server_port}'\n"
    command = [sys.executable, "-B", "-c", prelude + textwrap.dedent(program)]
    root = Path(drover.__file__).parents[1]
    ended = subprocess.run(command, cwd=root, stdout=subprocess.PIPE, text=True, timeout=TIMEOUT)
    return ended.stdout, ended.returncode


class ProcessTest(unittest.TestCase):
    def test_each_fork_has_its_own_id(self) -> None:
        program = """
            worker = drover.Worker(NODE, "poller", "w1", lambda shard: worker.leave())
            child = os.fork()
            worker.run()
            if child:
                os.wait()
        """
        node = Node(self)
        self.assertEqual(run_program(node, program), ("", 0))
        self.assertEqual(len({call["id"] for call in node.calls}), 2)

    def test_a_forked_child_cannot_use_a_shard(self) -> None:
        program = """
            def poll(shard):
                if not os.fork():
                    uses = worker.acquire("a").__enter__, lambda: shard.set_load("cost", 1), lambda: shard.wait(0)
                    for use in (*uses, lambda: shard.held):
                        try:
                            use()
                        except RuntimeError as error:
                            print("forked" in str(error), end=" ", flush=True)
                    os._exit(0)
                os.wait()
                worker.leave()
                shard.wait()
            worker = drover.Worker(NODE, "poller", "w1", poll)
            worker.run()
        """
        self.assertEqual(run_program(Node(self), program), ("True " * 4, 0))

    def test_only_a_later_signal_ends_the_process(self) -> None:
        program = """
            drover._worker._clock = lambda: now
            now = 0
            async def poll(shard):
                global now
                for now in (0, 0.9, 1.1):
                    signal.raise_signal(signal.SIGTERM)
                    print(now, flush=True)
            drover.Worker(NODE, "poller", "w1", poll).run()
        """
        self.assertEqual(run_program(Node(self), program), ("0\n0.9\n", -15))

    def test_it_outlives_the_main_thread(self) -> None:
        program = """
            import concurrent.futures.thread
            def run():
                threading.main_thread().join()
                worker.run()
            worker = drover.Worker(NODE, "poller", "w1", lambda shard: worker.leave())
            threading.Thread(target=run).start()
        """
        node = Node(self)
        self.assertEqual(run_program(node, program), ("", 0))
        self.assertEqual(node.calls[-1]["state"], "gone")


class CancellationTest(unittest.TestCase):
    def test_a_handler_that_sees_the_stop_first_can_save(self) -> None:
        for blocking in (False, True):
            with self.subTest(blocking=blocking):
                self.assertEqual(self.save_after_stop(blocking), [True])

    def save_after_stop(self, blocking: bool) -> list[bool]:
        saved = []

        async def poll(shard: Shard) -> None:
            try:
                worker.leave()
                shard._stopped.wait(TIMEOUT)  # the cancellation cannot arrive while this blocks the loop
                self.assertFalse(shard.wait(0) if blocking else await shard.wait_async(0))
            finally:
                await asyncio.sleep(0.05)
                saved.append(shard.held)

        worker = Worker(Node(self).address, "poller", "w1", lambda shard: poll(shard))
        worker.run()
        return saved

    def test_a_stop_cancels_the_tasks_of_a_handler_that_polls(self) -> None:
        async def poll(shard: Shard) -> None:
            async with asyncio.TaskGroup() as group:
                group.create_task(asyncio.Event().wait())
                worker.leave()
                while shard.wait(0):
                    shard._stopped.wait(TIMEOUT)

        worker = Worker(Node(self).address, "poller", "w1", poll)
        worker.run()  # it would raise an error for a shard that has not stopped

    def test_a_handler_can_save_when_main_returns(self) -> None:
        node, saved, started, tasks = Node(self), [], asyncio.Event(), []

        async def poll(shard: Shard) -> None:
            try:
                started.set()
                await asyncio.Future()
            finally:
                await shard.wait_async()
                await asyncio.sleep(0.05)
                saved.append(shard.held)

        async def main() -> None:
            tasks.append(asyncio.create_task(Worker(node.address, "poller", "w1", poll).run_async()))
            await started.wait()

        asyncio.run(main())
        self.assertEqual(saved, [True])

    def test_a_stray_cancellation_is_logged(self) -> None:
        async def poll(shard: Shard) -> None:
            worker.leave()
            raise asyncio.CancelledError

        worker = Worker(Node(self).address, "poller", "w1", poll)
        with self.assertLogs("drover") as logs:
            worker.run()
        self.assertIn("the handler of shard 0 has failed", "".join(logs.output))

    def test_keep_does_not_cover_a_blocked_event_loop(self) -> None:
        holder = Holder(1, 0, keep=True, linger=0, leave_timeout=20, prepare=False)
        [send] = holder.step(0, holder.on_heartbeat)
        holder.step(0, holder.on_reply, send.seq, "c", Reply("up", "", 1, 1, 10_000, [(0, 7)], [], [], False, {}))
        self.assertEqual([holder.held((0, 7), now) for now in (9, 10)], [True, False])


class LookupTest(unittest.TestCase):
    def start(self, lookup: Callable[[], list[int]]) -> None:
        """Runs a worker whose node's name leads to the loopback ports that `lookup` returns."""

        def resolve(*_: object, **__: object) -> list[Any]:
            return [getaddrinfo("127.0.0.1", port, type=socket.SOCK_STREAM)[0] for port in lookup()]

        self.enterContext(mock.patch("socket.getaddrinfo", resolve))
        self.log = self.enterContext(mock.patch("drover._worker.log"))
        self.worker = Worker("localhost:1", "poller", "w1")
        self.thread = threading.Thread(target=self.worker.run, daemon=True)
        self.thread.start()
        self.addCleanup(self.thread.join, TIMEOUT)
        self.addCleanup(self.worker.leave)

    def until(self, condition: Callable[[], object]) -> None:
        deadline = time.monotonic() + TIMEOUT
        while not condition():
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.01)

    def test_a_silent_first_address(self) -> None:
        node, silent = Node(self), self.enterContext(socket.create_server(("127.0.0.1", 0), backlog=0))
        for _ in range(3):  # fills the backlog
            filler = self.enterContext(socket.socket())
            filler.setblocking(False)
            filler.connect_ex(silent.getsockname())
        self.start(lambda: [silent.getsockname()[1], node.server_port])
        self.until(lambda: node.calls)

    def test_a_lookup_outlives_its_attempt(self) -> None:
        node = Node(self)
        self.enterContext(mock.patch("drover._worker.CONNECT_TIMEOUT", 0.3))
        self.start(lambda: time.sleep(0.5) or [node.server_port])
        self.until(lambda: node.calls)

    def test_the_last_addresses_stand_in_until_lookups_work(self) -> None:
        old, new, hang = Node(self), Node(self), threading.Event()
        lookup = mock.Mock(return_value=[old.server_port])
        self.start(lookup)
        self.until(lambda: old.calls)
        lookup.side_effect, before = socket.gaierror(), len(old.calls)
        self.until(lambda: len(old.calls) > before + 2)
        lookup.side_effect = lambda: [new.server_port]
        self.until(lambda: new.calls)
        self.addCleanup(hang.set)
        lookup.side_effect, before = lambda: hang.wait() and [], len(new.calls)
        self.until(lambda: len(new.calls) > before + 2)
        self.worker.leave()
        self.until(lambda: not self.thread.is_alive())
        self.assertEqual(new.calls[-1]["state"], "gone")

    def test_a_connection_to_the_wrong_server_is_not_reused(self) -> None:
        node, wrong = Node(self), self.enterContext(socket.create_server(("127.0.0.1", 0)))
        ports = [wrong.getsockname()[1]]
        self.start(lambda: ports)
        connection = self.enterContext(wrong.accept()[0])
        ports = [node.server_port]

        def refuse() -> None:
            with contextlib.suppress(OSError):
                while connection.recv(65536):
                    connection.sendall(b"HTTP/1.1 404 Not Found\r\nContent-Length: 0\r\n\r\n")

        threading.Thread(target=refuse, daemon=True).start()
        self.until(lambda: node.calls)

    def test_an_unexpected_exception_is_a_failed_call(self) -> None:
        self.start(mock.Mock(side_effect=RuntimeError("surprise")))
        self.until(lambda: "surprise" in str(self.log.warning.call_args_list))
