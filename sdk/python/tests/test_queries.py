"""The test kit answers queries as a node does."""

import json
import unittest
from dataclasses import dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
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

    def test_values_whose_texts_compare_differently_are_rejected(self) -> None:
        service = Service("doc", Doc)
        simulator, index = Simulator(service), Index(["a"])
        ambiguous = [datetime(2030, 1, 1, tzinfo=UTC), Decimal("9.50")]
        queries: list[Any] = [{"equal": [value]} for value in ambiguous]
        queries += [{name: value} for name in ("from_", "before") for value in (*ambiguous, timedelta(1), b"a")]
        for query in queries:
            self.assertRaisesRegex(TypeError, "as text", simulator.find, service, index, **query)
        for value, query in (
            (date(2030, 1, 9), {"before": date(2030, 1, 10)}),
            (timedelta(minutes=1), {"equal": [timedelta(seconds=60)]}),
        ):
            simulator.set_state(service, "a", {"a": value})
            self.assertEqual(len(simulator.find(service, index, **query)), 1)

    def test_malformed_definitions(self) -> None:
        service = Service("doc", Doc)
        items: Any = Collection("items", int)
        indexes: list[Any] = ["a", {"by": ["a"]}, Index("a"), Index(["a"], "b"), Index(["a"], on=items)]
        for index in indexes:
            with self.assertRaisesRegex(TypeError, "must be"):
                Simulator(service).find(service, index)
