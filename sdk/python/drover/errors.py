"""The exceptions that services raise and that clients get."""

from datetime import UTC, datetime, timedelta
from email.utils import parsedate_to_datetime
from typing import Any


class DroverError(Exception):
    """The base of the exceptions below."""

    problem: dict[str, Any] | None = None
    """The error response of the node (RFC 9457), if there was one."""


class Refused(DroverError):
    """A final, negative reply. Raise it in a handler; the changes of the turn are undone unless `keep` is set."""

    def __init__(self, code: str, text: str = "", *, keep: bool = False) -> None:
        if not isinstance(code, str) or not 0 < len(code.encode()) <= 200:
            raise ValueError("the code of a refusal must be a string of 1 to 200 bytes")
        super().__init__(code, text)
        self.code = code
        self.text = str(text) or code
        self.keep = keep

    def __str__(self) -> str:
        return self.code if self.text == self.code else f"{self.code}: {self.text}"


class RetryAfter(DroverError):
    """Raise it in an effect to fail the attempt, and to delay the next one by at least `wait`, up to an hour.

    `wait` may be the value of a Retry-After header. One that is missing or invalid counts as 0.
    """

    def __init__(self, wait: timedelta | str | None, text: str = "the effect asks for a later attempt") -> None:
        super().__init__(wait, text)
        if wait is None or isinstance(wait, str):
            # Commas join repeated headers, and also follow a date's weekday.
            wait = max(_parse_wait(value) for value in (wait or "").split(","))
        self.wait = min(max(wait, timedelta()), timedelta(hours=1))
        self.text = str(text)

    def __str__(self) -> str:
        return self.text


def _parse_wait(value: str) -> timedelta:
    """Converts seconds or an HTTP date, which is in UTC unless it names a zone."""
    try:
        if ":" not in value:
            return timedelta(seconds=min(float(value), 3600))
        date = parsedate_to_datetime(value)
        return date.replace(tzinfo=date.tzinfo or UTC) - datetime.now(UTC)
    except (ValueError, OverflowError):
        return timedelta()


class Failed(DroverError):
    """The handler has failed. A durable entity has kept nothing, and runs a retry with the same key again."""


class NotDone(DroverError):
    """The command has certainly not run."""


class BadMessage(NotDone):
    """The entity does not understand the command or its message. A handler may raise it too."""


class Rejected(NotDone):
    """The node has rejected the request, for example for its token, type or size. A retry will not help."""


class LogReplaced(Rejected):
    """The cursor belongs to another history of the log, as after a restore. Read the log again from the start."""


class Unavailable(NotDone):
    """No node could take the request before the deadline. It is safe to send it again."""


class Overloaded(Unavailable):
    """The cluster has more work than it can start in time. Send less, or allow more time."""


class UnknownOutcome(DroverError):
    """The command may or may not have run. If the type is durable, send it again with `key` to find out."""

    def __init__(self, text: str, key: str | None = None) -> None:
        super().__init__(text)
        self.key = key


class Trimmed(DroverError):
    """Entries of a log were trimmed before the follower got them. `first` is the oldest position that is kept."""

    def __init__(self, first: int) -> None:
        super().__init__(first)
        self.first = first

    def __str__(self) -> str:
        return f"the entries before position {self.first} have been trimmed: follow the log after {self.first - 1}"


class NotHeld(DroverError):
    """The worker does not hold the key's shard. The caller should look up the owner again."""


class Replaced(DroverError):
    """A newer process has taken the worker's name."""
