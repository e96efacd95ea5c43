"""Runs services and workers in a test, with no node and no sockets, on a clock that only the test moves."""

import asyncio
import itertools
from collections import ChainMap, Counter, defaultdict, deque
from collections.abc import Awaitable, Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from functools import partial
from typing import Any, NamedTuple, TypeVar, Unpack

from ._app import EffectCall
from ._collection import Collection, check_key
from ._engine import Engine
from ._handler import adapt
from ._json import dumps, loads, to_json
from ._log import Entry, entry_of
from ._query import Match, Query
from ._service import Service
from ._test_entries import Entries
from ._test_index import Index, check_change, find
from ._test_limits import check_limits
from ._test_worker import HandlerResult, HandlerRun, WorkerKit
from ._turn import EPOCH, MILLISECOND
from .errors import BadMessage, Failed, Refused

__all__ = ["HandlerResult", "HandlerRun", "Index", "Sent", "Simulator", "WorkerKit"]

S = TypeVar("S")
_Address = tuple[str, str]
_Sender = tuple[_Address, int]  # and how often it had been deleted

_START = datetime(2030, 1, 1, tzinfo=UTC)
_RETRY_FOR = 3_600_000  # ms
_MAX_STEPS = 100_000
_MAX_EFFECT_LOG = 4 << 20


class Sent(NamedTuple):
    """A command that an entity has sent or told."""

    type: str
    id: str
    command: str
    message: Any


