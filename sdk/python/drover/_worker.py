"""A worker. It performs the I/O that the holder decides on, and runs the user's callbacks.

A private thread has the event loop for requests and timers, so no callback can delay a renewal unless it blocks the
interpreter. Callbacks are tasks of the user's loop, and each call of a plain function has a thread. Whichever thread
has an event steps the holder under the lock. A step only posts work to the two loops, and runs no code of the user.
"""

import asyncio
import contextlib
import functools
import inspect
import json
import logging
import math
import os
import random
import signal
import ssl
import sys
import threading
import time
import uuid
from collections.abc import Awaitable, Callable, Coroutine, Iterable, Iterator, Mapping
from typing import Any, TypeVar

from ._client import check_type, create_pool
from ._executors import Calls, track_calls
from ._holder import Command, Exit, Holder, Promote, Send, Start, Stop, Wait, decode_reply, parse_reply
from ._http import CONNECT_TIMEOUT, Broken, Token, _limit, cluster_header
from ._routing import NO_RESPONSE, Result, error_of, problem
from ._shard import Run, Shard, post, shard_of
from .errors import DroverError, NotHeld, Rejected

T = TypeVar("T")

TICK = 0.25  # the longest sleep of either loop, whose timers stand still while the machine is suspended
QUIET_TIME = 10.0  # between two log lines about failed calls
ECHO_TIME = 1.0  # a signal repeated so soon counts as the first: a parent may pass on what its group has got
HEALTH_INTERVAL, HEALTH_TIMEOUT = 1.0, 5.0
MIN_CHANGE_BACKOFF, MAX_CHANGE_BACKOFF = 0.1, 5.0
MAX_METRICS, MAX_METRIC_NAME, MAX_LOAD = 4, 253, 10**13
LEAVE_TIMEOUT, PREPARE_LEAVE_TIMEOUT = 20.0, 360.0
DAY = 86400

log = logging.getLogger("drover")


def _clock() -> float:
    """Counts the time during which the machine was suspended, which time.monotonic does only on Windows."""
    if sys.platform == "win32":
        return time.monotonic()
    return time.clock_gettime(getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC))  # the latter does on macOS


