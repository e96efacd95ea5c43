"""The state machine of a worker: when to call, which shards to start and stop, and whether one is held.

It does no I/O and reads no clock. It follows docs/workers/protocol.md, whose safety rules the comments cite, and
internal/worker/holder, which gives the reasons for the constants. Times are in seconds.
"""

import json
import re
from collections.abc import Callable
from dataclasses import dataclass
from math import inf
from typing import Any, Literal, NamedTuple

from .errors import DroverError, Replaced

MAX_SHARDS = 100_000
MAX_EPOCH = 2**53 - 1
MAX_GRANTS = 40_000  # in one call
MAX_REASON = 1024  # bytes

MAX_LEASE = 3600.0
MAX_INTERVAL = 5.0  # between renewals
RENEWALS_PER_WAIT, MAX_WAIT = 4, 14.0
GRID = 0.25  # on which nodes end waits
MIN_TIMEOUT, MAX_TIMEOUT, GONE_TIMEOUT = 0.25, 3.5, 1.0
MIN_BACKOFF, MAX_BACKOFF, THROTTLED_BACKOFF = 0.05, 1.0, 0.1
COALESCE = 0.005  # how long news waits for more news
CALL_COST, CALL_BURST = 0.11, 1.76  # a worker makes one call in the first, and may be ahead by the second
SLOW_REPLY, SLOW_FACTOR = 0.15, 8  # after a slower reply, news waits for so many times the excess
SLOW_TIMEOUTS = 3  # so many calls in a row that time out are more likely slow than lost
AWAY_TIME = 60.0  # with another node, before the worker tries its own again
MIN_RESTART, MAX_RESTART = 0.1, 10.0
SCAN_INTERVAL = 0.02  # keeps the timers of thousands of shards from causing a scan each
EXIT_TIMEOUT = 5.0  # for the last shards to end, and for the reply to the last call

Grant = tuple[int, int]  # a shard and its epoch

_STRING_OR_BRACKET = re.compile(r'"[^"\\]*(?:\\.[^"\\]*)*"|[][{}]')


class Description(NamedTuple):
    name: str = ""  # empty unless the type is named
    data: str = "null"  # JSON


UNNAMED = Description()


class Send(NamedTuple):
    """Posts a call, and abandons the one in flight."""

    seq: int
    node: int
    cluster: str
    call: dict[str, Any]
    running: list[Grant]  # those of the call, even if it has their digest instead
    keeps_wait: bool  # otherwise it abandons the wait too


class Wait(NamedTuple):
    """Abandons the wait in flight."""

    seq: int
    node: int
    cluster: str
    after: int
    timeout_ms: int


class Start(NamedTuple):
    """No shard is started again before it has ended."""

    grant: Grant
    shards: int
    description: Description
    preparation: bool  # it is not held, and the grant is the present owner's


class Promote(NamedTuple):
    """Gives a grant to the preparation of its shard, loaded or not."""

    grant: Grant


class Stop(NamedTuple):
    grant: Grant
    lost: bool  # it was held, and had no handoff


class Exit(NamedTuple):
    error: DroverError | None


Command = Send | Wait | Start | Promote | Stop | Exit


class Reply(NamedTuple):
    state: str
    detail: str
    revision: int
    shards: int
    lease_ms: int
    run: list[Grant]
    stop: list[Grant]
    prepare: list[Grant]
    named: bool
    names: dict[Grant, Description]
    digest: str = ""


def decode_reply(text: str) -> Any:
    """Parses JSON, but leaves an array or object that is a name's data as text, in a list of one.

    Data that is nested too deeply for Python then fails only its own shard, and not every renewal.
    """
    parts, depth, done = list[str](), 0, 0
    for token in _STRING_OR_BRACKET.finditer(text if '"names"' in text else ""):
        if token[0] in "[{":
            depth += 1
            if depth == 4:
                parts.append(text[done : token.start()])
                done = token.start()
        elif token[0] in "]}":
            depth -= 1
            if depth == 3:
                parts.append(json.dumps([text[done : token.end()]]))
                done = token.end()
    return json.loads("".join(parts) + text[done:])


