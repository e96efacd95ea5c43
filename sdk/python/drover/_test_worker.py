"""Tests a worker's handler. A real Worker runs it, and the kit takes the place of the cluster and of the clock.

The worker's lock guards all state. worker/workertest is the same kit in Go.
"""

import asyncio
import contextlib
import json
import math
import threading
import time
import unicodedata
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any, Literal, NamedTuple, Self

from ._holder import MAX_SHARDS, Command, Send, Wait, decode_reply, parse_reply
from ._shard import Run, Shard, post
from ._worker import Worker, _describe

LEASE = 10.0
FIRST_EPOCH = 1_800_000_000_000  # as large as a real one, which is at least a time in milliseconds
MAX_NAME, MAX_DATA = 253, 4096  # bytes
POLL_INTERVAL = 0.001

Reason = Literal["handoff", "expired", "aborted", "failed", "returned"]
_List = Literal["prepare", "run", "stop"]  # of a reply


class HandlerResult(NamedTuple):
    """How a handler has ended. The error is its exception, unless that is only its cancellation."""

    reason: Reason
    error: BaseException | None = None


class WorkerKit:
    """One worker and the cluster that it calls. Use it in `with`, or call `close`. See docs/workers/testing.md.

    The type has so many `shards`, or is `named`. `prepare`, `keep` and `linger` are as for a Worker. A wait raises an
    AssertionError if the handler ends first, or after `timeout` seconds. Coroutines run in the kit's own event loop.
    """

    def __init__(
        self,
        handle: Callable[[Shard], object],
        *,
        shards: int | None = None,
        named: bool = False,
        prepare: bool = False,
        keep: bool = False,
        linger: float = 0,
        timeout: float = 10,
    ) -> None:
        if not callable(handle):
            raise ValueError("the kit needs a handler: give a function")
        if named == (shards is not None):
            raise ValueError("give either shards or named=True")
        if shards is not None and (type(shards) is not int or not 1 <= shards <= MAX_SHARDS):
            raise ValueError(f"a type cannot have {shards!r} shards: want 1 to {MAX_SHARDS}")
        self.timeout = timeout
        self._shards, self._named = shards or MAX_SHARDS, named
        self._numbers: dict[str, int] = {}  # by name
        self._epoch, self._revision = FIRST_EPOCH, 0
        self._runs: dict[int, HandlerRun] = {}  # those that have not ended
        self._unseen: dict[HandlerRun, None] = {}  # those whose results the test has not got, in order
        self._worker = _DrivenWorker(self._runs, handle, prepare, keep, linger)
        self.worker: Worker = self._worker
        """For testing requests, with `acquire`. Do not run it."""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def grant(self, shard: int | str, data: object = None) -> "HandlerRun":
        """Gives the worker a number, or a name with its data, and waits until the handler is called."""
        return self._start(shard, data, "run")

    def prepare(self, shard: int | str, data: object = None) -> "HandlerRun":
        """Begins to move a shard to the worker, and waits until the handler is called. Then grant or abort the run."""
        if not self._worker._prepare:
            raise ValueError("the worker does not prepare shards: set prepare=True, or grant the shard")
        return self._start(shard, data, "prepare")

    def expire(self) -> None:
        """Lets the worker's lease expire, which loses all its shards, and waits until their handlers have returned."""
        with self._worker.changed:
            runs = list(self._runs.values())
            for run in runs:
                run._stop("expired", None)
            self._worker.disconnect(LEASE)
        for run in runs:
            run._await_end()

    def close(self) -> None:
        """Stops the handlers that are left, and waits for them. Raises for their errors that no result has shown."""
        with self._worker.changed:
            runs = [run for run in self._runs.values() if not run._stuck]
            for run in runs:
                run._withdraw()
        try:
            for run in runs:
                run._await_end()
        finally:
            self._worker.close(0 if self._runs else self.timeout)
        failed = [run for run in self._unseen if run._ended and run._error is not None]
        self._unseen.clear()
        if failed:
            lines = (f"{run._describe_end()}, and the test has not checked its result" for run in failed)
            raise AssertionError("\n".join(lines)) from failed[0]._error

    def _start(self, shard: int | str, data: object, listed: _List) -> "HandlerRun":
        if self._worker.closed:
            raise ValueError("the kit is closed: create another")
        run = self._describe_name(shard, data) if self._named else self._describe_number(shard, data)
        with self._worker.changed:
            if run._id in self._runs:
                raise ValueError(f"shard {shard} already has a handler: hand it off, or wait for its end")
            run._assign(listed)
            self._runs[run._id] = run
            self._unseen[run] = None
        run._await("started", lambda: "an earlier one may block the event loop", lambda: hasattr(run, "shard"))
        return run

    def _describe_number(self, shard: int | str, data: object) -> "HandlerRun":
        if isinstance(shard, str) or data is not None:
            raise ValueError("the type's shards have numbers: give only a number, or set named=True")
        if type(shard) is not int or not 0 <= shard < self._shards:
            raise ValueError(f"the type has no shard {shard}: want 0 to {self._shards - 1}")
        return HandlerRun(self, shard, str(shard), None)

    def _describe_name(self, name: int | str, data: object) -> "HandlerRun":
        if not isinstance(name, str):
            raise ValueError(f"the type's shards have names: give a name, not the number {name}")
        printable = all(c.isprintable() or unicodedata.category(c) == "Zs" or c in "\u200c\u200d" for c in name)
        if not printable or not 0 < len(name.encode()) <= MAX_NAME or name.strip() != name:
            wanted = f"1 to {MAX_NAME} printable bytes, without spaces around them"
            raise ValueError(f"{name[:40]!r} is not a valid name: want {wanted}")
        try:
            text = json.dumps(data, separators=(",", ":"), ensure_ascii=False, allow_nan=False).encode()
        except (TypeError, ValueError) as error:
            raise ValueError(f"the data of shard {name} is not JSON: {error}") from None
        if len(text) > MAX_DATA:
            raise ValueError(f"the data of shard {name} has {len(text)} bytes: want at most {MAX_DATA}")
        return HandlerRun(self, self._numbers.setdefault(name, len(self._numbers)), name, json.loads(text))

    def _answer(self, call: dict[str, Any]) -> dict[str, Any]:
        """Notes what a call reports, and returns the reply."""
        self._revision += 1
        lists: dict[str, list[object]] = {"prepare": [], "run": [], "stop": [], "names": []}
        for run in list(self._runs.values()):
            run._observe(call)
            if run._list:
                lists[run._list].append(run._grant)
            if run._list and self._named:
                lists["names"].append([*run._grant, run._name, run._data])
        lease = {"state": "up", "revision": self._revision, "lease_ms": int(1000 * LEASE)}
        return {**lease, "shards": self._shards, "named": self._named, **lists}


