"""A coroutine's shard has stopped only when its calls in executors have ended."""

import asyncio
import contextlib
import socket
import threading
import unittest
from collections.abc import Awaitable, Callable
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from drover import Shard
from drover.testing import HandlerRun, WorkerKit

Start = Callable[[Callable[[], None]], Awaitable[object]]


class ThreadsTest(unittest.TestCase):
    def setUp(self) -> None:
        self.began, self.gate = threading.Event(), threading.Event()
        self.pool = self.enterContext(ThreadPoolExecutor(1))

    def block(self) -> None:
        self.began.set()
        self.gate.wait(60)

    def grant(self, kit: WorkerKit, shard: int = 0) -> HandlerRun:
        run = kit.grant(shard)
        self.assertTrue(self.began.wait(60))
        return run

    def assert_handoff_awaits_the_gate(self, kit: WorkerKit, run: HandlerRun) -> None:
        try:
            kit.timeout = 0.2
            self.assertRaises(AssertionError, run.hand_off)
        finally:
            kit.timeout = 60
            self.gate.set()
        self.assertEqual(run.wait(), ("handoff", None))

    def test_a_handoff_waits_for_the_call(self) -> None:
        async def after_a_timeout(function: Callable[[], None]) -> None:
            call = asyncio.ensure_future(asyncio.to_thread(function))
            await asyncio.to_thread(self.began.wait)
            with contextlib.suppress(TimeoutError):
                await asyncio.wait_for(call, 0)
            await asyncio.Event().wait()

        starts: dict[str, Start] = {
            "to_thread": asyncio.to_thread,
            "own executor": lambda function: asyncio.get_running_loop().run_in_executor(self.pool, function),
            "other task": lambda function: asyncio.gather(asyncio.to_thread(function)),
            "given up": after_a_timeout,
        }
        for name, start in starts.items():

            async def handle(shard: Shard, start: Start = start) -> None:
                await start(self.block)

            for form, handler in {"coroutine": handle, "lambda": lambda shard, handle=handle: handle(shard)}.items():
                self.began.clear()
                self.gate.clear()
                with self.subTest(name, form=form), WorkerKit(handler, shards=1) as kit:
                    self.assert_handoff_awaits_the_gate(kit, self.grant(kit))

    def test_a_queued_call_never_begins_and_other_shards_do_not_count(self) -> None:
        for executor in (self.pool, None):
            queued, late = threading.Event(), threading.Event()

            async def handle(
                shard: Shard,
                executor: ThreadPoolExecutor | None = executor,
                queued: threading.Event = queued,
                late: threading.Event = late,
            ) -> None:
                loop = asyncio.get_running_loop()
                if shard.id == 0:
                    loop.set_default_executor(ThreadPoolExecutor(1))
                    await loop.run_in_executor(executor, self.block)
                else:
                    call = loop.run_in_executor(executor, late.set)
                    queued.set()
                    await call

            self.began.clear()
            self.gate.clear()
            with self.subTest(executor=executor):
                with WorkerKit(handle, shards=2) as kit:
                    first, second = self.grant(kit), kit.grant(1)
                    self.assertTrue(queued.wait(60))
                    self.assertEqual(second.hand_off(), ("handoff", None))
                    self.assert_handoff_awaits_the_gate(kit, first)
                self.pool.submit(int).result()
                self.assertFalse(late.is_set())

    def test_a_handler_that_fails_stops_its_calls(self) -> None:
        async def fail() -> None:
            await asyncio.to_thread(self.began.wait)
            raise ValueError("failed")

        async def handle(shard: Shard) -> None:
            await asyncio.gather(asyncio.to_thread(lambda: (self.began.set(), shard.wait())), fail())

        with self.assertLogs("drover"), WorkerKit(handle, shards=1) as kit:
            kit.timeout = 10
            reason, error = kit.grant(0).wait()
        self.assertEqual((reason, type(error)), ("failed", ValueError))

    def test_a_call_that_begins_during_the_wait_counts(self) -> None:
        first_began, saving = threading.Event(), threading.Event()

        async def save_late() -> None:
            try:
                await asyncio.Event().wait()
            finally:
                await asyncio.sleep(0.02)
                await asyncio.to_thread(lambda: (saving.set(), self.block()))

        async def handle(shard: Shard) -> None:
            await asyncio.gather(asyncio.to_thread(lambda: (first_began.set(), saving.wait(60))), save_late())

        with WorkerKit(handle, shards=1) as kit:
            run = kit.grant(0)
            self.assertTrue(first_began.wait(60))
            self.assert_handoff_awaits_the_gate(kit, run)

    def test_a_lookup_of_a_host_delays_no_handoff(self) -> None:
        async def handle(shard: Shard) -> None:
            await asyncio.get_running_loop().getaddrinfo("node.invalid", 80)

        with mock.patch.object(socket, "getaddrinfo", lambda *_: self.block()), WorkerKit(handle, shards=1) as kit:
            try:
                self.assertEqual(self.grant(kit).hand_off(), ("handoff", None))
            finally:
                self.gate.set()

    def test_results_and_errors_reach_the_handler(self) -> None:
        results: list[object] = []

        async def handle(shard: Shard) -> None:
            for executor in (self.pool, None):
                results.append(await asyncio.get_running_loop().run_in_executor(executor, int, "7"))
                with self.assertRaises(ValueError):
                    await asyncio.get_running_loop().run_in_executor(executor, int, "x")
            self.began.set()
            await shard.wait_async()

        with WorkerKit(handle, shards=1) as kit:
            self.assertEqual(self.grant(kit).hand_off(), ("handoff", None))
        self.assertEqual(results, [7, 7])
