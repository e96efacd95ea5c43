"""Decides where a request goes, and whether and when it is repeated. It does no I/O and reads no clock."""

import ipaddress
import math
import random
import re
import uuid
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from ._xxh64 import xxh64
from .errors import (
    BadMessage,
    DroverError,
    Failed,
    LogReplaced,
    Overloaded,
    Refused,
    Rejected,
    Unavailable,
    UnknownOutcome,
)

MAX_REDIRECTS = 5
MAX_ATTEMPT = 10.0  # seconds, if the request can be repeated
MIN_ATTEMPT = 0.05
REPEAT_FOR = 300.0  # a type that the map calls durable keeps its keys for at least twice as long
FAILOVER_TIME = 2.0  # the start of a call, in which a failover ends
FAILOVER_PAUSE = 0.05  # the longest pause during that time
OVERLOAD_PAUSE = 1.0  # the least pause after overload; a line of a batch has no Retry-After
FREE_RETRIES = 2  # after so many other 503s to forwarded requests, a call's retries need budget too
MAP_LIFETIME = 30.0
MAP_RESTART = 600.0  # after which epochs are forgotten, because a rebuilt cluster starts them again
MAP_INTERVAL = 1.0  # between two requests for a map

# Statuses that no node sends.
NOT_SENT = 0
NO_RESPONSE = 1

PROBLEM = "urn:drover:problem:"

_ADDRESS = re.compile(r"(?:([\w.-]{1,253})|\[([0-9a-fA-F:.]+)\]):([0-9]{1,5})", re.ASCII)
_AUTOMATIC_NUMBER = 0xFFFF << 48  # in a command ID, it tells the entity to store no record of a read
_AUTOMATIC = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}-" + str(_AUTOMATIC_NUMBER))


def automatic_key() -> str:
    return f"{uuid.uuid4()}-{_AUTOMATIC_NUMBER}"


def is_automatic(key: str) -> bool:
    """It goes by the form, so that the key of an UnknownOutcome names the same request when it is passed back."""
    return _AUTOMATIC.fullmatch(key) is not None


class Result(NamedTuple):
    """How one attempt has ended."""

    status: int
    value: Any  # the reply, or else the problem as a dict
    retry_after: float = 0


def problem(status: int, detail: str) -> Result:
    return Result(status, {"detail": detail})


def error_of(result: Result) -> DroverError:
    """Returns the exception for an attempt that has not succeeded."""
    status, body, _ = result
    text = str(body.get("detail") or body.get("title") or f"status {status}")
    hinted = f"{text} ({body['hint']})" if body.get("hint") else text
    from_node = str(body.get("type")).startswith(PROBLEM)
    error: DroverError
    if status == 422 and body.get("code"):
        error = Refused(str(body["code"])[:200], text)
    elif status == 422:
        error = Failed(hinted)
    elif body.get("type") == PROBLEM + "bad-message":
        error = BadMessage(hinted)
    elif body.get("type") == PROBLEM + "log-replaced":
        error = LogReplaced(hinted)
    elif status == 503 and from_node and body.get("overloaded") is True:
        error = Overloaded(hinted)
    elif status in (NOT_SENT, 408, 421, 429) or (status == 503 and from_node):  # a proxy's 503 proves nothing
        error = Unavailable(hinted)
    elif 300 <= status < 500 or status == 501:
        error = Rejected(hinted)
    else:
        error = UnknownOutcome(hinted)
    error.problem = body if "type" in body else None
    return error


def _is_foreign(result: Result) -> bool:
    """Reports whether a response may come from another program, or from a node of another cluster."""
    type = str(result.value.get("type"))
    return not type.startswith(PROBLEM) or type.removeprefix(PROBLEM) in ("unauthorized", "forbidden", "not-found")


def backoff(retries: int, limit: float = 1.0) -> float:
    return min(1.0, limit, 0.01 * (1 << min(retries, 7))) * random.uniform(0.5, 1)


def split_address(address: object) -> tuple[str, int] | None:
    """Parses host:port."""
    match = _ADDRESS.fullmatch(address) if isinstance(address, str) else None
    return (match[1] or match[2], int(match[3])) if match and 0 < int(match[3]) < 65536 else None


