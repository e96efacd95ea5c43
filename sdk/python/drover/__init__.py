"""Write durable services and workers for Drover, and call them. See docs/services/python.md in Drover's repository."""

from ._app import App
from ._blocking import Client
from ._client import AsyncClient, Page
from ._collection import Collection, Item
from ._log import CursorEntry, CursorPage, Entry, LogPage
from ._names import NamedShard, ShardStatus
from ._owners import Owner
from ._query import Match, MatchPage
from ._service import Service
from ._shard import Shard
from ._turn import Effect, Turn
from ._worker import Worker
from .errors import (
    BadMessage,
    DroverError,
    Failed,
    LogReplaced,
    NotDone,
    NotHeld,
    Overloaded,
    Refused,
    Rejected,
    Replaced,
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
    "NamedShard",
    "NotDone",
    "NotHeld",
    "Overloaded",
    "Owner",
    "Page",
    "Refused",
    "Rejected",
    "Replaced",
    "RetryAfter",
    "Service",
    "Shard",
    "ShardStatus",
    "Trimmed",
    "Turn",
    "Unavailable",
    "UnknownOutcome",
    "Worker",
]
