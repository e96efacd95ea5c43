"""Finds the values of collections that a turn has changed and has not set."""

from collections import defaultdict
from typing import Any

from ._json import to_json


class Copies:
    """The values that a turn has read since it last wrote their keys, each with its JSON form at that time."""

    def __init__(self) -> None:
        self._read: defaultdict[tuple[str, str], list[tuple[object, Any]]] = defaultdict(list)
        self._stored: dict[int, object] = {}  # the values that the turn has set, under any key, by identity

    def read(self, name: str, key: str, value: object) -> None:
        self._read[name, key].append((value, to_json(value)))

    def written(self, name: str, key: str, value: object = None) -> None:
        self._read.pop((name, key), None)
        self._stored[id(value)] = value

    def check(self) -> None:
        for (name, key), copies in self._read.items():
            if any(id(value) not in self._stored and to_json(value) != form for value, form in copies):
                raise TypeError(
                    f"a copy of the entry {key!r} of {name} was changed, but not stored: "
                    "call set, or change a clone of it"
                )
