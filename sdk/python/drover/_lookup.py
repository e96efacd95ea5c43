"""Name lookups for a worker, which must reach its nodes while the name service is slow or down."""

import asyncio
import socket
import threading
from dataclasses import dataclass
from typing import Any

from ._shard import post

LOOKUP_WAIT = 0.1  # after this long, the last good addresses stand in for a lookup


@dataclass
class _Name:
    lookup: asyncio.Future[Exception | None] | None = None  # the latest; only one runs at a time
    started_at: float = 0
    addresses: list[Any] | None = None  # of the last lookup that has succeeded


class LookupLoop(asyncio.SelectorEventLoop):
    """Each new connection looks its name up, and a lookup outlives the attempt that has started it.

    Lookups do not use the executor, which delays the end of the loop and refuses work once the main thread has ended.
    """

    def __init__(self) -> None:
        super().__init__()
        self._names: dict[object, _Name] = {}

    async def getaddrinfo(self, host: Any, port: Any, **options: Any) -> list[Any]:
        name = self._names.setdefault((host, port), _Name())
        if not name.lookup or name.lookup.done():
            ended = self.create_future()

            def look_up() -> None:
                try:
                    name.addresses = socket.getaddrinfo(host, port, **options)
                    post(self, ended.set_result, None)
                except Exception as error:
                    post(self, ended.set_result, error)

            threading.Thread(target=look_up, name="drover-lookup", daemon=True).start()
            name.lookup, name.started_at = ended, self.time()
        lookup = name.lookup
        await asyncio.wait([lookup], timeout=name.started_at + LOOKUP_WAIT - self.time() if name.addresses else None)
        if name.addresses:
            return name.addresses
        raise lookup.result() or OSError("the name has no address")
