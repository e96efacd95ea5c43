"""Compares a stored state with its class, so that a node can notice a renamed field."""

import dataclasses
from collections import deque
from collections.abc import Iterator
from typing import Any

from ._codec import codec
from ._json import is_model


def compare_fields(cls: type, stored: Any) -> dict[str, list[str]]:
    """Returns the names of the fields that only the stored state has, and of those that only the class has."""
    if stored is None:
        return {"unknown": [], "missing": []}
    decode, encode = codec(cls, "ignore")
    state = decode(stored)
    known = encode(state)
    return {
        "unknown": sorted({*_only_in(stored, known), *_extras(state)}),
        "missing": sorted(set(_only_in(known, stored))),
    }


def _only_in(value: Any, other: Any) -> Iterator[str]:
    if isinstance(value, dict) and isinstance(other, dict):
        for name, member in value.items():
            yield from _only_in(member, other[name]) if name in other else (name,)
    elif isinstance(value, list) and isinstance(other, list) and len(value) == len(other):
        for pair in zip(value, other, strict=True):
            yield from _only_in(*pair)


def _extras(value: Any) -> Iterator[str]:
    """Yields the undeclared fields that Pydantic models have kept."""
    members: Any = ()
    if is_model(type(value)):
        yield from value.model_extra or ()
        members = vars(value).values()
    elif dataclasses.is_dataclass(value):
        members = [getattr(value, field.name) for field in dataclasses.fields(value)]
    elif isinstance(value, dict):
        members = value.values()
    elif isinstance(value, (list, tuple, deque)):
        members = value
    for member in members:
        yield from _extras(member)
