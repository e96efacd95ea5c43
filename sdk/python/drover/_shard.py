"""A shard of a worker, as the user's code sees it."""

import asyncio
import contextlib
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING

from ._holder import Grant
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

    def __init__(self, worker: "Worker", grant: Grant, count: int) -> None:
        self.worker, self.grant, self.count = worker, grant, count
        self.for_requests = Shard(self)  # told to stop first
        self.for_callbacks = Shard(self)  # told to stop when the requests have ended, or the shard is lost
        self.task: asyncio.Task[str] | None = None  # of the handler; only the user's loop uses it
        self.told = False  # the task knows that it must stop, so it is not cancelled again

        # Guarded by the worker's lock.
        self.acquired = 0
        self.applied = False  # a call of on_change with it has succeeded
        self.finished = False  # the handler has returned, or on_change has without it
        self.failure = ""
        self.load: dict[str, float] = {}


class Shard:
    """A shard that a worker has started. Any thread may use it, but a forked child gets a RuntimeError."""

    def __init__(self, run: Run) -> None:
        self.id = run.grant[0]
        self.epoch = run.grant[1]
        """It is higher for each new owner of the shard. Use it as a fencing token."""
        self._run = run
        self._stopped = threading.Event()
        self._waiters: set[asyncio.Future[None]] = set()

    def __repr__(self) -> str:
        return f"Shard(id={self.id}, epoch={self.epoch})"

    @property
    def held(self) -> bool:
        """Whether the worker may work on the shard now. Once false, it stays false.

        It stays true during a handoff, so that a handler can save its work. It reads the clock, so it is false as soon
        as the lease has expired, even right after a pause.
        """
        return self._run.worker._held(self._run)

    def contains(self, key: str) -> bool:
        """Reports whether a key belongs to the shard."""
        return shard_of(key, self._run.count) == self.id

    def set_load(self, metric: str, value: float) -> None:
        """Sets the current value of one of the type's load.metrics, which every later renewal reports.

        A worker can report four metrics, with values from 0 to 4,294,967,294. Anything else is ignored and logged.
        """
        self._run.worker._set_load(self._run, metric, value)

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
        waiter = asyncio.get_running_loop().create_future()
        self._waiters.add(waiter)
        try:
            if self._wait(0):
                await asyncio.wait([waiter], timeout=seconds)
        finally:
            self._waiters.remove(waiter)
        going = self._wait(0)
        if not going and self._in_handler_loop():
            # The handler's cancellation must arrive here, and not while it saves its work.
            self._run.worker._cancel(self._run)
            await asyncio.sleep(0)
        return going

    def _wait(self, seconds: float | None) -> bool:
        return self.held and not self._stopped.wait(seconds) and self.held

    def _in_handler_loop(self) -> bool:
        return self is self._run.for_callbacks and asyncio._get_running_loop() is self._run.worker._user

    def _stop(self) -> None:
        self._stopped.set()
        for waiter in self._waiters.copy():
            post(waiter.get_loop(), waiter.cancel)
