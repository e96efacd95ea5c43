"""The collections of an entity in the test kit. It answers needs and enforces the limits as a node does."""

from collections import Counter, defaultdict
from collections.abc import Callable
from typing import Any

from ._collection import MAX_READS
from ._json import dumps, loads
from ._order import SortedKeys, Span
from .errors import Refused

_MAX_VALUE = 1 << 20
_MAX_TURN_BYTES = 4 << 20
_MAX_COLLECTIONS = 64
_MAX_WRITES = 100_000
_MAX_ROUNDS = 256


def limit(amount: int, most: int, what: str) -> None:
    if amount > most:
        raise Refused("too-large", f"{amount} {what}: the limit is {most}")


class _Table:
    def __init__(self) -> None:
        self.texts: dict[str, bytes] = {}
        self.keys = SortedKeys()


class _Selection:
    """The part of a table that a turn has asked for."""

    def __init__(self, table: _Table) -> None:
        self.keys: set[str] = set()
        self.bytes = 0
        self._values: dict[str, Any] = {}
        self._spans: list[Span] = []
        self._table = table

    def add(self, need: dict[str, Any]) -> None:
        for key in set(need.get("keys") or self._scan(need)) - self.keys:
            text = self._table.texts.get(key, b"")
            self.keys.add(key)
            self.bytes += len(key.encode()) + len(text)
            if text:
                self._values[key] = loads(text)

    def _scan(self, need: dict[str, Any]) -> list[str]:
        span, reverse = Span(need.get("from", ""), need.get("to", "")), need.get("reverse", False)
        keys = self._table.keys.take(span, reverse, need["limit"])
        if len(keys) == need["limit"]:
            span = Span(keys[-1], span.end) if reverse else Span(span.start, keys[-1] + "\0")
        self._spans.append(span)
        return keys

    def request(self) -> dict[str, Any]:
        ranges: list[dict[str, str]] = []
        for start, end in sorted(self._spans):
            if not ranges or "" < ranges[-1]["to"] < start:
                ranges.append({"from": start, "to": end})
            elif ranges[-1]["to"]:
                ranges[-1]["to"] = end and max(end, ranges[-1]["to"])
        entries, absent = sorted(self._values.items()), list(self.keys - self._values.keys())
        return {"count": len(self._table.texts), "entries": entries, "absent": absent, "ranges": ranges}


class Entries:
    def __init__(self) -> None:
        self._tables: defaultdict[str, _Table] = defaultdict(_Table)

    def call(self, run: Callable[[dict[str, Any]], dict[str, Any]]) -> dict[str, Any]:
        """Repeats a call until it has all the entries that it needs."""
        selections = {name: _Selection(table) for name, table in self._tables.items() if table.texts}
        for _ in range(_MAX_ROUNDS + 1):
            result = run({name: selection.request() for name, selection in selections.items()})
            if "need" not in result:
                return result
            for need in result["need"]:
                selections[need["collection"]].add(need)
            limit(sum(len(each.keys) for each in selections.values()), MAX_READS, "entries read in a turn")
            limit(sum(each.bytes for each in selections.values()), _MAX_TURN_BYTES, "bytes read in a turn")
        advice = "use get_many or range, and turn.turn_id for a random key"
        raise Refused("too-large", f"a turn can fetch entries {_MAX_ROUNDS} times: {advice}")

    def check(self, writes: list[list[Any]]) -> None:
        """Raises Refused if a node would refuse the writes of a turn."""
        limit(len(writes), _MAX_WRITES, "entries written in a turn")
        counts = Counter({name: len(table.texts) for name, table in self._tables.items()})
        written = replaced = 0
        for name, key, *value in writes:
            before, after = len(self._tables[name].texts.get(key, b"")), len(dumps(value[0])) if value else 0
            limit(after, _MAX_VALUE, "bytes in a value")
            written += len(key.encode()) + after
            replaced += before
            counts[name] += bool(after) - bool(before)
        limit(written, _MAX_TURN_BYTES, "bytes written in a turn")
        limit(replaced, _MAX_TURN_BYTES, "bytes replaced or deleted in a turn")
        limit(len(+counts), _MAX_COLLECTIONS, "collections in an entity")

    def apply(self, writes: list[list[Any]]) -> None:
        for name, key, *value in writes:
            table = self._tables[name]
            table.keys.update(key, bool(value))
            if value:
                table.texts[key] = dumps(value[0])
            else:
                table.texts.pop(key, None)

    def get(self, name: str, key: str) -> Any:
        """Returns the JSON form of a value, or None."""
        return loads(self._tables[name].texts.get(key, b"null"))

    def all(self, name: str) -> list[tuple[str, Any]]:
        """Returns the entries of a collection in key order, in their JSON form."""
        return [(key, loads(text)) for key, text in sorted(self._tables[name].texts.items())]
