"""A small HTTP/1.1 server with a thread for each connection.

A node keeps a few connections for turns and opens others for effects, so a slow effect holds up only its own thread.

Every system call gives up the GIL. While turns keep other threads busy, getting it back takes a switch interval for
each of them. So the server shortens that interval, and saves system calls in the threads that all effects depend on:
the one that accepts connections, and the event loop.
"""

import contextlib
import ipaddress
import re
import selectors
import signal
import socket
import struct
import sys
import threading
import time
from collections.abc import Callable, Iterator
from http import HTTPStatus

from ._engine import log
from ._hangups import Hangups

Response = tuple[int, bytes]

MAX_BODY = 8 << 20
MAX_HEAD = 32 << 10
MAX_CONNECTIONS = 1024
ACCEPT_BATCH = 128
IDLE_SECONDS = 300
EFFECT_SECONDS = 60
LINGER_SECONDS = 0.3  # to refuse the effects that have waited for the last one's slot
STOP_SECONDS = 10
SWITCH_SECONDS = 0.0005  # Python's default is 0.005

TOO_LARGE: Response = 413, b"a call has at most 8 MiB\n"

_TURNS = b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nDrover-Release: %b\r\n%bContent-Length: %d\r\n\r\n%b"
_REQUEST_LINE = re.compile(rb"([A-Z]+) (\S+) HTTP/1\.([01])(?:\r\n|$)")
_HEADERS = re.compile(rb"\r\n(content-length|drover-call|connection|origin|expect|transfer-encoding)[ \t]*:([^\r]*)")


class Turns(tuple[int, bytes]):
    """A Response with the outcomes of turns."""

    release: bytes  # that has run them, percent-encoded


class NotRun(tuple[int, bytes]):
    """A Response that says why no handler has run."""

    reason: str  # for the header Drover-Reason


def not_run(reason: str, response: Response) -> Response:
    marked = NotRun(response)
    marked.reason = reason
    return marked


def content_type(body: bytes) -> str:
    return "application/json" if body.startswith(b"{") else "text/plain; charset=utf-8"


def screen(method: str, path: str, has_origin: bool) -> Response | None:
    """Returns the response to a request that is not a call."""
    if method == "GET" and path == "/healthz":
        return 200, b"ok\n"
    if method != "POST":
        return 405, b"" if method == "HEAD" else b"this is a Drover service: send commands to a node\n"
    if has_origin:  # a web page must not run effects on a developer's machine
        return 403, b"a service takes no calls from browsers\n"
    return None


def content_length(header: bytes) -> int | Response:
    header = header.strip()
    if not header:
        return 411, b"a call needs Content-Length\n"
    if not header.isdigit():
        return 400, b"Content-Length is not a number\n"
    return TOO_LARGE if len(header) > 18 or (length := int(header)) > MAX_BODY else length


def _format(response: Response, close: bool) -> bytes:
    status, body = response
    if isinstance(response, Turns):
        return _TURNS % (response.release, b"Connection: close\r\n" * close, len(body), body)
    head = f"HTTP/1.1 {status} {HTTPStatus(status).phrase}\r\nContent-Type: {content_type(body)}\r\n"
    head += "Allow: POST\r\n" * (status == 405) + "Connection: close\r\n" * close
    if isinstance(response, NotRun):
        head += f"Drover-Reason: {response.reason}\r\n"
    return f"{head}Content-Length: {len(body)}\r\n\r\n".encode() + body


