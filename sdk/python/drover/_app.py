"""The HTTP side of the protocol, apart from sockets: signatures, dispatch, effects, and the WSGI and ASGI adapters."""

import asyncio
import hmac
import inspect
import math
import os
import re
import threading
import time
from collections.abc import Awaitable, Callable, Iterable, MutableMapping
from concurrent.futures import ThreadPoolExecutor
from http import HTTPStatus
from pathlib import Path
from typing import TYPE_CHECKING, Any
from urllib.parse import quote

from . import _server
from ._background import BackgroundLoop
from ._engine import Report, log, log_failure, refusal
from ._handler import Handler
from ._json import dumps, loads, printable, to_json
from ._log import entry_of
from ._release import default_release
from ._server import MAX_BODY, TOO_LARGE, NotRun, Response, Turns, content_type, not_run, screen
from ._turn import MILLISECOND, Effect
from .errors import Refused, RetryAfter

if TYPE_CHECKING:
    from ._service import Service

_MAX_SKEW = 300  # seconds
_EFFECT_THREADS = 256
_POLL = 0.25  # seconds between the checks of an effect's connection


class EffectCall:
    """One attempt at an effect. `start` may block, and returns the response or an awaitable of it."""

    def __init__(self, handler: Handler, request: dict[str, Any], report: Report = log_failure) -> None:
        self.is_async = inspect.iscoroutinefunction(handler.function)
        self._report = report
        self._handler = handler
        self._effect = Effect(
            request["type"],
            request["id"],
            request["key"],
            request.get("traceparent"),
            request.get("tracestate"),
            request.get("attempt", 1),
        )
        self._effect.log.extend(map(entry_of, request.get("log", ())))
        self._request = request
        self._deadline = time.monotonic() + request.get("timeout", math.inf) / 1000
        self._task: asyncio.Future[Response] | None = None

    async def supervise(self, gone: Callable[[], bool]) -> None:
        """Cancels the handler at the timeout, or once the node has gone. It runs on the same loop as the handler."""
        while (left := self._deadline - time.monotonic()) > 0:
            await asyncio.sleep(min(left, _POLL))
            if gone():
                break
        self._effect.cancelled.set()
        if self._task:
            self._task.cancel()

    def start(self) -> Response | Awaitable[Response]:
        try:
            message = self._request.get("message")
            if self._handler.decode is not None:
                message = self._handler.decode(message)
            value = self._handler.call((self._effect,), message)
            return self._finish(value) if inspect.isawaitable(value) else _success(value)
        except (Exception, SystemExit) as error:
            return self._failure(error)

    async def _finish(self, value: Awaitable[Any]) -> Response:
        self._task = asyncio.ensure_future(self._outcome(value))
        if self._effect.cancelled.is_set():
            asyncio.get_running_loop().call_soon(self._task.cancel)
        try:
            return await self._task
        except asyncio.CancelledError:
            if not self._effect.cancelled.is_set():
                raise
            return _error(500, "the attempt was cancelled")

    async def _outcome(self, value: Awaitable[Any]) -> Response:
        try:
            return _success(await value)
        except (Exception, SystemExit) as error:
            return self._failure(error)

    def _failure(self, error: BaseException) -> Response:
        if isinstance(error, Refused):
            return 200, dumps({"refused": refusal(error)})
        if isinstance(error, RetryAfter):
            return 200, dumps({"retry": {"after": error.wait // MILLISECOND, "text": printable(error.text)}})
        if not self._effect.cancelled.is_set() or time.monotonic() >= self._deadline:  # a cancellation is no failure
            self._report(f"effect {self._request['name']!r} of {self._effect.type} {self._effect.id!r}", error)
        return _error(500, f"{type(error).__name__}: {error}")


class App:
    """Answers the calls of nodes. One service answers for any type; several answer for the types with their names.

    A call must be signed with one of `secrets`. The default is the lines of the file that DROVER_SECRET_FILE names.
    Without secrets, signatures are not checked.
    """

    def __init__(self, *services: "Service[Any]", secrets: Iterable[str | bytes] | None = None) -> None:
        self._engines = {service.name: service._engine for service in services}
        if not services or len(self._engines) != len(services):
            raise ValueError("an App needs at least one service, and each needs its own name")
        self._strict = os.environ.get("DROVER_DEV") == "1"
        # A hash is not described, or a rollback would refuse another build of the same program.
        self._releases: dict[str, bytes] = {}
        for engine in self._engines.values():
            functions = [handler.function for table in engine.handlers.values() for handler in table.values()]
            modules = [getattr(code, "__module__", None) or "" for code in (engine.new_state, *functions)]
            self._releases[engine.name] = quote(engine.release or default_release(modules)).encode()
        self._only = services[0]._engine if len(services) == 1 else None
        if isinstance(secrets, (str, bytes)):
            raise TypeError("secrets must be a list")
        given = _read_secrets() if secrets is None else secrets
        self._secrets = [secret.encode() if isinstance(secret, str) else secret for secret in given]
        if not all(self._secrets):
            raise ValueError("a secret must not be empty")
        self._loop = BackgroundLoop("drover-effects", permanent=True)
        self._threads = ThreadPoolExecutor(_EFFECT_THREADS, "drover-effect")
        self._lock = threading.Lock()
        self._running = 0  # effects in `_respond`
        self._stopping = False

    def serve(self, host: str | None = None, port: int | None = None) -> None:
        """Serves until SIGINT or SIGTERM. The defaults are the variables HOST and PORT, or else 127.0.0.1:9000."""
        host = host or os.environ.get("HOST") or "127.0.0.1"
        text = (os.environ.get("PORT") or "9000") if port is None else str(port)
        if not (text.isascii() and text.isdigit() and int(text) < 65536):
            raise SystemExit(f"the port must be a number from 0 to 65535, not {text!r}")
        self._stopping = False
        try:
            server = _server.Server(self._respond, self._stop_effects, host, int(text))
        except OSError as error:
            raise SystemExit(f"cannot listen on {host}:{text}: {error.strerror}. Set HOST or PORT.") from None
        if not self._secrets and not server.is_loopback:
            log.warning("anyone who can reach %s can run effects: set DROVER_SECRET_FILE", server.url)
        with server.stop_on_signals():
            print("listening on", server.url, flush=True)
            server.run()

    def wsgi(self, environ: dict[str, Any], start_response: Callable[..., object]) -> list[bytes]:
        """The WSGI application."""
        response = screen(environ["REQUEST_METHOD"], environ.get("PATH_INFO", ""), "HTTP_ORIGIN" in environ)
        if response is None:
            length = _server.content_length(environ.get("CONTENT_LENGTH", "").encode("latin-1"))
            if isinstance(length, int):
                signature = environ.get("HTTP_DROVER_CALL", "").encode("latin-1")
                response = self._respond(environ["wsgi.input"].read(length), signature)
            else:
                response = length
        status, body = response
        headers = [("Content-Type", content_type(body)), ("Content-Length", str(len(body)))]
        if isinstance(response, Turns):
            headers.append(("Drover-Release", response.release.decode()))
        elif isinstance(response, NotRun):
            headers.append(("Drover-Reason", response.reason))
        start_response(f"{status} {HTTPStatus(status).phrase}", headers)
        return [body]

    @property
    def asgi(self) -> Callable[..., Awaitable[None]]:
        """The ASGI application. Turns and async effects run on the server's event loop, other effects in threads."""

        # Servers tell ASGI 3 from ASGI 2 reliably only for a plain function.
        async def application(
            scope: MutableMapping[str, Any], receive: Callable[[], Awaitable[Any]], send: Callable[..., Awaitable[Any]]
        ) -> None:
            if scope["type"] == "lifespan":
                for _ in ("startup", "shutdown"):
                    await send({"type": (await receive())["type"] + ".complete"})
            elif scope["type"] != "http":
                await send({"type": "websocket.close"})
            elif response := await self._respond_async(scope, receive):
                status, body = response
                headers = [(b"content-type", content_type(body).encode()), (b"content-length", b"%d" % len(body))]
                if isinstance(response, Turns):
                    headers.append((b"drover-release", response.release))
                elif isinstance(response, NotRun):
                    headers.append((b"drover-reason", response.reason.encode()))
                await send({"type": "http.response.start", "status": status, "headers": headers})
                await send({"type": "http.response.body", "body": body})

        return application

    async def _respond_async(
        self, scope: MutableMapping[str, Any], receive: Callable[[], Awaitable[Any]]
    ) -> Response | None:
        headers = dict(scope["headers"])
        if response := screen(scope["method"], scope["path"], b"origin" in headers):
            return response
        body, more = bytearray(), True
        while more:
            event = await receive()
            if event["type"] == "http.disconnect":
                return None
            body += event.get("body", b"")
            more = event.get("more_body", False)
            if len(body) > MAX_BODY:
                return TOO_LARGE
        call = self._dispatch(bytes(body), headers.get(b"drover-call", b""))
        if isinstance(call, tuple):
            return call
        disconnect = asyncio.ensure_future(_disconnect(receive))
        supervisor = asyncio.create_task(call.supervise(lambda: disconnect.done() and disconnect.result()))
        try:
            result = call.start() if call.is_async else await asyncio.wrap_future(self._threads.submit(call.start))
            return result if isinstance(result, tuple) else await result
        finally:
            supervisor.cancel()
            disconnect.cancel()

    def _respond(self, body: bytes, signature: bytes, gone: Callable[[], bool] = lambda: False) -> Response:
        call = self._dispatch(body, signature)
        if isinstance(call, tuple):
            return call
        with self._lock:
            if self._stopping:
                return not_run("stopping", _error(503, "the service is stopping, and starts no more effects"))
            self._running += 1
        supervisor = self._loop.submit(call.supervise(gone))
        try:
            result = call.start()
            return result if isinstance(result, tuple) else self._loop.run(result)
        finally:
            supervisor.cancel()
            with self._lock:
                self._running -= 1

    def _stop_effects(self) -> bool:
        """Refuses further effects, and reports whether none is running."""
        with self._lock:
            self._stopping = True
            return self._running == 0

    def _dispatch(self, body: bytes, signature: bytes) -> Response | EffectCall:
        if self._secrets and (problem := _check_signature(self._secrets, signature, body, time.time())):
            return _error(401, problem)
        try:
            request = loads(body)
            if request["v"] != 1:
                return _error(400, "this library speaks version 1 of the protocol")
            engine = self._only or self._engines.get(request["type"])
            if engine is None:
                return _error(404, f"no service for the type {request['type']!r}: want {', '.join(self._engines)}")
            match request["op"]:
                case "turns":
                    turns = Turns((200, engine.turns(request["type"], request["entities"], strict=self._strict)))
                    turns.release = self._releases[engine.name]
                    return turns
                case "describe":
                    return 200, engine.describe(request.get("checks") is True)
                case "effect":
                    if handler := engine.handlers["effect"].get(request["name"]):
                        return EffectCall(handler, request)
                    return not_run("unknown-effect", _error(404, f"unknown effect {request['name']!r}"))
            return _error(400, "unknown op: want turns, describe or effect")
        except (ValueError, LookupError, TypeError) as error:  # those of handlers do not get here
            return _error(400, f"the body is not a call from a Drover node: {type(error).__name__}: {error}")


async def _disconnect(receive: Callable[[], Awaitable[Any]]) -> bool:
    return bool((await receive())["type"] == "http.disconnect")


def _success(value: object) -> Response:
    """Answers for an effect that has returned, which must not run again whatever its result."""
    try:
        return 200, dumps({"value": to_json(value)})
    except Exception as error:
        text = f"the effect has succeeded, but its result cannot be stored: {error}"
        return 200, dumps({"refused": refusal(Refused("bad-result", text))})


def _error(status: int, text: str) -> Response:
    return status, printable(text).encode() + b"\n"


def _read_secrets() -> list[bytes]:
    path = os.environ.get("DROVER_SECRET_FILE")
    if not path:
        return []
    secrets = parse_secrets(Path(path).read_bytes())
    if secrets is None:
        raise ValueError(f"DROVER_SECRET_FILE names {path}, which is not plain text: save it as UTF-8")
    if not secrets:
        raise ValueError(f"DROVER_SECRET_FILE names {path}, which has no secret: write one a line")
    return secrets


def parse_secrets(contents: bytes) -> list[bytes] | None:
    """Returns the lines that are neither blank nor comments, or None if the contents are not plain text."""
    try:
        text = contents.decode("utf-16" if contents.startswith((b"\xff\xfe", b"\xfe\xff")) else "utf-8-sig")
    except UnicodeDecodeError:
        return None
    lines = [line.strip() for line in text.split("\n")]
    # These characters show mixed encodings, and a NUL is HMAC's empty key.
    if re.search(r"[\x00-\x08\x0e-\x1f\x85\ufeff]", text) or any("\r" in line for line in lines):
        return None
    return [line.encode() for line in lines if line and not line.startswith("#")]


def _check_signature(secrets: list[bytes], header: bytes, body: bytes, now: float) -> str | None:
    """Returns what is wrong with the Drover-Call header, if anything."""
    parts = [part.strip() for part in header.split(b",")]
    stamp = next((part[2:] for part in parts if part.startswith(b"t=")), b"")
    if not stamp.isdigit() or len(stamp) > 18:
        return "the call is not signed: set secret_file for this type in node.toml"
    expected = [b"s=" + hmac.digest(secret, stamp + b"." + body, "sha256").hex().encode() for secret in secrets]
    if not any(hmac.compare_digest(part, each) for part in parts for each in expected):
        return "the signature is wrong: give the node and the service the same secret"
    if abs(now - int(stamp)) > _MAX_SKEW:
        return "the time of the signature is more than five minutes off: check the clocks"
    return None
