"""The asyncio client. It performs the I/O that the routing core decides on."""

import asyncio
import contextlib
import functools
import math
import os
import re
import ssl
import uuid
from collections import defaultdict, deque
from collections.abc import AsyncGenerator, Callable, Iterable
from typing import Any, Literal, NamedTuple, Self, TypeVar, Unpack, overload
from urllib.parse import quote, unquote, urlencode

from ._budget import RetryBudget
from ._codec import codec
from ._http import Broken, Parser, Pool, Response, Token, cluster_header, tls_context
from ._json import Mismatch, dumps, loads
from ._log import CursorEntry, CursorPage, Entry, entry_of, start_after
from ._names import NamedShard, ShardStatus, dump_edit, load_page, put_of, status_of
from ._owners import Owner, Owners
from ._query import Match, MatchPage, Query, index_path, match_of
from ._routing import (
    NO_RESPONSE,
    NOT_SENT,
    PROBLEM,
    Call,
    Result,
    Router,
    Target,
    automatic_key,
    backoff,
    is_automatic,
    problem,
    split_address,
)
from ._sender import Command, Sender, entity_path
from ._silence import Monitor
from ._trace import InjectTrace, current_trace
from ._turn import check_name, outgoing
from .errors import NotDone, Refused, Trimmed, Unavailable, UnknownOutcome

T = TypeVar("T")

MAP_TIMEOUT = 2.0
LEAVE_INTERVAL = 1.0  # an address is left only so often, because all nodes may fail alike
WATCH_BACKLOG = 3  # of the latest events wait for a busy consumer
WATCH_SILENCE = 45.0  # a node writes a comment every 15 s

_TYPE = re.compile(r"[\w-]{1,64}", re.ASCII)
_KEY = re.compile(r'(?![" ])[ -~]{1,255}(?<! )')  # a header would lose the quotes and spaces


class Page(NamedTuple):
    ids: list[str]
    """Bytes that are not UTF-8 are decoded with "surrogateescape"."""
    next: str | None
    """The value of `after` for the next page, or None on the last."""
    skipped: list[int]
    """With `partial`, the shards that could not be listed."""


class _Event(NamedTuple):
    name: bytes  # empty if the event has only an ID
    id: bytes | None
    data: bytes
    cursor: bytes | None = None  # only the events of a log have one


