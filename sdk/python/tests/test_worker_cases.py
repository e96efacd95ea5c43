"""Runs sdk/conformance/workers/cases.json in virtual time. Both of the worker's loops are that of the test."""

import asyncio
import contextlib
import json
import logging
import re
import selectors
import unittest
from collections.abc import Awaitable, Callable
from typing import Any
from unittest import mock

from drover import NotHeld, Replaced, Shard, Worker

from .support import shared_file

NODES = ["n1.invalid:80", "n2.invalid:80", "n3.invalid:80"]
LISTS = ["running", "busy", "failed", "preparing", "prepared"]


class VirtualLoop(asyncio.SelectorEventLoop):
    """Jumps to the next timer instead of sleeping."""

    def __init__(self) -> None:
        self.now = 1000.0
        selector = selectors.SelectSelector()
        selector.select = self.skip
        super().__init__(selector)

    def time(self) -> float:
        return self.now

    def skip(self, timeout: float) -> list[Any]:
        self.now += timeout
        return []


class Connection:
    """A stream writer and its transport, which lead to a scripted node."""

    def __init__(self, case: "Case", node: str) -> None:
        self.case, self.node, self.transport, self.reader = case, node, self, asyncio.StreamReader()

    def write(self, request: bytes) -> None:
        self.task = self.case.tasks.create_task(self.answer(request.decode()))

    async def answer(self, request: str) -> None:
        head, _, body = request.partition("\r\n\r\n")
        self.case.test.assertIn("\r\nAuthorization: Bearer secret", head)
        answer = await (self.case.call(self.node, head, json.loads(body)) if body else self.case.wait(self.node, head))
        text = answer.get("body", "")
        if "reply" in answer:
            text = json.dumps({"state": "up", "shards": 16, "lease_ms": 10000} | answer["reply"])
        status, cluster = answer.get("status", 200), answer.get("cluster", "Ours")
        response = f"HTTP/1.1 {status} \r\nDrover-Cluster: {cluster}\r\nContent-Length: {len(text)}\r\n\r\n{text}"
        self.reader.feed_data(response.encode())

    def is_closing(self) -> bool:
        return False

    def abort(self) -> None:
        self.task.cancel()


class Handler:
    def __init__(self, shard: Shard) -> None:
        self.shard, self.working = shard, True
        self.result, self.unblocked = asyncio.Future[None](), asyncio.Event()
        self.unblocked.set()
        self.take: asyncio.Task[bool] | None = None


