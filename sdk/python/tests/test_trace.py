"""Trace contexts in clients and services."""

import asyncio
import json
import unittest
from contextvars import ContextVar
from dataclasses import dataclass

from drover import App, AsyncClient, Client, Effect, Service, Turn
from drover._app import EffectCall

from .mock_node import MockNode

TRACE = {"traceparent": "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01", "tracestate": "a=1"}


@dataclass
class State:
    pass


class TraceTest(unittest.TestCase):
    def test_the_blocking_client_sends_the_trace_of_its_caller(self) -> None:
        node, current = MockNode(self), ContextVar[dict[str, str]]("trace")
        client = self.enterContext(Client(node.address, trace=lambda headers: headers.update(current.get())))
        for trace in (TRACE, {**TRACE, "tracestate": "a\r\nb: c"}, {"traceparent": TRACE["traceparent"] + "\n"}):
            current.set(trace)
            client.ask("t", "a", "add", 1)
        self.assertEqual(node.traces, [tuple(TRACE.values()), (TRACE["traceparent"], None), (None, None)])

    def test_sampled_calls_are_not_batched(self) -> None:
        node = MockNode(self)

        async def run() -> None:
            async with AsyncClient(node.address, trace=lambda headers: headers.update(TRACE)) as client:
                await asyncio.gather(*(client.ask("t", "a", "add", 1) for _ in range(20)))

        asyncio.run(run())
        self.assertEqual(node.traces, [tuple(TRACE.values())] * 20)

    def test_turns_and_effects_get_their_own_trace(self) -> None:
        service, seen = Service("t", State), []

        @service.command
        def see(state: State, turn: Turn) -> None:
            seen.append((turn.traceparent, turn.tracestate))

        @service.effect
        def look(effect: Effect) -> None:
            seen.append((effect.traceparent, effect.tracestate))

        app, turn = App(service), {"command": "see", "now": 0}
        entity = {"id": "a", "epoch": 1, "turns": [turn | TRACE, turn]}
        app._dispatch(json.dumps({"v": 1, "op": "turns", "type": "t", "entities": [entity]}).encode(), b"")
        effect = {"v": 1, "op": "effect", "type": "t", "id": "a", "name": "look", "key": "k"}
        call = app._dispatch(json.dumps(effect | TRACE).encode(), b"")
        assert isinstance(call, EffectCall)
        call.start()
        self.assertEqual(seen, [tuple(TRACE.values()), (None, None), tuple(TRACE.values())])
