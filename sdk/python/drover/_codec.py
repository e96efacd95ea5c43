"""Converts between JSON values and Python values, as type hints say. Both directions check and copy."""

import base64
import contextlib
import dataclasses
import functools
import sys
import threading
import types
import typing
from collections import Counter, abc, deque
from collections.abc import Callable
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum, Flag
from typing import Any, Literal, NamedTuple
from uuid import UUID

from ._duration import parse_duration
from ._json import (
    Kept,
    Mismatch,
    check_float,
    check_int,
    check_str,
    convert_items,
    convert_members,
    copy_plain,
    deque_form,
    is_model,
    mismatch,
    sort_set,
    to_json,
    to_key,
)
from ._pydantic import decode_model, encode_model

Unknown = Literal["refuse", "keep", "ignore"]
"""What happens to the members of an object that its class does not declare."""

_KEPT = "_drover_unknown_fields"  # the attribute that carries them from decode to encode


class Codec(NamedTuple):
    decode: Callable[[Any], Any]
    encode: Callable[[Any], Any]


@functools.cache
def _keep_through_replace(cls: Any) -> None:
    """Makes dataclasses.replace copy the unknown fields, which an instance that is built in any other way lacks.

    That function has no hook, and only calls the class. So __init__ looks whether it is the caller.
    """
    init = cls.__init__

    @functools.wraps(init)
    def __init__(self: object, /, *args: Any, **kwargs: Any) -> None:
        init(self, *args, **kwargs)
        caller = sys._getframe(1)
        while caller.f_code.co_name == "__call__" and caller.f_back:  # that of a metaclass
            caller = caller.f_back
        if caller.f_globals is vars(dataclasses) and caller.f_code.co_name in ("replace", "_replace"):
            original = caller.f_locals[caller.f_code.co_varnames[0]]
            if type(original) is type(self) and hasattr(original, _KEPT):
                setattr(self, _KEPT, getattr(original, _KEPT))

    cls.__init__ = __init__


def _check_bool(value: Any) -> bool:
    if type(value) is not bool:
        raise mismatch("true or false", value)
    return value


def _check_none(value: Any) -> None:
    if value is not None:
        raise mismatch("null", value)


def _text(cls: type, parse: Callable[[str], Any], want: str) -> Codec:
    def decode(value: Any) -> Any:
        if type(value) is not str:
            raise mismatch(want, value)
        try:
            result = parse(value)
        except (ValueError, ArithmeticError):
            raise Mismatch(f"want {want}") from None
        to_json(result)  # refuses what could not be stored again
        return result

    def encode(value: Any) -> Any:
        if not isinstance(value, cls) or (cls is date and isinstance(value, datetime)):
            raise mismatch(cls.__name__, value)
        return to_json(value)

    return Codec(decode, encode)


_SCALARS: dict[Any, Codec] = {
    Any: Codec(copy_plain, copy_plain),
    object: Codec(copy_plain, copy_plain),
    None: Codec(_check_none, _check_none),
    types.NoneType: Codec(_check_none, _check_none),
    bool: Codec(_check_bool, _check_bool),
    int: Codec(check_int, check_int),
    float: Codec(check_float, check_float),
    str: Codec(check_str, check_str),
    bytes: _text(bytes, lambda text: base64.b64decode(text, validate=True), "a string in base64"),
    datetime: _text(datetime, datetime.fromisoformat, "a time such as 2030-01-31T12:00:00Z"),
    date: _text(date, date.fromisoformat, "a date such as 2030-01-31"),
    timedelta: _text(timedelta, parse_duration, "a duration such as PT90S"),
    Decimal: _text(Decimal, Decimal, 'a decimal in a string, such as "9.50"'),
    UUID: _text(UUID, UUID, "a UUID"),
}

_classes: dict[tuple[type, Unknown], Codec] = {}
_lock = threading.RLock()


