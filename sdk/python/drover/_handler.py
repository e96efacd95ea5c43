"""Adapts a user's function, by its signature, to the JSON message that it takes."""

import inspect
import types
import typing
from collections.abc import Callable
from typing import Any, NamedTuple

from ._codec import Unknown, codec, object_decoder
from ._json import Mismatch
from ._turn import Effect, Turn
from .errors import Refused


class Handler(NamedTuple):
    function: Callable[..., Any]
    leading: int  # how many of the state and the context it takes
    decode: Callable[[Any], Any] | None  # None: it ignores the message
    spread: bool  # the members of the message are keyword arguments
    read: bool

    def call(self, leading: tuple[Any, ...], message: Any) -> Any:
        """Calls the function with a decoded message."""
        if self.decode is None:
            return self.function(*leading[: self.leading])
        if self.spread:
            return self.function(*leading[: self.leading], **message)
        return self.function(*leading, message)


def adapt(kind: str, function: Callable[..., Any]) -> Handler:
    """Returns the handler of a command, read, alarm, answer or effect, or raises TypeError."""
    try:
        return _adapt(kind, function)
    except (TypeError, NameError) as error:
        raise TypeError(f"{kind} {getattr(function, '__name__', function)}: {error}") from None


def _adapt(kind: str, function: Callable[..., Any]) -> Handler:
    if kind != "effect" and inspect.iscoroutinefunction(function):
        raise TypeError("a turn cannot be async: do outside work in an effect")
    hints = typing.get_type_hints(function)
    parameters = inspect.signature(function).parameters.values()
    positional = [p for p in parameters if p.kind in (p.POSITIONAL_ONLY, p.POSITIONAL_OR_KEYWORD)]
    keywords = [p for p in parameters if p.kind is p.KEYWORD_ONLY]
    context, leading, lead = (Effect, 1, "effect: Effect") if kind == "effect" else (Turn, 2, "state, turn: Turn")
    if (
        len(positional) + len(keywords) < len(parameters)
        or len(positional) > leading + (not keywords)
        or (len(positional) >= leading and hints.get(positional[leading - 1].name, context) is not context)
    ):
        raise TypeError(f"want the parameters ({lead}, message) or ({lead}, *, field, ...)")
    read = kind == "read"
    if keywords:
        if kind == "answer":
            raise TypeError(f"want the parameters ({lead}, answer: VALUE | Refused)")
        fields = {p.name: codec(hints.get(p.name, Any), "refuse") for p in keywords}
        members = object_decoder(fields, {p.name for p in keywords if p.default is p.empty}, "refuse")
        return Handler(function, len(positional), lambda m: members({} if m is None else m), True, read)
    if len(positional) <= leading:
        return Handler(function, len(positional), None, False, read)
    hint = hints.get(positional[-1].name, Any)
    return Handler(function, leading, _answer(hint) if kind == "answer" else codec(hint, "refuse").decode, False, read)


def _answer(hint: Any) -> Callable[[Any], Any]:
    if hint not in (Any, object):
        members = typing.get_args(hint) if typing.get_origin(hint) in (typing.Union, types.UnionType) else ()
        if Refused not in members:
            raise TypeError("an answer may be a refusal: declare it as VALUE | Refused")
        hint = typing.Union[tuple(member for member in members if member is not Refused)]  # noqa: UP007
    unknown: Unknown = "ignore"  # another service may add a field to its reply
    value = codec(hint, unknown).decode

    def decode(message: Any) -> Any:
        match message:
            case {"refused": {"code": str(code)} as refusal} if code:
                return Refused(code, refusal.get("text", ""))
            case {"value": member}:
                return value(member)
        raise Mismatch("want an object with value or refused")

    return decode
