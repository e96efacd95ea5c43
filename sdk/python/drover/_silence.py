"""Tells a node that has stopped from one with a slow entity: only the latter answers /healthz."""

import asyncio
import contextlib
import math
from collections import defaultdict
from collections.abc import AsyncIterator, Callable

from ._http import Broken, Pool
from ._routing import NO_RESPONSE, Router, problem

CHECK_INTERVAL = 0.2  # without a response, after which a node with waiting requests is probed
SILENCE = 1.1  # outlasts a pause of one second, and ends before the cluster has replaced a silent node
REASON = "the node does not respond"

Listener = Callable[[], object]


class Monitor:
    """Runs one task for each node that requests wait for, or that is silent."""

    def __init__(self, pool: Pool, router: Router) -> None:
        self._pool, self._router = pool, router
        self._waiting = defaultdict[str, dict[Listener, float]](dict)  # since when, the oldest first
        self._streams = defaultdict[str, set[Listener]](set)
        self._tasks: dict[str, asyncio.Task[None]] = {}
        self._closed = False

    def listen(self, address: str, listener: Listener) -> None:
        """Has the node checked until `unlisten`, and calls the listener whenever it is found silent."""
        self._waiting[address][listener] = asyncio.get_running_loop().time()
        if address not in self._tasks and not self._closed:
            self._tasks[address] = asyncio.create_task(self._check(address))

    def stop_checks(self, address: str, listener: Listener) -> None:
        """Leaves a listener to the checks that other requests cause."""
        del self._waiting[address][listener]
        self._streams[address].add(listener)

    def unlisten(self, address: str, listener: Listener) -> None:
        self._waiting[address].pop(listener, None)
        self._streams[address].discard(listener)

    @contextlib.asynccontextmanager
    async def guard(self, address: str) -> AsyncIterator[None]:
        """Ends the block with Broken if the node goes silent."""
        limit = asyncio.timeout(None)

        def expire() -> None:
            if not limit.expired():
                limit.reschedule(0)

        try:
            async with limit:
                self.listen(address, expire)
                yield
        except TimeoutError:
            raise Broken(problem(NO_RESPONSE, f"no response from {address}: {REASON}")) from None
        finally:
            self.unlisten(address, expire)

    async def close(self) -> None:
        self._closed = True
        for task in self._tasks.values():
            task.cancel()
        await asyncio.gather(*self._tasks.values(), return_exceptions=True)

    async def _check(self, address: str) -> None:
        now, router, waiting = asyncio.get_running_loop().time, self._router, self._waiting[address]
        checked = now()
        try:
            while True:
                await asyncio.sleep(checked + CHECK_INTERVAL - now())
                silent = address in router.silent and address in router.nodes()
                if not waiting and not silent:
                    return
                if not silent:
                    checked = max(checked, next(iter(waiting.values())), self._pool.heard.get(address, checked))
                    if now() < checked + CHECK_INTERVAL:
                        continue
                if silent or router.has_alternative(address, now()):
                    await self._probe(address)
                checked = now()
        finally:
            router.silent.discard(address)
            del self._tasks[address]

    async def _probe(self, address: str) -> None:
        """A refused probe is no silence, because a node that shuts down still completes its requests."""
        now = asyncio.get_running_loop().time
        began, timed_out = now(), False
        try:
            async with asyncio.timeout(SILENCE):
                await self._pool.get(address, "/healthz", 4 * SILENCE, self._router.cluster_at(address))
        except TimeoutError:
            timed_out = True
        if not timed_out or self._pool.heard.get(address, -math.inf) >= began:
            self._router.silent.discard(address)
        elif self._router.has_alternative(address, now()):
            self._router.silent.add(address)
            for listener in [*self._waiting[address], *self._streams[address]]:
                listener()
