"""The fields that a check reports."""

import importlib
import importlib.util
import unittest
from dataclasses import dataclass, field

from drover._fields import compare_fields


@dataclass
class Line:
    cents: int = 0


@dataclass
class Order:
    lines: list[Line] = field(default_factory=list)
    by_name: dict[str, Line] = field(default_factory=dict)


class FieldsTest(unittest.TestCase):
    def test_nested_fields_are_named_and_keys_are_not(self) -> None:
        stored = {"lines": [{"price": 1}], "by_name": {"ada": {"cents": 1, "tax": 2}}}
        self.assertEqual(compare_fields(Order, stored), {"unknown": ["price", "tax"], "missing": ["cents"]})

    @unittest.skipUnless(importlib.util.find_spec("pydantic"), "needs Pydantic")
    def test_extra_fields_of_a_model_are_unknown(self) -> None:
        model = importlib.import_module("pydantic").create_model("M", __config__={"extra": "allow"}, cents=(int, 0))
        self.assertEqual(compare_fields(model, {"balance": 1}), {"unknown": ["balance"], "missing": ["cents"]})
