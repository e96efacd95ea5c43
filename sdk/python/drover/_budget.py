"""Limits the retries that a client makes after refusals, so that they add little to the load that has caused them."""

import asyncio
import math
from collections import OrderedDict

from ._routing import MIN_ATTEMPT

RESERVE = 10  # the most retries that can be saved up
REFILL = 1.0  # seconds in which one retry is added, so that a client without successes can still retry
SUCCESSES_PER_RETRY = 10
RECOVERY = 1.0  # after this time without a refusal, each success earns two retries, so that waiting calls soon go on

_Queue = OrderedDict[asyncio.Future[bool], None]  # the oldest first


class RetryBudget:
    def __init__(self) -> None:
        self._tokens = RESERVE
        self._successes = 0
        self._refused_at = -math.inf
        self._refill: asyncio.TimerHandle | None = None
        self._waiting = _Queue()  # for a token
        self._sleeping = _Queue()
        self._closed = False

    def record_success(self) -> None:
        if self._tokens == RESERVE:
            return
        self._successes += 1
        if asyncio.get_running_loop().time() - self._refused_at >= RECOVERY:
            self._deposit()
            self._deposit()
        elif self._successes % SUCCESSES_PER_RETRY == 0:
            self._deposit()

    async def await_retry(self, pause: float, deadline: float) -> bool:
        """Waits for a pause and then for a token, and reports whether the refused call may retry.

        Otherwise it returns just before the deadline, so that a caller in a loop adds no load either.
        """
        now = self._refused_at = asyncio.get_running_loop().time()
        latest = deadline - min(max((deadline - now) / 4, MIN_ATTEMPT), 1.0)  # a later retry would be cut short
        if now + pause < latest:
            await self._wait(self._sleeping, now + pause)
            if await self._acquire(latest):
                return True
        await self._wait(self._sleeping, deadline - MIN_ATTEMPT)
        return False

    def close(self) -> None:
        """Ends all waits."""
        self._closed = True
        if self._refill:
            self._refill.cancel()
        for future in (*self._waiting, *self._sleeping):
            _expire(future)

    async def _acquire(self, latest: float) -> bool:
        if self._closed:
            return False
        if self._tokens == 0:
            return await self._wait(self._waiting, latest)
        self._tokens -= 1
        self._refill = self._refill or asyncio.get_running_loop().call_later(REFILL, self._tick)
        return True

    async def _wait(self, queue: _Queue, until: float) -> bool:
        if self._closed:
            return False
        loop = asyncio.get_running_loop()
        future: asyncio.Future[bool] = loop.create_future()
        queue[future] = None
        timer = loop.call_at(until, _expire, future)
        try:
            return await future
        finally:
            timer.cancel()
            queue.pop(future, None)

    def _tick(self) -> None:
        self._deposit()
        self._refill = asyncio.get_running_loop().call_later(REFILL, self._tick) if self._tokens < RESERVE else None

    def _deposit(self) -> None:
        while self._waiting:
            future, _ = self._waiting.popitem(last=False)
            if not future.done():
                future.set_result(True)
                return
        self._tokens = min(self._tokens + 1, RESERVE)


def _expire(future: asyncio.Future[bool]) -> None:
    if not future.done():
        future.set_result(False)
