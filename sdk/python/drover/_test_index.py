"""Answers queries in the test kit as a node does; see sdk/conformance/queries.json."""

import itertools
from collections.abc import Iterable, Sequence
from operator import itemgetter
from typing import Any, NamedTuple

from ._json import dumps, to_json
from ._query import Match, Query, values_of
from .errors import Refused

_RANKS: dict[type, int] = {type(None): 1, bool: 2, int: 3, float: 3, str: 4}
_MISSING = object()


class Index(NamedTuple):
    """The definition of an index, with the keys of node.toml."""

    by: Sequence[str]
    show: Sequence[str] = ()
    on: str | None = None


def _sortable(value: Any) -> tuple[int, Any]:
    if type(value) not in _RANKS:
        raise ValueError("a value in a query must be a string, a number, a boolean or None")
    return _RANKS[type(value)], value


def _look_up(value: Any, path: str) -> Any:
    for name in path.split("."):
        value = value.get(name, _MISSING) if isinstance(value, dict) else _MISSING
    return value


def _shown(index: Index, value: Any) -> dict[str, Any]:
    present = {path: field for path in index.show if (field := _look_up(value, path)) is not _MISSING}
    fields: dict[str, Any] = {}
    for path, field in present.items():
        if len(dumps({**fields, path: field})) <= 1024:
            fields[path] = field
    return fields if len(fields) == len(present) else {**fields, "*truncated": True}


def _rows(index: Index, id: str, key: str | None, value: Any) -> list[tuple[Any, ...]]:
    """Each row has the sortable values, and then the match."""
    found = [_look_up(value, path.removeprefix("-")) for path in index.by]
    lists = [field if isinstance(field, list) else [field] for field in found]
    rows = list(itertools.product(*({_sortable(each) for each in field if type(each) in _RANKS} for field in lists)))
    if rows and (len(rows) > 100 or sum(isinstance(field, list) for field in found) > 1):
        raise Refused("too-large", f"{id}: an index takes one array of 100 elements")
    fields = _shown(index, value)
    return [(*row, Match(id, key, to_json(fields))) for row in rows]


def check_change(index: Index, id: str, old: Any, value: Any) -> None:
    """Raises Refused if a new value exceeds a limit of the index that the old one does not."""
    try:
        _rows(index, id, None, old)
    except Refused:
        return
    _rows(index, id, None, value)


def find(index: Index, items: Iterable[tuple[str, str | None, Any]], query: Query) -> list[Match]:
    """The items are IDs, keys and JSON values, in order."""
    equal, start, before = values_of(query)
    n = len(equal)
    if n + (start is not None or before is not None) > len(index.by):
        raise ValueError(f"the query has more values than the index has fields: {', '.join(index.by)}")
    rows = [row for item in items if item[0].startswith(query.get("prefix", "")) for row in _rows(index, *item)]
    rows = [row for row in rows if row[:n] == tuple(map(_sortable, equal))]
    if start is not None:
        rows = [row for row in rows if row[n][0] == _sortable(start)[0] and row[n][1] >= start]
    if before is not None:
        rows = [row for row in rows if row[n][0] == _sortable(before)[0] and row[n][1] < before]
    for i in reversed(range(len(index.by))):
        rows.sort(key=itemgetter(i), reverse=index.by[i].startswith("-"))
    return [row[-1] for row in rows]