class Worker:
    """Owns shards of a type with entity = "worker". Any thread may use it. See docs/workers/libraries.md.

    `addresses`, `token`, `ca_file` and `tls` are as for a client, but a worker calls no other nodes. A newer process
    with the same `name` replaces it. `address` is where clients reach it. `zone`, `tags` and `capacity` describe it to
    strategies and rules.

    `handle` runs for each shard until that must stop, and its return lets the next owner start. Before that, an
    exception fails the shard, and a return starts it again after a backoff. Or `on_change` gets all shards, in order,
    whenever they have changed; after an exception it is called again without the new ones, which fail. `health` is
    called every second, and the worker is unhealthy while it raises an exception, returns False or takes over 5 s.
    Each may be a plain function, which gets a thread, or a coroutine function. A handler's coroutine is cancelled when
    its shard must stop.

    `prepare` starts `handle` while the previous owner still works, so that it can load the shard. It must then call
    `Shard.take` before it works on the shard.

    `keep` holds shards after the lease while no node answers, and `linger` for so many seconds after their handoff.
    Both give up exclusivity. `leave_timeout` is how long a leaving worker waits for handoffs: 20 s, or 6 minutes with
    `prepare`.
    """

    _user: asyncio.AbstractEventLoop
    _io: asyncio.AbstractEventLoop
    _exit: asyncio.Future[DroverError | None]  # of `_io`
    _sentinel: asyncio.Task[Any]  # of `_user`; it is cancelled only when all tasks are, as at the end of asyncio.run

    def __init__(
        self,
        addresses: str | Iterable[str],
        type: str,
        name: str,
        handle: Callable[[Shard], object] | None = None,
        *,
        on_change: Callable[[list[Shard]], object] | None = None,
        health: Callable[[], object] | None = None,
        token: Token = None,
        ca_file: str | os.PathLike[str] | None = None,
        tls: ssl.SSLContext | None = None,
        address: str | None = None,
        zone: str | None = None,
        tags: Mapping[str, str] | None = None,
        capacity: int | None = None,
        keep: bool = False,
        linger: float = 0,
        leave_timeout: float | None = None,
        prepare: bool = False,
    ) -> None:
        if leave_timeout is None:
            leave_timeout = PREPARE_LEAVE_TIMEOUT if prepare else LEAVE_TIMEOUT
        if handle and on_change:
            raise ValueError("give either handle or on_change")
        if prepare and not handle:
            raise ValueError("only handle can prepare a shard: give it, or leave out prepare")
        if not (0 <= linger <= DAY and 0 <= leave_timeout <= DAY):
            raise ValueError(f"linger and leave_timeout must be from 0 to {DAY} seconds")
        self._pool, self._nodes = create_pool(addresses, token, ca_file, tls)
        self._path, self._label = f"/workers/{check_type(type)}", f"worker {name} of {type}"
        self._handle, self._on_change, self._health, self._prepare = handle, on_change, health, bool(prepare)
        # The node checks these, and `run` raises its error.
        identity = {"name": name, "address": address, "zone": zone, "tags": dict(tags or {}), "capacity": capacity}
        self._identity = json.loads(json.dumps(identity))
        self._process: int | None = None  # the one that runs the worker
        self._leaving = False

        # Only the user's loop uses these.
        self._tasks: set[asyncio.Task[Any]] = set()
        self._changed = asyncio.Event()
        self._change_backoff = 0.0  # zero unless the last call of on_change has failed

        # Only the private loop uses these.
        self._requests: dict[object, asyncio.Task[None]] = {}  # the latest Send, and the latest Wait
        self._timer: asyncio.TimerHandle | None = None
        self._quiet_until = -math.inf
        self._detail = ""

        self._lock = threading.RLock()  # the garbage collector may release a shard in any thread
        home = random.randrange(len(self._nodes))
        self._holder = Holder(len(self._nodes), home, keep, linger, leave_timeout, self._prepare)
        self._stepped_at = math.inf  # until the first step
        self._wake_at = math.inf
        self._runs: dict[int, Run] = {}  # from their start until the holder knows of their end
        self._by_name: dict[str, Run] = {}  # the latest of those with each name, without preparations
        self._draining: set[Run] = set()  # those that must stop, but are still acquired
        self._metrics: set[str] = set()
        self._warned_of_load = False

    def run(self) -> None:
        """Works until SIGTERM, SIGINT or `leave`, and then hands off the shards. A second signal ends the process.

        It outlasts any outage. It raises Rejected if the cluster rejects the worker before its first lease, Replaced,
        or DroverError if all nodes belong to another cluster or shards have not stopped in time. A worker runs once.
        """
        process, signalled_at = os.getpid(), math.inf

        def handle(number: int, _: object) -> None:
            nonlocal signalled_at
            signalled_at = min(signalled_at, _clock())
            if _clock() - signalled_at > ECHO_TIME or os.getpid() != process:  # a forked child inherits the handler
                signal.signal(number, signal.SIG_DFL)
                signal.raise_signal(number)
            self.leave()

        with contextlib.ExitStack() as stack:
            if threading.current_thread() is threading.main_thread():
                for number in (signal.SIGINT, signal.SIGTERM):
                    stack.callback(signal.signal, number, signal.signal(number, handle))
            asyncio.run(self.run_async())

    async def run_async(self) -> None:
        """Like `run`, in the current event loop. It handles no signals, and leaves when it is cancelled."""
        self._check_process()
        with self._lock:
            if self._process:
                raise RuntimeError("a worker runs only once: create another")
            self._process = os.getpid()
        self._user = asyncio.get_running_loop()
        ended = _in_thread("drover-worker", self._run_io)
        try:
            await asyncio.wait([ended])
        except asyncio.CancelledError:
            self.leave()
            await asyncio.wait([ended])
            _unwrap(ended.result())
            raise
        _unwrap(ended.result())

    def leave(self) -> None:
        """Makes `run` hand off the shards and return. It does not wait, and a signal handler may call it."""
        self._leaving = True
        if hasattr(self, "_io"):
            post(self._io, self._step, self._holder.on_leave)

    def shard_of(self, key: str) -> int | None:
        """Returns the shard of a key, or None until the cluster has told the worker the number of shards.

        For a named type, it returns None unless the worker has started the shard of that name.
        """
        if self._holder.named:
            run = self._by_name.get(key)
            return run.grant[0] if run else None
        count = self._holder.count
        return shard_of(key, count) if count else None

    @contextlib.contextmanager
    def acquire(self, key: str) -> Iterator[Shard]:
        """Holds the shard of a key for one request, or raises NotHeld. It never blocks.

        A handoff waits for the end of the block, and only then stops the handler. The end of the lease does not wait.
        For a named type, the key is the name.
        """
        self._check_process()
        with self._lock:
            id = self.shard_of(key)
            run = None if id is None else self._runs.get(id)
            if not run or run.for_requests._stopped.is_set() or not self._holder.serving(run.grant, self._now()):
                raise NotHeld("this worker does not hold the key's shard: look up its owner again")
            run.acquired += 1
        try:
            yield run.for_requests
        finally:
            if not self._is_forked():  # the block may have forked
                with self._lock:
                    run.acquired -= 1
                    if not run.acquired and run.for_requests._stopped.is_set():
                        post(self._io, self._settle, run)

    def _now(self) -> float:
        """Reads the clock of leases, which the test kit replaces."""
        return _clock()

    def _is_forked(self) -> bool:
        return self._process not in (None, os.getpid())

    def _check_process(self) -> None:
        """A forked child has a frozen copy of the worker, whose lock may be taken for ever."""
        if self._is_forked():
            raise RuntimeError("a forked child cannot use its parent's worker or shards: run a worker after the fork")

    def _held(self, run: Run) -> bool:
        self._check_process()
        with self._lock:
            return run.taken and self._runs.get(run.grant[0]) is run and self._holder.held(run.grant, self._now())

    def _offer(self, run: Run) -> None:
        """Notes that a shard has loaded."""
        self._check_process()
        with self._lock:
            if not run.decided.is_set():
                self._step(self._holder.on_prepared, run.grant)

    def _take(self, run: Run) -> bool:
        with self._lock:
            if not run.taken:
                self._step()  # it stops the shard if the lease has expired
                run.taken = not run.for_requests.stopping
            return run.taken

    def _ready(self, run: Run) -> None:
        self._check_process()
        with self._lock:
            if run.taken and not run.for_requests.stopping:
                run.ready = True
                self._step(self._holder.on_started, run.grant)

    def _set_load(self, run: Run, metric: str, value: float) -> None:
        self._check_process()
        number = float(value)
        valid = 0 <= number <= MAX_LOAD and metric.isprintable() and 0 < len(metric.encode()) <= MAX_METRIC_NAME
        with self._lock:
            if valid and (metric in self._metrics or len(self._metrics) < MAX_METRICS):
                self._metrics.add(metric)
                run.load[metric] = number
                return
            warned, self._warned_of_load = self._warned_of_load, True
        if not warned:
            wanted = f"at most {MAX_METRICS} metrics with printable names, and values from 0 to {MAX_LOAD}"
            self._warn(f"the load {metric!r} = {number} is ignored: want {wanted}")

    def _warn(self, text: str) -> None:
        log.warning("%s: %s", self._label, "".join(each if each.isprintable() else " " for each in text))

    # Steps, in any thread.

    def _step(self, event: Callable[..., None] | None = None, *arguments: object) -> None:
        holder = self._holder
        with self._lock:
            now = self._now()  # under the lock, so that no answer of `held` is ever taken back
            pause, self._stepped_at = now - self._stepped_at, now
            blocked = holder.blocked(now)
            commands = holder.step(now, event, *arguments)
            for command in commands:
                commands += self._execute(command, now)
            for run in [run for run in self._draining if not run.acquired or not holder.held(run.grant, now)]:
                self._draining.remove(run)
                self._stop(run)
            wake_at = min(holder.next(), now + TICK)
            if wake_at < self._wake_at and not holder.exited:
                self._wake_at = wake_at
                post(self._io, self._set_timer)
        lost = sum(isinstance(command, Stop) and command.lost for command in commands)
        if not lost:
            return
        cause = "the lease has expired, or the cluster has taken them"
        if pause > holder.lease / 2:
            cause = f"the interpreter was blocked or the process paused for {pause:.1f} s: shorten long native calls"
        elif blocked:
            cause = f"the event loop is blocked for over {holder.lease:g} s, the lease: move blocking calls to threads"
        post(self._io, self._warn, f"{lost} of its shards are lost without a handoff, because {cause}")

    def _execute(self, command: Command, now: float) -> list[Command]:
        """Returns the commands that follow from one."""
        match command:
            case Send(call=call):
                runs = [self._runs.get(id) for id, _ in command.running]  # None while it waits for a restart
                call["load"] = {name: [run.load.get(name, 0) if run else 0 for run in runs] for name in self._metrics}
                call["unmeasured"] = {
                    name: [index for index, run in enumerate(runs) if not run or name not in run.load]
                    for name, values in call["load"].items()
                    if 0 in values  # only a 0 can be either
                }
                if not command.keeps_wait:
                    post(self._io, self._abandon, Wait)
                post(self._io, self._replace_request, self._call, command)
            case Wait():
                post(self._io, self._replace_request, self._wait, command)
            case Start(grant):
                run = self._runs[grant[0]] = Run(self, command, taken=not self._prepare)
                if not command.preparation:
                    self._execute(Promote(grant), now)
                if self._on_change:
                    post(self._user, self._changed.set)
                else:
                    post(self._user, self._start_handler, run)
                    return [] if self._prepare else self._holder.step(now, self._holder.on_started, grant)
            case Promote(grant):
                run = self._runs[grant[0]]
                run.grant = grant
                run.for_callbacks._wake()
                if run.description.name:
                    self._by_name[run.description.name] = run
            case Stop(grant) if grant[0] in self._runs:  # unless its end is the event of this step
                self._runs[grant[0]].for_requests._stop()
                self._draining.add(self._runs[grant[0]])
            case Exit(error):
                post(self._io, self._exit.set_result, error)
        return []

    def _stop(self, run: Run) -> None:
        """Tells the user's code to stop working on a shard."""
        run.for_requests._stop()
        run.for_callbacks._stop()
        post(self._user, self._changed.set if self._on_change else functools.partial(self._cancel, run))

    def _cancel(self, run: Run) -> None:
        """Cancels a handler at most once, because a second time would interrupt its `finally`. In the user's loop."""
        if run.task and not run.told:
            run.told = True
            if not (self._sentinel.cancelling() and run.task.cancelling()):
                run.task.cancel()

    def _finish(self, run: Run, failure: str) -> None:
        """Notes that the user's code has stopped working on a shard, apart from requests."""
        with self._lock:
            run.for_requests._stop()
            run.for_callbacks._stop()
            run.finished, run.failure = True, failure
            self._settle(run)

    def _settle(self, run: Run) -> None:
        with self._lock:
            if run.finished and not run.acquired and self._runs.get(run.grant[0]) is run:
                del self._runs[run.grant[0]]
                if self._by_name.get(run.description.name) is run:  # a deleted name may be back under another number
                    del self._by_name[run.description.name]
                self._step(self._holder.on_ended, run.grant, run.failure)
            else:
                self._step()

    # Requests and timers, in the private loop.

    def _run_io(self) -> None:
        with asyncio.Runner(loop_factory=asyncio.SelectorEventLoop) as runner:
            runner.run(self._drive())

    async def _drive(self) -> None:
        self._identity["id"] = str(uuid.uuid4())  # not in the constructor, because forks must not share it
        self._exit = asyncio.Future()
        self._io = asyncio.get_running_loop()
        if self._leaving:
            self._step(self._holder.on_leave)
        post(self._user, self._start_callbacks)
        error = await self._exit
        post(self._user, lambda: [task.cancel() for task in self._tasks])
        self._abandon(Send)
        self._abandon(Wait)
        self._pool.close()
        await asyncio.sleep(0)  # transports close their sockets in the next iteration
        if error:
            raise error

    def _set_timer(self) -> None:
        if self._timer:
            self._timer.cancel()
        self._timer = self._io.call_later(max(min(self._wake_at - _clock(), TICK), 0.001), self._tick)

    def _tick(self) -> None:
        with self._lock:
            self._wake_at = math.inf
            self._step()

    def _abandon(self, kind: type) -> None:
        if kind in self._requests:
            self._requests.pop(kind).cancel()

    def _replace_request(self, request: Callable[[T], Coroutine[Any, Any, None]], command: T) -> None:
        self._abandon(type(command))
        self._requests[type(command)] = self._io.create_task(request(command))

    async def _call(self, send: Send) -> None:
        address, body = self._nodes[send.node], json.dumps(self._identity | send.call, separators=(",", ":")).encode()
        try:
            result, cluster = await self._exchange(address, self._path, send.cluster, body)
        except asyncio.CancelledError:
            self._pool.leave(address)
            self._log_failure(f"{address} has not answered in time")
            raise
        reply = parse_reply(result.value) if result.status == 200 else None
        if reply:
            self._step(self._holder.on_reply, send.seq, cluster, reply)
            before, self._detail = self._detail, self._holder.detail
            if self._detail not in ("", before):
                self._warn(f"the cluster reports it as {self._holder.state}: {self._detail}")
            return
        error = Rejected(f"the answer of {address} is not that of a Drover node: check the address")
        if result.status != 200:
            cause = error_of(result)
            error = Rejected(f"{address} answered {result.status}: {cause}" if result.status > 200 else str(cause))
            error.problem = cause.problem
        outdated = result.status == 409 and "digest" in send.call
        if result.status != 429 and not outdated:
            self._pool.leave(address)
        self._step(self._holder.on_failure, send.seq, result.status, cluster, error)
        if not outdated:
            self._log_failure(str(error))

    async def _wait(self, wait: Wait) -> None:
        path = f"{self._path}?after={wait.after}&timeout={wait.timeout_ms}ms"
        result, _ = await self._exchange(self._nodes[wait.node], path, wait.cluster, None)
        self._step(self._holder.on_wait_ended, wait.seq, result.status != 204)  # the next call meets any error too

    async def _exchange(self, address: str, path: str, cluster: str, body: bytes | None) -> tuple[Result, str]:
        """Returns the result and its cluster. It needs no timeout, because the next of its kind cancels it."""
        headers = cluster_header(cluster)
        headers += "Content-Type: application/json\r\n" if body else f"Drover-Worker: {self._identity['id']}\r\n"
        try:
            connection = await self._pool.connect(address, CONNECT_TIMEOUT)
            async with self._pool.exchange(
                address, connection, path, headers, body, self._io.time() + DAY
            ) as response:
                if response.status != 200:
                    return await response.result(), response.cluster()
                text = bytearray()
                async for chunk in response.chunks():
                    text += chunk
                    _limit(len(text))
                return Result(200, decode_reply(text.decode())), response.cluster()
        except Broken as error:
            return error.result, ""
        except Exception as error:
            return problem(NO_RESPONSE, f"the request to {address} has raised {error!r}"), ""

    def _log_failure(self, text: str) -> None:
        if _clock() >= self._quiet_until and not self._holder.exited:  # otherwise `run` raises the error
            self._quiet_until = _clock() + QUIET_TIME
            self._warn(f"a call to the cluster has failed, and is repeated: {text}")

    # Callbacks, in the user's loop.

    def _start_callbacks(self) -> None:
        self._sentinel = self._spawn(asyncio.Event().wait())
        if self._on_change:
            self._spawn(self._repeat(functools.partial(self._apply_change, self._on_change)))
        if self._health:  # its first result causes the first call
            self._spawn(self._repeat(functools.partial(self._check_health, self._health)))
        self._beat()

    def _beat(self) -> None:
        if not self._health or self._stepped_at < math.inf:
            self._step(self._holder.on_heartbeat)
        if not self._holder.exited:
            self._user.call_later(TICK, self._beat)

    def _spawn(self, coroutine: Coroutine[Any, Any, T]) -> asyncio.Task[T]:
        task = self._user.create_task(coroutine)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.remove)
        return task

    async def _repeat(self, action: Callable[[], Awaitable[None]]) -> None:
        while not self._holder.exited:
            with contextlib.suppress(asyncio.CancelledError):  # asyncio.run cancels all tasks, and the worker leaves
                await action()

    async def _invoke(self, name: str, function: Callable[..., object], *arguments: object) -> object:
        """Returns a callback's result. If it is cancelled, it still waits for the thread, until the worker exits."""
        if inspect.iscoroutinefunction(function):
            return await function(*arguments)
        if self._holder.lease:  # to start thousands of threads can take as long as a lease
            self._step(self._holder.on_heartbeat)
        ended = _in_thread(f"drover-{name}", functools.partial(function, *arguments))
        cancelled = await self._await_thread(ended)
        result = _unwrap(ended.result())
        if not inspect.isawaitable(result):
            return result
        if cancelled:  # a lambda has called a coroutine function, which must not start
            result = asyncio.ensure_future(result)
            result.cancel()
        return await result

    async def _await_thread(self, ended: asyncio.Future[Any]) -> bool:
        """Reports whether the task was cancelled meanwhile. That ends the wait only if the worker has exited."""
        cancelled = False
        while not ended.done():
            try:
                await asyncio.wait([ended])
            except asyncio.CancelledError:
                cancelled = True
                if self._holder.exited:
                    raise
        return cancelled

    def _start_handler(self, run: Run) -> None:
        async def handle() -> str:
            shard = run.for_callbacks
            try:
                await (
                    self._invoke(f"shard-{shard.name}", self._handle, shard) if self._handle else shard.wait_async()
                )
            except BaseException as error:
                if isinstance(error, asyncio.CancelledError) and (run.told or self._sentinel.cancelling()):
                    raise
                log.exception("%s: the handler of shard %s has failed", self._label, shard.name)
                return _describe(error)
            return ""

        async def handle_with_calls() -> str:
            with track_calls() as calls:
                try:
                    return await handle()
                finally:
                    if calls:
                        await self._await_calls(run, calls)

        run.task = self._spawn(handle_with_calls())
        # A task that is cancelled early never runs. After a stop, the holder ignores the failure.
        run.task.add_done_callback(lambda task: self._finish(run, "cancelled" if task.cancelled() else task.result()))

    async def _await_calls(self, run: Run, calls: Calls) -> None:
        """Tells the calls that have outlived their handler to stop, and waits for them."""
        if not run.told:
            log.warning(
                "%s: the handler of shard %s has ended, and the shard waits for its calls in other threads",
                self._label,
                run.for_callbacks.name,
            )
        run.told = True
        with self._lock:
            run.for_requests._stop()
            run.for_callbacks._stop()
        while calls:
            await self._await_thread(calls.pop())

    async def _apply_change(self, on_change: Callable[[list[Shard]], object]) -> None:
        """A call that has failed may have had any effect, so no shard ends until a call without it has succeeded."""
        await (asyncio.sleep(self._change_backoff) if self._change_backoff else self._changed.wait())
        self._changed.clear()
        wanted, unwanted = list[Run](), list[Run]()
        with self._lock:
            for _, run in sorted(self._runs.items()):
                if not run.finished:
                    (unwanted if run.for_callbacks._stopped.is_set() else wanted).append(run)
        new = [run for run in wanted if not run.applied]
        try:
            if self._change_backoff or new or any(run.applied for run in unwanted):
                await self._invoke("on-change", on_change, [run.for_callbacks for run in wanted])
        except BaseException as error:
            if self._holder.exited:
                raise
            log.exception("%s: on_change has failed, and is called again", self._label)
            self._change_backoff = min(max(2 * self._change_backoff, MIN_CHANGE_BACKOFF), MAX_CHANGE_BACKOFF)
            failure = _describe(error)
            with self._lock:
                for run in new:
                    run.failure = failure
                    self._stop(run)
            return
        self._change_backoff = 0
        for run in new:
            run.applied = True
            self._step(self._holder.on_started, run.grant)
        for run in unwanted:
            self._finish(run, run.failure)

    async def _check_health(self, health: Callable[[], object]) -> None:
        """A check that hangs is not joined by another."""

        async def check() -> str:
            try:
                return "the health check has returned False" if await self._invoke("health", health) is False else ""
            except (Exception, SystemExit) as error:
                return _describe(error)

        task = self._spawn(check())
        await asyncio.wait([task], timeout=HEALTH_TIMEOUT)
        late = task.cancel() or task.cancelled()
        reason = f"the health check has not returned within {HEALTH_TIMEOUT:g} s" if late else task.result()
        self._step(self._holder.on_health, reason)
        await asyncio.wait([task])
        await asyncio.sleep(HEALTH_INTERVAL)


_Outcome = tuple[object, BaseException | None]


def _in_thread(name: str, function: Callable[[], object]) -> asyncio.Future[_Outcome]:
    """Unlike a thread of an executor, this one neither waits for its turn nor keeps the process from ending."""
    loop = asyncio.get_running_loop()
    ended: asyncio.Future[_Outcome] = loop.create_future()

    def run() -> None:
        try:
            post(loop, ended.set_result, (function(), None))
        except BaseException as error:
            post(loop, ended.set_result, (None, error))

    threading.Thread(target=run, name=name, daemon=True).start()
    return ended


def _unwrap(outcome: _Outcome) -> object:
    result, error = outcome
    if error is not None:
        raise error
    return result


def _describe(error: BaseException) -> str:
    with contextlib.suppress(Exception):
        return str(error) or type(error).__name__
    return type(error).__name__
