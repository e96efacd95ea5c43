"""The board of the benchmark size, on the Python library."""

import sys
from dataclasses import dataclass
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[3] / "sdk" / "python"))

from drover import Collection, Refused, Service, Turn


@dataclass
class Board:
    pass


@dataclass
class Card:
    title: str
    column: int


service = Service("board", Board)
cards = Collection("cards", Card)


@service.command
def fill(board: Board, turn: Turn, new: dict[str, Card]) -> None:
    for key, value in new.items():
        cards.set(turn, key, value)


@service.read
def card(board: Board, turn: Turn, *, id: str) -> Card:
    found = cards.get(turn, id)
    if found is None:
        raise Refused("no-card", "the board has no such card")
    return found


@service.command
def move(board: Board, turn: Turn, *, id: str, column: int) -> None:
    moved = card(board, turn, id=id)
    moved.column = column
    cards.set(turn, id, moved)


if __name__ == "__main__":
    service.serve()