class Case:
    """Plays the nodes and the user's program."""

    def __init__(self, test: unittest.TestCase, tasks: asyncio.TaskGroup, **options: Any) -> None:
        self.test, self.tasks, self.now = test, tasks, asyncio.get_running_loop().time
        self.answers: list[dict[str, Any]] = [{"hang": True}]
        self.overrides: dict[str, dict[str, Any]] = {}
        self.calls: list[dict[str, Any]] = []
        self.handlers: list[Handler] = []
        self.changed, self.acquired = asyncio.Event(), contextlib.ExitStack()
        self.wait_status, self.cursor, self.spent, self.node, self.sick = 0, 0, 0.0, "", False
        self.waits = 0
        self.running: asyncio.Task[None] | None = None
        self.lingers, self.prepares = bool(options.get("linger")), options.get("prepare", False)
        callbacks = {"health": self.health} | ({} if "on_change" in options else {"handle": self.handle})
        self.worker = Worker(NODES, "poller", "w1", token="secret", **callbacks | options)
        self.worker._pool.connect = self.connect

    async def connect(self, node: str, _: float) -> tuple[asyncio.StreamReader, Connection]:
        connection = Connection(self, node)
        self.worker._pool._open[connection] = self.now()
        return connection.reader, connection

    def notify(self) -> None:
        self.changed.set()
        self.changed = asyncio.Event()

    async def call(self, node: str, head: str, call: dict[str, Any]) -> dict[str, Any]:
        test = self.test
        call = {name: [] for name in LISTS} | {"unhealthy": "", "state": "", "digest": ""} | call
        listed, everything = call["running"] + call["busy"], [tuple(grant) for name in LISTS for grant in call[name]]
        test.assertEqual((call["names"], call.get("prepares", False)), (True, self.prepares))
        test.assertTrue(head.startswith("POST /workers/poller "))
        test.assertRegex(call["id"], r"^[\w-]{16,64}$")
        test.assertEqual(len(set(everything)), len(everything))
        if call["digest"]:
            test.assertFalse(everything or call["state"])
        else:
            test.assertTrue(all(len(values) == len(call["running"]) for values in call["load"].values()))
        test.assertFalse(call["state"] == "gone" and listed)
        test.assertTrue(not call["seen"] or "\r\nDrover-Cluster: Ours" in head)
        for last in self.calls[-1:]:
            test.assertEqual(call["id"], last["id"])
            test.assertTrue(last["state"] != "gone" or call["state"] == "gone", "gone is final")
        for grant in [] if self.lingers or call["digest"] else self.grants(lambda handler: handler.shard.held):
            test.assertIn(grant, listed, "a held shard is acknowledged")
        self.spent = max(self.spent, self.now()) + 0.1
        test.assertLessEqual(self.spent - self.now(), 2, "over 10 calls a second, after a burst of 20")
        self.calls.append(call)
        self.node = node
        answer = self.overrides.get(node) or (self.answers.pop(0) if len(self.answers) > 1 else self.answers[0])
        self.notify()
        await (asyncio.Future() if answer.get("hang") else asyncio.sleep(answer.get("delay_ms", 0) / 1000))
        return answer

    async def wait(self, node: str, head: str) -> dict[str, Any]:
        match = re.match(r"GET /workers/poller\?after=(\d+)&timeout=(\d+)ms ", head)
        assert match, head
        self.waits += 1
        self.test.assertIn(f"Drover-Worker: {self.calls[0]['id']}", head.split("\r\n"))
        deadline: float | None = self.now() + int(match[2]) / 1000
        with contextlib.suppress(TimeoutError):
            while not self.wait_status:
                answer = self.overrides.get(node) or self.answers[0]
                if answer.get("reply", {}).get("revision", 0) > int(match[1]):
                    break
                deadline = None if answer.get("hang") else deadline
                async with asyncio.timeout_at(deadline):
                    await self.changed.wait()
        return {"status": self.wait_status or 204}

    async def handle(self, shard: Shard) -> None:
        handler = Handler(shard)
        self.handlers.append(handler)
        try:
            await handler.result
        finally:
            handler.working = False
            await handler.unblocked.wait()

    async def health(self) -> None:
        if self.sick:
            raise OSError("sick")

    def grants(self, meets: Callable[[Handler], bool]) -> list[list[int]]:
        return sorted([each.shard.id, each.shard.epoch] for each in self.handlers if meets(each))

    def latest(self, id: int) -> Handler:
        return [each for each in self.handlers if each.shard.id == id][-1]

    async def play(self, *steps: dict[str, Any]) -> None:
        for step in steps:
            if not self.running and "answer" not in step and "wait_status" not in step:
                self.worker._user = asyncio.get_running_loop()
                self.running = asyncio.create_task(self.worker._drive())
            try:
                async with asyncio.timeout(None if "sleep_ms" in step else step.get("within_ms", 500) / 1000):
                    await self.step(step)
            except Exception as error:
                error.add_note(f"in the step {step}, after the calls {self.calls[-3:]}")
                raise
            await asyncio.sleep(1e-6)  # until all tasks wait

    async def step(self, step: dict[str, Any]) -> None:
        test = self.test
        match step:
            case {"answer": [answer], "node": node}:
                self.overrides[NODES[(NODES.index(self.node) + (node == "next")) % 3]] = answer
            case {"answer": answers}:
                self.answers, self.overrides = list(answers), {}
            case {"wait_status": status}:
                self.wait_status = status
            case {"call": pattern}:
                while True:
                    while self.cursor == len(self.calls):
                        await self.changed.wait()
                    self.cursor += 1
                    if pattern.items() <= self.calls[self.cursor - 1].items():
                        break
            case {"sleep_ms": ms}:
                before, waits = len(self.calls), self.waits
                await asyncio.sleep(ms / 1000)
                test.assertLessEqual(self.waits - waits, step.get("max_waits", 1e9))
                calls, self.cursor = self.calls[before:], len(self.calls)
                test.assertTrue(step.get("min_calls", 0) <= len(calls) <= step.get("max_calls", 1e9), len(calls))
                test.assertFalse("never" in step and any(step["never"].items() <= call.items() for call in calls))
                test.assertFalse(self.running.done(), "the worker has exited")
            case {"held": held}:
                test.assertEqual(self.grants(lambda handler: handler.shard.held), held)
                if "working" in step:
                    test.assertEqual(self.grants(lambda handler: handler.working), step["working"])
            case {"shards": shards, "starts": starts}:
                working = [each.shard for each in self.handlers if each.working]
                test.assertEqual(sorted([each.id, each.name, each.data] for each in working), shards)
                test.assertEqual(len(self.handlers), starts)
            case {"take": outcome, "shard": id}:
                take = self.latest(id).take
                test.assertEqual("waiting" if not take.done() else "granted" if take.result() else "refused", outcome)
            case {"do": "take", "shard": id}:
                self.latest(id).take = asyncio.create_task(self.latest(id).shard.take_async())
            case {"do": "ready", "shard": id}:
                self.latest(id).shard.ready()
            case {"do": "wait", "shard": id}:
                test.assertTrue(await self.latest(id).shard.wait_async(0))
            case {"do": "look up", "key": key, "shard": id}:
                found = self.worker.shard_of(key), self.latest(id).shard.contains(key)
                test.assertEqual(found, (None, False) if step.get("fails") else (id, True))
            case {"exit": how}:
                await asyncio.wait([self.running])
                error = self.running.exception()
                test.assertEqual("replaced" if isinstance(error, Replaced) else "error" if error else "left", how)
            case {"do": "block" | "unblock" | "fail" | "return" | "load" as action, "shard": id}:
                handler = self.latest(id)
                {
                    "block": handler.unblocked.clear,
                    "unblock": handler.unblocked.set,
                    "fail": lambda: handler.result.set_exception(OSError("broken")),
                    "return": lambda: handler.result.set_result(None),
                    "load": lambda: handler.shard.set_load("cost", step["value"]),
                }[action]()
            case {"do": "sicken" | "recover" as action}:
                self.sick = action == "sicken"
            case {"do": "acquire", "key": key}:
                with test.assertRaises(NotHeld) if step.get("fails") else contextlib.nullcontext():
                    test.assertTrue(self.acquired.enter_context(self.worker.acquire(key)).contains(key))
            case {"do": "release"}:
                self.acquired.close()
            case {"do": "leave"}:
                self.worker.leave()
            case _:
                test.fail("unknown step")
        self.notify()


