"""What a handler knows about its turn, and the follow-up work that it can request."""

import threading
from collections.abc import Callable, Container, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from types import MappingProxyType
from typing import Any

from ._copies import Copies
from ._json import Mismatch, check_str, to_json
from ._log import Entry, check_position
from ._view import View

EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
MILLISECOND = timedelta(milliseconds=1)


def check_name(what: str, name: str, limit: int = 200) -> str:
    if not isinstance(name, str) or not 0 < len(check_str(name).encode()) <= limit:
        raise ValueError(f"{what} must be a string of 1 to {limit} bytes")
    return name


def outgoing(message: object) -> Any:
    try:
        return to_json(message)
    except Mismatch as error:
        raise error.within("message") from None


class _Attempt:
    """Holds the event and the log outside the fields of Effect, so that these remain small and plain data."""

    __slots__ = ("_cancelled", "_log")

    def __post_init__(self) -> None:
        self._cancelled: threading.Event
        object.__setattr__(self, "_cancelled", threading.Event())
        self._log: list[Entry]
        object.__setattr__(self, "_log", [])

    @property
    def cancelled(self) -> threading.Event:
        """Is set when the attempt has timed out or the node has gone. An async handler is also cancelled."""
        return self._cancelled

    @property
    def log(self) -> list[Entry]:
        """The entries that `log_after` has asked for. Their values are plain JSON."""
        return self._log


@dataclass(frozen=True, slots=True)
class Effect(_Attempt):
    """One attempt at outside work. All attempts have the same `key`: pass it on as an idempotency key."""

    type: str
    id: str
    key: str
    traceparent: str | None = None
    """The W3C trace context of this attempt, within a trace."""
    tracestate: str | None = None
    attempt: int = 1
    """The number of this attempt."""


