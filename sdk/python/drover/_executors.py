"""Tracks the calls that a handler makes in executors, as with asyncio.to_thread.

To cancel a task does not stop such a call once it has begun, and asyncio keeps no trace of it. It would go on beside
the shard's next owner. So the loop's run_in_executor is wrapped, and a context variable says whose call it is. That
variable also reaches the tasks that the handler creates. The program's other calls pass through unchanged.
"""

import asyncio
import contextlib
import socket
from collections.abc import Callable, Iterator
from concurrent.futures import Executor, Future
from contextvars import ContextVar
from typing import Any

from ._shard import post

Calls = set[asyncio.Future[None]]  # a future for the end of each call that is queued or runs

_calls: ContextVar[Calls] = ContextVar("drover_calls")


@contextlib.contextmanager
def track_calls() -> Iterator[Calls]:
    """Yields the unfinished calls of the current task, and of those that it creates meanwhile."""
    loop: Any = asyncio.get_running_loop()
    if not hasattr(loop, "_drover_runner"):
        loop._drover_runner = loop.run_in_executor = _Runner(loop)
    calls = Calls()
    token = _calls.set(calls)
    try:
        yield calls
    finally:
        _calls.reset(token)


class _Runner:
    """Takes the place of a loop's run_in_executor."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._original = loop.run_in_executor

    def __call__(self, executor: Executor | None, func: Callable[..., Any], *args: object) -> asyncio.Future[Any]:
        calls = _calls.get(None)
        is_lookup = func in (socket.getaddrinfo, socket.getnameinfo)  # asyncio's own, which can hang and do no work
        if calls is None or is_lookup:
            return self._original(executor, func, *args)
        if executor is None:
            call, result = self._submit_to_default(func, args)
        else:
            call = executor.submit(func, *args)
            result = asyncio.wrap_future(call, loop=self._loop)

        ended: asyncio.Future[None] = self._loop.create_future()
        calls.add(ended)
        ended.add_done_callback(calls.discard)
        call.add_done_callback(lambda _: post(self._loop, ended.set_result, None))
        return result

    def _submit_to_default(
        self, function: Callable[..., Any], arguments: tuple[object, ...]
    ) -> tuple[Future[Any], asyncio.Future[Any]]:
        """The loop hides its default executor, so the call's state is kept in a future of its own."""
        call: Future[None] = Future()

        def run() -> object:
            if not call.set_running_or_notify_cancel():
                return None
            try:
                return function(*arguments)
            finally:
                call.set_result(None)

        result = self._original(None, run)
        result.add_done_callback(lambda _: call.cancel())  # has no effect once the call has begun
        return call, result
