"""Compares a stored state with its class, so that a node can notice a renamed field, and no turn drops one."""

import dataclasses
from collections import Counter, defaultdict, deque
from collections.abc import Iterator
from typing import Any

from ._codec import codec
from ._json import Mismatch, dumps, is_model


def compare_fields(cls: type, stored: Any) -> dict[str, list[str]]:
    """Returns the names of the fields that only the stored state has, and of those that only the class has."""
    if stored is None:
        return {"unknown": [], "missing": []}
    decode, encode = codec(cls, "ignore")
    state = decode(stored)
    known = encode(state)
    return {
        "unknown": sorted({*only_in(stored, known), *(name for extras in _extras(state) for name in extras)}),
        "missing": sorted(set(only_in(known, stored))),
    }


def check_kept(hint: Any, before: Any, after: Any, how_to_drop: str) -> None:
    """Fails a change that leaves fewer objects of a form with unknown fields, and a new one without any.

    The handler may have built that one anew. The arguments are JSON forms.
    """
    was, now = _census(hint, before), _census(hint, after)
    for form, (unknown, others) in was.items():
        if len(now[form][0]) < len(unknown) and now[form][1] - others:
            raise Mismatch(
                f"the change would lose the stored field {unknown[0]!r:.60}, which this code does not know: run the "
                f"newer code, change the object in place, or {how_to_drop}"
            )


def _census(hint: Any, stored: Any) -> defaultdict[frozenset[str], tuple[list[str], Counter[bytes]]]:
    """Groups the objects by their known fields. A group has an unknown field of each that has any, and the others."""
    census: defaultdict[frozenset[str], tuple[list[str], Counter[bytes]]] = defaultdict(lambda: ([], Counter()))

    def add(value: Any, known: Any) -> None:
        if isinstance(value, dict) and isinstance(known, dict):
            unknown, others = census[frozenset(known)]
            if names := value.keys() - known.keys():
                unknown.append(min(names))
            else:
                others[dumps(known)] += 1
            for name in value.keys() & known.keys():
                add(value[name], known[name])
        elif isinstance(value, list) and isinstance(known, list) and len(value) == len(known):
            for pair in zip(value, known, strict=True):
                add(*pair)

    decode, encode = codec(hint, "ignore")
    decoded = decode(stored)
    for extras in _extras(decoded):
        extras.clear()
    add(stored, encode(decoded))
    return census


def only_in(value: Any, other: Any) -> Iterator[str]:
    """Yields the names of the members, at any depth, that only the first value has."""
    if isinstance(value, dict) and isinstance(other, dict):
        for name, member in value.items():
            yield from only_in(member, other[name]) if name in other else (name,)
    elif isinstance(value, list) and isinstance(other, list) and len(value) == len(other):
        for pair in zip(value, other, strict=True):
            yield from only_in(*pair)


def _extras(value: Any) -> Iterator[dict[str, Any]]:
    """Yields the undeclared fields that Pydantic models have kept."""
    members: Any = ()
    if is_model(type(value)):
        yield value.model_extra or {}
        members = vars(value).values()
    elif dataclasses.is_dataclass(value):
        members = [getattr(value, field.name) for field in dataclasses.fields(value)]
    elif isinstance(value, dict):
        members = value.values()
    elif isinstance(value, (list, tuple, deque)):
        members = value
    for member in members:
        yield from _extras(member)
