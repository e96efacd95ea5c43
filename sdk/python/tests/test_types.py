"""Types of the standard library that JSON lacks, and Pydantic models."""

import importlib
import importlib.util
import unittest
from collections import Counter, deque
from datetime import timedelta
from enum import Flag

from drover import BadMessage, Service, Turn
from drover._codec import codec
from drover._json import Mismatch, to_json
from drover.testing import Simulator


class Access(Flag):
    READ = 1
    WRITE = 2


class TypesTest(unittest.TestCase):
    def test_values_read_back_equal(self) -> None:
        for hint, value, form in (
            (timedelta, timedelta(seconds=-1.5), "-PT1.5S"),
            (timedelta, timedelta(), "PT0S"),
            (timedelta, timedelta.max, "PT86399999999999.999999S"),
            (deque[int], deque([1, 2]), [1, 2]),
            (deque[int], deque([1], 3), {"maxlen": 3, "items": [1]}),
            (Counter[int], Counter({7: 2, 8: 0}), {"7": 2, "8": 0}),
            (Access, Access.READ | Access.WRITE, 3),
            (Access, Access(0), 0),
        ):
            decode, encode = codec(hint, "keep")
            self.assertEqual((encode(value), to_json(value), repr(decode(form))), (form, form, repr(value)))
        self.assertEqual(codec(timedelta, "keep").decode("P1DT2H3M"), timedelta(days=1, hours=2, minutes=3))

    def test_invalid_values(self) -> None:
        for hint, forms in (
            (timedelta, ("P", "PT", "P1M", "P9999999999D", 5)),
            (deque[int], ({"maxlen": 1, "items": [1, 2]}, ["a"])),
            (Counter[str], ({"a": 0.5},)),
            (Access, (4, -1, True)),
        ):
            for form in forms:
                self.assertRaises(Mismatch, codec(hint, "keep").decode, form)

    @unittest.skipUnless(importlib.util.find_spec("pydantic"), "needs Pydantic")
    def test_pydantic(self) -> None:
        pydantic = importlib.import_module("pydantic")

        class Line(pydantic.BaseModel):
            item: str = pydantic.Field(alias="itemName")
            count: int = 1

        class Cart(pydantic.BaseModel):
            lines: list[Line] = pydantic.Field(default_factory=list)
            pin: pydantic.SecretStr | None = None

        service = Service("cart", Cart)

        @service.command
        def add(state: Cart, turn: Turn, line: Line) -> Line:
            state.lines.append(line)
            return line

        simulator = Simulator(service)
        self.assertEqual(simulator.ask("cart", "a", "add", {"itemName": "tea"}), {"itemName": "tea", "count": 1})
        self.assertEqual(simulator.state(service, "a").lines[0].item, "tea")
        with self.assertRaisesRegex(BadMessage, r"^add\.count: (?!.*hunter2)"):
            simulator.ask("cart", "a", "add", {"itemName": "tea", "count": "hunter2"})

        decode, encode = codec(Cart, "keep")
        self.assertRaisesRegex(Mismatch, "pin: would not read back", encode, Cart(pin="1234"))
        self.assertRaisesRegex(Mismatch, "would lose a stored field", decode, {"lines": [{"itemName": "a", "x": 1}]})

        class Tagged(pydantic.BaseModel):
            tags: dict[str, list[set[int]]] = pydantic.Field(alias="allTags")

        form = codec(Tagged, "keep")[1](Tagged(allTags={"a": [{8, 0, 16, 1}]}))
        self.assertEqual(form, {"allTags": {"a": [[0, 1, 8, 16]]}})
