"""Write durable services for Drover, and call them. See docs/services/python.md in Drover's repository."""

from ._app import App
from ._blocking import Client
from ._client import AsyncClient, Page
from ._collection import Collection, Item
from ._log import CursorEntry, CursorPage, Entry, LogPage
from ._query import Match, MatchPage
from ._service import Service
from ._turn import Effect, Turn
from .errors import (
    BadMessage,
    DroverError,
    Failed,
    LogReplaced,
    NotDone,
    Overloaded,
    Refused,
    Rejected,
    RetryAfter,
    Trimmed,
    Unavailable,
    UnknownOutcome,
)

__all__ = [
    "App",
    "AsyncClient",
    "BadMessage",
    "Client",
    "Collection",
    "CursorEntry",
    "CursorPage",
    "DroverError",
    "Effect",
    "Entry",
    "Failed",
    "Item",
    "LogPage",
    "LogReplaced",
    "Match",
    "MatchPage",
    "NotDone",
    "Overloaded",
    "Page",
    "Refused",
    "Rejected",
    "RetryAfter",
    "Service",
    "Trimmed",
    "Turn",
    "Unavailable",
    "UnknownOutcome",
]
