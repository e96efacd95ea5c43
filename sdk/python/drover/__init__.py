"""Write durable services for Drover, and call them. See docs/services/python.md in Drover's repository."""

from ._app import App
from ._service import Service
from ._turn import Effect, Turn
from .errors import BadMessage, DroverError, Failed, NotDone, Refused, Rejected, Unavailable, UnknownOutcome

__all__ = [
    "App",
    "BadMessage",
    "DroverError",
    "Effect",
    "Failed",
    "NotDone",
    "Refused",
    "Rejected",
    "Service",
    "Turn",
    "Unavailable",
    "UnknownOutcome",
]
