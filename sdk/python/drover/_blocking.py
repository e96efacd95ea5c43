"""The blocking client. It runs an AsyncClient in a thread, so the calls of many threads share batches."""

import contextlib
import functools
import itertools
import os
import ssl
from collections.abc import AsyncGenerator, Callable, Generator, Iterable
from typing import Any, Literal, Self, TypeVar, Unpack, overload

from ._background import BackgroundLoop, Stopped
from ._batches import Batches
from ._client import AsyncClient, Page
from ._http import Token, tls_context
from ._log import CursorEntry, CursorPage, Entry
from ._names import NamedShard, ShardStatus
from ._owners import Owner
from ._query import Match, MatchPage, Query
from ._trace import InjectTrace
from .errors import Refused

T = TypeVar("T")


class Client:
    """Calls entities, with the arguments and methods of `AsyncClient`. Threads may share it, and it survives a fork.

    Close it with `close` or `with`.
    """

    def __init__(
        self,
        addresses: str | Iterable[str] = "127.0.0.1:8080",
        *,
        token: Token = None,
        timeout: float = 30,
        direct: bool = True,
        ca_file: str | os.PathLike[str] | None = None,
        tls: ssl.SSLContext | None = None,
        trace: InjectTrace | None = None,
    ) -> None:
        tls = tls_context(ca_file, tls)  # read once: a forked child may have no access to the file
        nodes = [addresses] if isinstance(addresses, str) else list(addresses)
        self._create = functools.partial(
            AsyncClient, nodes, token=token, timeout=timeout, direct=direct, tls=tls, trace=trace
        )
        self._clients = {os.getpid(): self._create()}  # a child must neither use nor close its parent's connections
        self._loop = BackgroundLoop("drover-client")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def close(self) -> None:
        """Closes the connections. Calls in flight end with UnknownOutcome or Unavailable, and watches end."""
        self._loop.stop(self._client.aclose)

    @property
    def _client(self) -> AsyncClient:
        return self._clients.get(os.getpid()) or self._clients.setdefault(os.getpid(), self._create())

    @overload
    def ask(
        self,
        type: str,
        id: str,
        command: str,
        message: object = None,
        *,
        key: str | None = None,
        timeout: float | None = None,
        returns: type[T],
    ) -> T: ...
    @overload
    def ask(
        self,
        type: str,
        id: str,
        command: str,
        message: object = None,
        *,
        key: str | None = None,
        timeout: float | None = None,
        returns: object = None,
    ) -> Any: ...
    def ask(
        self,
        type: str,
        id: str,
        command: str,
        message: object = None,
        *,
        key: str | None = None,
        timeout: float | None = None,
        returns: Any = None,
    ) -> Any:
        """Runs a command and returns its reply, as JSON or converted to the type `returns`.

        It runs at most once however often it is retried, under `key` or a random idempotency key. Raises Refused,
        Failed, a subclass of NotDone, or UnknownOutcome.
        """
        return self._loop.run(self._client.ask(type, id, command, message, key=key, timeout=timeout, returns=returns))

    @overload
    def read(
        self,
        type: str,
        id: str,
        command: str,
        message: object = None,
        *,
        timeout: float | None = None,
        returns: type[T],
    ) -> T: ...
    @overload
    def read(
        self,
        type: str,
        id: str,
        command: str,
        message: object = None,
        *,
        timeout: float | None = None,
        returns: object = None,
    ) -> Any: ...
    def read(
        self,
        type: str,
        id: str,
        command: str,
        message: object = None,
        *,
        timeout: float | None = None,
        returns: Any = None,
    ) -> Any:
        """Like `ask`, for a command that changes nothing. It has no key, and its outcome is never unknown."""
        return self._loop.run(self._client.read(type, id, command, message, timeout=timeout, returns=returns))

    def tell(self, type: str, id: str, command: str, message: object = None, *, timeout: float | None = None) -> None:
        """Hands a command to a node, and does not wait for it to run. It runs at most once."""
        self._loop.run(self._client.tell(type, id, command, message, timeout=timeout))

    def ask_router(self, router: str, message: object, *, timeout: float | None = None, returns: Any = None) -> Any:
        """Sends a message through a router, and returns the routee's reply. An unknown outcome is never retried."""
        return self._loop.run(self._client.ask_router(router, message, timeout=timeout, returns=returns))

    def tell_router(self, router: str, message: object, *, timeout: float | None = None) -> None:
        """Hands a message to a node, and does not wait for a routee. That gets it at most once."""
        self._loop.run(self._client.tell_router(router, message, timeout=timeout))

    @overload
    def watch(
        self,
        type: str,
        id: str,
        command: str,
        message: object = None,
        *,
        timeout: float | None = None,
        returns: type[T],
    ) -> Generator[T | Refused, None, None]: ...
    @overload
    def watch(
        self,
        type: str,
        id: str,
        command: str,
        message: object = None,
        *,
        timeout: float | None = None,
        returns: object = None,
    ) -> Generator[Any, None, None]: ...
    def watch(
        self,
        type: str,
        id: str,
        command: str,
        message: object = None,
        *,
        timeout: float | None = None,
        returns: Any = None,
    ) -> Generator[Any, None, None]:
        """Yields the reply or the refusal of a read, at once and whenever it changes.

        `timeout` is for the first answer. After that it reconnects for as long as it takes.
        """
        return self._iterate(self._client.watch(type, id, command, message, timeout=timeout, returns=returns))

    def read_log(
        self,
        type: str,
        id: str,
        *,
        after: int | str | None = None,
        before: int | Literal["end"] | None = None,
        limit: int = 100,
        timeout: float | None = None,
        returns: Any = None,
    ) -> CursorPage:
        """Returns up to `limit` entries of the log: the first after `after`, or the last before `before`.

        `after` is a position or a cursor. The values are JSON, or converted to the type `returns`.
        """
        return self._loop.run(
            self._client.read_log(type, id, after=after, before=before, limit=limit, timeout=timeout, returns=returns)
        )

    def follow(
        self,
        type: str,
        id: str,
        *,
        after: int | str | None = None,
        on_trimmed: Callable[[int], object] | None = None,
        on_edited: Callable[[int], object] | None = None,
        timeout: float | None = None,
        returns: Any = None,
    ) -> Generator[CursorEntry, None, None]:
        """Yields every committed entry after `after`, once and in order, including future ones.

        `after` is a position, a cursor or "end". It raises LogReplaced if the log's history is replaced.

        `on_edited` gets the time in ms when an operator changes the entity, and at the start the latest such time.
        If entries that it has not had are gone, it raises Trimmed, or calls `on_trimmed` with the oldest position and
        goes on. `timeout` is for the first connection. After that it reconnects for as long as it takes.
        """
        batches: Batches[CursorEntry | Callable[[], object]] = Batches()

        def deferred(callback: Callable[[int], object] | None) -> Callable[[int], object] | None:
            """Runs a callback in the consumer's thread, in order with the entries."""
            return None if callback is None else lambda number: batches.put(functools.partial(callback, number))

        trimmed, edited = deferred(on_trimmed), deferred(on_edited)
        source = self._client.follow(
            type, id, after=after, on_trimmed=trimmed, on_edited=edited, timeout=timeout, returns=returns
        )

        def entries() -> Generator[CursorEntry, None, None]:
            with contextlib.closing(self._iterate(batches.read(source))) as received:
                for item in itertools.chain.from_iterable(received):
                    if isinstance(item, CursorEntry):
                        yield item
                    else:
                        item()

        return entries()

    def ask_and_wait(
        self,
        type: str,
        id: str,
        command: str,
        message: object = None,
        *,
        until: Callable[[Any, Any], object],
        key: str | None = None,
        timeout: float | None = None,
    ) -> Entry:
        """Runs a command, and returns the first entry since then for which `until(value, reply)` is true.

        A call with the same key runs nothing again, and finds the same entry. If `timeout` passes without one, it
        raises UnknownOutcome with the key. `until` runs in the client's thread, and must not call the client.
        """
        return self._loop.run(
            self._client.ask_and_wait(type, id, command, message, until=until, key=key, timeout=timeout)
        )

    def list_ids(self, type: str, *, prefix: str = "") -> Generator[str, None, None]:
        """Yields the IDs of the entities that have a state, by shard and then by ID."""
        after = None
        while True:
            ids, after, _ = self.list_page(type, prefix=prefix, after=after)
            yield from ids
            if after is None:
                return

    def list_page(
        self,
        type: str,
        *,
        prefix: str = "",
        after: str | None = None,
        limit: int = 1000,
        partial: bool = False,
        timeout: float | None = None,
    ) -> Page:
        """Returns up to `limit` IDs. With `partial`, it skips shards that are unavailable instead of waiting."""
        return self._loop.run(
            self._client.list_page(type, prefix=prefix, after=after, limit=limit, partial=partial, timeout=timeout)
        )

    def find(self, type: str, index: str, **query: Unpack[Query]) -> Generator[Match, None, None]:
        """Yields the matches of `equal`, `from_`, `before` and `prefix`, in the order of the index."""
        after = None
        while True:
            matches, after, _ = self.find_page(type, index, after=after, **query)
            yield from matches
            if after is None:
                return

    def find_page(
        self,
        type: str,
        index: str,
        *,
        after: str | None = None,
        limit: int = 100,
        partial: bool = False,
        timeout: float | None = None,
        **query: Unpack[Query],
    ) -> MatchPage:
        """Returns up to `limit` matches. With `partial`, it skips shards that are unavailable instead of waiting."""
        return self._loop.run(
            self._client.find_page(type, index, after=after, limit=limit, partial=partial, timeout=timeout, **query)
        )

    def count(self, type: str, index: str, *, timeout: float | None = None, **query: Unpack[Query]) -> int:
        """Returns the number of matches. Its cost grows with that number."""
        return self._loop.run(self._client.count(type, index, timeout=timeout, **query))

    def owner(self, type: str, key: str, *, refresh: bool = False, timeout: float | None = None) -> Owner:
        """Returns the worker or node that owns a key's shard, and waits while there is none.

        It answers from a cached map, also while no node does. If the owner refuses a request or is unreachable, ask
        again with `refresh`, which fetches the map first. Concurrent calls share a fetch.
        """
        return self._loop.run(self._client.owner(type, key, refresh=refresh, timeout=timeout))

    def put_shards(self, type: str, *shards: NamedShard | ShardStatus, timeout: float | None = None) -> None:
        """Creates named shards, or changes the fields that they have."""
        self._loop.run(self._client.put_shards(type, *shards, timeout=timeout))

    def delete_shards(self, type: str, *names: str, timeout: float | None = None) -> None:
        """Stops named shards, and removes them. It ignores unknown names."""
        self._loop.run(self._client.delete_shards(type, *names, timeout=timeout))

    def pause_shards(self, type: str, *names: str, timeout: float | None = None) -> None:
        """Stops named shards until `resume_shards`."""
        self._loop.run(self._client.pause_shards(type, *names, timeout=timeout))

    def resume_shards(self, type: str, *names: str, timeout: float | None = None) -> None:
        """Lets paused shards start again."""
        self._loop.run(self._client.resume_shards(type, *names, timeout=timeout))

    def list_shards(self, type: str, *, prefix: str = "") -> Generator[ShardStatus, None, None]:
        """Yields the named shards, sorted by name."""
        return self._iterate(self._client.list_shards(type, prefix=prefix))

    def _iterate(self, values: AsyncGenerator[T, None]) -> Generator[T, None, None]:
        try:
            while True:
                yield self._loop.advance(values)
        except (StopAsyncIteration, Stopped):
            return
        finally:
            self._loop.discard(values)