def parse_reply(body: Any) -> Reply | None:
    """Returns None for a reply that cannot be followed, because it would make every later call invalid."""

    def whole(value: Any, least: int, most: int) -> int:
        if type(value) is not int or not least <= value <= most:
            raise ValueError
        return value

    def grants(name: str) -> list[Grant]:
        return [(whole(shard, 0, MAX_SHARDS - 1), whole(epoch, 1, MAX_EPOCH)) for shard, epoch in body.get(name) or []]

    def describe(name: Any, data: Any, *_: Any) -> Description:
        if not name or not isinstance(name, str):
            raise ValueError
        return Description(name, data[0] if isinstance(data, list) else json.dumps(data))

    try:
        state, detail, lease = body["state"], str(body.get("detail") or ""), whole(body.get("lease_ms", 0), 0, 2**63)
        if not state or not isinstance(state, str):
            return None
        if not lease:
            return Reply(state, detail, 0, 0, 0, [], [], [], False, {})  # rule 6
        revision, shards = whole(body.get("revision", 0), 0, 2**64 - 1), whole(body["shards"], 1, MAX_SHARDS)
        lists = grants("run"), grants("stop"), grants("prepare")
        names = {(shard, epoch): describe(*rest) for shard, epoch, *rest in body.get("names") or []}
        named, digest = bool(body.get("named")), str(body.get("digest") or "")
        return Reply(state, detail, revision, shards, lease, *lists, named, names, digest)
    except (LookupError, TypeError, ValueError):
        return None


@dataclass(slots=True)
class _Shard:
    """Only one epoch of a shard runs at a time. The fields after `phase` describe the last Start."""

    wanted: Grant | None = None  # as run or else prepare has it
    # A shard that lingers runs although its stop has been acknowledged. One that restarts has ended early.
    phase: Literal["idle", "preparing", "prepared", "starting", "running", "lingering", "stopping", "restarting"] = (
        "idle"
    )
    grant: Grant = (0, 0)
    count: int = 0  # of the type's shards
    since: float = 0
    until: float = 0  # the end of lingering or restarting
    backoff: float = 0  # the last wait before a restart
    lost: bool = False  # it has been unlisted or without a lease, so it is never held again
    acknowledged: bool = False  # it has lingered, so calls leave it out
    description: Description = UNNAMED
    preparation: bool = False  # it has not been promoted, so the grant is the present owner's


