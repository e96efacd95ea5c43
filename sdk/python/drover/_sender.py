"""Sends the commands for one type to one node: singly while they are few, and otherwise in batches.

Nothing waits for a batch to fill. A batch has the commands that arrived in one iteration of the event loop, or while
all connections were busy.
"""

import asyncio
import contextlib
from collections import deque
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote

from ._http import Broken, Pool, Response, cluster_header
from ._json import dumps, loads
from ._routing import NO_RESPONSE, NOT_SENT, PROBLEM, Result, is_automatic, problem
from ._silence import REASON, Monitor
from ._trace import Trace

BATCH_FROM = 8  # commands in flight
BATCH_LINES = 1000
BATCH_BYTES = 256 << 10
MAX_REQUESTS = 64
DEADLINE_SHARE = 1 / 16  # of the timeout, by which the deadlines of the commands in one request may differ
MIN_TIME_LEFT = 1 / 4  # of its timeout; a queued command with less is not sent


def entity_path(type: str, id: str) -> str:
    # A proxy might resolve the segments "." and "..".
    return f"/entities/{type}/{id.replace('.', '%2E') if id in ('.', '..') else quote(id, safe='')}"


@dataclass(frozen=True, slots=True)
class Command:
    id: str
    body: bytes
    key: str | None
    tell: bool
    trace: Trace
    to_router: bool = False  # the sender's type is the name of a router, and there is no ID

    def line(self) -> bytes:
        key = b""
        if self.key:
            key = (b',"commandId":' if is_automatic(self.key) else b',"key":') + dumps(self.key)
        return b'{"id":%b,"message":%b%b}\n' % (dumps(self.id), self.body, key)


@dataclass(slots=True)
class _Attempt:
    command: Command
    timeout: float
    deadline: float
    future: asyncio.Future[Result]
    sent: bool = False

    def finish(self, result: Result) -> None:
        if not self.future.done():
            self.future.set_result(result)


