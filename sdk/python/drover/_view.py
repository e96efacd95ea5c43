"""What one call knows of an entity's collections: the entries that the node has sent, under the writes of the turns.

A read of anything else records a need and stops the turn. The call is then answered with the needs alone, and the node
repeats it with those entries. Values are in their JSON form here.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable
from typing import Any, NoReturn

from ._json import dumps
from ._order import SortedKeys, Span

ABSENT: Any = object()
"""The value of a key without an entry."""


class Stop(BaseException):
    """Ends a turn that needs entries from the node. `except Exception` does not catch it."""


class View:
    """One collection, for all turns of an entity in a call."""

    def __init__(self, name: str, sent: dict[str, Any]) -> None:
        self.name = name
        self.need = b""
        """The need that has stopped the current turn, as JSON."""
        self.values: dict[str, Any] = dict(sent.get("entries", ()))
        """The current values of the keys that were sent, reported absent or written."""
        self._count: int = sent["count"]  # exact if no unresolved key is stored
        ranges: list[dict[str, str]] = [{}] if len(self.values) == self._count else sent.get("ranges", [])
        self._covered = [Span(each.get("from", ""), each.get("to", "")) for each in ranges]
        self._starts = [span.start for span in self._covered]
        self.values.update(dict.fromkeys(sent.get("absent", ()), ABSENT))
        self._unresolved: set[str] = set()  # written keys of which it is unknown whether they are stored
        self._written: set[str] = set()  # by committed turns
        self._undo: dict[str, Any] = {}  # the earlier values of the keys that the current turn has written
        self._sorted: SortedKeys | None = None  # the keys that have a value; the first range builds it

    def require(self, keys: Iterable[str]) -> None:
        """Stops the turn unless it is known for each key whether it has an entry."""
        missing = [key for key in keys if not self._knows(key)]
        if missing:
            self._stop({"keys": missing})

    def has(self, key: str) -> bool:
        return self.values.get(key, ABSENT) is not ABSENT

    def count(self) -> int:
        if self._unresolved:
            self._stop({"keys": sorted(self._unresolved)})
        return self._count

    def range(self, span: Span, reverse: bool, limit: int) -> list[str]:
        if not span.has(span.start):
            return []
        cover = self._cover_below(span.end) if reverse else self._cover_of(span.start)
        if cover is None:
            self._need_range(span, reverse, limit)
        if self._sorted is None:
            self._sorted = SortedKeys(filter(self.has, self.values))
        known = span.intersect(cover)
        keys = self._sorted.take(known, reverse, limit)
        if len(keys) < limit and known != span:
            rest = Span(span.start, known.start) if reverse else Span(known.end, span.end)
            self._need_range(rest, reverse, limit - len(keys))
        return keys

    def write(self, key: str, value: Any) -> None:
        if not self._knows(key):
            self._unresolved.add(key)
        self._undo.setdefault(key, self.values.get(key, ABSENT))
        self._put(key, value)

    def writes(self) -> list[list[Any]]:
        """Returns the current turn's writes, as the protocol has them."""
        return [[self.name, key, self.values[key]] if self.has(key) else [self.name, key] for key in self._undo]

    def end_turn(self, commit: bool) -> None:
        if commit:
            self._written.update(self._undo)
        else:
            for key, value in self._undo.items():
                self._put(key, value)
                if key in self._unresolved and key not in self._written:
                    self._unresolved.remove(key)
                    del self.values[key]
        self._undo.clear()
        self.need = b""

    def _put(self, key: str, value: Any) -> None:
        self._count += (value is not ABSENT) - self.has(key)
        self.values[key] = value
        if self._sorted is not None:
            self._sorted.update(key, value is not ABSENT)

    def _knows(self, key: str) -> bool:
        return key in self.values or self._cover_of(key) is not None

    def _cover_of(self, key: str) -> Span | None:
        i = bisect_right(self._starts, key) - 1
        return self._covered[i] if i >= 0 and self._covered[i].has(key) else None

    def _cover_below(self, end: str) -> Span | None:
        """Returns the covered span that reaches up to a bound."""
        i = (bisect_left(self._starts, end) if end else len(self._starts)) - 1
        return self._covered[i] if i >= 0 and self._covered[i].intersect(Span("", end)).end == end else None

    def _need_range(self, span: Span, reverse: bool, missing: int) -> NoReturn:
        deleted = sum(span.has(key) and not self.has(key) for key in self._written.union(self._undo))
        need = {"from": span.start, "to": span.end, "limit": missing + deleted, "reverse": reverse}
        self._stop({name: value for name, value in need.items() if value})

    def _stop(self, need: dict[str, Any]) -> NoReturn:
        self.need = self.need or dumps({"collection": self.name, **need})
        raise Stop