class AsyncClient:
    """Calls entities. Use it within one event loop, and close it with `aclose` or `async with`.

    `addresses` are those of one or more nodes, as `host:port` or URLs. `timeout` is the deadline of a call in seconds,
    with all its retries. With `direct`, commands go straight to the node that owns the entity, if it can be reached.
    `token` may be a function, which is called for each request and must be quick, like reading a file.
    `trace` writes the current traceparent and tracestate into a dictionary. Sampled calls are not batched.
    `ca_file` names a PEM file of the CAs to trust instead of the system's. It, or `tls`, makes HTTPS the default.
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
        self._pool, nodes = create_pool(addresses, token, ca_file, tls)
        self._timeout = _check_timeout(timeout)
        self._inject = trace
        self._router = Router(nodes, direct)
        self._monitor = Monitor(self._pool, self._router)
        self._budgets: defaultdict[str, RetryBudget] = defaultdict(RetryBudget)  # by type
        self._senders: dict[tuple[str, str, bool, str | None], Sender] = {}
        self._refreshes: dict[str, asyncio.Task[None]] = {}
        self._owners: dict[str, Owners] = {}
        self._loop: asyncio.AbstractEventLoop | None = None
        self._closed = False

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Closes the connections. Calls in flight end with UnknownOutcome or Unavailable, and watches end."""
        self._closed = True
        for budget in self._budgets.values():
            budget.close()
        refreshes = [*self._refreshes.values(), *(each.fetch for each in self._owners.values() if each.fetch)]
        for task in refreshes:
            task.cancel()
        await asyncio.gather(*refreshes, *(each.close() for each in self._senders.values()), return_exceptions=True)
        await self._monitor.close()
        self._pool.close()
        await asyncio.sleep(0)  # transports close their sockets in the next iteration

    @overload
    async def ask(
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
    async def ask(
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
    async def ask(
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
        if key is not None and not _KEY.fullmatch(key):
            raise ValueError("a key must be 1 to 255 printable ASCII characters, with no quote or space around it")
        decode = _reply_decoder(returns)
        request = Command(id, _body(command, message), key or automatic_key(), False, current_trace(self._inject))
        return decode(await self._send(type, request, timeout, False))

    @overload
    async def read(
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
    async def read(
        self,
        type: str,
        id: str,
        command: str,
        message: object = None,
        *,
        timeout: float | None = None,
        returns: object = None,
    ) -> Any: ...
    async def read(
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
        decode = _reply_decoder(returns)
        request = Command(id, _body(command, message), None, False, current_trace(self._inject))
        return decode(await self._send(type, request, timeout, True))

    async def tell(
        self, type: str, id: str, command: str, message: object = None, *, timeout: float | None = None
    ) -> None:
        """Hands a command to a node, and does not wait for it to run. It runs at most once."""
        request = Command(id, _body(command, message), None, True, current_trace(self._inject))
        await self._send(type, request, timeout, False)

    async def ask_router(
        self, router: str, message: object, *, timeout: float | None = None, returns: Any = None
    ) -> Any:
        """Sends a message through a router, and returns the routee's reply. An unknown outcome is never retried."""
        decode = _reply_decoder(returns)
        request = Command("", dumps(outgoing(message)), None, False, current_trace(self._inject), to_router=True)
        return decode(await self._send(router, request, timeout, False))

    async def tell_router(self, router: str, message: object, *, timeout: float | None = None) -> None:
        """Hands a message to a node, and does not wait for a routee. That gets it at most once."""
        request = Command("", dumps(outgoing(message)), None, True, current_trace(self._inject), to_router=True)
        await self._send(router, request, timeout, False)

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
    ) -> AsyncGenerator[T | Refused, None]: ...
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
    ) -> AsyncGenerator[Any, None]: ...
    def watch(
        self,
        type: str,
        id: str,
        command: str,
        message: object = None,
        *,
        timeout: float | None = None,
        returns: Any = None,
    ) -> AsyncGenerator[Any, None]:
        """Yields the reply or the refusal of a read, at once and whenever it changes.

        `timeout` is for the first answer. After that it reconnects for as long as it takes.
        """
        return self._watch(type, id, _body(command, message), timeout, _reply_decoder(returns))

    async def read_log(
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
        decode = _value_decoder(returns)
        start, headers = start_after(after)
        query = {**start, "before": before, "limit": limit}
        path = _log_path(type, id) + urlencode({name: value for name, value in query.items() if value is not None})
        body = await self._get(self._begin(type, None, timeout, None, True), path, headers)
        page = CursorPage([entry_of(entry, decode) for entry in body["entries"]], body["first"], body["last"])
        page.cursor, page.edited = body.get("cursor"), body.get("edited")
        return page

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
    ) -> AsyncGenerator[CursorEntry, None]:
        """Yields every committed entry after `after`, once and in order, including future ones.

        `after` is a position, a cursor or "end". It raises LogReplaced if the log's history is replaced.

        `on_edited` gets the time in ms when an operator changes the entity, and at the start the latest such time.
        If entries that it has not had are gone, it raises Trimmed, or calls `on_trimmed` with the oldest position and
        goes on. `timeout` is for the first connection. After that it reconnects for as long as it takes.
        """
        return self._follow(type, id, start_after(after), on_trimmed, timeout, _value_decoder(returns), on_edited)

    async def ask_and_wait(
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
        raises UnknownOutcome with the key.
        """
        key = str(uuid.uuid4()) if key is None else key
        deadline = asyncio.get_running_loop().time() + (self._timeout if timeout is None else _check_timeout(timeout))
        reply = await self.ask(type, id, command, message, key=key, timeout=timeout)
        # The entity's record of the key says where its log ended before the command, so a retry misses no entry.
        start = {"command_id" if is_automatic(key) else "key": key}, ""
        limit = asyncio.timeout_at(deadline)
        try:
            async with limit, contextlib.aclosing(self._follow(type, id, start, None, timeout, _same)) as entries:
                async for entry in entries:
                    if until(entry.value, reply):
                        return entry
        except NotDone as error:
            raise UnknownOutcome(f"the command has run, but its log cannot be followed: {error}", key) from error
        except TimeoutError:
            if not limit.expired():
                raise
        raise UnknownOutcome("the command has run, but no entry has matched yet: call again with this key", key)

    async def list_ids(self, type: str, *, prefix: str = "") -> AsyncGenerator[str, None]:
        """Yields the IDs of the entities that have a state, by shard and then by ID."""
        after = None
        while True:
            ids, after, _ = await self.list_page(type, prefix=prefix, after=after)
            for id in ids:
                yield id
            if after is None:
                return

    async def list_page(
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
        query = {"prefix": prefix, "after": after, "limit": str(limit), "partial": "1" * partial}
        path = f"/entities/{type}?" + urlencode({name: text for name, text in query.items() if text}, quote_via=quote)
        page = await self._get(self._begin(type, None, timeout, None, True), path)
        escaped = [unquote(id, errors="surrogateescape") for id in page.get("escapedIds") or []]
        return Page(page["ids"] + escaped, page.get("next") or None, page.get("skipped") or [])

    async def find(self, type: str, index: str, **query: Unpack[Query]) -> AsyncGenerator[Match, None]:
        """Yields the matches of `equal`, `from_`, `before` and `prefix`, in the order of the index."""
        after = None
        while True:
            matches, after, _ = await self.find_page(type, index, after=after, **query)
            for match in matches:
                yield match
            if after is None:
                return

    async def find_page(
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
        path = index_path(type, index, "", query, after=after, limit=str(limit), partial="1" * partial)
        page = await self._query(type, path, timeout, query)
        return MatchPage([match_of(each) for each in page["results"]], page.get("next"), page.get("skipped", []))

    async def count(self, type: str, index: str, *, timeout: float | None = None, **query: Unpack[Query]) -> int:
        """Returns the number of matches. Its cost grows with that number."""
        path = index_path(type, index, "/count", query)
        return int((await self._query(type, path, timeout, query))["count"])

    async def owner(self, type: str, key: str, *, refresh: bool = False, timeout: float | None = None) -> Owner:
        """Returns the worker or node that owns a key's shard, and waits while there is none.

        It answers from a cached map, also while no node does. If the owner refuses a request or is unreachable, ask
        again with `refresh`, which fetches the map first. Concurrent calls share a fetch.

        If the type has named shards, the key is the name. It raises `Rejected` if that is unknown or paused.
        """
        deadline = self._begin(type, None, timeout, None, True).deadline
        if type not in self._owners:
            path = f"/cluster/map/{type}"
            self._owners[type] = Owners(type, lambda: self._get(self._begin(type, None, None, None, True), path))
        return await self._owners[type].owner(key.encode(errors="surrogateescape"), refresh, deadline)

    async def put_shards(self, type: str, *shards: NamedShard | ShardStatus, timeout: float | None = None) -> None:
        """Creates named shards, or changes the fields that they have.

        Like the other edits, it changes all or none, and returns before the workers have followed. An unknown outcome
        is not retried, but the caller may repeat any edit.
        """
        await self._edit(type, "put", [put_of(shard) for shard in shards], timeout)

    async def delete_shards(self, type: str, *names: str, timeout: float | None = None) -> None:
        """Stops named shards, and removes them. It ignores unknown names."""
        await self._edit(type, "delete", list(names), timeout)

    async def pause_shards(self, type: str, *names: str, timeout: float | None = None) -> None:
        """Stops named shards until `resume_shards`."""
        await self._edit(type, "pause", list(names), timeout)

    async def resume_shards(self, type: str, *names: str, timeout: float | None = None) -> None:
        """Lets paused shards start again."""
        await self._edit(type, "resume", list(names), timeout)

    async def list_shards(self, type: str, *, prefix: str = "") -> AsyncGenerator[ShardStatus, None]:
        """Yields the named shards, sorted by name."""
        query = {"prefix": prefix}
        while True:
            path = f"/shards/{type}?" + urlencode(query, quote_via=quote)
            page = await self._get(self._begin(type, None, None, None, True), path, parse=load_page)
            for view in page["shards"]:
                yield status_of(view)
            if not page.get("next"):
                return
            query["after"] = page["next"]

    async def _edit(self, type: str, verb: str, items: list[Any], timeout: float | None) -> None:
        call, body = self._begin(type, None, timeout, None, False), dump_edit(verb, items)
        if items:
            await self._get(call, f"/shards/{type}", "Content-Type: application/json\r\n", body)

    async def _query(self, type: str, path: str, timeout: float | None, query: Query) -> Any:
        reply = await self._get(self._begin(type, None, timeout, None, True), path)
        if reply.get("outdated") and "on_outdated" in query:
            query["on_outdated"]()
        return reply

    def _begin(self, type: str, id: str | None, timeout: float | None, key: str | None, harmless: bool) -> Call:
        if self._closed:
            raise RuntimeError("the client is closed")
        loop = asyncio.get_running_loop()
        self._loop = self._loop or loop
        if loop is not self._loop:
            raise RuntimeError("an AsyncClient belongs to one event loop: create another, or use Client")
        check_type(type)
        deadline = loop.time() + (self._timeout if timeout is None else _check_timeout(timeout))
        encoded = None if id is None else check_name("an ID", id, 1024).encode()
        return Call(self._router, type, encoded, deadline, key, harmless)

    async def _send(self, type: str, command: Command, timeout: float | None, harmless: bool) -> Any:
        call = self._begin(type, None if command.to_router else command.id or "", timeout, command.key, harmless)
        now = asyncio.get_running_loop().time
        while not self._closed:
            if not command.to_router and self._router.claim_refresh(type, now()) and type not in self._refreshes:
                self._refreshes[type] = asyncio.create_task(self._refresh(type))
            if type in self._refreshes and not self._router.map(type).owners:
                await asyncio.wait([self._refreshes[type]], timeout=(call.deadline - now()) / 4)
                if self._closed:
                    break
            target = await _next_target(call)
            route = target.address, type, target.direct, target.cluster
            if route not in self._senders:
                self._senders[route] = Sender(self._pool, self._monitor, *route)
            result = await self._senders[route].send(command, target.timeout, call.repeatable())
            if result.status == 200:
                self._router.observe(target.address, True, 0)
                self._budgets[call.type].record_success()
                return result.value
            await self._recover(call, target, result)
        raise call.final(Unavailable("the client was closed"))

    async def _get(
        self, call: Call, path: str, headers: str = "", patch: bytes | None = None, parse: Parser = loads
    ) -> Any:
        while not self._closed:
            target = await _next_target(call)
            result = await self._fetch(target.address, path, target.timeout, target.cluster, headers, patch, parse)
            if result.status == 200:
                self._budgets[call.type].record_success()
                return result.value
            await self._recover(call, target, result)
        raise Unavailable("the client was closed")

    def _failed(self, call: Call, target: Target, result: Result, stream: bool = False) -> float:
        """Is `call.failed`, and leaves a given address that is silent or unavailable, as it may stand for several."""
        unavailable = result.status == 503 and not result.value.get("overloaded")
        foreign = result.status != 429 and not str(result.value.get("type")).startswith(PROBLEM)
        silent = result.status in (NOT_SENT, NO_RESPONSE)
        if target.address in self._router.addresses and (unavailable or foreign or silent):
            self._pool.leave(target.address, LEAVE_INTERVAL)
        return call.failed(target, result, asyncio.get_running_loop().time(), stream)

    async def _recover(self, call: Call, target: Target, result: Result) -> None:
        """Waits until the next attempt is due, or raises the call's error."""
        delay = self._failed(call, target, result)
        if call.refusal is None:
            await asyncio.sleep(delay)
        elif self._closed:  # a budget that was created now would not be closed
            return
        elif not await self._budgets[call.type].await_retry(delay, call.deadline) and not self._closed:
            raise call.final(call.refusal)

    async def _fetch(
        self,
        address: str,
        path: str,
        timeout: float,
        cluster: str | None,
        headers: str = "",
        patch: bytes | None = None,
        parse: Parser = loads,
    ) -> Result:
        try:
            async with self._monitor.guard(address):
                return await self._pool.get(address, path, timeout, cluster, headers, patch, parse)
        except Broken as error:
            return error.result

    async def _refresh(self, type: str) -> None:
        """Tries each address once. Without a map, commands are forwarded, and report the error themselves."""
        now = asyncio.get_running_loop().time
        try:
            for _ in self._router.addresses:
                address = self._router.any_node(now())
                result = await self._fetch(
                    address, f"/cluster/map/{type}", MAP_TIMEOUT, self._router.cluster_at(address)
                )
                self._router.observe(address, result.status > NO_RESPONSE, now())
                if result.status == 200:
                    self._router.merge(type, result.value, now())
                if 200 <= result.status < 500:
                    return
        finally:
            del self._refreshes[type]

    async def _watch(
        self, type: str, id: str, body: bytes, timeout: float | None, decode: Callable[[Any], Any]
    ) -> AsyncGenerator[Any, None]:
        path = f"{entity_path(type, check_name('an ID', id, 1024))}/watch?command={quote(body, safe='')}"
        call = self._begin(type, None, timeout, None, True)
        last = None
        while not self._closed:
            target = await _next_target(call)
            try:
                answers = _latest(self._events(target.address, path, target.timeout), _is_answer)
                async with contextlib.aclosing(answers) as events:
                    async for event in events:
                        call = Call(self._router, type, None, math.inf, None, True)
                        if event != last:  # a new connection begins with the present answer
                            last = event
                            value = loads(event.data)
                            refused = event.name == b"refused"
                            yield Refused(value["code"], value.get("text", "")) if refused else decode(value)
            except Broken as error:
                await asyncio.sleep(max(self._failed(call, target, error.result, stream=True), backoff(2)))

    async def _follow(
        self,
        type: str,
        id: str,
        start: tuple[dict[str, str], str],
        on_trimmed: Callable[[int], object] | None,
        timeout: float | None,
        decode: Callable[[Any], Any],
        on_edited: Callable[[int], object] | None = None,
    ) -> AsyncGenerator[CursorEntry, None]:
        edits, last_edit = {"edits": "true"} if on_edited else {}, None
        call = self._begin(type, None, timeout, None, True)
        while not self._closed:
            target = await _next_target(call)
            query, headers = start
            path = _log_path(type, id) + urlencode({"follow": "true", **edits, **query}, quote_via=quote)
            try:
                async with contextlib.aclosing(self._events(target.address, path, target.timeout, headers)) as events:
                    async for name, position, data, marked in events:
                        if name == b"edited" and on_edited and data != last_edit:
                            last_edit = data
                            on_edited(loads(data)["at"])
                        if position is None:
                            continue
                        call = Call(self._router, type, None, math.inf, None, True)
                        cursor = (marked or position).decode()
                        start = start_after(cursor)
                        if name == b"message":
                            entry = CursorEntry(*entry_of(loads(data), decode))
                            entry.cursor = cursor
                            yield entry
                        elif name == b"trimmed":
                            if on_trimmed is None:
                                raise Trimmed(loads(data)["first"])
                            on_trimmed(loads(data)["first"])
            except Broken as error:
                await asyncio.sleep(max(self._failed(call, target, error.result, stream=True), backoff(2)))

    async def _events(
        self, address: str, path: str, timeout: float, headers: str = ""
    ) -> AsyncGenerator[_Event, None]:
        """Yields the events of one connection. It always ends with Broken."""
        deadline = asyncio.get_running_loop().time() + timeout
        async with self._monitor.guard(address):
            connection = await self._pool.connect(address, timeout / 2)
        accept = "Accept: text/event-stream\r\n" + cluster_header(self._router.cluster_at(address)) + headers
        abort = connection[1].transport.abort
        async with contextlib.AsyncExitStack() as stack:
            self._monitor.listen(address, abort)
            stack.callback(self._monitor.unlisten, address, abort)
            response = await stack.enter_async_context(
                self._pool.exchange(address, connection, path, accept, None, deadline)
            )
            self._monitor.stop_checks(address, abort)  # a stream is quiet most of the time
            if response.status != 200:
                async with asyncio.timeout_at(deadline):
                    raise Broken(await response.result())
            async with contextlib.aclosing(_server_sent_events(response)) as events:
                async for event in events:
                    if event.name == b"problem":
                        match loads(event.data):
                            case {"status": int(status)} as body if status >= 400:
                                raise Broken(Result(status, body))
                        break
                    yield event
        raise Broken(problem(NO_RESPONSE, f"{address} has ended the stream"))


async def _next_target(call: Call) -> Target:
    target = call.target(asyncio.get_running_loop().time())
    if target.delay:
        await asyncio.sleep(target.delay)
    return target


def _is_answer(event: _Event) -> bool:
    return event.name in (b"message", b"refused")


async def _latest(
    events: AsyncGenerator[T, None], keep: Callable[[T], bool] = lambda _: True
) -> AsyncGenerator[T, None]:
    """Reads ahead of the consumer, and drops all but the latest events."""
    backlog = deque[T](maxlen=WATCH_BACKLOG)
    arrived = asyncio.Event()

    async def read() -> None:
        try:
            async for event in events:
                if keep(event):
                    backlog.append(event)
                    arrived.set()
        finally:
            arrived.set()

    reader = asyncio.create_task(read())
    try:
        while backlog or not reader.done():
            if backlog:
                yield backlog.popleft()
            else:
                arrived.clear()
                await arrived.wait()
        reader.result()
    finally:
        reader.cancel()
        await asyncio.gather(reader, return_exceptions=True)


async def _server_sent_events(response: Response) -> AsyncGenerator[_Event, None]:
    name, id, cursor, data = b"message", None, None, list[bytes]()
    async with contextlib.aclosing(response.lines()) as lines:
        while True:
            async with asyncio.timeout(WATCH_SILENCE):
                line = await anext(lines, None)
            if line is None:
                return
            field, _, value = line.partition(b":")
            if field == b"event":
                name = value.strip()
            elif field == b"id":
                id = value.strip()
            elif field == b"cursor":
                cursor = value.strip()
            elif field == b"data":
                data.append(value.removeprefix(b" "))
            elif not line:
                if data or id is not None:
                    yield _Event(name if data else b"", id, b"\n".join(data), cursor)
                name, id, cursor, data = b"message", None, None, []


def _body(command: str, message: object) -> bytes:
    return dumps({check_name("a command", command): outgoing(message)})


def _log_path(type: str, id: str) -> str:
    return f"{entity_path(type, check_name('an ID', id, 1024))}/log?"


def _same(value: Any) -> Any:
    return value


def _reply_decoder(hint: Any) -> Callable[[Any], Any]:
    return _decoder(hint, "reply", "the command has run, but its reply does not fit")


def _value_decoder(hint: Any) -> Callable[[Any], Any]:
    return _decoder(hint, "value", "an entry of the log does not fit")


@functools.lru_cache(256)
def _decoder(hint: Any, name: str, text: str) -> Callable[[Any], Any]:
    if hint is None:
        return _same
    decode = codec(hint, "ignore").decode

    def convert(value: Any) -> Any:
        try:
            return decode(value)
        except Mismatch as error:
            raise TypeError(f"{text}: {error.within(name)}") from None

    return convert


def _check_timeout(timeout: float) -> float:
    if not 0 < timeout < math.inf:
        raise ValueError("a timeout must be a positive number of seconds")
    return timeout


def check_type(type: str) -> str:
    if not _TYPE.fullmatch(type):
        raise ValueError("a type or a router must have 1 to 64 letters, digits, '-' and '_'")
    return type


def create_pool(
    addresses: str | Iterable[str],
    token: Token,
    ca_file: str | os.PathLike[str] | None,
    tls: ssl.SSLContext | None,
) -> tuple[Pool, list[str]]:
    """Checks the arguments that clients and workers share. Returns a pool, and each address as host:port."""
    tls = tls_context(ca_file, tls)
    secure, nodes = _parse_addresses([addresses] if isinstance(addresses, str) else addresses, tls is not None)
    if token is not None and not callable(token) and not re.fullmatch(r"[!-~]+", token):
        raise ValueError("a token must be printable ASCII without spaces: was it read with its line break?")
    return Pool((tls or ssl.create_default_context()) if secure else None, token), nodes


def _parse_addresses(addresses: Iterable[str], tls: bool) -> tuple[bool, list[str]]:
    """Returns whether to use TLS, and each address as host:port."""
    schemes, nodes = {"https"} if tls else set(), []
    for address in addresses:
        scheme, _, node = address.removesuffix("/").rpartition("://")
        if scheme and not split_address(node):
            node += ":443" if scheme == "https" else ":80"
        if scheme not in ("", "http", "https") or not split_address(node):
            raise ValueError("an address must look like host:8080, http://host:8080 or https://host:8080")
        schemes.add(scheme or ("https" if tls else "http"))
        nodes.append(node)
    if not nodes or len(schemes) > 1:
        raise ValueError("give at least one address, and use either HTTP or HTTPS for all; ca_file and tls need HTTPS")
    return "https" in schemes, nodes
