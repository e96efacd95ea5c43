"""What a handler knows about its turn, and the follow-up work that it can request."""

import threading
from collections.abc import Container, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from typing import Any

from ._json import Mismatch, check_str, to_json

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


class _Cancellable:
    """Holds the event outside the fields of Effect, so that these remain plain data."""

    __slots__ = ("_cancelled",)

    def __post_init__(self) -> None:
        self._cancelled: threading.Event
        object.__setattr__(self, "_cancelled", threading.Event())

    @property
    def cancelled(self) -> threading.Event:
        """Is set when the attempt has timed out or the node has gone. An async handler is also cancelled."""
        return self._cancelled


@dataclass(frozen=True, slots=True)
class Effect(_Cancellable):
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

    __slots__ = ("_declared", "_entity", "_request", "_type", "_work", "new")

    def __init__(
        self,
        declared: Mapping[str, Container[str]],
        type: str,
        entity: dict[str, Any],
        request: dict[str, Any],
        new: bool,
    ) -> None:
        self._declared = declared
        self._type = type
        self._entity = entity
        self._request = request
        self._work: dict[str, Any] = {}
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
    ) -> None:
        """Requests an effect, which runs until it returns or refuses. The answer handler `then` gets the result.

        `context` comes back as `turn.context`, and `id` is for `cancel_effect`. Each attempt has `timeout`. After
        `attempts` failures, the answer is the refusal "gave-up".
        """
        work = {"name": self._handled("effect", name), "message": outgoing(message)}
        if id is not None:
            work["id"] = check_name("the ID of an effect", id)
        if timeout is not None:
            if not isinstance(timeout, timedelta) or not MILLISECOND <= timeout <= timedelta(hours=1):
                raise ValueError("timeout must be a timedelta from a millisecond to an hour")
            work["timeout"] = timeout // MILLISECOND
        if attempts is not None:
            if type(attempts) is not int or not 1 <= attempts <= 1_000_000:
                raise ValueError("attempts must be an integer from 1 to 1000000")
            work["attempts"] = attempts
        self._request_work("effects", work, then, context)

    def cancel_effect(self, id: str) -> None:
        """Ends the unfinished effects of earlier turns that have this ID. Their answer is the refusal "cancelled"."""
        self._work.setdefault("cancel", []).append(check_name("the ID of an effect", id))

    def delete(self) -> None:
        """Deletes the state and the alarms, except those set afterwards. Sends and effects still complete."""
        self._work.pop("alarms", None)
        self._work["delete"] = True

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
