"""The test kit answers queries as a node does."""

import json
import unittest
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from drover import Collection, Service
from drover.testing import Index, Simulator


@dataclass
class Doc:
    pass


class QueriesTest(unittest.TestCase):
    def test_cases(self) -> None:
        file = json.loads((Path(__file__).parents[2] / "conformance/queries.json").read_bytes())
        service = Service("doc", Doc)
        simulator = Simulator(service)
        for id, value in reversed(file["values"].items()):
            simulator.set_state(service, id, value)
            simulator.set_entries(service, id, Collection("items", Any), {"items": value})
        for case in file["cases"]:
            query = {name: case[name] for name in ("equal", "before", "prefix") if name in case}
            for on in (None, "items"):
                index = Index(case["by"], case.get("show", ()), on)
                found = simulator.find(service, index, from_=case.get("from"), **query)
                self.assertEqual(found, [(id, on, case.get("fields", {})) for id in case["want"]], case)

    def test_malformed_definitions(self) -> None:
        service = Service("doc", Doc)
        items: Any = Collection("items", int)
        indexes: list[Any] = ["a", {"by": ["a"]}, Index("a"), Index(["a"], "b"), Index(["a"], on=items)]
        for index in indexes:
            with self.assertRaisesRegex(TypeError, "must be"):
                Simulator(service).find(service, index)