def codec(hint: Any, unknown: Unknown) -> Codec:
    """Returns the codec of a type, or raises TypeError if JSON cannot hold it."""
    origin, args = typing.get_origin(hint) or hint, typing.get_args(hint)
    if origin is typing.Annotated:
        return codec(args[0], unknown)
    if origin in _SCALARS:
        return _SCALARS[origin]
    if isinstance(hint, typing.NewType):
        return codec(hint.__supertype__, unknown)
    if type(hint).__name__ == "TypeAliasType":
        return codec(hint.__value__, unknown)
    if origin in (typing.Union, types.UnionType):
        return _union(args, unknown)
    if origin is Literal:
        return _choice(args)
    if origin is tuple and args and args[-1] is not ...:
        return _tuple([codec(arg, unknown) for arg in args])
    if origin in (list, abc.Sequence, tuple, set, frozenset):
        return _array(list if origin is abc.Sequence else origin, codec(args[0] if args else Any, unknown))
    if origin in (dict, abc.Mapping):
        return _mapping(args[0] if args else str, codec(args[1] if args else Any, unknown))
    if origin is deque:
        return _deque(_array(list, codec(args[0] if args else Any, unknown)))
    if origin is Counter:
        counts = _mapping(args[0] if args else str, _SCALARS[int])
        return Codec(lambda value: Counter(counts.decode(value)), counts.encode)
    if is_model(hint):
        return Codec(
            lambda value: decode_model(hint, value, unknown == "keep"), lambda value: encode_model(hint, value)
        )
    if isinstance(hint, type) and issubclass(hint, Flag):
        return _flags(hint)
    if isinstance(hint, type) and issubclass(hint, Enum):
        return _choice(tuple(hint))
    if isinstance(hint, type) and (dataclasses.is_dataclass(hint) or typing.is_typeddict(hint)):
        return _class(hint, unknown)
    raise TypeError(f"{hint!r} has no JSON form: use a dataclass, or a type listed in docs/services/python.md")


def _choice(values: tuple[Any, ...]) -> Codec:
    forms = [to_json(value) for value in values]
    by_form = {(type(form), form): value for form, value in zip(forms, values, strict=True)}
    by_value = {(type(value), value): form for form, value in zip(forms, values, strict=True)}

    def lookup(table: dict[Any, Any], names: abc.Sequence[Any]) -> Callable[[Any], Any]:
        def convert(value: Any) -> Any:
            try:
                return table[type(value), value]
            except (KeyError, TypeError):
                raise Mismatch("want one of " + ", ".join(map(repr, names))) from None

        return convert

    return Codec(lookup(by_form, forms), lookup(by_value, values))


def _flags(cls: type[Flag]) -> Codec:
    def decode(value: Any) -> Flag:
        bits = check_int(value)
        with contextlib.suppress(ValueError):
            if isinstance(flags := cls(bits), cls) and flags.value == bits:  # cls(-1) has every flag
                return flags
        raise Mismatch(f"want a combination of the flags of {cls.__name__}")

    def encode(value: Any) -> int:
        if not isinstance(value, cls):
            raise mismatch(cls.__name__, value)
        return value.value

    return Codec(decode, encode)


def _deque(items: Codec) -> Codec:
    def decode(value: Any) -> deque[Any]:
        match value:
            case {"maxlen": int(maxlen), "items": list(bounded)} if len(bounded) <= maxlen <= sys.maxsize:
                return deque(items.decode(bounded), maxlen)
        return deque(items.decode(value))

    def encode(value: Any) -> Any:
        if not isinstance(value, deque):
            raise mismatch("deque", value)
        return deque_form(items.encode(list(value)), value.maxlen)

    return Codec(decode, encode)


def _array(cls: Any, item: Codec) -> Codec:
    is_set = cls in (set, frozenset)
    accepted = (set, frozenset) if is_set else (list, tuple)

    def decode(value: Any) -> Any:
        if type(value) is not list:
            raise mismatch("an array", value)
        items = convert_items(value, item.decode)
        return items if cls is list else cls(items)

    def encode(value: Any) -> Any:
        if not isinstance(value, accepted):
            raise mismatch(cls.__name__, value)
        items = convert_items(value, item.encode)
        return sort_set(items) if is_set else items

    return Codec(decode, encode)