class Simulator:
    """Plays the node for some services. States and messages pass through JSON, as they do in production.

    `ask` and `advance` return once all Sends, tells, effects and due alarms are done. If one of them fails, they raise
    its error; as on a node, the work stays pending, and `settle` tries it again.

    `indexes` has those of node.toml, by the name of the service. A write that exceeds a limit of one is refused.
    """

    def __init__(
        self, *services: Service[Any], now: datetime = _START, indexes: Mapping[str, Sequence[Index]] | None = None
    ) -> None:
        self.sent: list[Sent] = []
        """All Sends and tells so far."""
        self._engines = {service.name: service._engine for service in services}
        self._indexes = {self._engine(name).name: each for name, each in (indexes or {}).items()}
        self._now = (now - EPOCH) // MILLISECOND
        self._states: dict[_Address, dict[str, Any]] = {}
        self._entries: defaultdict[_Address, Entries] = defaultdict(Entries)
        self._logs: dict[_Address, list[dict[str, Any]]] = {}
        self._appended: Counter[_Address] = Counter()
        self._alarms: dict[tuple[_Address, str], dict[str, Any]] = {}
        self._keys: dict[tuple[_Address, str], tuple[int, Any, dict[str, Any]]] = {}
        self._work: deque[Callable[[], object]] = deque()
        self._stubs: dict[tuple[str, str], Callable[[str, Any], object]] = {}
        self._effects = {name: ChainMap({}, engine.handlers["effect"]) for name, engine in self._engines.items()}
        self._deletions: Counter[_Address] = Counter()
        self._open: dict[str, tuple[_Address, str | None]] = {}  # the entity and ID of each effect, by key
        self._numbers = itertools.count(1)
        self._turns = itertools.count(1)

    @property
    def now(self) -> datetime:
        return EPOCH + self._now * MILLISECOND

    def ask(self, type: str, id: str, command: str, message: object = None, *, key: str | None = None) -> Any:
        """Returns the JSON form of the reply, or raises Refused, BadMessage or Failed, as a client does."""
        outcome = self._command((type, id), command, to_json(message), key)
        self.settle()
        if "refused" in outcome:
            raise Refused(**outcome["refused"])
        return outcome["reply"]

    def advance(self, duration: timedelta) -> None:
        """Moves the clock, and runs each alarm on the way at its own time."""
        if duration < timedelta(0):
            raise ValueError("the clock cannot go back")
        self._run_until(self._now + duration // MILLISECOND)

    def settle(self) -> None:
        """Does all pending work, without moving the clock."""
        self._run_until(self._now)

    def state(self, service: Service[S], id: str) -> S | None:
        """Returns a copy of the stored state, or None if there is none."""
        stored = self._states.get((service.name, id))
        state: S | None = service._engine.load(stored["state"], stored["version"]) if stored else None
        return state

    def set_state(self, service: Service[Any], id: str, state: object, *, version: int | None = None) -> None:
        """Stores a state. Give an older `version` to test an upgrade."""
        self._states[service.name, id] = {"state": to_json(state), "version": version or service._engine.version}

    def entries(self, service: Service[Any], id: str, collection: Collection[S]) -> dict[str, S]:
        """Returns a copy of a collection, in key order."""
        stored = self._entries[service.name, id].all(collection.name)
        return {key: collection._codec.decode(value) for key, value in stored}

    def set_entries(
        self, service: Service[Any], id: str, collection: Collection[Any], entries: Mapping[str, object]
    ) -> None:
        """Adds entries to a collection. A new entity also gets its initial state."""
        writes = [[collection.name, check_key(key), to_json(value)] for key, value in entries.items()]
        self._entries[service.name, id].apply(writes)
        if (service.name, id) not in self._states:
            self.set_state(service, id, service._engine.new_state())

    def find(self, service: Service[Any], index: Index, **query: Unpack[Query]) -> list[Match]:
        """Answers a query as a node with that index would. It raises Refused if a value exceeds a limit of it."""
        if not isinstance(index, Index) or isinstance(index.by, str) or isinstance(index.show, str):
            raise TypeError('index must be a drover.testing.Index with lists of paths, such as Index(by=["status"])')
        if not isinstance(index.on, str | None):
            raise TypeError("on must be the name of a collection")
        own = sorted(address for address in self._states if address[0] == service.name)
        if index.on:
            return find(
                index, [(each[1], *entry) for each in own for entry in self._entries[each].all(index.on)], query
            )
        return find(index, [(each[1], None, self._states[each]["state"]) for each in own], query)

    def alarms(self, service: Service[Any], id: str) -> dict[str, datetime]:
        """Returns the alarms of an entity, with their times."""
        return {
            name: EPOCH + alarm["at"] * MILLISECOND
            for (address, name), alarm in self._alarms.items()
            if address == (service.name, id)
        }

    def log(self, service: Service[Any], id: str) -> list[Entry]:
        """Returns a copy of an entity's log."""
        return [entry_of(entry, to_json) for entry in self._logs.get((service.name, id), ())]

    def stub_command(self, type: str, command: str, function: Callable[[str, Any], object]) -> None:
        """Lets `function(id, message)` answer a command of any type. It may raise Refused."""
        self._stubs[type, command] = function

    def stub_effect(self, service: Service[Any], name: str, function: Callable[..., object]) -> None:
        """Runs `function(effect, message)` instead of an effect. Effects without a stub really run."""
        if name not in self._effects[service.name]:
            raise LookupError(f"{service.name} has no effect {name!r}")
        self._effects[service.name][name] = adapt("effect", function)

    def _run_until(self, end: int) -> None:
        for _ in range(_MAX_STEPS):
            if self._work:
                self._work[0]()
                self._work.popleft()
                continue
            first = min(self._alarms, key=lambda each: self._alarms[each]["at"], default=None)
            if first is None or self._alarms[first]["at"] > end:
                self._now = end
                return
            alarm = self._alarms[first]
            self._now = max(self._now, alarm["at"])
            self._turn(first[0], {"alarm": first[1], "message": alarm["message"]})
            if self._alarms.get(first) is alarm:
                del self._alarms[first]
        raise RuntimeError(f"there is still work after {_MAX_STEPS} steps: do alarms or Sends form a loop?")

    def _engine(self, type: str) -> Engine:
        if type not in self._engines:
            raise LookupError(f"no service for the type {type!r}: pass it to Simulator, or use stub_command")
        return self._engines[type]

    def _command(self, address: _Address, command: str, message: Any, key: str | None) -> dict[str, Any]:
        if stub := self._stubs.get((address[0], command)):
            try:
                return {"reply": to_json(stub(address[1], message))}
            except Refused as error:
                return {"refused": {"code": error.code, "text": error.text}}
        if key is None:
            return self._turn(address, {"command": command, "message": message})
        known = self._keys.get((address, key))
        if known is None or known[0] <= self._now:
            outcome = self._turn(address, {"command": command, "message": message, "key": key})
            known = self._keys[address, key] = self._now + _RETRY_FOR, (command, message), outcome
        if known[1] != (command, message):
            raise BadMessage(f"the key {key!r} was used for a different message")
        return dict(to_json(known[2]))

    def _turn(self, address: _Address, turn: dict[str, Any]) -> dict[str, Any]:
        turn = {**turn, "now": self._now, "nonce": f"turn-{next(self._turns)}"}
        entity = {"id": address[1], "epoch": 1, **self._states.get(address, {}), "turns": [turn]}
        entity["next"] = self._appended[address] + 1
        errors: list[BaseException] = []

        def call(collections: dict[str, Any]) -> dict[str, Any]:
            request = {**loads(dumps(entity)), "collections": collections}
            answer = self._engine(address[0]).turns(address[0], [request], lambda _, e: errors.append(e), strict=True)
            return dict(loads(answer)["entities"][0])

        result = self._entries[address].call(call)
        outcome: dict[str, Any] = result.pop("turns")[0]
        if "failed" in outcome:
            raise Failed(outcome["failed"]) from errors[0]
        if "bad" in outcome:
            raise BadMessage(outcome["bad"])
        self._check(address, result if "state" in result else {}, outcome)
        if "state" in result:
            self._states[address] = result
        self._commit(address, outcome)
        return outcome

    def _check(self, address: _Address, after: dict[str, Any], outcome: dict[str, Any]) -> None:
        before, entries, writes = self._states.get(address, {}), self._entries[address], outcome.get("writes", [])
        alarms = {key[1]: a for key, a in self._alarms.items() if key[0] == address} if "alarms" in outcome else {}
        check_limits(before, alarms, after, outcome)
        entries.check(writes)
        for index in self._indexes.get(address[0], ()):
            if not index.on:
                check_change(index, address[1], before.get("state"), after.get("state"))
            for name, key, *value in writes:
                if name == index.on and value:
                    check_change(index, address[1], entries.get(name, key), value[0])

    def _commit(self, address: _Address, outcome: dict[str, Any]) -> None:
        self._entries[address].apply(outcome.get("writes", []))
        log = self._logs.setdefault(address, [])
        for value in outcome.get("append", ()):
            self._appended[address] += 1
            log.append({"position": self._appended[address], "value": value})
        if "trim" in outcome:
            log[:] = [entry for entry in log if entry["position"] > outcome["trim"]]
        if outcome.get("delete"):
            log.clear()
            del self._entries[address]
            self._states.pop(address, None)
            self._alarms = {key: alarm for key, alarm in self._alarms.items() if key[0] != address}
            self._deletions[address] += 1
        sender = address, self._deletions[address]
        for name, alarm in outcome.get("alarms", {}).items():
            if alarm is None:
                self._alarms.pop((address, name), None)
            else:
                self._alarms[address, name] = alarm
        for kind in ("sends", "tells"):
            for send in outcome.get(kind, ()):
                self.sent.append(Sent(send["type"], send["id"], send["command"], send["message"]))
                self._work.append(partial(self._send, sender, send))
        for id in outcome.get("cancel", ()):
            self._open = {key: effect for key, effect in self._open.items() if effect != (address, id)}
        for effect in outcome.get("effects", ()):
            key = f"effect-{next(self._numbers)}"
            self._open[key] = address, effect.get("id")
            self._work.append(partial(self._effect, sender, {**effect, "last": self._appended[address]}, key))

    def _send(self, sender: _Sender, send: dict[str, Any]) -> None:
        outcome = self._command((send["type"], send["id"]), send["command"], send["message"], None)
        answer = {"value": outcome["reply"]} if "reply" in outcome else {"refused": outcome["refused"]}
        self._answer(sender, send, answer)

    def _effect(self, sender: _Sender, effect: dict[str, Any], key: str) -> None:
        cancelled = {"refused": {"code": "cancelled", "text": "the effect was cancelled"}}
        self._answer(sender, effect, self._attempts(sender[0], effect, key) if key in self._open else cancelled)
        self._open.pop(key, None)

    def _attempts(self, address: _Address, effect: dict[str, Any], key: str) -> dict[str, Any]:
        errors: list[BaseException] = []
        handler = self._effects[address[0]][effect["name"]]
        after = effect["log"]["after"] if "log" in effect else effect["last"]
        log = [entry for entry in self._logs[address] if after < entry["position"] <= effect["last"]]
        if sum(len(dumps(entry["value"])) + 40 for entry in log) > _MAX_EFFECT_LOG:
            return {"refused": {"code": "too-large", "text": "an effect can get 4 MiB of the log"}}
        for attempt in range(1, effect.get("attempts", 1) + 1):
            request = {**effect, "type": address[0], "id": address[1], "key": key, "attempt": attempt}
            request["log"] = to_json(log)
            result = EffectCall(handler, request, lambda _, error: errors.append(error)).start()
            status, body = result if isinstance(result, tuple) else _wait(result)
            if status == 200:
                answer = dict(loads(body))
                if "retry" not in answer:
                    return answer
                body = answer["retry"]["text"].encode()
        if "attempts" in effect:
            return {"refused": {"code": "gave-up", "text": body.decode().strip()}}
        raise Failed(f"effect {effect['name']!r}: {body.decode().strip()}") from next(iter(errors), None)

    def _answer(self, sender: _Sender, work: dict[str, Any], answer: dict[str, Any]) -> None:
        def deliver() -> None:
            address, deletions = sender
            if self._deletions[address] == deletions:  # a delete discards the answers to earlier turns
                self._turn(address, {"answer": work["then"], "message": answer, "context": work.get("context")})

        if "then" in work:
            self._work.append(deliver)


def _wait(awaitable: Awaitable[S]) -> S:
    """Uses a thread, because the test itself may be running in an event loop."""

    async def wait() -> S:
        return await awaitable

    with ThreadPoolExecutor(1) as pool:
        return pool.submit(asyncio.run, wait()).result()
