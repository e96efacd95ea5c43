"""Connects to a name, also while the name service is slow or down, or some of its addresses are silent."""

import asyncio
import socket
import threading
from typing import Any

from ._shard import post

LOOKUP_WAIT = 0.1  # after this long, the last good addresses stand in for a lookup
NEXT_ADDRESS_DELAY = 0.1  # until the next address is tried too


class Name:
    """Each new connection looks the name up, and a lookup outlives the attempt that has started it.

    Lookups do not use the executor, which delays the end of the loop and refuses work once the main thread has ended.
    """

    def __init__(self, host: str, port: int) -> None:
        self.first = 0  # modulo their number, the address to begin with
        self._host, self._port = host, port
        self._lookup: asyncio.Future[Exception | None] | None = None  # the latest; only one runs at a time
        self._started_at = 0.0
        self._addresses: list[Any] = []  # of the last lookup that has succeeded

    async def connect(self) -> socket.socket:
        """Returns the first connection that succeeds. The race of asyncio fails with uvloop, and with eager tasks."""
        waiting = await self._resolve()
        attempts: list[asyncio.Task[socket.socket]] = []
        try:
            while waiting or not all(attempt.done() for attempt in attempts):
                if waiting:
                    attempts.append(asyncio.create_task(_connect(waiting.pop(0))))
                running = [attempt for attempt in attempts if not attempt.done()]
                delay = NEXT_ADDRESS_DELAY if waiting else None
                if running:
                    await asyncio.wait(running, timeout=delay, return_when=asyncio.FIRST_COMPLETED)
                for attempt in attempts:
                    if attempt.done() and not attempt.exception():
                        attempts.remove(attempt)
                        return attempt.result()
            return attempts[0].result()  # raises its error
        finally:
            for attempt in attempts:
                if not attempt.cancel() and not attempt.cancelled() and not attempt.exception():
                    attempt.result().close()

    async def _resolve(self) -> list[Any]:
        loop = asyncio.get_running_loop()
        if not self._lookup or self._lookup.done():
            ended = loop.create_future()

            def look_up() -> None:
                try:
                    self._addresses = socket.getaddrinfo(self._host, self._port, type=socket.SOCK_STREAM)
                    post(loop, ended.set_result, None)
                except Exception as error:
                    post(loop, ended.set_result, error)

            threading.Thread(target=look_up, name="drover-lookup", daemon=True).start()
            self._lookup, self._started_at = ended, loop.time()
        lookup = self._lookup
        await asyncio.wait([lookup], timeout=self._started_at + LOOKUP_WAIT - loop.time() if self._addresses else None)
        addresses = self._addresses
        if not addresses:
            raise lookup.result() or OSError("the name has no address")
        first = self.first % len(addresses)
        return addresses[first:] + addresses[:first]


async def _connect(address: Any) -> socket.socket:
    connection = socket.socket(*address[:3])
    try:
        connection.setblocking(False)
        await asyncio.get_running_loop().sock_connect(connection, address[4])
    except BaseException:
        connection.close()
        raise
    return connection
