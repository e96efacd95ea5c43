"""Declares a service."""

import inspect
import typing
from collections.abc import Callable
from typing import Any, Generic, TypeVar, overload

from ._app import App
from ._codec import codec
from ._collection import Collection
from ._engine import Engine
from ._handler import adapt
from ._json import check_str, to_json
from ._turn import Turn, check_name

S = TypeVar("S")
F = TypeVar("F", bound=Callable[..., Any])


class Decorator:
    """Registers a function under its own name, or with `(name="give-up")` under another."""

    def __init__(self, engine: Engine, kind: str) -> None:
        self._kind = kind
        self._handlers = engine.handlers["command" if kind == "read" else kind]

    @overload
    def __call__(self, function: F, /) -> F: ...
    @overload
    def __call__(self, /, *, name: str) -> Callable[[F], F]: ...
    def __call__(self, function: Callable[..., Any] | None = None, /, *, name: str | None = None) -> Any:
        def register(function: F) -> F:
            if not callable(function):
                raise TypeError(f"write @service.{self._kind} or @service.{self._kind}(name=...)")
            key = check_name("the name of a handler", function.__name__ if name is None else name)
            if key in self._handlers:
                raise ValueError(f"{self._kind} {key!r} is declared twice")
            self._handlers[key] = adapt(self._kind, function)
            return function

        return register if function is None else register(function)


class Service(Generic[S]):
    """The code of an entity type. `state` is a dataclass whose defaults are the state of a new entity.

    A handler has the parameters `(state, turn, message)` and may omit the last ones. Instead of `message` it may have
    keyword-only parameters, which are the members of an object. Messages are checked against the type hints.
    """

    def __init__(self, name: str, state: type[S], *, version: int = 1, release: str = "") -> None:
        if type(version) is not int or not 1 <= version <= 2**30:
            raise ValueError("the version of a state must be an integer from 1 to 2**30")
        if len(check_str(release).encode()) > 200:
            raise ValueError("a release must have at most 200 bytes")
        self.name = check_name("the name of a service", name)
        self._engine = Engine(name, state, version, release)
        self.command = Decorator(self._engine, "command")
        """Declares a command, which may change the state. Its result is the reply."""
        self.read = Decorator(self._engine, "read")
        """Declares a command that changes nothing, and can be watched."""
        self.alarm = Decorator(self._engine, "alarm")
        """Declares the handler of an alarm that `Turn.set_alarm` sets."""
        self.answer = Decorator(self._engine, "answer")
        """Declares a handler that `then` names. Its message has the type `VALUE | Refused`."""
        self.effect = Decorator(self._engine, "effect")
        """Declares outside work: a function, sync or async, with the parameters `(effect, message)`."""

    def upgrade(self, version: int) -> Callable[[F], F]:
        """Declares a function that takes a state of `version` and returns one of the next version."""
        engine = self._engine
        if type(version) is not int or not 1 <= version < engine.version or version in engine.upgrades:
            raise ValueError(f"write @service.upgrade(N) once for each version N below {engine.version}")

        def register(function: F) -> F:
            parameters = list(inspect.signature(function).parameters)
            if len(parameters) != 1:
                raise TypeError(f"upgrade {function.__name__}: want one parameter, the old state")
            decode = codec(typing.get_type_hints(function).get(parameters[0], Any), "refuse").decode
            engine.upgrades[version] = lambda stored: to_json(function(decode(stored)))
            return function

        return register

    def upgrade_entries(self, collection: Collection[Any]) -> Callable[[F], F]:
        """Declares a function that converts an older entry. `drover entity upgrade` stores the results.

        It gets the plain JSON of every entry that is read, and must return a present one as it is. Raise the service's
        `version` with each change of it.
        """
        engine = self._engine
        if not isinstance(collection, Collection) or collection.name in engine.entry_upgrades:
            raise ValueError("write @service.upgrade_entries(COLLECTION) once for a collection")
        if engine.version == 1:
            raise ValueError("upgrade_entries needs a higher version, so that older code refuses upgraded entries")

        def register(function: F) -> F:
            def upgrade(entry: Any) -> Any:
                upgraded = function(entry)
                if upgraded is None and entry is not None:
                    raise TypeError(f"the upgrade of {collection.name} must return the entry")
                return upgraded

            engine.entry_upgrades[collection.name] = upgrade
            engine.upgraded_collections[collection.name] = collection
            return function

        return register

    def migrate(self, function: Callable[[S, Turn], None]) -> Callable[[S, Turn], None]:
        """Declares a function that runs before each handler, as part of its turn, to move data into collections."""
        if self._engine.migrate is not None:
            raise ValueError("@service.migrate is declared twice")
        if inspect.iscoroutinefunction(function) or len(inspect.signature(function).parameters) != 2:
            raise TypeError("migrate must be a synchronous function with the parameters (state, turn)")
        self._engine.migrate = function
        return function

    def serve(self, host: str | None = None, port: int | None = None) -> None:
        """Serves this service alone. See `App.serve`."""
        App(self).serve(host, port)
