"""The fields that a check reports."""

import importlib
import importlib.util
import json
import unittest
from dataclasses import dataclass, field, make_dataclass
from typing import Any

from drover import Collection
from drover._engine import CHECK, UPGRADE, Engine
from drover._fields import compare_fields


@dataclass
class Line:
    cents: int = 0


@dataclass
class Order:
    lines: list[Line] = field(default_factory=list)
    by_name: dict[str, Line] = field(default_factory=dict)


def check(cls: type, state: Any) -> Any:
    entity = {"id": "a", "version": 1, "state": state, "turns": [{"answer": CHECK}]}
    return json.loads(Engine("s", cls, 1, "").turns("t", [entity], lambda *_: None))["entities"][0]["turns"][0]


class FieldsTest(unittest.TestCase):
    def test_a_class_that_refuses_unknown_fields_names_them(self) -> None:
        fields = [("cents", int, 0)]
        classes = [make_dataclass("Frozen", fields, frozen=True), make_dataclass("Slotted", fields, slots=True)]
        if importlib.util.find_spec("pydantic"):
            classes.append(importlib.import_module("pydantic").create_model("M", cents=(int, 0)))
        for cls in classes:
            reply = check(cls, {"balance": 1})["reply"]
            self.assertTrue(reply.pop("unreadable"))
            self.assertEqual(reply, {"unknown": ["balance"], "missing": ["cents"]})
            self.assertIn("failed", check(cls, {"cents": "many"}))

    def test_the_output_of_an_upgrade_is_compared(self) -> None:
        engine = Engine("s", Line, 2, "")
        engine.upgrades[1] = lambda old: {"balance": old["bal"]}
        entity = {"id": "a", "version": 1, "state": {"bal": 1}, "turns": [{"answer": CHECK}]}
        turns = json.loads(engine.turns("t", [entity]))["entities"][0]["turns"]
        self.assertEqual(turns, [{"reply": {"unknown": ["balance"], "missing": ["cents"]}}])

    def test_collections_are_listed_on_request(self) -> None:
        Collection("listed", int)
        entity = {"id": "a", "turns": [{"answer": CHECK, "message": "collections"}]}
        engine = Engine("s", Line, 1, "")
        answer = engine.turns("t", [entity])
        self.assertIn("listed", json.loads(answer)["entities"][0]["turns"][0]["reply"]["collections"])
        Collection("of-a-handler", int)
        self.assertEqual(engine.turns("t", [entity]), answer)

    def test_an_upgrade_stores_the_defaults_of_a_collection_with_one_type(self) -> None:
        def step(**more: bool) -> Any:
            turn = {"answer": UPGRADE, "message": {"collection": "priced", "keys": ["k"], **more}, "now": 0}
            sent = {"priced": {"count": 1, "entries": [["k", {}]]}}
            entity = {"id": "a", "version": 1, "state": {"cents": 0}, "collections": sent, "turns": [turn]}
            return json.loads(Engine("s", Line, 1, "").turns("t", [entity]))["entities"][0]["turns"][0]

        Collection("priced", Line)
        Collection("priced", Line)
        self.assertEqual(step(), {"reply": []})
        outcome = step(defaults=True)
        self.assertIn("priced", outcome["reply"])
        self.assertEqual(outcome["writes"], [["priced", "k", {"cents": 0}]])
        Collection("priced", Order)
        outcome = step(defaults=True)
        self.assertNotIn("priced", outcome["reply"])
        self.assertNotIn("writes", outcome)

    def test_nested_fields_are_named_and_keys_are_not(self) -> None:
        stored = {"lines": [{"price": 1}], "by_name": {"ada": {"cents": 1, "tax": 2}}}
        self.assertEqual(compare_fields(Order, stored), {"unknown": ["price", "tax"], "missing": ["cents"]})

    @unittest.skipUnless(importlib.util.find_spec("pydantic"), "needs Pydantic")
    def test_extra_fields_of_a_model_are_unknown(self) -> None:
        model = importlib.import_module("pydantic").create_model("M", __config__={"extra": "allow"}, cents=(int, 0))
        self.assertEqual(compare_fields(model, {"balance": 1}), {"unknown": ["balance"], "missing": ["cents"]})
