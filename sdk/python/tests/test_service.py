"""Types, states and declarations."""

import json
import unittest
from collections.abc import Callable
from dataclasses import dataclass, field, make_dataclass
from datetime import UTC, date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from functools import cached_property
from typing import Any, ClassVar, Literal, NewType, NotRequired, TypedDict
from uuid import UUID, uuid4

from drover import App, BadMessage, Effect, Failed, Refused, Service, Turn
from drover._codec import codec
from drover._json import Mismatch, to_json
from drover.testing import Sent, Simulator


class Colour(Enum):
    RED = "red"


@dataclass
class Tree:
    size: int = 0
    children: list["Tree"] = field(default_factory=list)


@dataclass
class Twin:
    size: int = 0


@dataclass(frozen=True)
class Point:
    x: int


class Options(TypedDict):
    a: int
    b: NotRequired[str]


@dataclass
class State:
    tree: Tree = field(default_factory=Tree)
    point: Point | None = None
    anything: Any = None


class TypesTest(unittest.TestCase):
    def test_round_trips(self) -> None:
        for hint, value, form in (
            (int, 10**100, 10**100),
            (float, 1.5, 1.5),
            (bytes, b"\xff", "/w=="),
            (datetime, datetime(2030, 1, 2, tzinfo=UTC), "2030-01-02T00:00:00+00:00"),
            (date, date(2030, 1, 2), "2030-01-02"),
            (Decimal, Decimal("9.50"), "9.50"),
            (UUID, UUID(int=1), "00000000-0000-0000-0000-000000000001"),
            (set[str], {"b", "c", "a"}, ["a", "b", "c"]),
            (frozenset[Point], frozenset([Point(2), Point(1)]), [{"x": 1}, {"x": 2}]),
            (tuple[int, str], (1, "a"), [1, "a"]),
            (tuple[int, ...], (1, 2), [1, 2]),
            (dict[int, Colour], {-1: Colour.RED}, {"-1": "red"}),
            (dict[Colour, Literal[1]], {Colour.RED: 1}, {"red": 1}),
            (NewType("Name", str), "a", "a"),
            (int | float | None, 1.0, 1.0),
            (Twin | Point, Point(1), {"x": 1}),
            (Options, {"a": 1}, {"a": 1}),
            (Tree, Tree(1, [Tree(2)]), {"size": 1, "children": [{"size": 2, "children": []}]}),
        ):
            with self.subTest(hint):
                decode, encode = codec(hint, "keep")
                self.assertEqual([json.dumps(encode(value)), json.dumps(to_json(value))], [json.dumps(form)] * 2)
                self.assertEqual((decode(form), type(decode(form))), (value, type(value)))

    def test_json_that_does_not_fit(self) -> None:
        for hint, form, text in (
            (int, True, "want an integer, got bool"),
            (int, 1e16, "want an integer"),
            (float, 2**53 + 1, "round"),
            (float, float("inf"), "infinite"),
            (str, "\ud800", "surrogate"),
            (Decimal, "NaN", "finite"),
            (datetime, "2030-01-01T00:00:00", "time zone"),
            (Literal[1], True, "one of 1"),
            (dict[int, int], {"1": 1, "01": 2}, "two keys"),
            (Options, {"b": "x"}, "missing field 'a'"),
            (Tree, {"sise": 1}, "unknown field 'sise': want size, children"),
            (Tree, {"children": [{}, {"size": "1"}]}, r"^\.children\[1\]\.size: want an integer, got str$"),
        ):
            with self.subTest(hint), self.assertRaisesRegex(Mismatch, text):
                codec(hint, "refuse").decode(form)

    def test_values_that_would_not_come_back(self) -> None:
        for hint, value, text in (
            (float, float("nan"), "NaN"),
            (int, 10**5000, "4000 digits"),
            (Any, {1}, "plain JSON"),
            (Any, {1: 2}, "want a string"),
            (dict[str, int], {"private": "x"}, r"^\.\*: want an integer, got str$"),
            (str | date, date(2030, 1, 1), "another member"),
            (dict[int | str, int], {1: 1}, "another key"),
            (Tree, Twin(), "want Tree"),
        ):
            with self.subTest(hint), self.assertRaisesRegex(Mismatch, text):
                codec(hint, "keep").encode(value)


