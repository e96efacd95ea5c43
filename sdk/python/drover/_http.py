"""An HTTP/1.1 client on asyncio streams. It tells a request that was not sent from one that has no response."""

import asyncio
import contextlib
import math
import os
import re
import ssl
import time
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from email.utils import parsedate_to_datetime

from ._json import loads, printable
from ._lookup import Name
from ._routing import NO_RESPONSE, NOT_SENT, Result, problem, split_address

CONNECT_TIMEOUT = 2.0
IDLE_TIMEOUT = 60.0  # a node closes an idle connection after two minutes
MAX_RESPONSE = 64 << 20  # bytes of a body, or of one line of a stream

_UNKNOWN_CA = (2, 18, 19, 20, 21)  # OpenSSL's codes for a chain that ends at no trusted certificate
_NOT_TLS = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG")

Token = str | Callable[[], str] | None

_Connection = tuple[asyncio.StreamReader, asyncio.StreamWriter]

Parser = Callable[[bytes], object]


class Broken(Exception):
    """An exchange has failed. `result` says whether the request was sent."""

    def __init__(self, result: Result) -> None:
        self.result = result


class Response:
    def __init__(self, reader: asyncio.StreamReader, head: bytes) -> None:
        first, *lines = head.decode("latin-1").lower().split("\r\n")
        if not first.startswith("http/1."):
            raise ValueError("the response is not HTTP/1")
        self.status = int(first[9:12])
        self.headers = {name: value.strip() for name, _, value in (line.partition(":") for line in lines)}
        self.reusable = False
        self._head = head
        self._keep_alive = first.startswith("http/1.1") and "close" not in self.headers.get("connection", "")
        self._reader = reader

    def cluster(self) -> str:
        """Returns the header Drover-Cluster, with its letter case."""
        match = re.search(rb"(?i)\r\ndrover-cluster: *([!-~]+)", self._head)
        return match[1].decode() if match else ""

    async def chunks(self) -> AsyncGenerator[bytes, None]:
        reader = self._reader
        if "chunked" in self.headers.get("transfer-encoding", ""):
            while size := int((await reader.readuntil(b"\r\n")).partition(b";")[0], 16):
                yield (await reader.readexactly(_limit(size) + 2))[:-2]
            while await reader.readuntil(b"\r\n") != b"\r\n":
                pass
        elif "content-length" in self.headers:
            yield await reader.readexactly(_limit(int(self.headers["content-length"])))
        elif self.status != 204:
            while chunk := await reader.read(65536):
                yield chunk
            return
        self.reusable = self._keep_alive

    async def lines(self) -> AsyncGenerator[bytes, None]:
        """Yields the complete lines of the body."""
        rest = bytearray()
        async with contextlib.aclosing(self.chunks()) as chunks:
            async for chunk in chunks:
                *complete, last = chunk.split(b"\n")
                for line in complete:
                    yield (bytes(rest) + line).removesuffix(b"\r")
                    rest.clear()
                rest += last
                _limit(len(rest))

    async def result(self, tell: bool = False, parse: Parser = loads) -> Result:
        """Reads the whole body. A node answers 202 only to a tell."""
        body = b""
        async for chunk in self.chunks():
            body += chunk
            _limit(len(body))
        if self.status == 200:
            return Result(200, parse(body))
        if self.status == 202 and tell:
            return Result(200, None)
        value = loads(body) if "problem+json" in self.headers.get("content-type", "") else None
        if not isinstance(value, dict):
            value = {"detail": f"status {self.status}: {body[:200].decode(errors='replace').strip()!r}"}
        return Result(self.status, value, _retry_after(self.headers.get("retry-after", "")))


def cluster_header(cluster: str | None) -> str:
    return f"Drover-Cluster: {cluster}\r\n" if cluster else ""


def _retry_after(value: str) -> float:
    """Converts seconds or a date to seconds from now."""
    try:
        return float(value) if value.isdecimal() else max(parsedate_to_datetime(value).timestamp() - time.time(), 0)
    except (ValueError, OverflowError):
        return 0


def _limit(size: int) -> int:
    if not 0 <= size <= MAX_RESPONSE:
        raise ValueError("the response has more than 64 MiB")
    return size


def tls_context(ca_file: str | os.PathLike[str] | None, tls: ssl.SSLContext | None) -> ssl.SSLContext | None:
    """Returns the context that a client's arguments ask for, if any."""
    if not ca_file:
        return tls
    if tls is not None:
        raise ValueError("give either ca_file or tls")
    try:
        return ssl.create_default_context(cafile=ca_file)
    except ssl.SSLError:
        raise ValueError(f"the CA file {os.fspath(ca_file)!r} has no certificate: want PEM format") from None
    except OSError as error:
        error.filename = os.fspath(ca_file)
        raise