def run_case(test: unittest.TestCase, story: Callable[[Case], Awaitable[None]], **options: Any) -> None:
    async def main() -> None:
        async with asyncio.TaskGroup() as tasks:
            case = Case(test, tasks, **options)
            try:
                await story(case)
            finally:
                for handler in case.handlers:
                    handler.unblocked.set()
                case.worker.leave()
                await asyncio.gather(case.running, return_exceptions=True)

    errors: list[object] = []
    with (
        asyncio.Runner(loop_factory=VirtualLoop, debug=False) as runner,
        mock.patch("drover._worker._clock", runner.get_loop().time),
        mock.patch.object(logging.getLogger("drover"), "handlers", logging.getLogger("drover").handlers or [QUIET]),
    ):
        runner.get_loop().set_exception_handler(lambda _, context: errors.append(context))
        runner.run(main())
    test.assertEqual(errors, [])


QUIET = logging.NullHandler()


def lease(revision: int, **fields: Any) -> dict[str, Any]:
    return {"answer": [{"reply": {"revision": revision, **fields}}]}


class WorkerCasesTest(unittest.TestCase):
    def test_conformance(self) -> None:
        for case in shared_file("workers/cases.json"):
            given = case.get("options", {}).items()
            options = {name.removesuffix("_ms"): value / 1000 if "_ms" in name else value for name, value in given}
            with self.subTest(case["name"]):
                run_case(self, lambda runner, steps=case["steps"]: runner.play(*steps), **options)

    def test_on_change_gets_each_set_once_and_a_failure_fails_only_new_shards(self) -> None:
        sets: list[list[int]] = []

        async def on_change(shards: list[Shard]) -> None:
            sets.append([shard.id for shard in shards])
            await asyncio.sleep(0.1)
            if 7 in sets[-1]:
                raise OSError("é" * 1000)

        async def story(case: Case) -> None:
            await case.play(
                lease(5, run=[[11, 4], [1, 12]]),
                {"sleep_ms": 50},
                {"do": "acquire", "key": "user-42", "fails": True},
                {"call": {"running": [[1, 12], [11, 4]]}},
                {"do": "acquire", "key": "user-42"},
                lease(6, run=[[11, 4]], stop=[[1, 12]]),
                {"sleep_ms": 5000},
            )
            self.assertEqual(sets, [[1, 11]], "the handoff waits for the request")
            await case.play(
                {"do": "release"},
                {"call": {"running": [[11, 4]], "busy": []}},
                lease(7, run=[[7, 20], [11, 4]]),
                {"call": {"running": [[11, 4]], "failed": [[7, 20]], "error": "é" * 512}},
            )
            self.assertEqual(sets, [[1, 11], [11], [7, 11], [11]])

        run_case(self, story, on_change=on_change)

    def test_a_request_is_told_to_stop_before_the_handler(self) -> None:
        async def story(case: Case) -> None:
            await case.play(lease(5, run=[[1, 12]]), {"call": {"running": [[1, 12]]}})
            with case.worker.acquire("user-42") as shard:
                self.assertEqual((case.worker.shard_of("user-42"), shard.contains("user-42")), (1, True))
                self.assertTrue(await shard.wait_async(1))
                await case.play(lease(6, stop=[[1, 12]]))
                self.assertFalse(await shard.wait_async())
                await case.play({"held": [[1, 12]], "working": [[1, 12]]})
            await case.play({"call": {"running": [], "busy": []}})

        run_case(self, story)

    def test_data_is_exact_and_private_and_costs_no_lease_however_deep(self) -> None:
        head = '{"state":"up","revision":5,"shards":100000,"lease_ms":10000,"named":true,"run":[[1,9],[2,9],[3,9]]'
        names = f'[1,9,"a",{{"n":[{2**70 + 1},0.1]}}],[2,9,"]",{"[" * 2048}{"]" * 2048}],[3,9,"c",{2**70 + 1}]'

        async def story(case: Case) -> None:
            await case.play({"answer": [{"body": f'{head},"names":[{names}]}}'}]}, {"sleep_ms": 100})
            self.assertEqual(case.latest(3).shard.data, 2**70 + 1)
            case.latest(1).shard.data.clear()
            await case.play({"do": "return", "shard": 1}, {"sleep_ms": 200}, {"held": [[1, 9], [2, 9], [3, 9]]})
            self.assertEqual(case.latest(1).shard.data, {"n": [2**70 + 1, 0.1]})

        run_case(self, story)

    def test_a_handler_that_prepares_cannot_wait_before_it_takes(self) -> None:
        async def story(case: Case) -> None:
            await case.play(lease(5, prepare=[[1, 12]]), {"sleep_ms": 100})
            shard = case.handlers[0].shard
            self.assertRaises(RuntimeError, shard.wait, 0)
            self.assertRaises(RuntimeError, shard.take)
            self.assertFalse(shard.stopping)
            await case.play(lease(6), {"sleep_ms": 100})
            self.assertTrue(shard.stopping)

        run_case(self, story, prepare=True)
        self.assertRaises(ValueError, Worker, NODES, "poller", "w1", on_change=print, prepare=True)

    def test_bad_loads_are_ignored(self) -> None:
        async def story(case: Case) -> None:
            await case.play(lease(5, run=[[1, 12]]), {"call": {"running": [[1, 12]]}})
            bad = [("a", -1), ("a", float("nan")), ("a", 2**44), ("", 1), ("a\n", 1), ("\ud800", 1), ("a" * 254, 1)]
            with self.assertLogs("drover") as logs:
                for metric, value in bad + [(metric, 1) for metric in "bcdef"]:
                    case.handlers[0].shard.set_load(metric, value)
            self.assertEqual(len(logs.output), 1)
            await case.play({"call": {"load": {metric: [1] for metric in "bcde"}}, "within_ms": 4000})

        run_case(self, story)

    def test_a_health_check_that_hangs_or_returns_false_fails(self) -> None:
        for health, reason in [(lambda: asyncio.sleep(60), "not returned within 5 s"), (None, "returned False")]:

            async def check(health: Any = health) -> bool:
                return await health() if health else False

            steps = lease(5), {"call": {"seen": 0, "unhealthy": f"the health check has {reason}"}, "within_ms": 6000}
            run_case(self, lambda case, steps=steps: case.play(*steps), health=check)

    def test_a_suspension_ends_the_hold_at_once(self) -> None:
        async def story(case: Case) -> None:
            await case.play(lease(5, run=[[1, 12]]), {"call": {"running": [[1, 12]]}})
            with self.assertLogs("drover") as logs:
                asyncio.get_running_loop().now += 10
                self.assertFalse(case.handlers[0].shard.held)
                await case.play({"sleep_ms": 500}, {"held": [[1, 12]], "working": [[1, 12]]})
            self.assertFalse(case.handlers[0].shard.held)
            self.assertIn("paused for 10.0 s", "".join(logs.output))

        run_case(self, story)
