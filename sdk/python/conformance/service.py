"""The service that sdk/conformance/README.md specifies. Run it with python3; it needs no installation."""

import asyncio
import sys
from dataclasses import dataclass, field, replace
from datetime import timedelta
from pathlib import Path
from typing import Any

sys.path.insert(0, str(Path(__file__).resolve().parents[1]))

from drover import Collection, Effect, Refused, RetryAfter, Service, Turn


@dataclass
class State:
    count: int = 0
    notes: list[str] = field(default_factory=list)


@dataclass
class StateV1:
    n: int


@dataclass
class Card:
    n: int


items, others, cards = Collection("items", object), Collection("others", object), Collection("cards", Card)
decks: Collection[list[Card]] = Collection("decks", list[Card])
service = Service("conformance", State, version=2, release="1")


@service.upgrade(1)
def rename_n(old: StateV1) -> State:
    return State(count=old.n)


@service.upgrade_entries(cards)
def upgrade_card(card: dict[str, Any]) -> object:
    if "old" in card:
        return Card(card["old"])
    return Card(card["n"] - 1) if card["n"] < 0 else dict(reversed(card.items()))


@service.migrate
def move_notes(state: State, turn: Turn) -> None:
    while state.notes and state.notes[-1].startswith("move:"):
        items.set(turn, state.notes.pop().removeprefix("move:"), True)


def operate(turn: Turn, o: dict[str, Any]) -> object:
    collection, key = others if o.get("other") else items, o.get("key", "")
    match o["op"]:
        case "get":
            value = collection.get(turn, key, ...)
            return [] if value is ... else [value]
        case "many":
            return collection.get_many(turn, o["keys"])
        case "count":
            return collection.count(turn)
        case "range":
            rest = {name: o[name] for name in ("prefix", "after", "before", "reverse") if name in o}
            found = collection.range(turn, limit=o.get("limit", 0), from_=o.get("from", ""), **rest)
            return [item._asdict() for item in found]
        case "set":
            collection.set(turn, key, o["value"])
        case "delete":
            collection.delete(turn, key)
        case "bump":
            card = cards.get(turn, key, Card(0))
            cards.set(turn, key, replace(card, n=card.n + 1))
        case "rebuild":
            cards.get(turn, key)
            cards.set(turn, key, Card(0))
        case "deal":
            decks.set(turn, key, [Card(card.n + 1) for card in (decks.get(turn, key) or [])[1:]])
        case "renew":
            cards.get(turn, key)
            cards.replace(turn, key, Card(0))
        case "forget":
            cards.get(turn, key, Card(0)).n += 1
        case "destroy":
            turn.delete()
        case op:
            raise RuntimeError("boom") if op == "fail" else Refused("no", "refused", keep=op == "keep")
    return None


@service.command
@service.read(name="peek")
def entries(state: State, turn: Turn, operations: list[dict[str, Any]]) -> list[object]:
    return [operate(turn, operation) for operation in operations]


@service.command
def add(state: State, turn: Turn, n: int) -> int:
    state.count += n
    return state.count


@service.read
def get(state: State) -> int:
    return state.count


@service.command
def note(state: State, turn: Turn, text: str) -> int:
    state.notes.append(text)
    return len(state.notes)


@service.command
def info(state: State, turn: Turn) -> dict[str, object]:
    return {"id": turn.id, "now": turn.now_ms, "key": turn.key or "", "epoch": turn.epoch, "new": turn.new}


@service.command
def stamp(state: State, turn: Turn) -> str:
    return turn.turn_id


@service.command
def refuse(state: State) -> None:
    state.count += 1
    raise Refused("no", "refused")


@service.command
def keep(state: State) -> None:
    state.count += 1
    raise Refused("no", "refused", keep=True)


@service.command
def fail(state: State, turn: Turn) -> None:
    state.count += 1
    state.notes.append("failed")
    turn.tell("other", "b", "add", 1)
    raise RuntimeError("boom")


@service.command
def arm(state: State, turn: Turn, at: int) -> None:
    turn.set_alarm("ring", at, 7)


@service.command
def disarm(state: State, turn: Turn) -> None:
    turn.cancel_alarm("ring")


@service.alarm
def ring(state: State, turn: Turn, n: int) -> None:
    state.count += n


@service.command
def send(state: State, turn: Turn, id: str) -> None:
    turn.send("other", id, "add", 1, then="sent")


@service.command
def tell(state: State, turn: Turn, id: str) -> None:
    turn.tell("other", id, "add", 1)


@service.command
def charge(state: State, turn: Turn, n: int) -> None:
    turn.effect("charge", n, then="sent")


@service.command
def delete(state: State, turn: Turn) -> None:
    turn.delete()


@service.command
def post(state: State, turn: Turn, text: str) -> int:
    return turn.append(text)


@service.command
def unpost(state: State, turn: Turn) -> None:
    turn.append("lost")
    raise Refused("no", "refused")


@service.command
def trim(state: State, turn: Turn, position: int) -> int:
    turn.trim(position)
    return turn.next_position


@service.command
def recall(state: State, turn: Turn, after: int) -> None:
    turn.effect("recall", 0, then="sent", log_after=after)


@service.command
def plan(state: State, turn: Turn) -> None:
    turn.set_alarm("ring:7", 5, 7)
    turn.cancel_alarm("ring:8")
    turn.send("other", "b", "add", 1, then="sent", context="s")
    turn.cancel_effect("old")
    turn.effect("charge", 1, then="sent", context="e", id="new", timeout=timedelta(seconds=2), attempts=3)
    turn.effect("charge", 2, then="sent", retry_delay=timedelta(seconds=1.5))


@service.answer
def sent(state: State, turn: Turn, answer: int | Refused) -> None:
    if turn.context:
        state.notes.append(turn.context)
    if isinstance(answer, Refused):
        state.notes.append(answer.code)
    else:
        state.count += answer


@service.effect(name="charge")
def run_charge(effect: Effect, n: int) -> int:
    if n == 0:
        raise Refused("zero", "nothing to charge")
    if n < 0:
        raise RuntimeError("cannot charge a negative amount")
    return 2 * n


@service.effect(name="recall")
def run_recall(effect: Effect) -> list[dict[str, object]]:
    return [entry._asdict() for entry in effect.log]


@service.effect
def later(effect: Effect, ms: int) -> None:
    raise RetryAfter(timedelta(milliseconds=ms), "busy")


@service.effect
def nan(effect: Effect) -> float:
    return float("nan")


@service.effect
def attempt(effect: Effect) -> int:
    return effect.attempt


waiters: set[str] = set()


@service.effect
async def wait(effect: Effect) -> None:
    waiters.add(effect.key)
    try:
        await asyncio.Event().wait()
    finally:
        waiters.remove(effect.key)


@service.effect
def waiting(effect: Effect) -> int:
    return len(waiters)


if __name__ == "__main__":
    service.serve()