class Pool:
    """Keeps connections for reuse. It follows no redirect and uses no proxy."""

    def __init__(self, tls: ssl.SSLContext | None, token: Token) -> None:
        self._tls = tls
        self._token = token
        self._names: dict[str, Name] = {}
        self._left_at: dict[str, float] = {}
        self._idle: dict[str, list[tuple[float, _Connection]]] = {}
        self._open: dict[asyncio.StreamWriter, float] = {}  # with the time of their opening
        self._closed = False
        self.heard: dict[str, float] = {}  # the time of each address's latest response

    async def connect(self, address: str, timeout: float) -> _Connection:
        """Returns a connection to pass to `exchange` or `release`, or raises Broken."""
        idle, now = self._idle.get(address), asyncio.get_running_loop().time()
        while idle:
            since, (reader, writer) = idle.pop()
            if now - since < IDLE_TIMEOUT and not reader.at_eof() and not writer.is_closing():
                return reader, writer
            self._discard(writer)
        host, port = split_address(address) or ("", 0)
        name = self._names.setdefault(address, Name(host, port))
        try:
            async with asyncio.timeout(min(timeout, CONNECT_TIMEOUT)):
                if re.fullmatch(r"[0-9.]+|.*:.*", host):  # an IP address
                    reader, writer = await asyncio.open_connection(host, port, ssl=self._tls)
                else:
                    reader, writer = await asyncio.open_connection(
                        sock=await name.connect(), ssl=self._tls, server_hostname=host if self._tls else None
                    )
        except (OSError, UnicodeError) as error:
            raise Broken(problem(NOT_SENT, f"cannot connect to {address}: {_connect_reason(error)}")) from None
        if self._closed:
            self._discard(writer)
            raise Broken(problem(NOT_SENT, "the client was closed"))
        self._open[writer] = now
        return reader, writer

    def release(self, address: str, connection: _Connection) -> None:
        if self._open.get(connection[1], 0) < self._left_at.get(address, -math.inf):
            self._discard(connection[1])
        else:
            self._idle.setdefault(address, []).append((asyncio.get_running_loop().time(), connection))

    def leave(self, address: str, interval: float = 0) -> None:
        """Lets later requests reach another node, if an address stands for several. It acts once in an interval."""
        now = asyncio.get_running_loop().time()
        if now < self._left_at.get(address, -math.inf) + interval:
            return
        self._left_at[address] = now
        if address in self._names:
            self._names[address].first += 1
        for _, (_, writer) in self._idle.pop(address, []):
            self._discard(writer)

    @contextlib.asynccontextmanager
    async def exchange(
        self,
        address: str,
        connection: _Connection,
        path: str,
        headers: str,
        body: bytes | None,
        deadline: float,
        method: str = "POST",
    ) -> AsyncIterator[Response]:
        """Sends the body, or a GET if there is no body. The deadline is for the response's headers.

        Errors of reading within the block become Broken too.
        """
        reader, writer = connection
        if body is not None:
            headers += f"Content-Length: {len(body)}\r\n"
        if "%" in (written := path.partition("?")[0]):  # lets the node notice if a proxy decodes and resolves it
            headers += f"Drover-Path: {written}\r\n"
        head = f"{'GET' if body is None else method} {path} HTTP/1.1\r\nHost: {address}\r\n"
        response = None
        try:
            writer.write(f"{head}{self._authorization()}{headers}\r\n".encode() + (body or b""))
            async with asyncio.timeout_at(deadline):
                while response is None or 100 <= response.status < 200:
                    response = Response(reader, await reader.readuntil(b"\r\n\r\n"))
            self.heard[address] = asyncio.get_running_loop().time()
            yield response
        except (OSError, EOFError, ValueError, asyncio.LimitOverrunError) as error:
            raise Broken(problem(NO_RESPONSE, f"no response from {address}: {_reason(error)}")) from None
        finally:
            if response is not None and response.reusable:
                self.release(address, connection)
            else:
                self._discard(writer)

    async def get(
        self,
        address: str,
        path: str,
        timeout: float,
        cluster: str | None = None,
        headers: str = "",
        patch: bytes | None = None,
        parse: Parser = loads,
    ) -> Result:
        """Sends a GET, or a PATCH if there is a `patch`."""
        deadline = asyncio.get_running_loop().time() + timeout
        try:
            connection = await self.connect(address, timeout / 2)
            async with (
                self.exchange(
                    address, connection, path, cluster_header(cluster) + headers, patch, deadline, "PATCH"
                ) as response,
                asyncio.timeout_at(deadline),
            ):
                return await response.result(parse=parse)
        except Broken as error:
            return error.result

    def close(self) -> None:
        self._closed = True
        self._idle.clear()
        for writer in list(self._open):
            self._discard(writer)

    def _authorization(self) -> str:
        try:
            token = self._token().strip() if callable(self._token) else self._token
            if token and not re.fullmatch(r"[!-~]+", token):
                raise ValueError("want one token, in printable ASCII without spaces")
        except Exception as error:
            raise Broken(problem(NOT_SENT, f"the token function has failed: {_reason(error)}")) from None
        return f"Authorization: Bearer {token}\r\n" if token else ""

    def _discard(self, writer: asyncio.StreamWriter) -> None:
        self._open.pop(writer, None)
        writer.transport.abort()


def _connect_reason(error: Exception) -> str:
    if isinstance(error, ssl.SSLCertVerificationError) and error.verify_code in _UNKNOWN_CA:
        return f"{error.verify_message} (set ca_file to the CA of the node's http.tls.cert, and restart the client)"
    if isinstance(error, ssl.SSLError) and getattr(error, "reason", None) in _NOT_TLS:
        return "it serves plain HTTP, not HTTPS (use http://, or set http.tls on the node)"
    return _reason(error)


def _reason(error: Exception) -> str:
    if isinstance(error, EOFError):
        return "the connection was closed"
    return printable(str(error)) or ("timed out" if isinstance(error, TimeoutError) else type(error).__name__)
