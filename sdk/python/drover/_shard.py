"""A shard of a worker, as the user's code sees it."""

import asyncio
import contextlib
import functools
import json
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from ._holder import Start
from ._xxh64 import xxh64

if TYPE_CHECKING:
    from ._worker import Worker


def shard_of(key: str, count: int) -> int:
    return xxh64(key.encode(errors="surrogateescape")) % count


def post(loop: asyncio.AbstractEventLoop, callback: Callable[..., object], *arguments: object) -> None:
    """Runs a callback in a loop, unless that is closed. Any thread may call it."""
    with contextlib.suppress(RuntimeError):
        loop.call_soon_threadsafe(callback, *arguments)


class Run:
    """A shard from one start to its end. The holder hears of the end once it is finished and no longer acquired."""

    def __init__(self, worker: "Worker", start: Start, taken: bool) -> None:
        self.worker, self.count, self.description = worker, start.shards, start.description
        self.grant = start.grant  # the present owner's, while it is a preparation
        self.decided = threading.Event()  # it has its own grant, or must stop
        self.for_requests = Shard(self)  # told to stop first
        self.for_callbacks = Shard(self)  # told to stop when the requests have ended, or the shard is lost
        self.task: asyncio.Task[str] | None = None  # of the handler; only the user's loop uses it
        self.told = False  # the task knows that it must stop, so it is not cancelled again

        # Guarded by the worker's lock.
        self.taken = self.ready = taken  # both are true from the start, unless the worker prepares
        self.acquired = 0
        self.applied = False  # a call of on_change with it has succeeded
        self.finished = False  # the handler has returned, or on_change has without it
        self.failure = ""
        self.load: dict[str, float] = {}


class Shard:
    """A shard that a worker has started. Any thread may use it, but a forked child gets a RuntimeError."""

    def __init__(self, run: Run) -> None:
        self.id = run.grant[0]
        self.name = run.description.name or str(self.id)
        """The name of the shard if its type is named, and otherwise its number in decimal."""
        self._run = run
        self._stopped = threading.Event()
        self._waiters: set[asyncio.Future[None]] = set()

    def __repr__(self) -> str:
        label = f"name={self.name!r}" if self._run.description.name else f"id={self.id}"
        return f"Shard({label}, epoch={self.epoch})"

    @functools.cached_property
    def data(self) -> Any:
        """The parsed data of a named shard, or None. New data starts another Shard."""
        return json.loads(self._run.description.data)

    @property
    def epoch(self) -> int:
        """It is higher for each new owner of the shard. Use it as a fencing token. With `prepare`, 0 until `take`."""
        return self._run.grant[1] if self._run.taken else 0

    @property
    def stopping(self) -> bool:
        """Whether the caller must stop. A long load can check it before `take`."""
        return self._stopped.is_set()

    @property
    def held(self) -> bool:
        """Whether the worker may work on the shard now. With `prepare`, not before `take`. Once lost, never again.

        It stays true during a handoff, so that a handler can save its work. It reads the clock, so it is false as soon
        as the lease has expired, even right after a pause.
        """
        return self._run.worker._held(self._run)

    def contains(self, key: str) -> bool:
        """Reports whether a key belongs to the shard. A named shard contains only its name."""
        return key == self.name if self._run.description.name else shard_of(key, self._run.count) == self.id

    def set_load(self, metric: str, value: float) -> None:
        """Sets the current value of one of the type's load.metrics, which every later renewal reports.

        Until then, the shard's load is unknown, so set 0 for an idle one. A worker can report four metrics, with
        values from 0 to 1e13. Anything else is ignored and logged.
        """
        self._run.worker._set_load(self._run, metric, value)

    def take(self) -> bool:
        """Says that the shard has loaded, and waits until its previous owner has stopped. It is then held.

        If the move is off, it returns False, and so should the handler. Without `prepare`, it returns True at once.
        """
        if not self._run.taken:
            if asyncio._get_running_loop():
                raise RuntimeError("Shard.take would block the event loop: await Shard.take_async instead")
            self._run.worker._offer(self._run)
            self._run.decided.wait()
        return self._run.worker._take(self._run)

    async def take_async(self) -> bool:
        """Like `take`, for a coroutine."""
        if not self._run.taken:
            self._run.worker._offer(self._run)
            await self._sleep(None, lambda: not self._run.decided.is_set())
        return await self._or_cancel(self._run.worker._take(self._run))

    def ready(self) -> None:
        """Says that the shard has caught up after `take`, so that it gets requests. The first `wait` implies it."""
        if not self._run.ready:
            self._run.worker._ready(self._run)

    def wait(self, seconds: float | None = None) -> bool:
        """Sleeps for this long, or until the caller must stop. Reports whether it may go on."""
        if seconds != 0 and asyncio._get_running_loop():
            raise RuntimeError("Shard.wait would block the event loop: await Shard.wait_async instead")
        going = self._wait(seconds)
        if not going and self._in_handler_loop() and asyncio.current_task() is self._run.task and not self._run.told:
            self._run.told = True
            raise asyncio.CancelledError  # here, and not while the handler saves its work
        return going

    async def wait_async(self, seconds: float | None = None) -> bool:
        """Like `wait`, for a coroutine."""
        await self._sleep(seconds, lambda: self._wait(0))
        return await self._or_cancel(self._wait(0))

    async def _sleep(self, seconds: float | None, needed: Callable[[], bool]) -> None:
        """Sleeps until `_wake`. It asks `needed` only when it can no longer miss that."""
        waiter = asyncio.get_running_loop().create_future()
        self._waiters.add(waiter)
        try:
            if needed():
                await asyncio.wait([waiter], timeout=seconds)
        finally:
            self._waiters.remove(waiter)

    async def _or_cancel(self, going: bool) -> bool:
        if not going and self._in_handler_loop():
            # The handler's cancellation must arrive here, and not while it saves its work.
            self._run.worker._cancel(self._run)
            await asyncio.sleep(0)
        return going

    def _wait(self, seconds: float | None) -> bool:
        if not self._run.taken and not self.stopping:
            raise RuntimeError("with prepare, a handler must take its shard before it waits: call Shard.take")
        self.ready()
        return self.held and not self._stopped.wait(seconds) and self.held

    def _in_handler_loop(self) -> bool:
        return self is self._run.for_callbacks and asyncio._get_running_loop() is self._run.worker._user

    def _stop(self) -> None:
        self._stopped.set()
        self._wake()

    def _wake(self) -> None:
        self._run.decided.set()
        for waiter in self._waiters.copy():
            post(waiter.get_loop(), waiter.cancel)
