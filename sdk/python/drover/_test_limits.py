"""The limits that a node applies to the state and the work of a turn; see docs/reference/limits.md."""

from typing import Any

from ._json import dumps
from ._test_entries import limit
from .errors import Failed, Refused

_MAX_STATE = _MAX_ENTRY = 1 << 20
_MAX_UPGRADED_STATE = _MAX_ALARM_BYTES = 4 << 20
_MAX_APPENDS = 10_000
_MAX_ALARMS = 1000
_MAX_SEND = (5 << 20) - 256
_MAX_CONTEXT = 16 << 10
_MAX_ANSWER = 8 << 20


def check_limits(
    before: dict[str, Any], alarms: dict[str, Any], after: dict[str, Any], outcome: dict[str, Any]
) -> None:
    """Raises if a node would not accept a turn. `before` and `after` have a state and its version, or are empty."""
    sends = outcome.get("sends", []) + outcome.get("tells", [])
    if len(dumps([after, outcome])) > _MAX_ANSWER:
        raise Failed("the answer has more than 8 MiB: do less in one turn")
    if any(len(dumps(work.get("context"))) > _MAX_CONTEXT for work in sends + outcome.get("effects", [])):
        raise Failed("a context has more than 16 KiB: keep the data in the state")
    if after:
        upgraded = before and after["version"] > before["version"]
        most = _MAX_UPGRADED_STATE if upgraded else max(_MAX_STATE, len(dumps(before.get("state"))))
        limit(len(dumps(after["state"])), most, "bytes in the state")
    values = outcome.get("append", ())
    if len(values) > _MAX_APPENDS or any(len(dumps(value)) > _MAX_ENTRY for value in values):
        raise Refused("too-large", f"a turn can append {_MAX_APPENDS} entries of up to 1 MiB each")
    for send in sends:
        limit(1 + len(dumps({send["command"]: send["message"]})), _MAX_SEND, "bytes in a Send")
    alarms = ({} if outcome.get("delete") else alarms) | outcome.get("alarms", {})
    sizes = [1 + len(dumps({name: alarm["message"]})) for name, alarm in alarms.items() if alarm]
    limit(len(sizes), _MAX_ALARMS, "alarms of an entity")
    limit(sum(sizes), _MAX_ALARM_BYTES, "bytes in the alarms of an entity")