def _is_local(host: str) -> bool:
    try:
        ip = ipaddress.ip_address(host)
    except ValueError:
        return f".{host}".lower().removesuffix(".").endswith(".localhost")
    ip = getattr(ip, "ipv4_mapped", None) or ip
    return ip.is_loopback or ip.is_unspecified


@dataclass(slots=True)
class ShardMap:
    owners: list[str | None]  # empty until a node has sent the map
    epochs: list[int]
    durable: bool | None = None  # None until a node has said
    cluster: str | None = None
    separator: bytes = b""  # ends the part of an ID that is hashed
    started: float = float("-inf")
    requested: float = float("-inf")
    expires: float = float("-inf")


class Router:
    """What a client knows: its addresses, which ones have failed lately, and the shard maps."""

    def __init__(self, addresses: Sequence[str], direct: bool) -> None:
        self.direct = direct
        self.addresses = addresses
        self.silent: set[str] = set()  # avoided until they answer a probe
        self._next = 0
        self._local = all(_is_local(parts[0]) for parts in map(split_address, addresses) if parts)
        self._down: dict[str, tuple[float, float]] = {}  # until when, and for how long
        self._maps: dict[str, ShardMap] = {}

    def map(self, type: str) -> ShardMap:
        return self._maps.get(type) or self._maps.setdefault(type, ShardMap([], []))

    def claim_refresh(self, type: str, now: float) -> bool:
        """Reports whether the caller should request the map now."""
        known = self.map(type)
        if now < known.expires or now < known.requested + MAP_INTERVAL:
            return False
        known.requested = now
        return True

    def merge(self, type: str, view: Any, now: float) -> None:
        """Takes in a node's map. An older epoch never overwrites a newer one, and a malformed map is ignored."""
        try:
            nodes = [self.usable(node["http"]) for node in view["nodes"]]
            owners = [nodes[index] if index >= 0 else None for index in view["owners"]]
            epochs = [int(epoch) for epoch in view["epochs"]]
            separator = str.encode(view.get("key_separator") or "")
            if not 0 < len(owners) == len(epochs) == view["shards"]:
                return
        except (LookupError, TypeError, ValueError):
            return
        known = self.map(type)
        cluster = view.get("cluster")
        if not isinstance(cluster, str) or not re.fullmatch(r"[\w-]{1,64}", cluster, re.ASCII):
            cluster = None
        if cluster != known.cluster or len(known.epochs) != len(epochs) or now >= known.started + MAP_RESTART:
            known.cluster, known.started = cluster, now
        else:
            for shard, epoch in enumerate(known.epochs):
                if epoch > epochs[shard]:
                    owners[shard], epochs[shard] = known.owners[shard], epoch
        known.owners, known.epochs, known.expires = owners, epochs, now + MAP_LIFETIME
        known.separator = separator
        if "durable" in view:
            known.durable = view["durable"] is True

    def moved(self, type: str, redirect: dict[str, Any]) -> None:
        known = self.map(type)
        match redirect:
            case {"shard": int(shard), "epoch": int(epoch)} if 0 <= shard < len(known.epochs):
                if epoch >= known.epochs[shard]:
                    known.owners[shard], known.epochs[shard] = self.usable(redirect.get("http")), epoch
        known.expires = float("-inf")  # shards seldom move alone

    def usable(self, address: Any) -> str | None:
        """Returns an advertised address, unless it is malformed or the loopback address of another machine."""
        parts = split_address(address)
        return (
            str(address) if parts and (self._local or address in self.addresses or not _is_local(parts[0])) else None
        )

    def owner(self, type: str, id: bytes) -> str | None:
        known = self.map(type)
        if not known.owners:
            return None
        key = id.partition(known.separator)[0] if known.separator else id
        owner = known.owners[xxh64(key) % len(known.owners)]
        if owner is None:
            known.expires = float("-inf")  # this request allocates the shard
        return owner

    def any_node(self, now: float) -> str:
        """Returns the given addresses in turn, and skips those that are down. If all are, an owner stands in."""
        if self.direct and not any(self.is_up(address, now) for address in self.addresses):
            owners = {owner for known in self._maps.values() for owner in known.owners if owner}
            if up := [owner for owner in owners if self.is_up(owner, now)]:
                return random.choice(up)
        count = len(self.addresses)
        step = next((i for i in range(count) if self.is_up(self.addresses[(self._next + i) % count], now)), 0)
        index = (self._next + step) % count
        self._next = index + 1
        return self.addresses[index]

    def cluster_at(self, address: str) -> str | None:
        """Returns the cluster to name in a request to an advertised address, which may lead to another."""
        if address in self.addresses:
            return None
        return next((known.cluster for known in self._maps.values() if address in known.owners), None)

    def is_up(self, address: str, now: float) -> bool:
        return address not in self.silent and (address not in self._down or now >= self._down[address][0])

    def nodes(self) -> set[str]:
        """Returns the addresses that requests may go to."""
        maps = self._maps.values() if self.direct else ()
        return {*self.addresses, *(owner for known in maps for owner in known.owners if owner)}

    def has_alternative(self, address: str, now: float) -> bool:
        return any(other != address and self.is_up(other, now) for other in self.nodes())

    def observe(self, address: str, reached: bool, now: float) -> None:
        """Avoids an address that fails for a second, and for twice as long each time, up to a minute."""
        if reached:
            self._down.pop(address, None)
        elif self.is_up(address, now):
            pause = min(60.0, 2 * self._down.get(address, (0, 0.5))[1])
            self._down[address] = now + pause, pause


