"""JSON text, and the JSON form of values that have no declared type."""

import base64
import dataclasses
import json
import math
from collections import deque
from collections.abc import Callable, Mapping
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum
from typing import Any
from uuid import UUID

from ._duration import format_duration

MAX_DIGITS = 4000  # Python refuses to convert more than 4300
_INT_LIMIT = 10**MAX_DIGITS


class Mismatch(ValueError):
    """A value does not fit its type. The text has the path but never the value, because states are not logged."""

    def __init__(self, problem: str) -> None:
        super().__init__(problem)
        self.problem = problem
        self.path = ""

    def within(self, step: str) -> "Mismatch":
        self.path = step + self.path
        return self

    def __str__(self) -> str:
        return f"{self.path or '$'}: {self.problem}"


class _HugeInteger:
    """Replaces an integer that Python will not parse, so that only the turn that has it fails."""


def mismatch(want: str, value: object) -> Mismatch:
    if isinstance(value, _HugeInteger):
        return Mismatch(f"an integer has more than {MAX_DIGITS} digits")
    return Mismatch(f"want {want}, got {'null' if value is None else type(value).__name__}")


_decode = json.JSONDecoder().decode
_encode = json.JSONEncoder(ensure_ascii=False, check_circular=False, allow_nan=False, separators=(",", ":")).encode


def loads(data: bytes) -> Any:
    """Parses JSON, or raises ValueError."""
    text = data.decode()
    try:
        try:
            return _decode(text)
        except ValueError:
            return json.loads(text, parse_int=lambda s: int(s) if len(s) <= MAX_DIGITS else _HugeInteger())
    except RecursionError:
        raise ValueError("the JSON is nested too deeply") from None


def dumps(value: Any) -> bytes:
    """Serializes a value that is already in its JSON form."""
    return _encode(value).encode()


def printable(text: str) -> str:
    """Shortens an error text, and escapes what UTF-8 cannot hold."""
    return text[:2000].encode(errors="backslashreplace").decode()


def check_str(value: Any) -> str:
    if not isinstance(value, str):
        raise mismatch("a string", value)
    if not value.isascii():
        try:
            value.encode()
        except UnicodeEncodeError:
            raise Mismatch("a string has an unpaired surrogate") from None
    return value if type(value) is str else str.__str__(value)


def check_int(value: Any) -> int:
    if type(value) is int:
        if value.bit_length() < 128 or abs(value) < _INT_LIMIT:
            return value
        raise mismatch("an integer", _HugeInteger())
    if type(value) is float and value.is_integer() and abs(value) < 2**53:
        return int(value)
    raise mismatch("an integer", value)


def check_float(value: Any) -> float:
    if isinstance(value, float):
        if math.isfinite(value):
            return float(value)
        raise Mismatch("JSON cannot hold NaN or an infinite number")
    if type(value) is not int:
        raise mismatch("a number", value)
    if value.bit_length() > 1023 or float(value) != value:
        raise Mismatch("a float would round this integer")
    return float(value)


def copy_plain(value: Any) -> Any:
    """Copies a value that must be plain JSON already, because no type says how to convert it back."""
    kind = type(value)
    if value is None or kind is bool:
        return value
    if kind is str:
        return check_str(value)
    if kind is int:
        return check_int(value)
    if kind is float:
        return check_float(value)
    if kind is list:
        return convert_items(value, copy_plain)
    if kind is dict:
        return convert_members(value, check_str, copy_plain)
    raise mismatch("plain JSON, since the type is Any", value)


def convert_items(items: Any, convert: Callable[[Any], Any]) -> list[Any]:
    result: list[Any] = []
    try:
        result.extend(map(convert, items))
    except Mismatch as error:
        raise error.within(f"[{len(result)}]") from None
    return result


def convert_members(members: Any, key: Callable[[Any], Any], convert: Callable[[Any], Any]) -> dict[Any, Any]:
    try:
        keys = list(map(key, members))
    except Mismatch as error:
        raise error.within(".<key>") from None
    try:
        result = dict(zip(keys, map(convert, members.values()), strict=True))
    except Mismatch as error:
        raise error.within(".*") from None
    if len(result) != len(keys):
        raise Mismatch("two keys have the same JSON form")
    return result


