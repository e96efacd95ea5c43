"""The shards of named types, as a client puts and lists them."""

import json
from enum import Enum
from typing import Any, NamedTuple

from ._json import MAX_DIGITS, Mismatch, convert_items, convert_members, dumps, to_json, to_key
from .errors import Rejected

_MAX_BODY = 8 << 20  # a node hangs up on a larger one, which may hide its refusal


class Omitted(Enum):
    """The type of a field that a put leaves as it is."""

    KEEP = "keep"


class NamedShard(NamedTuple):
    """A shard of a type with `worker.named`. A put keeps the fields that you omit, and clears those that are None.

    `require` is a selector that its worker must match. `load` is what it needs, by metric of its type.
    """

    name: str
    data: Any = Omitted.KEEP
    require: str | Omitted | None = Omitted.KEEP
    paused: bool | Omitted | None = Omitted.KEEP
    load: dict[str, float] | Omitted | None = Omitted.KEEP


class ShardStatus(NamedTuple):
    """A named shard with its placement. `data` is None if the token may not edit."""

    name: str
    data: Any = None
    require: str = ""
    state: str = ""  # running, starting, moving, stopping, waiting or paused
    paused: bool = False  # it may still be stopping
    owner: str = ""  # the name of its worker, if it has one
    failure: str = ""  # the latest, if it is failing
    load: dict[str, float] | None = None  # as it is declared


def status_of(view: dict[str, Any]) -> ShardStatus:
    return ShardStatus(**{field: view[field] for field in ShardStatus._fields if field in view})


class _ListedFloat(float):
    """A number that Python would write with other digits. A put writes the listed ones, since new data restarts."""

    text: str


class _NegativeZero(int):
    """The same for the only such integer."""

    text = "-0"


def _parse_float(text: str) -> float:
    number = float(text)
    if repr(number) == text:
        return number
    listed = _ListedFloat(number)
    listed.text = text
    return listed


def _parse_int(text: str) -> int | float:
    if text == _NegativeZero.text:
        return _NegativeZero()
    return int(text) if len(text) <= MAX_DIGITS else _parse_float(text)


def load_page(body: bytes) -> Any:
    """Parses a page of the list, or raises ValueError."""
    try:
        return json.loads(body.decode(), parse_float=_parse_float, parse_int=_parse_int)
    except RecursionError:
        raise ValueError("the JSON is nested too deeply") from None


def put_of(shard: NamedShard | ShardStatus) -> dict[str, Any]:
    """Returns the fields to send. A listed shard passes on its pause, but ends none."""
    if isinstance(shard, ShardStatus):
        paused = shard.paused or Omitted.KEEP
        shard = NamedShard(shard.name, shard.data, shard.require, paused, shard.load or Omitted.KEEP)
    return {field: value for field, value in shard._asdict().items() if value is not Omitted.KEEP}


def dump_edit(verb: str, items: list[Any]) -> bytes:
    """Returns the body of an edit, or raises ValueError or Rejected."""
    try:
        body = _dump({verb: items})
    except Mismatch as error:
        raise error.within("edit") from None
    if len(body) > _MAX_BODY:
        raise Rejected(f"the edit has {len(body)} bytes, and a node takes 1 MiB of names, data and rules: divide it")
    return body


def _dump(value: Any) -> bytes:
    if isinstance(value, (_ListedFloat, _NegativeZero)):
        return value.text.encode()
    if isinstance(value, dict):
        members = convert_members(value, to_key, _dump)
        return b"{%b}" % b",".join(dumps(key) + b":" + text for key, text in members.items())
    if isinstance(value, (list, tuple)):
        return b"[%b]" % b",".join(convert_items(value, _dump))
    return dumps(to_json(value))
