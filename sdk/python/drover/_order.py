"""The order of keys in a collection. Python compares code points, which is also the order of UTF-8 bytes."""

from bisect import bisect_left
from collections.abc import Iterable
from operator import itemgetter
from typing import NamedTuple

_CHUNK = 512
_last = itemgetter(-1)


class Span(NamedTuple):
    """The keys from `start` and below `end`. An empty bound is no bound."""

    start: str = ""
    end: str = ""

    def has(self, key: str) -> bool:
        return self.start <= key and (not self.end or key < self.end)

    def intersect(self, other: "Span") -> "Span":
        return Span(max(self.start, other.start), min(self.end or other.end, other.end or self.end))


def prefix_span(prefix: str) -> Span:
    stem = prefix.rstrip("\U0010ffff")
    if not stem:
        return Span(prefix)
    return Span(prefix, stem[:-1] + ("\ue000" if stem[-1] == "\ud7ff" else chr(ord(stem[-1]) + 1)))


class SortedKeys:
    """An ordered set. It is kept in chunks, none of them empty, so that a change moves few keys."""

    def __init__(self, keys: Iterable[str] = ()) -> None:
        ordered = sorted(keys)
        self._chunks = [ordered[i : i + _CHUNK] for i in range(0, len(ordered), _CHUNK)]

    def update(self, key: str, present: bool) -> None:
        """Adds or removes a key."""
        if not self._chunks:
            self._chunks = [[key]] if present else []
            return
        at = self._chunk_of(key)
        chunk = self._chunks[at]
        i = bisect_left(chunk, key)
        found = i < len(chunk) and chunk[i] == key
        chunk[i : i + found] = [key] if present else []
        if not chunk:
            del self._chunks[at]
        elif len(chunk) > 2 * _CHUNK:
            self._chunks[at : at + 1] = chunk[:_CHUNK], chunk[_CHUNK:]

    def take(self, span: Span, reverse: bool, limit: int) -> list[str]:
        keys: list[str] = []
        last = self._chunk_of(span.end) if span.end else len(self._chunks) - 1
        indexes = range(max(0, self._chunk_of(span.start)), last + 1)
        for at in reversed(indexes) if reverse else indexes:
            chunk, missing = self._chunks[at], limit - len(keys)
            low, high = bisect_left(chunk, span.start), bisect_left(chunk, span.end) if span.end else len(chunk)
            keys += chunk[max(low, high - missing) : high][::-1] if reverse else chunk[low : min(high, low + missing)]
            if len(keys) == limit:
                break
        return keys

    def _chunk_of(self, key: str) -> int:
        return min(bisect_left(self._chunks, key, key=_last), len(self._chunks) - 1)
