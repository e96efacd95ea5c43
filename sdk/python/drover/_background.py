"""An event loop in a thread, for blocking code that needs to run coroutines."""

import asyncio
import concurrent.futures
import contextlib
import os
import threading
from collections.abc import AsyncGenerator, Awaitable, Callable, Coroutine
from types import CoroutineType
from typing import Any, TypeVar

T = TypeVar("T")


class Stopped(RuntimeError):
    def __init__(self) -> None:
        super().__init__("the client is closed")


def _run(loop: asyncio.AbstractEventLoop) -> None:
    """asyncio leaves the loop if any task calls sys.exit, and all the others would then wait for ever."""
    while True:
        with contextlib.suppress(SystemExit, KeyboardInterrupt):
            return loop.run_forever()


class BackgroundLoop:
    """Starts on first use, and again in the child of a fork. It is safe for concurrent use.

    A permanent loop is never stopped, so its callers need not wait for each other while they wake it.
    """

    def __init__(self, name: str, *, permanent: bool = False) -> None:
        self._name = name
        self._permanent = permanent
        self._lock = threading.Lock()
        self._running: dict[int, tuple[asyncio.AbstractEventLoop, threading.Thread]] = {}  # by process
        self._generators: dict[AsyncGenerator[Any, None], int] = {}  # the open ones, with their process
        self._stopped = False

    def submit(self, coroutine: Coroutine[Any, Any, T]) -> concurrent.futures.Future[T]:
        """Starts a coroutine without waiting for it."""
        with self._lock:
            if self._stopped:
                coroutine.close()
                raise Stopped
            if os.getpid() not in self._running:
                loop = asyncio.new_event_loop()
                thread = threading.Thread(target=_run, args=(loop,), name=self._name, daemon=True)
                thread.start()
                self._running[os.getpid()] = loop, thread
            loop = self._running[os.getpid()][0]
            if not self._permanent:  # `stop` must find the task
                return asyncio.run_coroutine_threadsafe(coroutine, loop)
        return asyncio.run_coroutine_threadsafe(coroutine, loop)

    def run(self, awaitable: Awaitable[T]) -> T:
        """Waits for the result."""

        async def wait() -> T:
            return await awaitable

        coroutine: Coroutine[Any, Any, T] = awaitable if isinstance(awaitable, CoroutineType) else wait()
        future = self.submit(coroutine)
        try:
            return future.result()
        except concurrent.futures.CancelledError:
            raise Stopped from None
        except BaseException:
            future.cancel()  # after KeyboardInterrupt
            raise

    def advance(self, generator: AsyncGenerator[T, None]) -> T:
        """Waits for the next value. The generator stays open until `discard` or `stop`."""

        async def step() -> T:
            self._generators[generator] = os.getpid()
            return await anext(generator)

        return self.run(step())

    def discard(self, generator: AsyncGenerator[Any, None]) -> None:
        """Closes a generator. It takes no lock and does not wait, because the garbage collector may call it."""
        if not self._stopped and (running := self._running.get(os.getpid())):
            running[0].call_soon_threadsafe(lambda: asyncio.ensure_future(self._close(generator)))

    async def _close(self, generator: AsyncGenerator[Any, None]) -> None:
        self._generators.pop(generator, None)
        with contextlib.suppress(RuntimeError):  # it is running, and was cancelled
            await generator.aclose()

    def stop(self, last: Callable[[], Awaitable[None]]) -> None:
        """Runs `last`, which must make all other tasks end, then waits for them and ends the thread."""

        async def finish() -> None:
            await last()
            if others := asyncio.all_tasks() - {asyncio.current_task()}:
                for task in (await asyncio.wait(others, timeout=5))[1]:
                    task.cancel()
                await asyncio.wait(others)
            # shutdown_asyncgens would close nested generators at the same time as those that use them.
            for generator, process in list(self._generators.items()):
                if process == os.getpid():
                    await self._close(generator)
            await loop.shutdown_asyncgens()

        with self._lock:
            self._stopped = True
            running = self._running.pop(os.getpid(), None)
        if running:
            loop, thread = running
            asyncio.run_coroutine_threadsafe(finish(), loop).result()
            loop.call_soon_threadsafe(loop.stop)
            thread.join()
            loop.close()