@dataclass(eq=False)
class _Sleep:
    """A call of Shard.wait."""

    until: float  # in whole microseconds, which add up exactly
    over: bool = False


class HandlerRun:
    """One call of the handler. The kit never restarts it: grant the shard again for another."""

    shard: Shard
    """The shard that the handler has got."""

    def __init__(self, kit: WorkerKit, id: int, name: str, data: object) -> None:
        self._kit, self._changed, self._id, self._name, self._data = kit, kit._worker.changed, id, name, data
        self._grant = (id, 0)
        self._list: _List | None = None
        self._prepared, self._ready = False, not kit._worker._prepare
        self._load: dict[str, float] = {}  # as last reported
        self._returned = False
        self._ended = False  # the handler has returned, and the worker has released the shard
        self._stuck = False  # it has ignored its stop, which has failed the test
        self._reason: Reason | None = None
        self._error: BaseException | None = None
        self._time = 0.0  # of the handler's waits, in microseconds
        self._sleeps: list[_Sleep] = []

    def wait_prepared(self) -> None:
        """Waits until the handler of a preparation has called `take`."""
        if not self._prepared:
            self._require("prepare")
        self._await("prepared", lambda: "it must take the shard once it has loaded", lambda: self._prepared)

    def grant(self) -> None:
        """Completes the move that `prepare` has begun, whether or not the handler has loaded the shard."""
        with self._changed:
            self._require("prepare")
            self._assign("run")
            self._kit._worker.exchange(self._kit._answer)

    def wait_ready(self) -> None:
        """Waits until the shard takes requests. Without `prepare`, it does so at once."""
        if not self._ready:
            self._require("run")
        hint = "it must take the shard, and then say that it is ready"
        self._await("become ready", lambda: hint, lambda: self._ready)

    def wait_load(self, metric: str, value: float) -> None:
        """Waits until the worker reports a value for the shard, which it does only while that is ready."""
        self._await(
            f"reported {metric} = {value}",
            lambda: f"its last load was {json.dumps(self._load, separators=(',', ':'))}",
            lambda: self._load.get(metric) == value,
        )

    def advance(self, seconds: float) -> None:
        """Lets time pass for the handler's calls of `Shard.wait`, and waits until it is in one again, or has ended."""
        if not 0 <= seconds < math.inf:
            raise ValueError(f"cannot advance by {seconds}: want a duration of 0 or more")
        with self._changed:
            end = self._time + round(1e6 * seconds)
            self._await_sleeps(1)
            while not self._returned:
                sleep, count = min(self._sleeps, key=lambda each: each.until), len(self._sleeps)
                if sleep.until > end:
                    break
                self._time, sleep.over = sleep.until, True
                self._sleeps.remove(sleep)
                self.shard._wake()
                self._await_sleeps(count)
            self._time = end

    def hand_off(self) -> HandlerResult:
        """Tells the handler to stop while the shard is still held, and waits for its end."""
        return self._end("run")

    def abort(self) -> HandlerResult:
        """Calls off the move that `prepare` has begun, and waits for the handler's end."""
        return self._end("prepare")

    def wait(self) -> HandlerResult:
        """Waits until the handler has ended, and the worker has released the shard."""
        self._await_end()
        self._kit._unseen.pop(self, None)
        assert self._reason
        return HandlerResult(self._reason, self._error)

    def _await_end(self) -> None:
        hint = "nothing has told it to stop"
        self._stuck = self._reason is not None  # unless the wait succeeds
        if self._stuck:
            hint = "it must return when it is told to stop, and requests must release the shard"
        self._await("ended", lambda: hint, lambda: self._ended)
        self._stuck = False

    def _end(self, listed: _List) -> HandlerResult:
        with self._changed:
            if not self._returned:
                self._require(listed)
            self._withdraw()
        return self.wait()

    def _require(self, listed: _List) -> None:
        """Raises an error unless the handler runs, and its shard is in a list."""
        if self._returned:
            self.wait()
            raise AssertionError(self._describe_end()) from self._error
        if self._list == "prepare" != listed:
            raise ValueError(f"shard {self._name} is only being prepared: grant it first")
        if self._list != listed:
            raise ValueError(f"shard {self._name} is not being prepared: prepare it instead of granting it")

    def _describe_end(self) -> str:
        cause = "" if self._error is None else f": {_describe(self._error)}"
        return f"the handler of shard {self._name} has ended ({self._reason}{cause})"

    def _assign(self, listed: _List) -> None:
        """Lists the shard with a new epoch."""
        self._kit._epoch += 1
        self._grant, self._list = (self._id, self._kit._epoch), listed

    def _withdraw(self) -> None:
        if self._list == "prepare":
            self._stop("aborted", None)
        else:
            self._stop("handoff", "stop")

    def _stop(self, reason: Reason, listed: _List | None) -> None:
        """Moves the shard to a list, unless the handler has ended by itself or been told to stop."""
        if not self._returned and not self._reason:
            self._reason, self._list = reason, listed

    def _observe(self, call: dict[str, Any]) -> None:
        self._prepared |= self._grant in call.get("prepared", ())
        if self._grant in call.get("running", ()) and not self._returned:
            self._ready, self._load = True, self._kit._worker.load(self._id)
        if not self._returned:
            return
        if not self._reason:  # it has ended by itself
            if self._list == "prepare" and self._error is None:
                self._error = RuntimeError("the handler has returned before it took the shard")
            self._reason = "returned" if self._error is None else "failed"
        lists = "running", "busy", "preparing", "prepared"
        self._ended = all(id != self._id for name in lists for id, _ in call.get(name, ()))
        if self._ended:
            self._list = None
            del self._kit._runs[self._id]
        elif self._list == "run":
            self._list = "stop"

    def _await_sleeps(self, count: int) -> None:
        hint = "only the shard's own wait follows the kit's clock"
        self._await("waited", lambda: hint, lambda: self._returned or len(self._sleeps) >= count)

    def _await(self, what: str, hint: Callable[[], str], condition: Callable[[], bool]) -> None:
        """Answers the worker's calls until a condition holds."""
        timeout = self._kit.timeout
        deadline = time.monotonic() + timeout
        with self._changed:
            while True:
                late = time.monotonic() > deadline
                self._kit._worker.exchange(self._kit._answer)
                if condition():
                    return
                if self._ended:
                    self._kit._unseen.pop(self, None)
                    raise AssertionError(f"{self._describe_end()}, and has not {what}") from self._error
                if late:
                    text = f"the handler of shard {self._name} has not {what} within {timeout:g} s"
                    raise AssertionError(f"{text}: {hint()}")
                self._changed.wait(POLL_INTERVAL)

    @contextlib.contextmanager
    def _sleeping(self, seconds: float | None) -> Iterator[_Sleep]:
        with self._changed:
            endless = seconds is None or seconds == math.inf
            sleep = _Sleep(math.inf if endless else self._time + math.ceil(round(1e6 * (seconds or 0), 3)))
            self._sleeps.append(sleep)
            self._changed.notify_all()
        try:
            yield sleep
        finally:
            with self._changed:
                if not sleep.over:
                    self._sleeps.remove(sleep)