def _tuple(items: list[Codec]) -> Codec:
    def convert(value: Any, functions: list[Callable[[Any], Any]]) -> list[Any]:
        if not isinstance(value, (list, tuple)) or len(value) != len(items):
            raise Mismatch(f"want an array of {len(items)} elements")
        return convert_items(zip(functions, value, strict=True), lambda pair: pair[0](pair[1]))

    decoders, encoders = [item.decode for item in items], [item.encode for item in items]
    return Codec(lambda value: tuple(convert(value, decoders)), lambda value: convert(value, encoders))


def _mapping(key_hint: Any, item: Codec) -> Codec:
    key = codec(key_hint, "refuse")
    if key.decode in (check_float, _check_bool) or key_hint is tuple or typing.get_origin(key_hint) is tuple:
        raise TypeError(f"{key_hint!r} cannot be the key of a JSON object: use str or int")

    def decode_key(text: str) -> Any:
        try:
            return key.decode(text)
        except Mismatch:
            if text.isascii() and text.removeprefix("-").isdigit() and len(text) < 100:
                return key.decode(int(text))
            raise

    def encode_key(value: Any) -> str:
        text = to_key(key.encode(value))
        if key.decode is not check_int and decode_key(text) != value:
            raise Mismatch("would be read back as another key: use one type of key")
        return text

    keys = Codec(decode_key, encode_key)
    if key.decode in (check_str, copy_plain):
        keys = _SCALARS[str]

    def decode(value: Any) -> Any:
        if type(value) is not dict:
            raise mismatch("an object", value)
        return convert_members(value, keys.decode, item.decode)

    def encode(value: Any) -> Any:
        if not isinstance(value, dict):
            raise mismatch("dict", value)
        return convert_members(value, keys.encode, item.encode)

    return Codec(decode, encode)


def _union(members: tuple[Any, ...], unknown: Unknown) -> Codec:
    others = tuple(member for member in members if member is not types.NoneType)
    if len(others) < len(members):
        inner = codec(others[0], unknown) if len(others) == 1 else _union(others, unknown)
        return Codec(
            lambda value: None if value is None else inner.decode(value),
            lambda value: None if value is None else inner.encode(value),
        )
    codecs = [codec(member, unknown) for member in members]
    exact = {member: _SCALARS[member] for member in (bool, int, float, str) if member in members}
    # A member that knows all the fields goes before one that would keep or ignore some.
    decoders = [codec(member, "refuse").decode for member in members if unknown != "refuse"]
    decoders += [each.decode for each in codecs]

    def first(functions: list[Callable[[Any], Any]], value: Any) -> Any:
        problems = []
        for function in functions:
            try:
                return function(value)
            except Mismatch as error:
                problems.append(str(error) if error.path else error.problem)
        raise Mismatch(f"fits no member of the union ({'; '.join(dict.fromkeys(problems))[:500]})")

    def decode(value: Any) -> Any:
        scalar = exact.get(type(value))
        return scalar.decode(value) if scalar else first(decoders, value)

    def encode(value: Any) -> Any:
        if scalar := exact.get(type(value)):
            return scalar.encode(value)
        result = first([each.encode for each in codecs], value)
        if decode(result) != value:
            raise Mismatch("would be read back as another member of the union: give each class a Literal field")
        return result

    return Codec(decode, encode)


def object_decoder(fields: dict[str, Codec], required: abc.Set[str], unknown: Unknown) -> Callable[[Any], Any]:
    """Returns a function that converts the declared members of an object, and returns them in a dict."""
    return _members({name: each.decode for name, each in fields.items()}, required, unknown)


def _members(
    functions: dict[str, Callable[[Any], Any]], required: abc.Set[str], unknown: Unknown
) -> Callable[[Any], Any]:
    def convert(value: Any) -> dict[str, Any]:
        if not isinstance(value, dict):
            raise mismatch("an object", value)
        result = {}
        for name, member in value.items():
            if function := functions.get(name):
                try:
                    result[name] = function(member)
                except Mismatch as error:
                    raise error.within("." + name) from None
            elif unknown == "keep":
                result[check_str(name)] = copy_plain(member)
                Kept.latest = object()
            elif unknown == "refuse":
                raise Mismatch(f"unknown field {name!r:.60}: want {', '.join(functions) or 'none'}")
        if not result.keys() >= required:
            raise Mismatch(f"missing field {min(required - result.keys())!r}")
        return result

    return convert


