"""Runs batches of turns.

Each turn gets its own state object, decoded from the JSON form that the last committed turn has left. Undoing a turn
therefore costs nothing, and a turn sees the same state in a batch as it would see alone.
"""

import contextlib
import dataclasses
import logging
from collections.abc import Callable
from typing import Any

from ._codec import codec
from ._collection import DECLARED, Collection
from ._copies import Copies
from ._fields import check_kept, compare_fields, only_in
from ._generated import generates
from ._handler import Handler
from ._json import Kept, Mismatch, dumps, is_model, printable, to_json
from ._turn import Turn, alarm_handler
from ._view import Stop, View
from .errors import BadMessage, Refused

log = logging.getLogger("drover")

FULL_ANSWER = 4 << 20  # bytes; the remaining entities then get one turn each
MAX_CONSTANT = 256
UPGRADE = "$drover.upgrade"  # the answer in which `drover entity upgrade` takes one step
CHECK = "$drover.check"  # the answer in which the code only reads a state

Report = Callable[[str, BaseException], None]
"""Gets the description of a turn that has failed, and the exception."""


def log_failure(what: str, error: BaseException) -> None:
    log.error("%s failed", what, exc_info=error)


def refusal(error: Refused) -> dict[str, str]:
    return {"code": error.code, "text": printable(error.text)}


