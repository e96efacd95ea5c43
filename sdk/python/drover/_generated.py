"""Recognises defaults that are generated, such as a random ID or today's date."""

import sys
from collections.abc import Callable
from typing import Any

_CLOCKS = {"gmtime", "localtime", "now", "time", "time_ns", "today", "utcnow"}


def generates(make: Callable[[], Any], earlier: Any) -> bool:
    """Reports whether a function may return another JSON form than it has earlier.

    A date stays the same for a day, so it also watches for calls of the clock. Those are built in, and only a profiler
    sees them.
    """
    reads_clock = False

    def watch(_frame: object, event: str, function: Any) -> None:
        nonlocal reads_clock
        if event == "c_call" and function.__name__ in _CLOCKS:
            reads_clock = True

    if sys.getprofile() is not None:
        return bool(make() != earlier)
    sys.setprofile(watch)
    try:
        again = make()
    finally:
        sys.setprofile(None)
    return reads_clock or again != earlier