class TurnsTest(unittest.TestCase):
    def setUp(self) -> None:
        self.service = Service("t", State)
        self.simulator = Simulator(self.service)

    def batch(self, *commands: str, state: object = None, message: str = "null") -> dict[str, Any]:
        turns = ",".join(f'{{"command":"{name}","message":{message},"now":0}}' for name in commands)
        stored = f'"version":1,"state":{json.dumps(state)},' if state else ""
        body = f'{{"v":1,"op":"turns","type":"t","entities":[{{"id":"a","epoch":1,{stored}"turns":[{turns}]}}]}}'
        return json.loads(App(self.service, secrets=[])._respond(body.encode(), b"")[1])["entities"][0]

    def test_unknown_fields_of_a_state_are_kept_but_not_shown(self) -> None:
        @self.service.command
        def grow(state: State) -> Tree:
            state.tree.size += 1
            return state.tree

        result = self.batch("grow", "grow", state={"later": [1], "tree": {"leaves": 2}})
        self.assertEqual((result["state"]["later"], result["state"]["tree"]["leaves"]), ([1], 2))
        self.assertEqual(result["turns"][1], {"reply": {"size": 2, "children": []}})
        with self.assertLogs("drover"):
            result = self.batch("grow", state={"point": {"x": 1, "y": 2}})
        self.assertIn("$.point: unknown field 'y'", result["turns"][0]["failed"])

    def test_a_batch_behaves_like_single_turns(self) -> None:
        @self.service.command
        def share(state: State) -> None:
            state.anything = [[]] * 2

        @self.service.command
        def append(state: State) -> None:
            state.anything[0].append(1)

        self.service.read(name="sneak")(append)
        self.assertEqual(self.batch("share", "sneak", "append")["state"]["anything"], [[1], []])

    def test_a_state_that_could_not_be_loaded_again_is_not_stored(self) -> None:
        @dataclass
        class Account:
            cents: int = 0

            def __post_init__(self) -> None:
                if self.cents < 0:
                    raise ValueError("overdrawn")

        self.service = Service("t", Account)
        self.service.command(name="take")(lambda state: setattr(state, "cents", state.cents - 2))
        with self.assertLogs("drover"):
            result = self.batch("take", "take", state={"cents": 3})
        self.assertEqual((result["state"]["cents"], result["turns"][1]), (1, {"failed": "state: overdrawn"}))

    def test_a_generated_default_is_stored_when_it_is_first_seen(self) -> None:
        ticket = make_dataclass("Ticket", [("id", UUID, field(default_factory=uuid4))])
        tickets = make_dataclass("Tickets", [("all", list[ticket], field(default_factory=list))])
        dated = make_dataclass("Dated", [("day", date, field(default_factory=date.today))])
        old = {"older": 1}
        for cls, stored in ((dated, None), (dated, old), (ticket, None), (ticket, old), (tickets, {"all": [{}]})):
            self.service = Service("t", cls)
            self.service.command(name="show")(lambda state: state)
            self.service.read(name="peek")(lambda state: state)
            read = self.batch("peek", state=stored)
            self.assertEqual(read.get("state"), stored and {**stored, **read["turns"][0]["reply"]})
            first = self.batch("show", state=stored)
            self.assertEqual(self.batch("show", state=first["state"]), {"turns": first["turns"]})

    def test_a_turn_that_builds_an_object_anew_drops_no_unknown_field(self) -> None:
        for cls in (Twin, TypedDict("Sized", {"size": int})):
            self.service = Service("t", make_dataclass("State", [("all", list[cls], field(default_factory=list))]))
            self.service.command(name="rebuild")(lambda state: setattr(state, "all", [type(state.all[0])(size=2)]))
            self.service.command(name="remove")(lambda state: state.all.clear())
            stored = {"all": [{"size": 1, "colour": "red"}]}
            with self.assertLogs("drover"):
                result = self.batch("rebuild", state=stored)
            self.assertNotIn("state", result)
            self.assertIn("'colour'", result["turns"][0]["failed"])
            self.assertEqual(self.batch("remove", state=stored)["state"], {"all": []})

    def test_the_simulator_limits_attempts_and_cancels_effects(self) -> None:
        log: list[object] = []

        @self.service.command
        def go(state: State, turn: Turn) -> None:
            turn.tell("t", "a", "stop")
            for id in "xy":
                turn.effect("fail", then="done", context=id, id=id, attempts=2)

        self.service.command(name="stop")(lambda state, turn: turn.cancel_effect("y"))
        self.service.effect(name="fail")(lambda effect: log.append(effect.attempt) or 1 / 0)
        self.service.answer(name="done")(lambda state, turn, answer: log.append((turn.context, answer.code)))
        Simulator(self.service).ask("t", "a", "go")
        self.assertEqual(log, [1, 2, ("x", "gave-up"), ("y", "cancelled")])

    def test_entities_share_no_default(self) -> None:
        shared: list[int] = []
        self.service = Service("t", make_dataclass("S", [("items", list[int], field(default_factory=lambda: shared))]))
        self.service.command(name="add")(lambda state: state.items.append(1))
        for stored in (None, {"older": 1}, None):
            self.assertEqual(self.batch("add", state=stored)["state"]["items"], [1])

    def test_a_field_without_a_type_hint_is_reported(self) -> None:
        @dataclass
        class Counter:
            count = 0

            @cached_property
            def double(self) -> int:
                return 2 * self.count

        self.service = Service("t", Counter)
        self.service.command(name="add")(lambda state: setattr(state, "count", state.count + 1))
        self.service.command(name="double")(lambda state: state.double)
        with self.assertLogs("drover"):
            added, doubled = self.batch("add", "double")["turns"]
        self.assertIn("'count' is not a field", added["failed"])
        self.assertEqual(doubled, {"reply": 0})

    def test_a_list_without_a_type_hint_is_refused(self) -> None:
        self.assertRaisesRegex(TypeError, "'items'", Service, "t", make_dataclass("S", [], namespace={"items": []}))
        Service("t", make_dataclass("S", [("rates", ClassVar[list[int]])], namespace={"rates": [], "LIMITS": []}))

    def test_unknown_fields_are_kept_beside_a_field_without_init(self) -> None:
        self.service = Service("t", make_dataclass("S", [("n", int, 0), ("m", int, field(default=0, init=False))]))
        self.service.command(name="add")(lambda state: setattr(state, "n", 1))
        self.assertEqual(self.batch("add", state={"later": 2})["state"], {"n": 1, "m": 0, "later": 2})

    def test_true_is_a_change_from_1(self) -> None:
        self.service.command(name="set")(lambda state, turn, value: setattr(state, "anything", value))
        self.assertIs(self.batch("set", state={"anything": 1}, message="true")["state"]["anything"], True)

    def test_extreme_messages_are_bad(self) -> None:
        self.service.command(name="echo")(lambda state, turn, value: value)
        for message in ("9" * 5000, "1e999", "NaN", '"\\ud800"', "[" * 600 + "]" * 600):
            self.assertIn("bad", self.batch("echo", message=message)["turns"][0], message[:10])

    def test_turns_stop_once_the_answer_is_full(self) -> None:
        self.service.read(name="big")(lambda: "é" * 750_000)
        self.assertEqual(len(self.batch(*["big"] * 5)["turns"]), 3)

    def test_mistakes_fail_the_turn(self) -> None:
        mistakes: list[tuple[Callable[[State, Turn], object], str]] = [
            (lambda state, turn: setattr(state, "anythink", 1), "'anythink' is not a field"),
            (lambda state, turn: setattr(state.tree, "size", 0.5), r"state\.tree\.size: want an integer"),
            (lambda state, turn: setattr(state, "anything", [state]), "plain JSON"),
            (lambda state, turn: [float("nan")], r"reply\[0\]: JSON cannot hold NaN"),
            (lambda state, turn: turn.set_alarm("nope", 1), "no alarm 'nope'"),
            (lambda state, turn: turn.set_alarm("nope", datetime(2030, 1, 1)), "time zone"),
            (lambda state, turn: turn.send("t", "b", "c", then="nope"), "no answer 'nope'"),
            (lambda state, turn: turn.tell("t", "b", "c", object()), "message: want a value that JSON can hold"),
        ]
        for number, (function, text) in enumerate(mistakes):
            self.service.command(name=str(number))(function)
            self.assertRaisesRegex(Failed, text, self.simulator.ask, "t", "a", str(number))
        self.service.read(name="erase")(lambda state, turn: turn.delete())
        self.assertRaisesRegex(Failed, "a read cannot", self.simulator.ask, "t", "a", "erase")
        self.assertIsNone(self.simulator.state(self.service, "a"))

    def test_mistakes_in_declarations(self) -> None:
        def no_turn(state: State, n: int) -> None: ...
        def no_refusal(state: State, turn: Turn, n: int) -> None: ...
        def no_json(state: State, turn: Turn, n: complex) -> None: ...
        async def waits(state: State) -> None: ...

        self.assertRaisesRegex(TypeError, "no_turn: want the parameters", self.service.command, no_turn)
        self.assertRaisesRegex(TypeError, r"VALUE \| Refused", self.service.answer, no_refusal)
        self.assertRaisesRegex(TypeError, "no JSON form", self.service.command, no_json)
        self.assertRaisesRegex(TypeError, "cannot be async", self.service.command, waits)
        self.service.command(no_refusal)
        self.assertRaisesRegex(ValueError, "twice", self.service.read, no_refusal)
        self.assertRaisesRegex(TypeError, "state of a new entity", Service, "t", make_dataclass("S", [("n", int)]))


