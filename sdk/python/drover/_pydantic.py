"""Converts the models of Pydantic 2 through their own methods, so that the package does not depend on it."""

from typing import Any

from ._json import Kept, Mismatch, copy_plain, dump_model, dumps, mismatch


def decode_model(cls: Any, value: Any, keep: bool) -> Any:
    """With `keep`, a member that the model would drop is an error."""
    text = dumps(copy_plain(value))
    try:
        model = cls.model_validate_json(text)
    except ValueError as error:
        raise _without_input(error) from None
    if keep and _drops(value, dump_model(model)):
        raise Mismatch(f'{cls.__name__} would lose a stored field: set extra="allow", or add an upgrade')
    if keep:
        Kept.latest = object()  # it may have extra fields
    return model


def encode_model(cls: Any, model: Any) -> Any:
    if type(model) is not cls:
        raise mismatch(cls.__name__, model)
    form, fields = dump_model(model), dict(model)
    for name, value in decode_model(cls, form, False):
        if value != fields.get(name):
            raise Mismatch("would not read back equal: check its type, alias and serializer").within("." + name)
    return form


def _without_input(error: Any) -> Mismatch:
    """The text of a ValidationError quotes the value, which may be part of a state."""
    first = error.errors()[0]
    return Mismatch(first["msg"]).within("".join(f".{step}" for step in first["loc"]))


def _drops(stored: Any, known: Any) -> bool:
    if isinstance(stored, dict) and isinstance(known, dict):
        return any(name not in known or _drops(member, known[name]) for name, member in stored.items())
    return isinstance(stored, list) and isinstance(known, list) and any(map(_drops, stored, known))