def sort_set(items: list[Any]) -> list[Any]:
    """Orders the JSON forms of a set's members, so that equal sets have equal text."""
    return sorted(items) if set(map(type, items)) in ({str}, {int}) else sorted(items, key=_encode)


def deque_form(items: list[Any], maxlen: int | None) -> Any:
    """The bound of a deque is not part of its type, so it is written with the items."""
    return items if maxlen is None else {"maxlen": maxlen, "items": items}


def is_model(cls: object) -> bool:
    """Reports whether a class is a model of Pydantic 2."""
    return isinstance(cls, type) and hasattr(cls, "model_validate_json") and hasattr(cls, "model_dump")


def dump_model(model: Any) -> Any:
    try:
        form = model.model_dump(mode="json", by_alias=True, round_trip=True, warnings=False)
    except ValueError:
        raise Mismatch(f"{type(model).__name__} has a value that Pydantic cannot serialize") from None
    form = copy_plain(form)
    _sort_sets(model, form)
    return form


def _sort_sets(value: Any, form: Any) -> None:
    """Pydantic writes a set in iteration order, which would make an unchanged state look changed."""
    if not isinstance(form, (list, dict)):
        return
    if getattr(value, "__pydantic_root_model__", False):
        _sort_sets(value.root, form)
    elif is_model(type(value)) and isinstance(form, dict):
        for name, field in type(value).model_fields.items():
            _sort_sets(getattr(value, name, None), form.get(field.serialization_alias or name))
    elif dataclasses.is_dataclass(value) and isinstance(form, dict):
        for name, member in form.items():
            _sort_sets(getattr(value, name, None), member)
    elif isinstance(value, Mapping) and isinstance(form, dict):
        for member, written in zip(value.values(), form.values(), strict=False):
            _sort_sets(member, written)
    elif isinstance(value, (list, tuple, deque, set, frozenset)) and isinstance(form, list):
        for member, written in zip(value, form, strict=False):
            _sort_sets(member, written)
        if isinstance(value, (set, frozenset)):
            form[:] = sort_set(form)


def to_key(value: Any) -> str:
    key = to_json(value)
    if type(key) not in (str, int):
        raise mismatch("a string or an integer", value)
    return str(key)


def to_json(value: Any) -> Any:
    """Returns the JSON form of a reply or of an outgoing message. It shares nothing mutable with the value."""
    kind = type(value)
    if kind is int:
        return check_int(value)
    if kind is str:
        return check_str(value)
    if value is None or kind is bool:
        return value
    if kind is dict:
        return convert_members(value, to_key, to_json)
    if isinstance(value, (list, tuple)):
        return convert_items(value, to_json)
    if dataclasses.is_dataclass(kind):
        members = {}
        for field in dataclasses.fields(value):
            try:
                members[field.name] = to_json(getattr(value, field.name))
            except Mismatch as error:
                raise error.within("." + field.name) from None
        return members
    if isinstance(value, Enum):
        return to_json(value.value)
    if isinstance(value, float):
        return check_float(value)
    if isinstance(value, str):
        return check_str(value)
    if isinstance(value, Mapping):
        return convert_members(value, to_key, to_json)
    if isinstance(value, (set, frozenset)):
        return sort_set(convert_items(value, to_json))
    if isinstance(value, datetime) and value.utcoffset() is None:
        raise Mismatch("a datetime needs a time zone")
    if isinstance(value, date):
        return value.isoformat()
    if isinstance(value, Decimal) and not value.is_finite():
        raise Mismatch("a Decimal must be finite")
    if isinstance(value, (Decimal, UUID)):
        return str(value)
    if isinstance(value, bytes):
        return base64.b64encode(value).decode()
    if isinstance(value, deque):
        return deque_form(convert_items(value, to_json), value.maxlen)
    if isinstance(value, timedelta):
        return format_duration(value)
    if is_model(kind):
        return dump_model(value)
    raise mismatch("a value that JSON can hold", value)


class Kept:
    """Shows cheaply whether a value that was decoded had unknown fields: `latest` is then another object."""

    latest = object()