class Holder:
    """Pass each event to `step`, and carry out the commands in order. Step again when the time of `next` has come.

    The methods named `on_*` are the events. A late step delays calls and stops, but never extends a hold.
    """

    def __init__(self, nodes: int, home: int, keep: bool, linger: float, leave_timeout: float, prepare: bool) -> None:
        self._nodes, self._home, self._prepare = nodes, home, prepare
        self._keep, self._linger, self._leave_timeout = keep, linger, leave_timeout
        self._now = -inf
        self._out: list[Command] = []

        # From the last reply.
        self.state = self.detail = ""
        self._denied = False  # it had no lease

        # From the last reply with a lease.
        self.count = 0  # of the type's shards
        self.named = False
        self.lease = 0.0
        self._seen = 0
        self._expiry = -inf
        self._listed: dict[Grant | None, Literal["run", "stop", "prepare"]] = {}
        self._owned = 0  # the grants in run and stop
        self._descriptions: dict[Grant, Description] = {}  # of the grants that are listed or had not ended
        self._leased = False  # shards may run: the lease had not expired at the last step, or `keep` extends it

        self._shards: dict[int, _Shard] = {}  # those that are wanted or have not ended
        self._active = 0  # the shards that are not idle
        self._scan_at = inf  # when a backoff or a linger ends
        self._failed: set[Grant] = set()
        self._failure = self._unhealthy = ""
        self._heartbeat_at = inf

        # At most one Send and one Wait are in flight.
        self._seq = self._wait_seq = 0
        self._calling = self._waiting = False
        self._wait_end = -inf
        self._digest = ""  # of the last reply, if the next call may use it
        self._sent_digest = ""  # of the last call
        self._may_wait = False  # the last call has renewed the lease, and no wait has followed it
        self._gone = False  # the last call said so
        self._sent_at = self._deadline = -inf
        self._took = 0.0  # the last call that had a reply
        self._timeouts = 0  # since that call
        self._due_at = -inf  # of the next renewal or retry
        self._prompt_at = inf  # of a call with news
        self._retry_at = -inf  # no call is sent earlier
        self._spent = -inf  # when the calls so far are paid for
        self._backoff = self._wait_backoff = 0.0
        self._node, self._return_at = home, -inf
        self._cluster = ""
        self._foreign: set[int] = set()  # the nodes that have answered for another cluster since the last reply

        # While a worker leaves, it follows the leader. When it quits, it stops what is left and says that it is gone.
        self._quit_at = inf  # finite once it leaves
        self._exit_at = inf  # finite once it quits
        self._farewell = max(nodes, 3)  # the attempts that are left to say that it is gone
        self._error: DroverError | None = None
        self.exited = False

    def step(self, now: float, event: Callable[..., None] | None = None, *arguments: Any) -> list[Command]:
        if self.exited:
            return []
        self._now, self._out = now, []
        self._check_lease()  # first, so that a hold that has expired is never revived
        if event:
            event(*arguments)
        if now >= self._scan_at:
            self._reconcile_all()
        if self._calling and now >= self._deadline:
            self._timeouts += 1
            self.on_failure(self._seq)
        self._check_exit()
        if not self.exited:
            self._communicate()
        return self._out

    def next(self) -> float:
        expiry = self._expiry if self._leased and self._expiry > self._now else inf
        return min(self._scan_at, self._exit_at if self._quitting else self._quit_at, self._next_call(), expiry)

    def held(self, grant: Grant, now: float) -> bool:
        shard = self._shards.get(grant[0])
        if self.exited or not shard or shard.grant != grant or shard.phase in ("idle", "restarting") or shard.lost:
            return False
        return now < shard.until if shard.acknowledged else not shard.preparation and self._covered(now)

    def serving(self, grant: Grant, now: float) -> bool:
        """Reports whether a shard may take new work: it is held, has started, and need not stop."""
        return self.held(grant, now) and self._shards[grant[0]].phase in ("running", "lingering")

    def blocked(self, now: float) -> bool:
        """Reports whether a lease has passed without a heartbeat. The worker then acts like a paused process."""
        return self.lease > 0 and now >= self._heartbeat_at + self.lease

    def on_heartbeat(self) -> None:
        """The event loop of the user's code is running."""
        self._heartbeat_at = self._now

    def on_health(self, unhealthy: str) -> None:
        if bool(unhealthy) != bool(self._unhealthy):  # a reason that is only reworded waits for the renewal
            self._call_soon()
        self._unhealthy = _clip(unhealthy)

    def on_leave(self) -> None:
        if not self._leaving:
            self._quit_at = self._now + self._leave_timeout
            self._call_soon()
            self._check_lease()
            self._reconcile_all()  # preparations end

    def on_prepared(self, grant: Grant) -> None:
        shard = self._shards.get(grant[0])
        if shard and shard.grant == grant and shard.phase == "preparing":
            shard.phase = "prepared"
            self._call_soon()

    def on_started(self, grant: Grant) -> None:
        shard = self._shards.get(grant[0])
        if shard and shard.grant == grant and shard.phase == "starting":
            shard.phase = "running"
            self._call_soon()

    def on_ended(self, grant: Grant, failure: str) -> None:
        """Nothing works on the shard any more. Unless it had to stop, it has failed or is started again."""
        shard = self._shards[grant[0]]
        overtaken = shard.preparation and self._listed.get(grant) != "prepare"  # its grant then starts by itself
        if shard.phase in ("stopping", "lingering") or overtaken:
            self._release(shard)
        elif failure or shard.preparation:
            self._failed.add(grant)
            self._failure = _clip(failure or "the handler has returned before it took the shard")
            self._release(shard)
        else:
            if self._prepare and shard.phase == "running":
                self._call_soon()  # it is busy until it is ready again
            backoff = 0 if self._now - shard.since > MAX_RESTART else shard.backoff
            shard.backoff = min(max(2 * backoff, MIN_RESTART), MAX_RESTART)
            shard.phase, shard.until = "restarting", self._now + shard.backoff
        self._reconcile(grant[0])

    def on_reply(self, seq: int, cluster: str, reply: Reply) -> None:
        if not self._calling or seq != self._seq:  # rule 6
            return
        if self._is_foreign(cluster):
            self.on_failure(seq, 0, cluster)
            return
        self._calling, self._took, self._timeouts = False, self._now - self._sent_at, 0
        self._foreign.clear()
        self._cluster = self._cluster or cluster
        if self._gone:
            self._farewell = 0
            return
        self.state, self.detail, self._denied = reply.state, reply.detail, not reply.lease_ms
        if not self._denied:
            self._seen, self.count, self.lease = reply.revision, reply.shards, min(reply.lease_ms / 1000, MAX_LEASE)
            self._expiry = self._sent_at + self.lease  # rule 1
            self._leased = self._covered(self._now)
            self._digest = reply.digest
            if reply.digest and reply.digest == self._sent_digest:
                self._reconcile_all()
            else:
                self._follow(reply)
        elif reply.state == "replaced":
            self._expiry = min(self._expiry, self._now)
        self._check_lease()
        if self._denied or reply.state == "joining":
            self._retry(self._now)
        else:
            self._backoff, self._may_wait = 0, True
            self._due_at = self._sent_at + self._interval

    def on_failure(self, seq: int, status: int = 0, cluster: str = "", error: DroverError | None = None) -> None:
        if not self._calling or seq != self._seq:
            return
        self._calling = False
        if self._gone:
            self._farewell -= 1
        self._foreign.discard(self._node)
        if self._is_foreign(cluster):
            self._foreign.add(self._node)
        if len(self._foreign) == self._nodes:
            self._farewell = 0
            text = "all nodes belong to another cluster than the one that this worker joined"
            self._quit(DroverError(f"{text}: check their addresses, and start the worker again"))
        elif status in (400, 401, 403) and not self.lease and self._node not in self._foreign:
            self._farewell = 0
            self._quit(error)
        elif status == 409 and self._sent_digest:
            self._due_at = self._now
        elif status == 429:
            self._due_at = self._retry_at = self._now + THROTTLED_BACKOFF
        else:
            self._next_node()
            self._retry(self._sent_at)  # an attempt that has timed out has waited enough

    def on_wait_ended(self, seq: int, failed: bool) -> None:
        if not self._waiting or seq != self._wait_seq:
            return
        self._waiting = False
        if self._calling:  # the next wait finds any news or error too
            return
        if failed:  # the node may be down, and changes would go unnoticed until the renewal
            self._wait_backoff = min(max(2 * self._wait_backoff, 2 * MIN_BACKOFF), MAX_INTERVAL)
            self._next_node()
            self._due_at = min(self._due_at, self._now + self._wait_backoff)
        else:
            self._wait_backoff, self._prompt_at = 0, self._now
            if self._now < self._wait_end - GRID:  # there is news, so the digest is outdated
                self._digest = ""

    # The lease and the exit.

    @property
    def _leaving(self) -> bool:
        return self._quit_at < inf

    @property
    def _quitting(self) -> bool:
        return self._exit_at < inf

    def _covered(self, now: float) -> bool:
        """Reports whether the listed shards may be held."""
        kept = self._keep and not self._denied and not self._leaving
        return (kept or now < self._expiry) and not self.blocked(now)

    def _check_lease(self) -> None:
        if self._leased and not self._covered(self._now):
            self._leased = False
            self._reconcile_all()

    def _quit(self, error: DroverError | None) -> None:
        if not self._quitting:
            self._error, self._exit_at = error, self._now + EXIT_TIMEOUT + self._linger
            self._reconcile_all()
            self._call_soon()

    def _check_exit(self) -> None:
        if self.state == "replaced" and (self._denied or not self._owned):
            self._quit(Replaced("another process has taken this worker's name: give each process its own name"))
        elif self._leaving and (not self._leased or not self._owned or self._now >= self._quit_at):
            self._quit(None)
        if not self._seq and self._quitting:
            self._farewell = 0  # nobody knows of this worker
        if self._now < self._exit_at and (self._farewell or self._active):
            return
        if any(shard.phase != "idle" and not shard.preparation for shard in self._shards.values()):
            text = "some shards have not stopped in time: make their code return when it is told to stop"
            self._error = type(self._error)(f"{self._error}; {text}") if self._error else DroverError(text)
        self.exited = True
        self._out.append(Exit(self._error))

    # Calls.

    def _call_soon(self) -> None:
        self._prompt_at = min(self._prompt_at, self._now + COALESCE)

    def _next_call(self) -> float:
        """Returns when the call in flight times out, or else when the next one is due."""
        if self._calling:
            return self._deadline
        if not self._farewell or self.blocked(self._now):
            return inf
        news_at = self._prompt_at
        if not self._leaving and not self._quitting:  # a worker that ends has little time
            news_at = max(news_at, self._sent_at + SLOW_FACTOR * max(self._took - SLOW_REPLY, 0))
        return max(min(self._due_at, news_at), self._retry_at, self._spent - CALL_BURST)

    def _communicate(self) -> None:
        """Sends a call if one is due, and otherwise waits for changes until then."""
        if self._calling or not self._farewell:
            return
        if self._now >= self._next_call():
            self._send()
        elif self._may_wait and self._prompt_at == inf:
            self._may_wait = False
            if not self._waiting or self._now >= self._wait_end + GRID:
                self._wait()

    def _wait(self) -> None:
        """Begins a wait that times out when a renewal is due."""
        self._wait_end = self._due_at + (min(RENEWALS_PER_WAIT, MAX_WAIT // self._interval) - 1) * self._interval
        self._wait_seq, self._waiting = self._wait_seq + 1, True
        timeout_ms = max(int(1000 * (self._wait_end - self._now)), 1)
        self._out.append(Wait(self._wait_seq, self._node, self._cluster, self._seen, timeout_ms))

    @property
    def _interval(self) -> float:
        """The time between two renewals."""
        return max(min(self.lease / 3, MAX_INTERVAL) // GRID, 1) * GRID

    def _send(self) -> None:
        if self._now >= self._return_at and self._node != self._home:
            self._node, self._waiting = self._home, False
        call = self._report()
        running = call.get("running", [])
        if self._digest and len(running) == self._owned and "state" not in call and "busy" not in call:  # rule 9
            call.pop("running", None)
            call["digest"] = self._digest
        self._seq += 1
        self._digest, self._sent_digest = "", call.get("digest", "")
        self._calling, self._may_wait, self._gone = True, False, call.get("state") == "gone"
        self._sent_at, self._deadline, self._prompt_at = self._now, self._now + self._timeout(), inf
        self._spent = max(self._spent, self._now) + CALL_COST
        self._out.append(Send(self._seq, self._node, self._cluster, call, running, self._waiting))

    def _timeout(self) -> float:
        """Five attempts fit between a renewal and the end of the lease, unless the nodes are slow."""
        limit = GONE_TIMEOUT if self._gone else MAX_TIMEOUT
        if not self.lease:
            return limit
        if self._now >= self._expiry:
            return min(max(self.lease / 2, MIN_TIMEOUT), limit)
        least = self.lease / (4 if self._timeouts >= SLOW_TIMEOUTS else 8)
        return min(max(least, min(3 * self._took, self.lease / 3), MIN_TIMEOUT), limit)

    def _is_foreign(self, cluster: str) -> bool:
        return bool(self._cluster and cluster) and cluster != self._cluster

    def _retry(self, since: float) -> None:
        limit = min(self.lease / 20, MAX_BACKOFF) if self._now < self._expiry else MAX_BACKOFF
        self._backoff = max(min(2 * self._backoff, limit), MIN_BACKOFF)
        self._due_at = self._retry_at = since + self._backoff

    def _next_node(self) -> None:
        self._node, self._return_at = (self._node + 1) % self._nodes, self._now + AWAY_TIME
        self._waiting = False

    def _report(self) -> dict[str, Any]:
        running, busy, preparing, prepared = list[Grant](), list[Grant](), list[Grant](), list[Grant]()
        spare = MAX_GRANTS - self._active - len(self._failed)
        for _, shard in sorted(self._shards.items()):
            if shard.phase == "idle":
                continue
            if shard.phase in ("preparing", "prepared") and self._listed.get(shard.grant) == "prepare":
                (preparing if shard.phase == "preparing" else prepared).append(shard.grant)
                continue
            unreported = shard.acknowledged or shard.preparation
            if not unreported:
                runs = shard.phase == "running" or (shard.phase == "restarting" and not self._prepare)
                (running if runs else busy).append(shard.grant)
            wanted = self._startable(shard)
            if shard.preparation and not self._quitting and wanted != shard.grant:  # it takes room until it has ended
                busy.append(shard.grant)
            if wanted and (wanted != shard.grant or unreported) and spare > 0:  # it starts once the old one has ended
                (busy if self._listed[wanted] == "run" else preparing).append(wanted)
                spare -= 1
        call = {
            "state": "gone" if self._quitting and not running and not busy else "leaving" * self._leaving,
            "running": running,
            "busy": busy,
            "preparing": preparing,
            "prepared": prepared,
            "prepares": self._prepare,
            "failed": sorted(self._failed),
            "error": self._failed and self._failure,
            "unhealthy": self._unhealthy,
        }
        return {"seen": self._seen, "names": True} | {name: value for name, value in call.items() if value}

    # Shards.

    def _follow(self, reply: Reply) -> None:
        """Replaces the lists with those of a reply."""
        before, self._listed = self._listed, {}
        self.named, self._owned = reply.named, len(reply.run) + len(reply.stop)
        for each in self._shards.values():
            each.wanted = None
        for grant in reply.prepare if self._prepare else ():
            self._listed[grant] = "prepare"
            self._shards.setdefault(grant[0], _Shard()).wanted = grant
        for grant in reply.run:
            self._listed[grant] = "run"
            self._shards.setdefault(grant[0], _Shard()).wanted = grant
        for grant in reply.stop:
            self._listed[grant] = "stop"
            shard = self._shards.get(grant[0])
            if before.get(grant) != "stop" and (not shard or shard.grant != grant or shard.phase == "idle"):
                self._call_soon()  # it is absent already, but that counts only in a call that has seen this reply
        self._failed.intersection_update(self._listed)
        self._describe(reply.names)
        self._reconcile_all()

    def _describe(self, names: dict[Grant, Description]) -> None:
        """A reply describes the grants that its call has not listed, so a call leaves out those that are missing."""
        needed = self._listed.keys() | {shard.grant for shard in self._shards.values() if shard.phase != "idle"}
        self._descriptions = {grant: each for grant, each in (self._descriptions | names).items() if grant in needed}
        if any(not self._is_described(grant) and self._is_wanted(grant) for grant in self._listed):
            self._call_soon()

    def _is_described(self, grant: Grant | None) -> bool:
        return not self.named or grant in self._descriptions

    def _is_wanted(self, grant: Grant | None) -> bool:
        listed = self._listed.get(grant)
        return (listed == "run" or (listed == "prepare" and self._may_prepare)) and grant not in self._failed

    @property
    def _may_prepare(self) -> bool:
        return self._leased and not self._leaving and not self._quitting

    def _startable(self, shard: _Shard) -> Grant | None:
        return shard.wanted if self._is_wanted(shard.wanted) and self._is_described(shard.wanted) else None

    def _reconcile_all(self) -> None:
        self._scan_at = inf
        for id in sorted(self._shards):
            self._reconcile(id)

    def _reconcile(self, id: int) -> None:
        """Brings a shard in line with the lists, the lease and its timer."""
        shard = self._shards[id]
        if shard.phase in ("preparing", "prepared"):
            self._reconcile_preparation(shard)
        elif shard.phase != "idle":
            self._reconcile_started(shard)
        if shard.phase == "idle":
            grant = self._startable(shard)
            if grant and self._leased and not self._quitting and self._active + len(self._failed) < MAX_GRANTS:
                shard = self._shards[id] = _Shard(grant, "starting", grant, self.count, self._now)
                shard.description = self._descriptions.get(grant, UNNAMED)
                if self._listed[grant] == "prepare":
                    shard.phase, shard.preparation = "preparing", True
                self._active += 1
                self._out.append(Start(grant, self.count, shard.description, shard.preparation))
            elif not shard.wanted:
                del self._shards[id]
        elif shard.phase == "restarting" and self._now >= shard.until:
            # The leader never hears of the restart, unless the shard has to load again.
            shard.phase, shard.since = "starting" if self._prepare else "running", self._now
            self._out.append(Start(shard.grant, shard.count, shard.description, False))
        elif shard.phase in ("restarting", "lingering"):
            self._scan_at = min(self._scan_at, max(shard.until, self._now + SCAN_INTERVAL))

    def _reconcile_preparation(self, shard: _Shard) -> None:
        """Promotes or stops a preparation once it is no longer listed."""
        wanted = shard.wanted or (0, 0)
        granted = self._listed.get(wanted) == "run" and wanted[1] > shard.grant[1] and wanted not in self._failed
        if not self._may_prepare or shard.count != self.count:
            self._stop(shard)
        elif wanted == shard.grant and self._listed[wanted] == "prepare":
            pass
        elif granted and not self._is_described(wanted):
            pass  # the next reply decides
        elif granted and self._descriptions.get(wanted, UNNAMED) == shard.description:
            shard.phase, shard.grant, shard.preparation, shard.since = "starting", wanted, False, self._now
            self._out.append(Promote(wanted))
        else:
            self._stop(shard)

    def _reconcile_started(self, shard: _Shard) -> None:
        """Stops a shard if it must stop."""
        listed = self._listed.get(shard.grant)
        if shard.count != self.count or not (shard.acknowledged or (self._leased and listed)):
            shard.lost = True
        following = not shard.lost and not self._quitting
        if shard.phase == "lingering":
            if shard.lost or self._now >= shard.until or self._listed.get(shard.wanted) == "run":
                self._stop(shard)
        elif shard.phase == "stopping" or (following and listed == "run"):
            pass
        elif shard.phase == "restarting":
            self._release(shard)
        elif following and shard.phase == "running" and self._linger:
            shard.phase, shard.acknowledged, shard.until = "lingering", True, self._now + self._linger
            self._call_soon()
        else:
            self._stop(shard)

    def _stop(self, shard: _Shard) -> None:
        shard.phase = "stopping"
        self._out.append(Stop(shard.grant, shard.lost and not shard.preparation))

    def _release(self, shard: _Shard) -> None:
        """The shard is no longer held, and only later calls can leave it out (rule 6)."""
        shard.phase = "idle"
        self._active -= 1
        if not shard.acknowledged:
            self._call_soon()


def _clip(reason: str) -> str:
    return reason.encode(errors="replace")[:MAX_REASON].decode(errors="ignore")