def _class(cls: Any, unknown: Unknown) -> Codec:
    with _lock:
        if known := _classes.get((cls, unknown)):
            return known
        before = dict(_classes)
        # A recursive type finds this entry, which calls the finished codec.
        _classes[cls, unknown] = Codec(lambda value: built.decode(value), lambda value: built.encode(value))
        try:
            hints = typing.get_type_hints(cls, localns={cls.__name__: cls})
            built: Codec = (_typed_dict if typing.is_typeddict(cls) else _dataclass)(cls, hints, unknown)
        except (TypeError, NameError) as error:
            _classes.clear()
            _classes.update(before)
            raise TypeError(f"{cls.__name__}: {error}") from None
        _classes[cls, unknown] = built
        return built


def _typed_dict(cls: Any, hints: dict[str, Any], unknown: Unknown) -> Codec:
    fields = {name: codec(hint, unknown) for name, hint in hints.items()}
    # With postponed annotations, __required_keys__ overlooks NotRequired.
    marked = typing.get_type_hints(cls, localns={cls.__name__: cls}, include_extras=True)
    required = {name for name in cls.__required_keys__ if typing.get_origin(marked[name]) is not typing.NotRequired}
    encoders = {name: each.encode for name, each in fields.items()}
    return Codec(object_decoder(fields, required, unknown), _members(encoders, required, unknown))


def _refuse_shared_containers(cls: Any) -> None:
    """Without a type hint, `items = []` is no field: all entities would share the list, and none would store it."""
    for name in dir(cls):
        exempt = name.startswith("_") or name.isupper() or name in cls.__dataclass_fields__
        if not exempt and isinstance(getattr(cls, name, None), (list, dict, set)):
            raise TypeError(f"{name!r} is not a field, so it would not be stored: give it a type hint, or ClassVar")


def _dataclass(cls: Any, hints: dict[str, Any], unknown: Unknown) -> Codec:
    declared = dataclasses.fields(cls)
    fields = {field.name: codec(hints[field.name], unknown) for field in declared}
    required = {f.name for f in declared if f.init and f.default is f.default_factory is dataclasses.MISSING}
    late = [field.name for field in declared if not field.init]
    if unknown == "keep":
        _refuse_shared_containers(cls)
    if unknown == "keep" and (cls.__dataclass_params__.frozen or not cls.__dictoffset__):
        unknown = "refuse"  # such an instance cannot carry them, or loses them when it is replaced
    members = object_decoder(fields, required, "ignore" if unknown == "keep" else unknown)
    encoders = [(name, each.encode) for name, each in fields.items()]
    keep = unknown == "keep"

    def decode(value: Any) -> Any:
        values = members(value)
        complete = len(values) == len(value)
        assigned = [(name, values.pop(name)) for name in late if name in values] if late else ()
        try:
            result = cls(**values)
        except ValueError as error:  # from __post_init__
            raise Mismatch(str(error)) from None
        for name, member in assigned:
            object.__setattr__(result, name, member)
        if keep and not complete:
            Kept.latest = object()
            _keep_through_replace(cls)
            setattr(result, _KEPT, copy_plain({name: value[name] for name in value if name not in fields}))
        return result

    def encode(value: Any) -> Any:
        if type(value) is not cls:
            raise mismatch(cls.__name__, value)
        result = {}
        for name, function in encoders:
            try:
                result[name] = function(getattr(value, name))
            except Mismatch as error:
                raise error.within("." + name) from None
        if keep and not (attributes := value.__dict__).keys() <= result.keys():
            for name in attributes.keys() - result.keys():
                # A descriptor, such as cached_property, manages its own attribute.
                if not name.startswith("_") and not hasattr(getattr(cls, name, None), "__get__"):
                    raise Mismatch(f"{name!r} is not a field of {cls.__name__}, so it would not be stored")
            result.update(attributes.get(_KEPT, ()))
        return result

    return Codec(decode, encode)
