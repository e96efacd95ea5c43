"""Reading ahead for the blocking client."""

import asyncio
import unittest
from collections.abc import AsyncGenerator

from drover._batches import MAX_BATCH, Batches


class BatchesTest(unittest.IsolatedAsyncioTestCase):
    async def test_a_backlog_comes_in_bounded_batches_before_the_error(self) -> None:
        async def source() -> AsyncGenerator[int, None]:
            for number in range(2 * MAX_BATCH + 1):
                yield number
            raise KeyError

        batches = Batches[int]().read(source())
        received = [await anext(batches) for _ in range(3)]
        self.assertEqual([len(batch) for batch in received], [MAX_BATCH, MAX_BATCH, 1])
        self.assertEqual([number for batch in received for number in batch], list(range(2 * MAX_BATCH + 1)))
        with self.assertRaises(KeyError):
            await anext(batches)

    async def test_values_do_not_wait_for_more_and_closing_ends_the_source(self) -> None:
        ahead, closed = Batches[int](), asyncio.Event()

        async def source() -> AsyncGenerator[int, None]:
            try:
                yield 1
                ahead.put(2)
                await asyncio.Event().wait()
            finally:
                closed.set()

        batches = ahead.read(source())
        self.assertEqual(await anext(batches), [1, 2])
        await batches.aclose()
        self.assertTrue(closed.is_set())