class Turn:
    """One run of a handler. The work that it requests starts only once the turn is committed."""

    __slots__ = (
        "_copies",
        "_declared",
        "_entity",
        "_entry_upgrades",
        "_newer",
        "_request",
        "_type",
        "_views",
        "_work",
        "new",
    )

    def __init__(
        self,
        declared: Mapping[str, Container[str]],
        type: str,
        entity: dict[str, Any],
        request: dict[str, Any],
        new: bool,
        views: dict[str, View] | None = None,
        entry_upgrades: Mapping[str, Callable[[Any], Any]] = MappingProxyType({}),
    ) -> None:
        self._entry_upgrades = entry_upgrades
        self._declared = declared
        self._type = type
        self._entity = entity
        self._request = request
        self._views = {} if views is None else views
        self._work: dict[str, Any] = {}  # "writes" stays empty until the handler has returned
        self._copies: Copies | None = None  # only in strict mode
        self._newer: dict[tuple[str, str], Any] = {}  # the entries that were read and may have unknown fields
        self.new = new
        """Whether the entity has no stored state yet."""

    @property
    def type(self) -> str:
        """The name of the entity's type in node.toml."""
        return self._type

    @property
    def id(self) -> str:
        """The ID of the entity."""
        return str(self._entity["id"])

    @property
    def epoch(self) -> int:
        """The epoch of the shard's owner. It grows when the shard moves."""
        return int(self._entity["epoch"])

    @property
    def key(self) -> str | None:
        """The idempotency key of the command, if it has one."""
        return self._request.get("key")

    @property
    def turn_id(self) -> str:
        """Unique within the entity, and the same each time the handler runs to fetch entries. Use it for new keys."""
        unique = self.key or self._request.get("nonce")
        if not unique:
            raise RuntimeError(
                "the node has sent no ID for this turn: upgrade the nodes, or send the command with an idempotency key"
            )
        return f"{self.now_ms}-{unique}"

    @property
    def context(self) -> Any:
        """In an answer, the `context` of its Send or effect, as plain JSON."""
        return self._request.get("context")

    @property
    def traceparent(self) -> str | None:
        """The W3C trace context, within a trace. It is for telemetry only, and must not affect the outcome."""
        return self._request.get("traceparent")

    @property
    def tracestate(self) -> str | None:
        """The vendors' entries that belong to `traceparent`."""
        return self._request.get("tracestate")

    @property
    def now(self) -> datetime:
        """The node's time, in UTC. Use it instead of the clock, so that tests and shadows see the same time."""
        return EPOCH + self.now_ms * MILLISECOND

    @property
    def now_ms(self) -> int:
        """The same time, in milliseconds since 1970."""
        return int(self._request["now"])

    @property
    def next_position(self) -> int:
        """The position that the next entry of the log gets."""
        return self._first_position() + len(self._work.get("append", ()))

    def append(self, value: object) -> int:
        """Adds a value, as JSON of at most 1 MiB, to the entity's log, and returns its position."""
        position = self.next_position
        try:
            entry = to_json(value)
        except Mismatch as error:
            raise error.within("entry") from None
        self._work.setdefault("append", []).append(entry)
        return position

    def trim(self, position: int) -> None:
        """Removes the log's entries up to and including a position."""
        self._first_position()
        if check_position(position) > self._work.get("trim", 0):
            self._work["trim"] = position

    def set_alarm(self, name: str, when: timedelta | datetime | int, message: object = None) -> None:
        """Sets or replaces an alarm: after a timedelta, at a datetime, or at milliseconds since 1970."""
        if isinstance(when, timedelta):
            when = self.now_ms + when // MILLISECOND
        elif isinstance(when, datetime) and when.utcoffset() is not None:
            when = (when - EPOCH) // MILLISECOND
        elif type(when) is not int or not -(2**63) <= when < 2**63:
            raise ValueError("an alarm needs a timedelta, a datetime with a time zone, or milliseconds since 1970")
        alarm = {"at": when, "message": outgoing(message)}
        self._handled("alarm", alarm_handler(self._declared["alarm"], check_name("the name of an alarm", name)))
        self._work.setdefault("alarms", {})[name] = alarm

    def cancel_alarm(self, name: str) -> None:
        """Cancels an alarm, if it is set."""
        self._work.setdefault("alarms", {})[check_name("the name of an alarm", name)] = None

    def send(
        self,
        type: str,
        id: str,
        command: str,
        message: object = None,
        *,
        then: str | None = None,
        context: object = None,
    ) -> None:
        """Sends a command that takes effect exactly once. The answer handler `then` gets the reply or refusal."""
        self._request_work("sends", _command(type, id, command, message), then, context)

    def tell(self, type: str, id: str, command: str, message: object = None) -> None:
        """Sends a command at most once, without an answer."""
        self._request_work("tells", _command(type, id, command, message), None, None)

    def effect(
        self,
        name: str,
        message: object = None,
        *,
        then: str | None = None,
        context: object = None,
        id: str | None = None,
        timeout: timedelta | None = None,
        attempts: int | None = None,
        log_after: int | None = None,
        retry_delay: timedelta | None = None,
    ) -> None:
        """Requests an effect, which runs until it returns or refuses. The answer handler `then` gets the result.

        `context` comes back as `turn.context`, and `id` is for `cancel_effect`. Each attempt has `timeout`. After
        `attempts` failures, the answer is the refusal "gave-up". `effect.log` has the entries after the position
        `log_after`, up to the last one of this turn. `retry_delay` follows the first failure, and doubles up to a
        minute.
        """
        work = {"name": self._handled("effect", name), "message": outgoing(message)}
        if id is not None:
            work["id"] = check_name("the ID of an effect", id)
        for option, member, value in ("timeout", "timeout", timeout), ("retry_delay", "retryDelay", retry_delay):
            if value is not None:
                if not isinstance(value, timedelta) or not MILLISECOND <= value <= timedelta(hours=1):
                    raise ValueError(f"{option} must be a timedelta from a millisecond to an hour")
                work[member] = value // MILLISECOND
        if attempts is not None:
            if type(attempts) is not int or not 1 <= attempts <= 1_000_000:
                raise ValueError("attempts must be an integer from 1 to 1000000")
            work["attempts"] = attempts
        if log_after is not None:
            self._first_position()
            work["log"] = {"after": check_position(log_after)}
        self._request_work("effects", work, then, context)

    def cancel_effect(self, id: str) -> None:
        """Ends the unfinished effects of earlier turns that have this ID. Their answer is the refusal "cancelled"."""
        self._work.setdefault("cancel", []).append(check_name("the ID of an effect", id))

    def delete(self) -> None:
        """Deletes the state, collections, log, and alarms except those set afterwards. Sends and effects go on."""
        self._work.pop("alarms", None)
        self._work["delete"] = True

    def _first_position(self) -> int:
        if "next" not in self._entity:
            raise RuntimeError(
                "logs need a newer node, and cluster version 8: upgrade the nodes, then run drover cluster upgrade"
            )
        return int(self._entity["next"])

    def _request_work(self, kind: str, work: dict[str, Any], then: str | None, context: object) -> None:
        if then is not None:
            work["then"] = self._handled("answer", then)
            if context is not None:
                work["context"] = outgoing(context)
        self._work.setdefault(kind, []).append(work)

    def _handled(self, kind: str, name: str) -> str:
        if name not in self._declared[kind]:
            raise ValueError(f"the service has no {kind} {name!r}: declare it with @service.{kind}")
        return name


def alarm_handler(handlers: Container[str], name: str) -> str:
    """Returns the name of the handler for an alarm, which may have an item, as in "remind:7"."""
    while name not in handlers and ":" in name:
        name = name.rpartition(":")[0]
    return name


def _command(type: str, id: str, command: str, message: object) -> dict[str, Any]:
    return {
        "type": check_name("a type", type),
        "id": check_name("an ID", id, 1024),
        "command": check_name("a command", command),
        "message": outgoing(message),
    }
