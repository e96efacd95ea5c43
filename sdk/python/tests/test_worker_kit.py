"""Runs sdk/conformance/workers/kit.json, with a plain handler and with a coroutine."""

import asyncio
import json
import logging
import re
import threading
import unittest
from typing import Any

from drover import NotHeld, Shard
from drover.testing import HandlerResult, HandlerRun, WorkerKit

from .support import SDK, shared_file


class Player:
    def __init__(self, test: unittest.TestCase, case: dict[str, Any], is_async: bool) -> None:
        self.test, self.actions = test, case["handler"]
        self.log: list[str] = []
        self.runs: list[HandlerRun] = []
        self.gate = threading.Event()
        options = dict(case.get("options", {}))
        options["linger"] = options.pop("linger_ms", 0) / 1000
        handle = self.handle_async if is_async else self.handle
        self.kit = WorkerKit(handle, shards=None if options.get("named") else 12, **options)

    def act(self, action: str, shard: Shard) -> None:
        match action:
            case "describe":
                self.log.append(f"{shard.name} {json.dumps(shard.data, separators=(',', ':'))}")
            case "load":
                shard.set_load("cost", 7)
            case "ready":
                shard.ready()
            case "save":
                self.log.append("saves while held" if shard.held else "saves while not held")
            case "fail":
                raise OSError("no disk")
            case "panic":
                raise SystemExit("no disk")
            case _:
                raise AssertionError(f"unknown action {action}")

    def handle(self, shard: Shard) -> None:
        for action in self.actions:
            match action:
                case "take":
                    if not shard.take():
                        return
                case "serve":
                    shard.wait()
                case "count":
                    while shard.wait(60):
                        self.log.append("round")
                case "gate":
                    self.gate.wait()
                case "cancel":
                    return  # a thread is never cancelled
                case _:
                    self.act(action, shard)

    async def handle_async(self, shard: Shard) -> None:
        for action in self.actions:
            try:
                match action:
                    case "take":
                        await shard.take_async()
                    case "serve":
                        await shard.wait_async()
                    case "count":
                        while await shard.wait_async(60):
                            self.log.append("round")
                    case "gate":
                        await asyncio.to_thread(self.gate.wait)
                    case "cancel":
                        raise asyncio.CancelledError
                    case _:
                        self.act(action, shard)
            except asyncio.CancelledError:
                if action == "gate":
                    await asyncio.to_thread(self.gate.wait)
                elif action != "serve":
                    raise

    def can_acquire(self, shard: Shard) -> bool:
        key = shard.name
        while not shard.contains(key):
            key += "k"
        try:
            with self.kit.worker.acquire(key):
                return True
        except NotHeld:
            return False

    def perform(self, step: dict[str, Any]) -> object:
        do, shard = step["do"], step.get("shard")
        if do in ("grant", "prepare"):
            data = "d" * (step["data_bytes"] - 2) if "data_bytes" in step else step.get("data")
            self.runs.append(getattr(self.kit, do)("n" * step.get("name_bytes", 0) or shard, data))
            return None
        run = [run for run in self.runs if shard is None or run.shard.name == str(shard)][-1]
        epochs = [run.shard.epoch for run in self.runs]
        special = {
            "promote": run.grant,
            "wait_load": lambda: run.wait_load(step["metric"], step["value"]),
            "advance": lambda: run.advance(step["ms"] / 1000),
            "expire": self.kit.expire,
            "close": self.kit.close,
            "open": self.gate.set,
            "held": lambda: run.shard.held,
            "acquire": lambda: self.can_acquire(run.shard),
            "epochs": lambda: epochs == sorted(epochs) and len(set(epochs)),
            "log": self.log.copy,
        }
        return (special.get(do) or getattr(run, do))()

    def play(self, step: dict[str, Any]) -> None:
        self.kit.timeout = 0.02 if step.get("times_out") else 60
        if "error" in step:
            with self.test.assertRaises((AssertionError, ValueError), msg=step) as caught:
                self.perform(step)
            self.test.assertIn(step["error"], str(caught.exception))
            return
        got = self.perform(step)
        if not isinstance(got, HandlerResult):
            self.test.assertEqual(got, step.get("want"), step)
            return
        self.test.assertEqual((got.reason, got.error is not None), (step["reason"], "failure" in step), got)
        self.test.assertIn(step.get("failure", ""), str(got.error))


class KitTest(unittest.TestCase):
    def setUp(self) -> None:
        logging.disable()
        self.addCleanup(logging.disable, logging.NOTSET)

    def test_cases(self) -> None:
        for case in shared_file("workers/kit.json"):
            for is_async in (False, True):
                with self.subTest(case["name"], is_async=is_async):
                    player = Player(self, case, is_async)
                    with player.kit:
                        try:
                            for step in case["steps"]:
                                player.play(step)
                        finally:
                            player.gate.set()
                            player.kit.timeout = 60

    def test_the_manuals_move(self) -> None:
        page = (SDK.parent.parent / "docs/workers/testing.md").read_text(encoding="utf-8")
        names: dict[str, Any] = {"WorkerKit": WorkerKit}
        exec(re.findall(r"```python\n(steps.*?)```", page, re.DOTALL)[0], names)
        self.assertEqual(names["run"].wait(), ("handoff", None))

    def test_misuse_is_an_error(self) -> None:
        for options in ({}, {"shards": 0}, {"shards": 100_001}, {"shards": 1, "named": True}):
            with self.subTest(options), self.assertRaisesRegex(ValueError, "shards"):
                WorkerKit(Shard.wait, **options)
        with WorkerKit(Shard.wait, named=True) as kit, self.assertRaisesRegex(ValueError, "is not JSON"):
            kit.grant("a", object())
        with self.assertRaisesRegex(ValueError, "closed"):
            kit.grant("a")

    def test_advance_needs_a_handler_that_waits(self) -> None:
        gate = threading.Event()
        with WorkerKit(lambda _: gate.wait(), shards=1) as kit:
            run, kit.timeout = kit.grant(0), 0.02
            with self.assertRaisesRegex(AssertionError, "has not waited"):
                run.advance(1)
            gate.set()
            kit.timeout = 60

    def test_short_waits_add_up_exactly(self) -> None:
        rounds: list[int] = []

        def handle(shard: Shard) -> None:
            while shard.wait(0.1):
                rounds.append(shard.id)

        with WorkerKit(handle, shards=1) as kit:
            kit.grant(0).advance(0.3)
            self.assertEqual(len(rounds), 3)
