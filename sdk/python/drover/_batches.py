"""Reads ahead in an asynchronous generator, so that another thread can fetch many values in one round trip."""

import asyncio
import contextlib
from collections.abc import AsyncGenerator
from typing import Generic, TypeVar

T = TypeVar("T")

MAX_BATCH = 64


class Batches(Generic[T]):
    def __init__(self) -> None:
        self._values: list[T] = []
        self._ready = asyncio.Event()

    def put(self, value: T) -> None:
        """Adds a value after those that have been read. Call it in the event loop."""
        self._values.append(value)
        self._ready.set()

    async def read(self, source: AsyncGenerator[T, None]) -> AsyncGenerator[list[T], None]:
        """Yields the values that have arrived. An error of the source follows all values before it."""
        async with contextlib.aclosing(source):
            task = asyncio.create_task(self._fill(source))
            try:
                while True:
                    if self._values:
                        batch, self._values = self._values, []
                        yield batch
                    elif not task.done():
                        self._ready.clear()
                        await self._ready.wait()
                    elif task.result():
                        task = asyncio.create_task(self._fill(source))
                    else:
                        return
            finally:
                task.cancel()
                await asyncio.gather(task, return_exceptions=True)

    async def _fill(self, source: AsyncGenerator[T, None]) -> bool:
        """Reads until a batch is full, and returns whether the source may have more."""
        try:
            async for value in source:
                self.put(value)
                if len(self._values) >= MAX_BATCH:
                    return True
            return False
        finally:
            self._ready.set()
