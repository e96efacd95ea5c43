"""The log in the test kit."""

import unittest
from dataclasses import dataclass

from drover import Effect, Entry, Refused, Service, Turn
from drover.testing import Simulator


@dataclass
class Room:
    pass


service = Service("room", Room)


@service.command
def post(state: Room, turn: Turn, text: str) -> int:
    return turn.append(text)


@service.command
def summarize(state: Room, turn: Turn) -> None:
    turn.append("asked")
    turn.effect("join", then="joined", log_after=1)


@service.effect
def join(effect: Effect) -> str:
    return " ".join(entry.value for entry in effect.log)


@service.answer
def joined(state: Room, turn: Turn, summary: str | Refused) -> None:
    turn.trim(turn.append(summary) - 1)


@service.command
def delete(state: Room, turn: Turn) -> None:
    turn.delete()


class LogTest(unittest.TestCase):
    def test_append_trim_and_delete(self) -> None:
        simulator = Simulator(service)
        for text in "xy":
            simulator.ask("room", "a", "post", text)
        simulator.ask("room", "a", "summarize")
        with self.assertRaisesRegex(Refused, "too-large"):
            simulator.ask("room", "a", "post", "x" * (1 << 20))
        self.assertEqual(simulator.log(service, "a"), [Entry(4, "y asked")])
        simulator.ask("room", "a", "delete")
        self.assertEqual(simulator.log(service, "a"), [])
        self.assertEqual(simulator.ask("room", "a", "post", "again"), 5)
