"""Finds the owner of a key in a cached shard map. Unlike the router, it never connects to an owner."""

import asyncio
import math
from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple

from ._routing import MAP_RESTART
from ._xxh64 import xxh64
from .errors import DroverError, Rejected, Unavailable

INTERVAL = 0.2  # the least time between two requests for the map
MAX_AGE = 10.0  # from which a use of the map has it fetched again, in the background


class Owner(NamedTuple):
    """The worker or node that owns a shard."""

    name: str
    address: str
    """As a worker has given it, which may be empty; or the HTTP address of a node."""
    shard: int
    epoch: int


class _Map(NamedTuple):
    owners: list[Owner | None]
    separator: bytes
    cluster: object
    revision: int
    names: dict[bytes, Owner | None] | None  # None unless the shards have names
    paused: set[bytes]


class Owners:
    """The map of one type."""

    def __init__(self, type: str, get: Callable[[], Awaitable[Any]]) -> None:
        self.fetch: asyncio.Task[DroverError | None] | None = None  # the latest, which callers share
        self._type, self._get = type, get
        self._map: _Map | None = None
        self._fetched = -math.inf
        self._checked = -math.inf  # the start of the last fetch that succeeded
        self._ready_at = -math.inf  # for the next request

    async def owner(self, key: bytes, refresh: bool, deadline: float) -> Owner:
        now = asyncio.get_running_loop().time
        if not refresh and (owner := self._find(key)):
            if now() - self._checked > MAX_AGE:
                self._refresh()
            return owner
        began, reason = now(), "no node has answered with the shard map"
        while now() < deadline:
            fetch = self._refresh()
            await asyncio.wait([fetch], timeout=deadline - now())
            if not fetch.done():
                break
            if fetch.cancelled():
                raise Unavailable("the client was closed")
            error = fetch.result()
            if error and not isinstance(error, Unavailable):
                raise error
            if not error and (owner := self._find(key)):
                return owner
            if not error and self._checked >= began:  # an earlier fetch may miss a put
                self._check_name(key)
            reason = str(error or "the key's shard has no owner")
        raise Unavailable(f"type {self._type}: {reason}")

    def _find(self, key: bytes) -> Owner | None:
        if not self._map:
            return None
        if self._map.names is not None:
            return self._map.names.get(key)
        owners, separator = self._map.owners, self._map.separator
        return owners[xxh64(key.partition(separator)[0] if separator else key) % len(owners)]

    def _check_name(self, key: bytes) -> None:
        if not self._map or self._map.names is None:
            return
        name = key.decode(errors="replace")
        if key not in self._map.names:
            raise Rejected(f"type {self._type} has no shard {name!r}: put it first")
        if key in self._map.paused:
            raise Rejected(f"shard {name!r} of type {self._type} is paused: resume it")

    def _refresh(self) -> asyncio.Task[DroverError | None]:
        if not self.fetch or self.fetch.done():
            self.fetch = asyncio.create_task(self._fetch())
        return self.fetch

    async def _fetch(self) -> DroverError | None:
        now = asyncio.get_running_loop().time
        await asyncio.sleep(max(self._ready_at - now(), 0))
        began = now()
        try:
            new, old = _parse(await self._get()), self._map
        except DroverError as error:
            return error
        finally:
            self._ready_at = now() + INTERVAL
        self._checked = began
        lags = old and old.cluster == new.cluster and new.revision < old.revision
        if not lags or now() - self._fetched >= MAP_RESTART:
            self._map, self._fetched = new, now()
        return None


def _parse(view: Any) -> _Map:
    try:
        nodes = [
            (str(node["name"]), str(node.get("address") or node.get("http") or "")) for node in view["nodes"] or []
        ]

        def owner(index: int, shard: int, epoch: int) -> Owner | None:
            return Owner(nodes[index][0], nodes[index][1], int(shard), int(epoch)) if index >= 0 else None

        owners = [
            owner(index, shard, epoch)
            for shard, (index, epoch) in enumerate(zip(view["owners"], view["epochs"], strict=True))
        ]
        revision, separator = int(view["revision"]), str.encode(view.get("key_separator") or "")
        named = {str.encode(each["name"]): each for each in view.get("names", [])}
        names = {name: owner(each["owner"], each["shard"], each["epoch"]) for name, each in named.items()}
        paused = {name for name, each in named.items() if each.get("paused")}
        if 0 < len(owners) == view["shards"]:
            return _Map(owners, separator, view.get("cluster"), revision, names if "names" in view else None, paused)
    except (LookupError, TypeError, ValueError):
        pass
    raise Unavailable("the answer is not a shard map: check the address")