class SimulatorTest(unittest.TestCase):
    def setUp(self) -> None:
        self.service = service = Service("t", State)
        self.simulator = Simulator(service)
        self.log: list[object] = []

        @service.command
        def add(state: State, turn: Turn, *, n: int = 1) -> int:
            state.tree.size += n
            return state.tree.size

        @service.answer
        def done(state: State, turn: Turn, answer: int | Refused) -> None:
            self.log.append(answer.code if isinstance(answer, Refused) else answer)

    def test_keys_last_an_hour(self) -> None:
        self.assertEqual([self.simulator.ask("t", "a", "add", key="k") for _ in range(2)], [1, 1])
        self.assertRaises(BadMessage, self.simulator.ask, "t", "a", "add", {"n": 2}, key="k")
        self.simulator.advance(timedelta(hours=1))
        self.assertEqual(self.simulator.ask("t", "a", "add", key="k"), 2)

    def test_alarms_run_at_their_own_time(self) -> None:
        @self.service.alarm
        @self.service.command
        def tick(state: State, turn: Turn) -> None:
            self.log.append(turn.now.minute)
            turn.set_alarm("tick", timedelta(minutes=2))

        self.simulator.ask("t", "a", "tick")
        self.simulator.advance(timedelta(minutes=5))
        self.assertEqual(self.log, [0, 2, 4])
        self.assertEqual(self.simulator.alarms(self.service, "a"), {"tick": self.simulator.now + timedelta(minutes=1)})

    def test_sends_reach_entities_and_stubs(self) -> None:
        def refuse(id: str, message: object) -> None:
            raise Refused("no-" + id)

        @self.service.command
        def start(state: State, turn: Turn) -> None:
            turn.send("t", "b", "add", {"n": 5}, then="done")
            turn.send("other", "c", "go", then="done")

        self.simulator.stub_command("other", "go", refuse)
        self.simulator.ask("t", "a", "start")
        self.assertEqual(self.log, [5, "no-c"])
        self.assertEqual(self.simulator.sent[1], Sent("other", "c", "go", None))

    def test_a_failed_effect_runs_again_under_its_key(self) -> None:
        @self.service.effect
        async def work(effect: Effect) -> int:
            self.log.append(effect.key)
            return 7 // (len(self.log) - 1)

        self.service.command(name="start")(lambda state, turn: turn.effect("work", then="done"))
        self.assertRaisesRegex(Failed, "ZeroDivisionError", self.simulator.ask, "t", "a", "start")
        self.simulator.settle()
        self.assertEqual(self.log, ["effect-1", "effect-1", 7])

    def test_a_delete_discards_earlier_alarms_and_answers(self) -> None:
        @self.service.alarm
        @self.service.command
        def end(state: State, turn: Turn) -> None:
            turn.set_alarm("end", timedelta(hours=1))
            turn.delete()

        self.service.command(name="start")(lambda state, turn: turn.send("t", "a", "end", then="done"))
        self.simulator.ask("t", "a", "start")
        self.assertEqual((self.log, self.simulator.alarms(self.service, "a")), ([], {}))
