import unittest
from datetime import timedelta
from functools import partial

from service import service

from drover import Refused
from drover.testing import Simulator


class CartTest(unittest.TestCase):
    def setUp(self) -> None:
        self.simulator = Simulator(service)
        self.ask = partial(self.simulator.ask, service.name, "ada")

    def test_checkout_returns_the_items_and_empties_the_cart(self) -> None:
        self.ask("add", {"item": "tea", "count": 2})
        self.ask("add", {"item": "tea", "count": 1})
        self.ask("add", {"item": "milk", "count": 1})
        self.ask("remove", {"item": "milk"})
        self.assertEqual(self.ask("checkout"), {"tea": 3})
        with self.assertRaisesRegex(Refused, "empty"):
            self.ask("checkout")

    def test_a_cart_expires_30_minutes_after_its_last_change(self) -> None:
        self.ask("add", {"item": "tea", "count": 1})
        self.simulator.advance(timedelta(minutes=20))
        self.ask("add", {"item": "milk", "count": 1})
        self.simulator.advance(timedelta(minutes=29))
        self.assertEqual(self.ask("items"), {"tea": 1, "milk": 1})
        self.simulator.advance(timedelta(minutes=1))
        self.assertIsNone(self.simulator.state(service, "ada"))
