"""The entries of an entity's log."""

import re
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


class CursorEntry(Entry):
    """An entry that was followed. It unpacks and compares like an Entry."""

    cursor: str
    """As `after`, continues behind this entry, or raises LogReplaced."""


class CursorPage(LogPage):
    """A page that a client has read. It unpacks and compares like a LogPage."""

    cursor: str | None
    """As `after`, continues behind this page, or raises LogReplaced."""
    edited: int | None
    """When an operator last changed the entity, in ms since 1970."""


def start_after(after: int | str | None) -> tuple[dict[str, str], str]:
    """Returns the query and the header lines."""
    if after is None:
        return {}, ""
    if cursor := re.fullmatch(r"([0-9]+)-[!-~]+", str(after)):
        return {"after": cursor[1]}, f"Drover-Log-Cursor: {after}\r\n"
    return {"after": str(after)}, ""


def entry_of(form: dict[str, Any], decode: Callable[[Any], Any] = lambda value: value) -> Entry:
    return Entry(form["position"], decode(form["value"]))


def check_position(position: int) -> int:
    if type(position) is not int or not 0 <= position <= MAX_POSITION:
        raise ValueError("a position must be a whole number from 0")
    return position
