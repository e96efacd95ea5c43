"""Queries of indexes."""

from collections.abc import Callable, Sequence
from datetime import datetime, timedelta
from decimal import Decimal
from typing import Any, NamedTuple, TypedDict
from urllib.parse import quote, unquote, urlencode

from ._json import dumps, to_json
from ._turn import check_name


class Query(TypedDict, total=False):
    """The keyword arguments that select a range of an index. Values are compared in their JSON form."""

    equal: Sequence[object]
    """The values of the index's first fields."""
    from_: object
    """The least value of the next field."""
    before: object
    """Only values of the next field below this one."""
    prefix: str
    """Only entities whose IDs begin with it. If it has a shard key, only one shard is read."""
    on_outdated: Callable[[], object]
    """Is called if a partial result may differ from reads, because upgrades are not stored."""


class Match(NamedTuple):
    id: str
    key: str | None
    """The key of the entry, if the index is on a collection."""
    fields: dict[str, Any]
    """The JSON of the index's `show`, by path. It has "*truncated" if it lacks fields that exceed 1 KiB."""


class MatchPage(NamedTuple):
    results: list[Match]
    next: str | None
    """As `after`, selects the next page. It is None on the last."""
    skipped: list[int]
    """The shards whose matches may be missing from a `partial` page: they are unavailable or outdated."""


def _check_comparable(value: object, unfit: tuple[type, ...]) -> None:
    """Rejects the types whose texts compare differently from their values, as "9.50" and "10" do."""
    if isinstance(value, unfit):
        raise TypeError(
            f"an index compares a {type(value).__name__} as text, which gives wrong matches: "
            "store and query a number, such as milliseconds or cents"
        )


def values_of(query: Query) -> tuple[list[Any], Any, Any]:
    """Returns the JSON forms of equal, from_ and before."""
    for name in query.keys() - Query.__annotations__.keys():
        raise TypeError(f"a query has no argument {name!r}: use equal, from_, before and prefix")
    equal = query.get("equal", ())
    if not isinstance(equal, list | tuple):
        raise TypeError("equal must be a list with a value for each of the first fields")
    for value in equal:
        _check_comparable(value, (datetime, Decimal))
    for value in (query.get("from_"), query.get("before")):
        _check_comparable(value, (datetime, Decimal, timedelta, bytes))
    return to_json(list(equal)), to_json(query.get("from_")), to_json(query.get("before"))


def index_path(type: str, index: str, suffix: str, query: Query, **more: str | None) -> str:
    values = zip(("equal", "from", "before"), values_of(query), strict=True)
    texts = {name: dumps(value).decode() for name, value in values if value is not None}
    texts |= {name: text for name, text in {"prefix": query.get("prefix"), **more}.items() if text}
    name = quote(check_name("an index", index), safe="")
    return f"/indexes/{type}/{name}{suffix}?{urlencode(texts, quote_via=quote)}"


def match_of(form: dict[str, Any]) -> Match:
    id = unquote(form.get("escapedId", ""), errors="surrogateescape") or form["id"]
    return Match(id, form.get("key"), form["fields"])
