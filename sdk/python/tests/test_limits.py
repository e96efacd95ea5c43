"""The test kit refuses what a node refuses."""

import unittest
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import timedelta
from typing import Any

from drover import Collection, Failed, Refused, Service, Turn
from drover.testing import Index, Simulator

DAY = timedelta(1)
items = Collection("items", Any)


@dataclass
class Doc:
    text: str = ""
    tags: list[int] = field(default_factory=list)


class LimitsTest(unittest.TestCase):
    def setUp(self) -> None:
        self.service = Service("doc", Doc, version=2)
        self.service.command(name="run")(lambda state, turn, n: self.body(state, turn, n))
        self.service.alarm(name="ring")(lambda state: None)
        self.service.answer(name="done")(lambda state: None)

    def limited(self, most: int, body: Callable[[Doc, Turn, int], object], error: type[Exception] = Refused) -> None:
        self.body = body
        simulator = Simulator(self.service, indexes={"doc": [Index(["tags"]), Index(["tags"], on="items")]})
        simulator.stub_command("other", "take", lambda id, message: None)
        simulator.ask("doc", "a", "run", most)
        self.assertRaises(error, simulator.ask, "doc", "a", "run", most + 1)

    def test_limits(self) -> None:
        self.limited(2**20 - 21, lambda state, turn, n: setattr(state, "text", "x" * n))
        self.limited(100, lambda state, turn, n: setattr(state, "tags", list(range(n))))
        self.limited(100, lambda state, turn, n: items.set(turn, "a", {"tags": list(range(n))}))
        self.limited(1000, lambda state, turn, n: [turn.set_alarm(f"ring:{i}", DAY) for i in range(n)])
        self.limited(4 * 2**20 - 12, lambda state, turn, n: turn.set_alarm("ring", DAY, "x" * n))
        self.limited(5 * 2**20 - 268, lambda state, turn, n: turn.tell("other", "a", "take", "x" * n))
        self.limited(
            2**14 - 2, lambda _, turn, n: turn.send("other", "a", "take", then="done", context="x" * n), Failed
        )
        self.limited(1, lambda state, turn, n: "x" * (n << 22), Failed)

    def test_a_state_above_the_limit_may_shrink_but_not_grow(self) -> None:
        @self.service.upgrade(1)
        def keep(old: Doc) -> Doc:
            return old

        self.body = lambda state, turn, n: setattr(state, "text", "x" * n)
        simulator = Simulator(self.service)
        simulator.set_state(self.service, "a", Doc(), version=1)
        simulator.ask("doc", "a", "run", 2 << 20)
        self.assertRaises(Refused, simulator.ask, "doc", "a", "run", (2 << 20) + 1)
        simulator.ask("doc", "a", "run", (2 << 20) - 1)