class _DrivenShard(Shard):
    """A shard whose waits end by `HandlerRun.advance`, and not in real time."""

    def __init__(self, run: Run, handler: HandlerRun) -> None:
        super().__init__(run)
        self._handler = handler

    def _wait(self, seconds: float | None) -> bool:
        if (seconds is None or seconds > 0) and super()._wait(0):
            with self._handler._sleeping(seconds) as sleep, self._handler._changed:
                self._handler._changed.wait_for(lambda: sleep.over or self.stopping)
        return super()._wait(0)

    async def _sleep(self, seconds: float | None, needed: Callable[[], bool]) -> None:
        if not self._run.taken or (seconds is not None and seconds <= 0) or not needed():
            await super()._sleep(seconds, needed)
            return
        with self._handler._sleeping(seconds) as sleep:
            while not sleep.over and needed():
                await super()._sleep(None, lambda: not sleep.over and needed())

    def _wake(self) -> None:
        super()._wake()
        with self._handler._changed:
            self._handler._changed.notify_all()


class _DrivenWorker(Worker):
    """A worker without a network or a timer. One thread has its event loop."""

    def __init__(
        self,
        handlers: dict[int, HandlerRun],
        handle: Callable[[Shard], object],
        prepare: bool,
        keep: bool,
        linger: float,
    ) -> None:
        super().__init__("node.invalid:80", "test", "test", handle, prepare=prepare, keep=keep, linger=linger)
        self.changed = threading.Condition(self._lock)
        self.closed = False
        self._handlers = handlers
        self._time = 0.0
        self._pending: Send | None = None  # the call that awaits its reply
        self._closing, started = asyncio.Event(), threading.Event()

        async def serve() -> None:
            self._user = self._io = asyncio.get_running_loop()
            self._start_callbacks()
            started.set()
            await self._closing.wait()

        self._thread = threading.Thread(target=lambda: asyncio.run(serve()), name="drover-test", daemon=True)
        self._thread.start()
        started.wait()

    async def run_async(self) -> None:
        raise RuntimeError("the kit runs this worker: grant it a shard")

    def close(self, timeout: float) -> None:
        self.closed = True
        post(self._user, self._closing.set)
        self._thread.join(timeout)

    def exchange(self, answer: Callable[[dict[str, Any]], dict[str, Any]]) -> None:
        """Moves the clock to the worker's next call, and answers that."""
        while not self._pending:
            self._move_clock()
        send, self._pending = self._pending, None
        self._step(self._holder.on_reply, send.seq, "", parse_reply(decode_reply(json.dumps(answer(send.call)))))

    def disconnect(self, seconds: float) -> None:
        """Moves the clock by at least so many seconds, during which no call is answered."""
        end = self._time + seconds
        while self._time < end:
            self._move_clock()
        self._pending = None

    def load(self, id: int) -> dict[str, float]:
        run = self._runs.get(id)
        values = dict(sorted(run.load.items())) if run else {}
        return {metric: int(value) if value.is_integer() else value for metric, value in values.items()}

    def _move_clock(self) -> None:
        self._time = max(self._time, self._holder.next())
        self._step(self._holder.on_heartbeat)

    def _now(self) -> float:
        return self._time

    def _set_timer(self) -> None:
        pass

    def _execute(self, command: Command, now: float) -> list[Command]:
        if isinstance(command, Send):
            self._pending = command
        return [] if isinstance(command, Send | Wait) else super()._execute(command, now)  # a wait is never answered

    def _start_handler(self, run: Run) -> None:
        with self._lock:
            handler = self._handlers.get(run.grant[0])
            if handler and not run.for_callbacks.stopping:
                run.for_callbacks = _DrivenShard(run, handler)
        super()._start_handler(run)

    async def _invoke(self, name: str, function: Callable[..., object], *arguments: object) -> object:
        """Calls the user's handler, and records its end."""
        shard = arguments[0]
        with self.changed:
            if not isinstance(shard, _DrivenShard) or hasattr(shard._handler, "shard"):
                return None  # a restart, until the next reply stops the shard
            handler = shard._handler
            handler.shard = shard
            self.changed.notify_all()
        try:
            return await super()._invoke(name, function, *arguments)
        except BaseException as error:
            if not (isinstance(error, asyncio.CancelledError) and shard._run.told):
                handler._error = error
            raise
        finally:
            with self.changed:
                handler._returned = True
                self.changed.notify_all()
