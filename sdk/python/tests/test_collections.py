"""What the conformance cases for collections do not cover."""

import contextlib
import unittest
from collections.abc import Callable
from dataclasses import dataclass, field, replace
from typing import Any

from drover import Collection, Failed, Refused, Service, Turn
from drover.testing import Simulator


@dataclass
class Card:
    column: str


@dataclass
class Board:
    cards: dict[str, Card] = field(default_factory=dict)


cards = Collection("cards", Card)
plain = Collection("cards", Any)


def keys(count: int) -> list[str]:
    return [f"{i:05}" for i in range(count)]


class CollectionsTest(unittest.TestCase):
    def setUp(self) -> None:
        self.service = Service("board", Board)
        self.service.command(name="run")(lambda state, turn: self.body(turn))
        self.service.read(name="read")(lambda state, turn: self.body(turn))
        self.simulator = Simulator(self.service)

    def ask(self, body: Callable[[Turn], object], command: str = "run") -> Any:
        self.body = body
        return self.simulator.ask("board", "a", command)

    def seed(self, entries: dict[str, Any]) -> None:
        self.simulator.set_entries(self.service, "a", plain, entries)

    def stored(self) -> dict[str, Any]:
        return self.simulator.entries(self.service, "a", plain)

    def refused(self, code: str, body: Callable[[Turn], object]) -> None:
        with self.assertRaises(Refused) as caught:
            self.ask(body)
        self.assertEqual(caught.exception.code, code)

    def test_replace_keeps_unknown_fields_through_a_metaclass(self) -> None:
        class Traced(type):
            def __call__(cls, *args: Any, **kwargs: Any) -> Any:
                return super().__call__(*args, **kwargs)

        @dataclass
        class TracedCard(Card, metaclass=Traced):
            pass

        traced = Collection("cards", TracedCard)
        self.seed({"a": {"column": "new", "due": 5}})
        self.ask(lambda turn: traced.set(turn, "a", replace(traced.get(turn, "a"), column="done")))
        self.assertEqual(self.stored(), {"a": {"column": "done", "due": 5}})

    def test_values_are_checked_copies_that_keep_unknown_fields(self) -> None:
        self.seed({"a": {"column": "new", "due": 5}})
        self.ask(lambda turn: cards.set(turn, "a", replace(cards.get(turn, "a"), column="done")))
        self.ask(lambda turn: plain.get(turn, "a").clear() or plain.set(turn, "a", plain.get(turn, "a")))
        self.assertRaises(Failed, self.ask, lambda turn: cards.set(turn, "a", Card(1)))
        self.assertEqual(self.stored(), {"a": {"column": "done", "due": 5}})
        with self.assertRaisesRegex(Failed, "'due'.* the collection's replace"):
            self.ask(lambda turn: cards.set(turn, "a", Card(cards.get(turn, "a").column)))
        self.ask(lambda turn: cards.replace(turn, "a", Card(cards.get(turn, "a").column)))
        self.assertEqual(self.stored(), {"a": {"column": "done"}})
        self.ask(Turn.delete)
        self.assertEqual(self.stored(), {})

    def test_the_kit_reports_a_copy_that_is_changed_and_not_set(self) -> None:
        def finish(card: Any) -> Card:
            card.column = "done"
            return card

        self.seed({key: {"column": "new"} for key in "ab"})
        for body in (
            lambda turn: finish(cards.get(turn, "a")),
            lambda turn: finish(cards.get_many(turn, ["b"])["b"]),
            lambda turn: finish(cards.range(turn, limit=2)[1].value),
            lambda turn: plain.set(turn, "c", [1]) or plain.get(turn, "c").clear(),
        ):
            self.assertRaisesRegex(Failed, "changed, but not stored", self.ask, body)
        self.ask(lambda turn: finish(cards.get(turn, "a")), "read")
        self.ask(lambda turn: cards.set(turn, "c", finish(cards.get(turn, "a"))))
        self.ask(lambda turn: finish(cards.get(turn, "b")) and cards.delete(turn, "b"))
        self.assertEqual(self.stored(), {"a": {"column": "new"}, "c": {"column": "done"}})

    def test_the_id_of_a_turn_stays_the_same_while_it_fetches_entries(self) -> None:
        for _ in range(3):
            self.ask(lambda turn: plain.set(turn, turn.turn_id, plain.get(turn, turn.turn_id, plain.count(turn))))
        self.assertEqual(list(self.stored().values()), [0, 1, 2])

    def test_invalid_names_and_keys(self) -> None:
        for name in ("", "1a", "a\n", "a" * 65):
            self.assertRaises(ValueError, Collection, name, int)
        self.refused("bad-key", lambda turn: plain.set(turn, "\ud800", 1))
        self.refused("bad-key", lambda turn: plain.range(turn, after="\ud800", limit=1))

    def test_a_caught_stop_still_ends_the_turn(self) -> None:
        def guess(turn: Turn) -> object:
            with contextlib.suppress(BaseException):
                return plain.get(turn, "a")
            return -1

        self.seed({"a": 7})
        self.assertEqual(self.ask(guess), 7)

    def test_ranges_and_counts_follow_the_writes_of_a_turn(self) -> None:
        def body(turn: Turn) -> object:
            plain.range(turn, limit=1500)
            for key in keys(2000)[1:]:
                plain.delete(turn, key)
            ranges = plain.range(turn, limit=2), plain.range(turn, reverse=True, limit=2000)
            return [plain.count(turn), *([item.key for item in each] for each in ranges)]

        self.seed(dict.fromkeys(keys(3000)))
        self.assertEqual(self.ask(body), [1001, ["00000", "02000"], [*keys(3000)[:1999:-1], "00000"]])

    def test_the_kit_enforces_the_limits(self) -> None:
        self.seed(dict.fromkeys(keys(10_001)))
        self.assertEqual(self.ask(lambda turn: len(plain.range(turn, limit=10_000))), 10_000)
        self.refused("too-large", lambda turn: plain.get_many(turn, keys(10_001)))
        self.refused("too-large", lambda turn: [plain.get(turn, key) for key in keys(257)])
        self.refused("too-large", lambda turn: plain.set(turn, "a", "x" * 2**20))
        self.refused("too-large", lambda turn: [Collection("c" + key, int).set(turn, "a", 1) for key in keys(64)])
        self.seed(dict.fromkeys(keys(5), "x" * 1_000_000))
        self.refused("too-large", lambda turn: plain.range(turn, limit=5))
        self.refused("too-large", lambda turn: [plain.delete(turn, key) for key in keys(5)])

    def test_a_read_sees_a_migration_and_a_command_stores_it(self) -> None:
        @self.service.migrate
        def move(state: Board, turn: Turn) -> None:
            while state.cards:
                cards.set(turn, *state.cards.popitem())

        self.simulator.set_state(self.service, "a", Board({"a": Card("new")}))
        self.assertEqual((self.ask(cards.count, "read"), self.stored()), (1, {}))
        self.assertRaises(Failed, self.ask, lambda turn: cards.delete(turn, "a"), "read")
        self.assertEqual((self.ask(cards.count), self.stored()), (1, {"a": {"column": "new"}}))
        self.assertEqual(self.simulator.state(self.service, "a"), Board())

    def test_an_upgrade_of_entries_needs_a_version_and_a_result(self) -> None:
        self.assertRaises(ValueError, Service("board", Board).upgrade_entries, cards)
        service = Service("board", Board, version=2)
        service.upgrade_entries(cards)(lambda entry: entry.update(column="done"))

        @service.command
        def touch(state: Board, turn: Turn) -> None:
            cards.set(turn, "a", Card("new"))
            cards.get(turn, "a")

        with self.assertRaisesRegex(Failed, "must return the entry"):
            Simulator(service).ask("board", "a", "touch")