class Sender:
    def __init__(
        self, pool: Pool, monitor: Monitor, address: str, type: str, direct: bool, cluster: str | None
    ) -> None:
        self._pool, self._monitor, self._address, self._type = pool, monitor, address, type
        self._headers = "Drover-Route: direct\r\nDrover-Keys: 1\r\n" if direct else ""
        self._headers += cluster_header(cluster)
        self._loop = asyncio.get_running_loop()
        self._queue: deque[_Attempt] = deque()
        self._requests: dict[asyncio.Task[None], list[_Attempt]] = {}
        self._in_flight = 0
        self._scheduled = False
        self._batch_bytes = BATCH_BYTES

    async def send(self, command: Command, timeout: float, repeatable: bool) -> Result:
        """Makes one attempt. If the node goes silent, it gives up one that is repeatable or not sent yet."""
        attempt = _Attempt(command, timeout, self._loop.time() + timeout, self._loop.create_future())
        timer = self._loop.call_at(attempt.deadline, self._expire, attempt)
        self._queue.append(attempt)
        self._in_flight += 1
        if not self._scheduled:
            self._scheduled = True
            self._loop.call_soon(self._flush)

        def give_up() -> None:
            if repeatable or not attempt.sent:
                self._abandon(attempt, REASON)

        self._monitor.listen(self._address, give_up)
        try:
            return await attempt.future
        finally:
            self._monitor.unlisten(self._address, give_up)
            self._in_flight -= 1
            timer.cancel()

    async def close(self) -> None:
        for attempts in (self._queue, *self._requests.values()):
            for attempt in attempts:
                self._abandon(attempt, "the client was closed")
        for task in self._requests:
            task.cancel()
        await asyncio.gather(*self._requests, return_exceptions=True)

    def _expire(self, attempt: _Attempt) -> None:
        if not attempt.sent and len(self._requests) >= MAX_REQUESTS:
            self._shed(attempt)
        else:
            self._abandon(attempt, "timed out")

    def _shed(self, attempt: _Attempt) -> None:
        """Ends an attempt that has waited too long in the queue, as a node would."""
        detail = f"not sent to {self._address}: too many commands wait for it"
        attempt.finish(Result(503, {"type": PROBLEM + "unavailable", "detail": detail, "overloaded": True}))

    def _abandon(self, attempt: _Attempt, reason: str) -> None:
        if attempt.sent:
            attempt.finish(problem(NO_RESPONSE, f"no response from {self._address}: {reason}"))
        else:
            attempt.finish(problem(NOT_SENT, f"not sent to {self._address}: {reason}"))

    def _flush(self) -> None:
        self._scheduled = False
        while len(self._requests) < MAX_REQUESTS and (attempts := self._take()):
            task = self._loop.create_task(self._request(attempts))
            self._requests[task] = attempts
            task.add_done_callback(self._done)

    def _done(self, task: asyncio.Task[None]) -> None:
        del self._requests[task]
        self._flush()

    def _take(self) -> list[_Attempt]:
        """Removes the attempts for one request from the queue. They share its timeout, so need similar deadlines."""
        taken: list[_Attempt] = []
        skipped: list[_Attempt] = []
        now = self._loop.time()
        room = self._batch_bytes if self._in_flight >= BATCH_FROM else 0
        while self._queue and len(taken) < BATCH_LINES:
            attempt = self._queue[0]
            if attempt.deadline - now < attempt.timeout * MIN_TIME_LEFT:
                self._shed(attempt)
            if not attempt.future.done():
                command = attempt.command
                single = command.tell or command.to_router or command.trace.sampled
                left = -1 if single else room - len(command.body) - len(command.id) - 64
                if taken and left < 0:
                    break
                if taken and abs(attempt.deadline - taken[0].deadline) > taken[0].timeout * DEADLINE_SHARE:
                    skipped.append(attempt)
                else:
                    taken.append(attempt)
                    room = left
            self._queue.popleft()
        self._queue.extendleft(reversed(skipped))
        return taken

    async def _request(self, attempts: list[_Attempt]) -> None:
        deadline = max(attempt.deadline for attempt in attempts)
        try:
            connection = await self._pool.connect(self._address, (deadline - self._loop.time()) / 2)
            attempts = [attempt for attempt in attempts if not attempt.future.done()]
            if not attempts:
                self._pool.release(self._address, connection)
                return
            for attempt in attempts:
                attempt.sent = True
            earliest = min(attempt.deadline for attempt in attempts)
            path, headers, body = self._format(attempts, earliest - self._loop.time())
            async with (
                self._pool.exchange(self._address, connection, path, headers, body, deadline) as response,
                asyncio.timeout_at(deadline),
            ):
                if len(attempts) > 1 and response.status == 200:
                    await self._read_batch(response, attempts)
                    result = problem(NO_RESPONSE, f"the response of {self._address} to a batch is incomplete")
                else:
                    result = await response.result(attempts[0].command.tell)
        except Broken as error:
            result = error.result
        too_large = result.status == 413
        no_route = result.status == 405 or (result.status == 404 and result.value.get("type") == PROBLEM + "not-found")
        if len(attempts) > 1 and (too_large or no_route):  # a low http.max_body, or a proxy that lacks the route
            self._batch_bytes = min(self._batch_bytes, len(body)) // 2 if too_large else 0
            for attempt in reversed(attempts):
                attempt.sent = False
                self._queue.appendleft(attempt)
            return
        for attempt in attempts:
            attempt.finish(result)

    def _format(self, attempts: list[_Attempt], timeout: float) -> tuple[str, str, bytes]:
        # The node gets less time, so that its reason arrives before the client gives up.
        query = f"?timeout={min(max(int(1000 * max(timeout * 0.9, timeout - 0.25)), 1), 300_000)}ms"
        if len(attempts) > 1:
            body = b"".join(attempt.command.line() for attempt in attempts)
            return f"/entities/{self._type}{query}", self._headers + "Content-Type: application/x-ndjson\r\n", body
        command = attempts[0].command
        headers = self._headers + command.trace.headers + "Content-Type: application/json\r\n"
        if command.key:
            name = "Drover-Command-Id" if is_automatic(command.key) else "Idempotency-Key"
            headers += f"{name}: {command.key}\r\n"
        path = f"/routers/{self._type}" if command.to_router else entity_path(self._type, command.id)
        return path + ("?mode=tell" if command.tell else query), headers, command.body

    async def _read_batch(self, response: Response, attempts: list[_Attempt]) -> None:
        async with contextlib.aclosing(response.lines()) as lines:
            async for line in lines:
                self._pool.heard[self._address] = self._loop.time()
                member: Any = loads(line) if line else None
                match member:
                    case {"index": int(index), "status": 200, "reply": reply} if 0 <= index < len(attempts):
                        attempts[index].finish(Result(200, reply))
                    case {"index": int(index), "status": int(status), "problem": dict(body)} if (
                        0 <= index < len(attempts) and status >= 400
                    ):
                        attempts[index].finish(Result(status, body))
