"""Runs the examples of docs/workers/libraries.md, with real threads."""

import importlib.util
import queue
import re
import threading
import unittest
import urllib.parse
from typing import Any
from unittest import mock

import drover

from .support import SDK
from .test_worker import Node


def run_example(marker: str, **names: Any) -> None:
    page = (SDK.parents[1] / "docs" / "workers" / "libraries.md").read_text(encoding="utf-8")
    [block] = [block for block in re.findall(r"(?ms)^```python\n(.*?)^```", page) if marker in block]
    exec(block, {"drover": drover} | names)


class WorkerPageTest(unittest.TestCase):
    def start(self, worker: drover.Worker) -> None:
        thread = threading.Thread(target=worker.run)
        thread.start()
        self.addCleanup(thread.join)
        self.addCleanup(worker.leave)

    def test_a_plain_handler_prepares(self) -> None:
        node, library, index = Node(self), mock.Mock(), mock.Mock()
        calls = queue.Queue[dict[str, Any]]()

        def lists(call: dict[str, Any]) -> dict[str, Any]:
            calls.put(call | {"caught up": index.catch_up.called})
            granted = any(each.get("prepared") for each in node.calls)
            return {"run": [[0, 7]]} if granted else {"prepare": [[0, 6]]}

        node.lists = lists
        run_example("prepare=True", drover=library, NODES=node.address, name="w1", load=lambda _: index)
        self.start(drover.Worker(*library.Worker.call_args.args, **library.Worker.call_args.kwargs))
        for wanted, caught_up in [("prepared", False), ("running", True)]:
            while wanted not in (call := calls.get(timeout=60)):
                pass
            self.assertEqual(call["caught up"], caught_up)

    @unittest.skipUnless(importlib.util.find_spec("flask"), "check.sh runs it with Flask")
    def test_a_server_behind_the_router(self) -> None:
        import flask

        name, node, started = "a+b /é%41", Node(self), threading.Event()
        node.lists = lambda _: {"run": [[0, 7]], "named": True, "names": [[0, 7, name, None]]}
        worker = drover.Worker(node.address, "cache", "w1", lambda shard: (started.set(), shard.wait()))
        self.start(worker)
        self.assertTrue(started.wait(60))
        app = flask.Flask("cache")
        run_example("flask", app=app, flask=flask, urllib=urllib, w=worker, look_up=lambda s, key: f"{s.epoch} {key}")
        for key, wanted in [(name, (200, f"7 {name}")), ("other", (421, ""))]:
            response = app.test_client().get("/k/x", headers={"Drover-Key": urllib.parse.quote(key, safe="+")})
            self.assertEqual((response.status_code, response.text), wanted)