class Engine:
    """The handlers of a service and the format of its state."""

    def __init__(self, name: str, state: type, version: int, release: str) -> None:
        if not (isinstance(state, type) and (dataclasses.is_dataclass(state) or is_model(state))):
            raise TypeError("the state of a service must be a dataclass or a Pydantic model")
        self.name, self.version, self.release = name, version, release
        self.new_state: Callable[[], Any] = state
        self._state_type = state
        self.decode, self.encode = codec(state, "keep")
        self.handlers: dict[str, dict[str, Handler]] = {"command": {}, "alarm": {}, "answer": {}, "effect": {}}
        self.upgrades: dict[int, Callable[[Any], Any]] = {}
        self.entry_upgrades: dict[str, Callable[[Any], Any]] = {}  # by collection
        self.upgraded_collections: dict[str, Collection[Any]] = {}
        self.migrate: Callable[[Any, Turn], None] | None = None
        self._declared: list[str] | None = None  # before the first turn, in which a handler may construct more
        try:
            self._initial = self.encode(state())
        except (TypeError, ValueError) as error:
            raise TypeError(f"{state.__name__}() must be the state of a new entity: {error}") from None
        if generates(lambda: self.encode(state()), self._initial):
            self._initial = None
        self._constant: set[tuple[int, frozenset[str]]] = set()  # versions and missing fields that generate nothing

    def describe(self, checks: bool = False) -> bytes:
        reads = sorted(name for name, handler in self.handlers["command"].items() if handler.read)
        description = {"v": 1, "name": self.name, "release": self.release, "version": self.version, "reads": reads}
        return dumps({**description, "checks": True} if checks else description)

    def load(self, stored: Any, version: int, on_upgraded: Callable[[Any], None] | None = None) -> Any:
        """Upgrades and decodes a stored state. `on_upgraded` sees it in between."""
        if version > self.version:
            raise ValueError(f"the state has version {version}, and this code knows only up to {self.version}")
        try:
            for old in range(version, self.version):
                if old not in self.upgrades:
                    raise ValueError(f"the state has version {old}: declare @service.upgrade({old})")
                stored = self.upgrades[old](stored)
            if on_upgraded is not None:
                on_upgraded(stored)
            return self.decode(stored)
        except Mismatch as error:
            of = f" of version {version}" if version < self.version else ""
            raise error.within(f"the stored state{of} at $") from None

    def turns(
        self, type: str, entities: list[dict[str, Any]], report: Report = log_failure, *, strict: bool = False
    ) -> bytes:
        """Returns the answer to a request. With `strict`, a turn fails if it changes a value and does not set it."""
        if self._declared is None:
            self._declared = sorted(DECLARED)
        parts = []
        room = FULL_ANSWER
        for entity in entities:
            parts.append(part := self._entity(type, entity, room, report, strict))
            room -= len(part)
        return b'{"entities":[%b]}' % b",".join(parts)

    def _entity(self, type: str, entity: dict[str, Any], room: int, report: Report, strict: bool) -> bytes:
        new = "state" not in entity
        try:
            if entity["turns"] and entity["turns"][0].get("answer") == CHECK:
                return dumps({"turns": [{"reply": self._check(entity)}]})
            kept = Kept.latest
            state = self.new_state() if new else self.load(entity["state"], entity["version"])
            has_unknown = Kept.latest is not kept
            committed = self.encode(state)
            if derived := new or committed != entity["state"] or entity["version"] != self.version:
                state = None  # it has defaults, which a default_factory may share between entities
        except Exception as error:
            report(f"loading {type} {entity['id']!r}", error)
            if entity.get("version", 1) > self.version:  # tells the node to try another replica
                return b'{"version":%d,"turns":[%b]}' % (self.version, _failure(error))
            return b'{"turns":[%b]}' % _failure(error)
        changed = False
        outcomes = []
        views: dict[str, View] = {}
        needs: tuple[bytes, ...] = ()
        errors: tuple[tuple[str, Exception], ...] = ()  # not reported after a need, since the turns then run again
        for request in entity["turns"]:
            turn = Turn(self.handlers, type, entity, request, new and not changed, views, self.entry_upgrades)
            turn._copies = Copies() if strict else None
            kind = "command" if "command" in request else "alarm" if "alarm" in request else "answer"
            name = request[kind]
            deleted = commits = False
            try:
                if state is None:
                    state = self.decode(committed)
                used, state = state, None
                outcome, after = self._turn(kind, name, request.get("message"), used, turn)
                if after is not None:
                    deleted = "delete" in turn._work
                    # Python finds 1, 1.0 and True equal, and ignores the order of keys.
                    if not deleted and (after != committed or dumps(after) != dumps(committed)):
                        if has_unknown:
                            how_to_drop = "raise the version and drop the field in an upgrade"
                            check_kept(self._state_type, committed, after, how_to_drop)
                        state = self._reload(after)
                        committed, changed = after, True
                    elif derived and not changed and not deleted:
                        # The turn may have set a field to its default, which indexes see only once it is stored.
                        # A new entity needs a state beside its entries, or to keep a generated value.
                        changed = not new or "writes" in turn._work or self._is_generated()
                    if "append" in turn._work:
                        entity["next"] = turn.next_position
                    commits = True
                elif derived and not new and not changed and outcome.startswith(b'{"reply"'):
                    changed = self._loads_generated(entity, committed)  # the next read must see the same
            except Stop:
                outcome = b""
            except BadMessage as error:
                outcome = dumps({"bad": printable(str(error))})
            except Exception as error:
                errors += ((f"{kind} {name!r} of {type} {entity['id']!r}", error),)
                outcome = _failure(error)
            if views:
                for view in views.values():
                    if view.need and view.need not in needs:
                        needs += (view.need,)
                        room -= len(view.need)
                    view.end_turn(commits)
            outcomes.append(outcome)
            room -= len(outcome)
            if deleted:
                changed = False
            if deleted or room <= 0:
                break
        if needs:
            return b'{"need":[%b]}' % b",".join(needs)
        for what, cause in errors:
            report(what, cause)
        if changed:
            return b'{"version":%d,"state":%b,"turns":[%b]}' % (self.version, dumps(committed), b",".join(outcomes))
        return b'{"turns":[%b]}' % b",".join(outcomes)

    def _check(self, entity: dict[str, Any]) -> dict[str, Any]:
        """Handles CHECK. A class that cannot keep unknown fields refuses them, and they are named all the same."""
        stored = None

        def keep(upgraded: Any) -> None:
            nonlocal stored
            stored = upgraded

        try:
            self.encode(self.load(entity["state"], entity["version"], keep) if "state" in entity else self.new_state())
        except Mismatch as error:
            with contextlib.suppress(Mismatch):
                fields = compare_fields(self._state_type, stored)
                if fields["unknown"]:
                    return {**fields, "unreadable": printable(str(error))}
            raise
        fields = compare_fields(self._state_type, stored)
        if entity["turns"][0].get("message") == "collections":
            fields["collections"] = self._declared or []
        return fields

    def _is_generated(self) -> bool:
        """Reports whether new entities may have different states, as with a default from uuid4."""
        if self._initial is not None and self.encode(self.new_state()) != self._initial:
            self._initial = None  # for good: a clock or a die may repeat itself
        return self._initial is None

    def _loads_generated(self, entity: dict[str, Any], loaded: Any) -> bool:
        """Reports whether loading has given a stored state a generated value."""
        lacking = entity["version"], frozenset(only_in(loaded, entity["state"]))
        if lacking in self._constant:
            return False
        if generates(lambda: self.encode(self.load(entity["state"], entity["version"])), loaded):
            return True
        if len(self._constant) >= MAX_CONSTANT:
            self._constant.clear()
        self._constant.add(lacking)
        return False

    def _reload(self, form: Any) -> Any:
        """Decodes a state before it is committed. If that failed later, no turn could load the entity to repair it."""
        try:
            return self.decode(form)
        except Mismatch as error:
            raise error.within("state") from None

    def _upgrade_step(self, _state: Any, turn: Turn, step: dict[str, Any]) -> list[str]:
        """Handles UPGRADE. The state is upgraded and migrated as in any turn."""
        known = self.upgraded_collections
        if step.get("defaults"):
            known = {name: c for name in self._declared or () if (c := DECLARED[name]) is not None} | known
        if step["collection"] in known:
            known[step["collection"]]._store_upgraded(turn, step["keys"])
        return sorted(known)

    def _turn(self, kind: str, name: str, message: Any, state: Any, turn: Turn) -> tuple[bytes, Any]:
        """Returns the outcome, and the JSON form of the state if the turn commits."""
        handler = self.handlers[kind].get(alarm_handler(self.handlers[kind], name) if kind == "alarm" else name)
        if handler is None and (kind, name) == ("answer", UPGRADE):
            handler = Handler(self._upgrade_step, leading=2, decode=dict, spread=False, read=False)
        if handler is None:
            raise BadMessage(f"unknown {kind} {name!r:.60}: want {', '.join(sorted(self.handlers[kind])) or 'none'}")
        if handler.decode is not None:
            try:
                message = handler.decode(message)
            except Mismatch as error:
                raise BadMessage(str(error.within(name))) from None
            except RecursionError:
                raise BadMessage(f"{name}: the message is nested too deeply") from None
        work = turn._work
        try:
            if self.migrate is not None:
                self.migrate(state, turn)
                if handler.read:
                    work.clear()
            reply = handler.call((state, turn), message)
        except Refused as error:
            if not error.keep or handler.read:
                return dumps({"refused": refusal(error)}), None
            _collect_writes(turn)
            outcome = dumps({"refused": refusal(error), "keep": True, **work})
        else:
            if turn._views:
                _collect_writes(turn)
            try:
                reply = to_json(reply)
            except Mismatch as error:
                raise error.within("reply") from None
            outcome = b'{"reply":%d}' % reply if type(reply) is int and not work else dumps({"reply": reply, **work})
        if handler.read:
            if work:
                raise TypeError(
                    "a read cannot write, set alarms, send, append, request effects or delete: use @service.command"
                )
            return outcome, None
        if turn._copies and "delete" not in work:
            turn._copies.check()
        try:
            return outcome, self.encode(state)
        except Mismatch as error:
            raise error.within("state") from None


def _collect_writes(turn: Turn) -> None:
    """Adds the writes to the turn's work. It raises Stop again if the handler has caught it."""
    views = turn._views.values()
    if any(view.need for view in views):
        raise Stop
    if "delete" in turn._work:
        turn._work.pop("writes", None)
    elif "writes" in turn._work:
        turn._work["writes"] = [write for view in views for write in view.writes()]


def _failure(error: Exception) -> bytes:
    return dumps({"failed": printable(str(error) if type(error) is Mismatch else f"{type(error).__name__}: {error}")})
