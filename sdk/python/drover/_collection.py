"""A collection as a handler uses it: checks keys and bounds, and converts values."""

import re
from collections.abc import Iterable
from typing import Any, Generic, NamedTuple, TypeVar, overload

from ._codec import codec
from ._fields import check_kept
from ._json import Kept, Mismatch, to_json
from ._order import Span, prefix_span
from ._turn import Turn
from ._view import ABSENT, View
from .errors import Refused

V = TypeVar("V")
D = TypeVar("D")

MAX_KEY = 512
MAX_READS = 10_000
# The collections of all services in this process. A name that has several types of values maps to None.
DECLARED: "dict[str, Collection[Any] | None]" = {}
_SURROGATE = re.compile(r"[\ud800-\udfff]")


def _is_unicode(text: str) -> bool:
    if not isinstance(text, str):
        raise TypeError(f"the keys of a collection are strings, not {type(text).__name__}")
    return text.isascii() or not _SURROGATE.search(text)


def _is_key(key: str) -> bool:
    return _is_unicode(key) and 0 < len(key.encode()) <= MAX_KEY


def check_key(key: str) -> str:
    if not _is_key(key):
        raise Refused("bad-key", f"a key must be 1 to {MAX_KEY} bytes of valid Unicode")
    return key


class Item(NamedTuple, Generic[V]):
    """An entry of a collection."""

    key: str
    value: V


class Collection(Generic[V]):
    """An ordered map in each entity, of which a turn loads only the entries that it reads.

    `values` is a type hint. Values are copies: a change is stored only by `set`, and commits with the turn.
    """

    @overload
    def __init__(self, name: str, values: type[V]) -> None: ...
    @overload
    def __init__(self, name: str, values: object) -> None: ...
    def __init__(self, name: str, values: object) -> None:
        if not re.fullmatch(r"[A-Za-z][A-Za-z0-9_-]{0,63}", name):
            raise ValueError("a collection needs a name of up to 64 letters, digits, _ and -, with a letter first")
        self.name = name
        self._values = values
        self._codec = codec(values, "keep")
        first = DECLARED.setdefault(name, self)
        if first is not None and first._values != values:
            DECLARED[name] = None

    @overload
    def get(self, turn: Turn, key: str) -> V | None: ...
    @overload
    def get(self, turn: Turn, key: str, default: D) -> V | D: ...
    def get(self, turn: Turn, key: str, default: object = None) -> object:
        """Returns the value of a key, or `default` if it has no entry."""
        if not _is_key(key):
            return default
        view = self._view(turn)
        view.require((key,))
        return self._read(turn, view, key) if view.has(key) else default

    def get_many(self, turn: Turn, keys: Iterable[str]) -> dict[str, V]:
        """Returns the entries that exist, after at most one round trip to the node."""
        if isinstance(keys, str):
            raise TypeError("get_many takes a list of keys: use get for one")
        view, valid = self._view(turn), dict.fromkeys(filter(_is_key, keys))
        view.require(valid)
        return {key: self._read(turn, view, key) for key in valid if view.has(key)}

    def set(self, turn: Turn, key: str, value: V) -> None:
        """Stores a copy. It refuses with "bad-key" unless the key is 1 to 512 bytes of valid Unicode.

        The turn fails if the value is built anew, and lacks unknown fields of the entry that it has read.
        """
        check_key(key)
        try:
            form = self._codec.encode(value)
            self._codec.decode(form)  # or no later turn could read it
            if (self.name, key) in turn._newer:
                before = turn._newer[self.name, key]
                check_kept(self._values, before, form, "call the collection's replace to drop the field")
        except Mismatch as error:
            raise error.within(f"a value of {self.name} at $") from None
        self._view(turn).write(key, form)
        if turn._copies:
            turn._copies.written(self.name, key, value)
        turn._work["writes"] = []

    def replace(self, turn: Turn, key: str, value: V) -> None:
        """Like `set`, for a value that is unrelated to the previous one: it needs none of that one's fields."""
        turn._newer.pop((self.name, key), None)
        self.set(turn, key, value)

    def delete(self, turn: Turn, key: str) -> None:
        """Deletes an entry, if it exists."""
        if _is_key(key):
            self._view(turn).write(key, ABSENT)
            turn._newer.pop((self.name, key), None)
            if turn._copies:
                turn._copies.written(self.name, key)
            turn._work["writes"] = []

    def count(self, turn: Turn) -> int:
        """Returns the number of entries."""
        return self._view(turn).count()

    def range(
        self,
        turn: Turn,
        *,
        limit: int,
        prefix: str = "",
        from_: str = "",
        after: str = "",
        before: str = "",
        reverse: bool = False,
    ) -> list[Item[V]]:
        """Returns up to `limit` entries in key order. `from_` is inclusive; `after` and `before` are exclusive."""
        if type(limit) is not int or not 1 <= limit <= MAX_READS:
            raise ValueError(f"the limit of a range must be an integer from 1 to {MAX_READS}")
        if not all(map(_is_unicode, (prefix, from_, after, before))):
            raise Refused("bad-key", "the bounds of a range must be valid Unicode")
        span = prefix_span(prefix).intersect(Span(max(from_, after and after + "\0"), before))
        view = self._view(turn)
        return [Item(key, self._read(turn, view, key)) for key in view.range(span, bool(reverse), limit)]

    def _store_upgraded(self, turn: Turn, keys: list[str]) -> None:
        """Stores entries as they are read."""
        view = self._view(turn)
        for key, value in self.get_many(turn, keys).items():
            self.set(turn, key, value)
            first = view.values[key]
            self.set(turn, key, self._read(turn, view, key))
            if view.values[key] != first:
                raise self._unsettled()

    def _unsettled(self) -> ValueError:
        return ValueError(f"the upgrade of {self.name} changes its own result: it must leave a present entry as it is")

    def _view(self, turn: Turn) -> View:
        if self.name not in turn._views:
            sent: dict[str, Any] = turn._entity.get("collections", {})
            turn._views[self.name] = View(self.name, sent.get(self.name, {"count": 0}))
        return turn._views[self.name]

    def _read(self, turn: Turn, view: View, key: str) -> V:
        form, upgrade = view.values[key], turn._entry_upgrades.get(self.name)
        try:
            if upgrade is not None:
                stored, form = form, to_json(upgrade(to_json(form)))
                if form != stored and to_json(upgrade(to_json(form))) != form:
                    raise self._unsettled()
            kept = Kept.latest
            value: V = self._codec.decode(form)
            if Kept.latest is not kept:
                turn._newer[self.name, key] = form
        except Mismatch as error:
            raise error.within(f"the entry {key[:80]!r} of {self.name} at $") from None
        if turn._copies:
            turn._copies.read(self.name, key, value)
        return value
