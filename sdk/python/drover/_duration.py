"""A timedelta as an ISO 8601 duration. Unlike a float of seconds, that is exact at any length."""

import re
from datetime import timedelta

_FORM = re.compile(r"(-?)P(?=.)(?:(\d+)D)?(?:T(?=.)(?:(\d+)H)?(?:(\d+)M)?(?:(\d+)(?:\.(\d{1,6}))?S)?)?", re.ASCII)


def format_duration(value: timedelta) -> str:
    seconds, rest = divmod(abs(value), timedelta(seconds=1))
    fraction = f".{rest.microseconds:06}".rstrip("0").rstrip(".")
    return f"{'-' if value.days < 0 else ''}PT{seconds}{fraction}S"


def parse_duration(text: str) -> timedelta:
    """Raises ValueError or OverflowError. Months and years are invalid, since they have no fixed length."""
    match = _FORM.fullmatch(text)
    if match is None:
        raise ValueError("not a duration")
    sign, *whole, fraction = match.groups("0")
    days, hours, minutes, seconds = map(int, whole)
    value = timedelta(days, seconds, int(fraction.ljust(6, "0")), minutes=minutes, hours=hours)
    return -value if sign else value