class Server:
    """Listens at once. `respond` takes a body, its Drover-Call header, and a test of whether the caller has gone.

    `stop_effects` makes it refuse further effects, and reports whether none is running.
    """

    def __init__(
        self,
        respond: Callable[[bytes, bytes, Callable[[], bool]], Response],
        stop_effects: Callable[[], bool],
        host: str,
        port: int,
    ) -> None:
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        self._listener = socket.create_server((host, port), family=family, backlog=MAX_CONNECTIONS)
        self._listener.setblocking(False)
        address, port = self._listener.getsockname()[:2]
        self.url = f"http://[{host}]:{port}" if ":" in host else f"http://{host}:{port}"
        self.is_loopback = ipaddress.ip_address(address).is_loopback
        self._respond = respond
        self._stop_effects = stop_effects
        self._stopping = False
        self._wake, self._waker = socket.socketpair()
        self._connections: dict[socket.socket, threading.Event] = {}  # set once the connection is closed
        self._hangups = Hangups()
        self._accepting = threading.Lock()

    def stop(self) -> None:
        """Makes `run` return once the calls in progress are answered."""
        self._stopping = True
        with contextlib.suppress(OSError):
            self._waker.send(b".")

    @contextlib.contextmanager
    def stop_on_signals(self) -> Iterator[None]:
        def handle(*_: object) -> None:
            if self._stopping:
                raise SystemExit(1)
            self.stop()

        numbers = (signal.SIGINT, signal.SIGTERM) if threading.current_thread() is threading.main_thread() else ()
        before = {number: signal.signal(number, handle) for number in numbers}
        try:
            yield
        finally:
            for number, handler in before.items():
                signal.signal(number, handler)

    def run(self) -> None:
        with _short_switches(), self._listener, self._wake, self._waker, selectors.DefaultSelector() as selector:
            selector.register(self._listener, selectors.EVENT_READ)
            selector.register(self._wake, selectors.EVENT_READ)
            while not self._stopping:
                # The timeout lets the handler run if another thread has received the signal.
                if selector.select(1) and not self._stopping:
                    self._accept()
            # A supervisor starts the next process only when this one has ended, so turns go on until then.
            selector.unregister(self._wake)
            deadline = time.monotonic() + EFFECT_SECONDS
            if not self._stop_effects():
                self._accept_until(selector, lambda: self._stop_effects() or time.monotonic() >= deadline)
                deadline = min(deadline, time.monotonic() + LINGER_SECONDS)
                self._accept_until(selector, lambda: time.monotonic() >= deadline)
        connections = self._connections.copy()
        for connection in connections:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RD)
        deadline = time.monotonic() + STOP_SECONDS
        for closed in connections.values():
            closed.wait(max(0, deadline - time.monotonic()))

    def _accept_until(self, selector: selectors.BaseSelector, done: Callable[[], bool]) -> None:
        while not done():
            if selector.select(0.05):
                self._accept()

    def _accept(self) -> None:
        """Takes a batch of connections from the accept queue."""
        accepted: list[socket.socket] = []
        try:
            with self._accepting:
                while len(accepted) < ACCEPT_BATCH:
                    accepted.append(self._listener.accept()[0])
        except (BlockingIOError, ConnectionError):
            pass
        except OSError as error:
            log.warning("cannot accept a connection: %s", error)
            time.sleep(0.1)
        room = MAX_CONNECTIONS - len(self._connections)
        for connection in accepted[room:]:
            _refuse(connection)
        if accepted := accepted[:room]:
            self._connections.update((connection, threading.Event()) for connection in accepted)
            self._start(accepted)

    def _start(self, connections: list[socket.socket]) -> None:
        try:
            threading.Thread(target=self._serve, args=(connections,), name="drover-connection", daemon=True).start()
        except RuntimeError:  # the system has no more threads
            for connection in connections:
                _refuse(connection)
                self._connections.pop(connection).set()

    def _serve(self, connections: list[socket.socket]) -> None:
        """Serves the first connection. Starting a thread waits for the GIL, so the new threads share that work."""
        while half := len(connections) // 2:
            self._start(connections[half:])
            connections = connections[:half]
        connection = connections[0]
        try:
            with connection, contextlib.suppress(OSError):
                connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                if sys.platform == "linux" and sys.maxsize > 2**32:  # settimeout costs a poll for each read and write
                    for option in (socket.SO_RCVTIMEO, socket.SO_SNDTIMEO):
                        connection.setsockopt(socket.SOL_SOCKET, option, struct.pack("ll", IDLE_SECONDS, 0))
                else:
                    connection.settimeout(IDLE_SECONDS)
                rest: bytes | None = b""
                while rest is not None:
                    rest = self._exchange(connection, rest)
        finally:
            self._connections.pop(connection).set()

    def _exchange(self, connection: socket.socket, data: bytes) -> bytes | None:
        """Answers one request. Returns the bytes after it, or None to close the connection."""
        while (end := data.find(b"\r\n\r\n", 0, MAX_HEAD)) < 0:
            if len(data) >= MAX_HEAD:
                return _reject(connection, (431, b"the headers are too large\n"))
            if not (chunk := connection.recv(65536)):
                return None
            data += chunk
        line = _REQUEST_LINE.match(data, 0, end)
        if line is None:
            return _reject(connection, (400, b"want HTTP/1.1\n"))
        found = _HEADERS.findall(data[:end].lower())
        headers = dict(found)
        if response := screen(line[1].decode(), line[2].decode("latin-1"), b"origin" in headers):
            return _reject(connection, response)
        if len(found) != len(headers):
            return _reject(connection, (400, b"a header is repeated\n"))
        length = content_length(b"" if b"transfer-encoding" in headers else headers.get(b"content-length", b""))
        if not isinstance(length, int):
            return _reject(connection, length)
        start = end + 4
        end = start + length
        if len(data) < end:
            if b"expect" in headers:
                connection.sendall(b"HTTP/1.1 100 Continue\r\n\r\n")
            chunks, missing = [data], end - len(data)
            while missing > 0:
                if not (chunk := connection.recv(min(missing, 1 << 18))):
                    return None
                chunks.append(chunk)
                missing -= len(chunk)
            data = b"".join(chunks)
        if self._accepting.locked():  # leave the GIL to the accepting thread until it has its batch
            with self._accepting:
                pass
        with self._hangups.watch(connection) as call:
            response = self._respond(data[start:end], headers.get(b"drover-call", b""), call.is_gone)
        close = self._stopping or line[3] == b"0" or b"close" in headers.get(b"connection", b"")
        connection.sendall(_format(response, close))
        return None if close else data[end:]


@contextlib.contextmanager
def _short_switches() -> Iterator[None]:
    before = sys.getswitchinterval()
    sys.setswitchinterval(min(before, SWITCH_SECONDS))
    try:
        yield
    finally:
        sys.setswitchinterval(before)


def _refuse(connection: socket.socket) -> None:
    with connection, contextlib.suppress(OSError):
        connection.send(_format(not_run("overloaded", (503, b"too many connections\n")), True))


def _reject(connection: socket.socket, response: Response) -> bytes | None:
    """Responds, then discards some input: closing a socket with unread data could destroy the response."""
    connection.sendall(_format(response, True))
    connection.shutdown(socket.SHUT_WR)
    connection.settimeout(1)
    for _ in range(256):
        if not connection.recv(65536):
            break
    return None
