"""The entries of an entity's log."""

from collections.abc import Callable
from typing import Any, NamedTuple

MAX_POSITION = 2**53 - 1


class Entry(NamedTuple):
    position: int
    value: Any


class LogPage(NamedTuple):
    entries: list[Entry]
    """In ascending order."""
    first: int
    """The oldest position that is kept, or `last + 1` if none is."""
    last: int
    """The latest position that was used."""


def entry_of(form: dict[str, Any], decode: Callable[[Any], Any] = lambda value: value) -> Entry:
    return Entry(form["position"], decode(form["value"]))


def check_position(position: int) -> int:
    if type(position) is not int or not 0 <= position <= MAX_POSITION:
        raise ValueError("a position must be a whole number from 0")
    return position
