"""The W3C trace context of a call."""

import re
from collections.abc import Callable
from typing import NamedTuple

InjectTrace = Callable[[dict[str, str]], object]
"""Writes traceparent and tracestate into a dictionary, as `opentelemetry.propagate.inject` does."""

_PARENT = re.compile(r"[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-([0-9a-f]{2})(-[!-~]{0,200})?")
_STATE = re.compile(r"[ -~]{1,512}")


class Trace(NamedTuple):
    headers: str = ""
    sampled: bool = False
    """A sampled call needs a request of its own, since a batch has only one trace."""


NO_TRACE = Trace()


def current_trace(inject: InjectTrace | None) -> Trace:
    """Leaves out invalid values, which must not fail a call."""
    if inject is None:
        return NO_TRACE
    values: dict[str, str] = {}
    inject(values)
    if not (parent := _PARENT.fullmatch(values.get("traceparent") or "")):
        return NO_TRACE
    headers = f"traceparent: {parent[0]}\r\n"
    if state := _STATE.fullmatch(values.get("tracestate") or ""):
        headers += f"tracestate: {state[0]}\r\n"
    return Trace(headers, int(parent[1], 16) % 2 == 1)