class Target(NamedTuple):
    address: str
    direct: bool
    timeout: float
    cluster: str | None = None  # for an advertised address, which may lead to another cluster
    delay: float = 0  # before sending: the rest of the node's Retry-After


class Call:
    """One request through its redirects and retries. Call `target`, send, pass the result to `failed`, and repeat.

    `id` is None if any node will do. A call is `harmless` if it changes nothing.
    """

    def __init__(
        self, router: Router, type: str, id: bytes | None, deadline: float, key: str | None, harmless: bool
    ) -> None:
        self.type = type
        self.deadline = deadline
        self.refusal: DroverError | None = None  # of the latest attempt, if its retry needs budget
        self._router, self._id, self._key, self._harmless = router, id, key, harmless
        self._forward = id is None or not router.direct
        self._redirect: str | None = None
        self._redirects = 0
        self._visited: list[str] = []
        self._retries = 0
        self._overloads = 0
        self._refusals = 0  # other 503s to forwarded requests
        self._not_before: dict[str, tuple[float, DroverError]] = {}  # the end of each node's Retry-After, and why
        self._first = math.inf  # when the first attempt began
        self._started = 0.0  # the latest attempt
        self._durable = False  # by the map at that time; a later one says nothing about the node that got it
        self._unknown: DroverError | None = None  # an attempt that may have run

    def repeatable(self) -> bool:
        # Other entities forget their keys when they move.
        return self._harmless or (self._key is not None and self._durable)

    def target(self, now: float) -> Target:
        """Chooses the next attempt, or raises the call's error if a Retry-After leaves no time for it."""
        known = self._router.map(self.type)
        owner = self._owner(now)
        address = owner or self._any_node(now)
        start, error = self._not_before.get(address, (now, None))
        if error and start > now and start + MIN_ATTEMPT > self.deadline:
            raise self.final(error)
        start = max(start, now)
        self._first, self._started, self._durable = min(self._first, now), start, known.durable is True
        timeout = self.deadline - start
        if timeout > 1 and self.repeatable():  # leaves time for another node, if this one hangs
            timeout = min(min(max(timeout / 2, 1), MAX_ATTEMPT) * 2 ** min(self._overloads, 5), timeout)
        if owner:
            return Target(owner, True, timeout, None if owner in self._router.addresses else known.cluster)
        return Target(address, False, timeout, self._router.cluster_at(address), start - now)

    def _owner(self, now: float) -> str | None:
        if self._forward or self._id is None:
            return None
        owner = self._redirect or self._router.owner(self.type, self._id)
        if owner and not self._router.is_up(owner, now):
            self._router.map(self.type).expires = float("-inf")  # it may have been replaced
            return None
        return owner

    def _any_node(self, now: float) -> str:
        """Prefers a node that has not asked this call to wait."""
        for _ in self._router.addresses:
            address = self._router.any_node(now)
            if address not in self._not_before:
                return address
        return self._router.any_node(now)

    def failed(self, target: Target, result: Result, now: float, stream: bool = False) -> float:
        """Returns the seconds to wait before the next attempt, or raises the call's error.

        If it sets `refusal`, the retry budget decides whether there is a next attempt. A stream needs no budget.
        """
        if result.status >= 300 and target.address not in self._router.addresses and _is_foreign(result):
            detail = f"the advertised address {target.address} has answered: {error_of(result)}"
            result = problem(NOT_SENT if result.status < 500 else NO_RESPONSE, detail)
            self._forward = True
        error = error_of(result)
        if stream and self.deadline == math.inf and not str(result.value.get("type")).startswith(PROBLEM):
            error = Unavailable(str(error))  # a stream that has worked is retried, whatever a proxy answers
        self._redirect = self.refusal = None
        if result.status == NO_RESPONSE:  # also if this call cannot be repeated
            self._router.observe(target.address, False, now)
        if isinstance(error, Refused):
            raise error
        if isinstance(error, UnknownOutcome):
            if self._harmless:
                error = Unavailable(str(error))
            else:
                self._unknown = error
                self.deadline = min(self.deadline, self._started + REPEAT_FOR)
            if not self.repeatable():
                raise self.final(error)
        elif not isinstance(error, Unavailable):
            raise self.final(error)
        delay = 0.0
        if result.status == 421 and target.direct:
            self._follow(target, result.value)
        elif isinstance(error, Overloaded):  # the node is alive, and the map is right
            doublings = min(self._overloads, 3) if stream else 0
            delay = max(result.retry_after, OVERLOAD_PAUSE * 2**doublings) * random.uniform(1, 1.5)
            self._overloads += 1
            self.refusal = error
        else:
            delay = self._back_off(target, result, error, now)
        if self.refusal and not stream:
            return delay
        # A retry that is cut short would only turn "not done" into "unknown".
        needed = MIN_ATTEMPT + (now - self._started if result.status == 503 else 0)
        if now + delay + needed > self.deadline:
            raise self.final(error)
        return delay

    def _follow(self, target: Target, redirect: dict[str, Any]) -> None:
        if redirect.get("type") == PROBLEM + "moved":
            self._router.moved(self.type, redirect)
        self._visited.append(target.address)
        self._redirect = self._router.usable(redirect.get("http"))
        self._redirects += 1
        self._forward = self._redirect is None or self._redirect in self._visited or self._redirects > MAX_REDIRECTS

    def _back_off(self, target: Target, result: Result, error: DroverError, now: float) -> float:
        self._forward = True  # a node holds a forwarded message until the shard has an owner again
        self._retries += 1
        gone = result.status in (NOT_SENT, NO_RESPONSE) or result.value.get("type") == PROBLEM + "left"
        if gone:
            self._router.observe(target.address, False, now)
        if target.direct:
            self._router.map(self.type).expires = float("-inf")
        if gone and self._retries == 1:
            return 0
        # A direct request also gets a 503 during a failover, which a forwarded one waits out at the node.
        if result.status == 503 and not (gone or target.direct or _is_foreign(result)):
            self._not_before[target.address] = now + result.retry_after, error
            self._refusals += 1
            self.refusal = error if self._refusals > FREE_RETRIES else None
            return backoff(self._refusals)
        age = now - self._first if self.deadline < math.inf else math.inf  # a stream reconnects without haste
        delay = backoff(self._retries, max(FAILOVER_PAUSE, (age - FAILOVER_TIME) / 2))
        return max(delay, result.retry_after) if _is_foreign(result) else delay

    def final(self, error: DroverError) -> DroverError:
        """Returns the exception for a call whose last attempt has ended with this error."""
        if self._unknown is None:
            return error
        # A later "not done" says nothing about the earlier attempt.
        later = "" if error is self._unknown else f"; then: {error}"
        key = None if self._router.map(self.type).durable is False else self._key
        if key and is_automatic(key) and not self._durable:  # an older node may have ignored it
            key = None
        final = UnknownOutcome(f"the command may have run: {self._unknown}{later}", key)
        final.problem = self._unknown.problem
        return final
