"""Finds the calls whose connections have ended, with one system call for all of them."""

import contextlib
import selectors
import socket
import time

POLL_SECONDS = 0.1

# Unlike epoll, these need no system call to register a socket.
_Selector = getattr(selectors, "PollSelector", selectors.SelectSelector)


class Hangups:
    """A node sends nothing during a call, so a readable socket was closed: by the node, or by a server that stops."""

    def __init__(self) -> None:
        self.calls: set[Call] = set()
        self._next_poll = 0.0

    def watch(self, connection: socket.socket) -> "Call":
        return Call(self, connection)

    def poll(self) -> None:
        """Marks the calls that are gone, unless it has just done so."""
        if time.monotonic() < self._next_poll:
            return
        with _Selector() as selector:
            for call in self.calls.copy():
                with contextlib.suppress(KeyError, ValueError):  # the call has ended, and its socket is closed
                    selector.register(call.connection, selectors.EVENT_READ, call)
            with contextlib.suppress(OSError, ValueError):
                for key, _ in selector.select(0):
                    key.data.gone = True
        self._next_poll = time.monotonic() + POLL_SECONDS


class Call:
    """A context manager for the duration of one call."""

    __slots__ = ("_hangups", "connection", "gone")

    def __init__(self, hangups: Hangups, connection: socket.socket) -> None:
        self._hangups = hangups
        self.connection = connection
        self.gone = False

    def __enter__(self) -> "Call":
        self._hangups.calls.add(self)
        return self

    def __exit__(self, *_: object) -> None:
        self._hangups.calls.remove(self)

    def is_gone(self) -> bool:
        self._hangups.poll()
        return self.gone
