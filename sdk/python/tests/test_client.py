"""The clients, against mock nodes."""

import asyncio
import gc
import json
import os
import socket
import threading
import unittest
import warnings
from collections import Counter
from collections.abc import AsyncGenerator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from unittest import mock

from drover import AsyncClient, Client, Refused, Rejected, Unavailable, UnknownOutcome
from drover._client import _latest

from .mock_node import DROP, MockNode, Received, problem

IDS = ["..", ".", "a/b", "%2F", "größe 🐑", "a?b#c", "a b+c", "a\r\nb", "watch"]


@dataclass
class Reply:
    id: str


class ClientTest(unittest.TestCase):
    def setUp(self) -> None:
        self.node = MockNode(self)
        self.client = self.enterContext(Client(self.node.address, token="secret"))

    def closed_address(self) -> str:
        unused = self.enterContext(socket.socket())
        unused.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{unused.getsockname()[1]}"

    def test_a_client_does_not_race_addresses_on_the_loop_of_its_caller(self) -> None:
        """uvloop rejects that option, and in Python 3.12 it never connects on a loop with eager tasks."""

        async def ask() -> None:
            async with AsyncClient(self.node.address) as client:
                await client.ask("counter", "a", "get")

        with mock.patch("asyncio.open_connection", wraps=asyncio.open_connection) as connect:
            asyncio.run(ask())
        self.assertEqual(list(connect.call_args.kwargs), ["ssl"])

    def test_ids_reach_the_right_entity_over_one_connection(self) -> None:
        for id in IDS:
            self.assertEqual(self.client.ask("t", id, "add", 2**70, returns=Reply), Reply(id))
        self.assertEqual(self.node.commands[0].message, {"add": 2**70})
        self.assertEqual(len({command.key for command in self.node.commands}), len(IDS))
        self.assertEqual((self.node.tokens, len(self.node.connections)), ({"Bearer secret"}, 1))

    def test_bad_arguments_are_not_sent(self) -> None:
        for type, id, message, key in (
            ("a/b", "a", 1, None),
            ("t", "", 1, None),
            ("t", "\ud800", 1, None),
            ("t", "a", float("nan"), None),
            ("t", "a", 1, "a\r\nX: y"),
            ("t", "a", 1, '"a"'),
        ):
            self.assertRaises(ValueError, self.client.ask, type, id, "add", message, key=key)
        self.assertEqual(self.node.commands, [])
        for addresses in ([], "host", "ftp://a:1", "http://a:1/path", "http://u:p@a:1", ["http://a:1", "https://b:1"]):
            self.assertRaises(ValueError, Client, addresses)
        self.assertRaises(ValueError, Client, token="secret\n")

    def test_retries_keep_their_key(self) -> None:
        self.node.script = [problem(503, "busy"), DROP, problem(504, "unknown-outcome")]
        self.client.ask("t", "a", "add", 1)
        self.assertEqual(list(Counter(command.key for command in self.node.commands).values()), [4])

    def test_a_tell_is_not_repeated_and_a_read_is(self) -> None:
        self.node.script = [DROP, DROP]
        self.assertRaises(UnknownOutcome, self.client.tell, "t", "a", "add", 1)
        self.client.read("t", "a", "get")
        self.client.tell("t", "a", "add", 1)
        self.assertEqual([command.key for command in self.node.commands], [None] * 4)

    def test_a_refusal(self) -> None:
        self.node.script = [problem(422, "entity-error", code="empty", detail="the cart is empty")]
        with self.assertRaises(Refused) as caught:
            self.client.ask("t", "a", "checkout")
        self.assertEqual((caught.exception.code, caught.exception.text), ("empty", "the cart is empty"))

    def test_commands_follow_the_owner(self) -> None:
        old, new = MockNode(self), MockNode(self)
        self.node.owner = old.address
        old.script = [problem(421, "moved", shard=0, http=new.address, epoch=2)]
        self.client.ask("t", "a", "add", 1)
        self.client.ask("t", "a", "add", 1)
        self.assertEqual([[c.direct for c in n.commands] for n in (self.node, old, new)], [[], [True], [True, True]])

    def test_another_node_forwards_if_an_address_and_the_owner_are_unreachable(self) -> None:
        self.node.owner = self.closed_address()
        with Client([self.closed_address(), "http://" + self.node.address]) as client:
            client.ask("t", "a", "add", 1)
        self.assertEqual([command.direct for command in self.node.commands], [False])

    def test_no_connection_is_not_done(self) -> None:
        with Client(self.closed_address(), timeout=0.1) as client:
            self.assertRaises(Unavailable, client.ask, "t", "a", "add", 1)
            self.assertRaises(Unavailable, next, client.watch("t", "a", "get"))

    def test_closing_ends_a_call_in_flight_and_the_thread(self) -> None:
        self.node.gate.clear()
        with ThreadPoolExecutor(1) as pool:
            call = pool.submit(self.client.ask, "t", "a", "add", 1, key="k")
            self.assertTrue(self.node.arrived.wait(30))
            self.client.close()
            self.assertIsInstance(call.exception(), UnknownOutcome)
        self.assertNotIn("drover-client", [thread.name for thread in threading.enumerate()])
        self.assertRaisesRegex(RuntimeError, "closed", self.client.ask, "t", "a", "add", 1)

    def test_closing_ends_a_paused_follower_quietly(self) -> None:
        self.node.streams = [b"".join(b'id: %d\ndata: {"position":%d,"value":0}\n\n' % (n, n) for n in range(1, 500))]
        entries = self.client.follow("t", "a")
        self.assertEqual(next(entries).position, 1)
        with self.assertNoLogs("asyncio", "ERROR"), mock.patch("sys.unraisablehook") as unraisable:
            self.client.close()
            del entries
            gc.collect()
        unraisable.assert_not_called()

    def test_threads_share_a_client(self) -> None:
        ids = [str(i) for i in range(100)]
        with ThreadPoolExecutor(16) as pool:
            self.assertEqual(list(pool.map(lambda id: self.client.ask("t", id, "add", 1)["id"], ids)), ids)

    @unittest.skipUnless(hasattr(os, "fork"), "needs fork")
    def test_a_child_process_has_its_own_connection(self) -> None:
        self.client.ask("t", "parent", "add", 1)
        with warnings.catch_warnings(action="ignore"):
            child = os.fork()
        if child == 0:
            try:
                self.client.ask("t", "child", "add", 1)
                self.client.close()
            finally:
                os._exit(0)
        os.waitpid(child, 0)
        self.client.ask("t", "parent", "add", 1)
        self.assertEqual([command.id for command in self.node.commands], ["parent", "child", "parent"])
        self.assertEqual(len(self.node.connections), 2)

    def test_a_watch_reconnects_without_repeating_an_answer(self) -> None:
        self.node.streams = [
            b': hello\n\ndata: 1\n\nevent: refused\r\ndata: {"code":"no","text":"t"}\r\n\r\ndata: 2\n\ndata: 9',
            b'data: 2\n\nevent: later\ndata: 9\n\nevent: problem\ndata: {"type":"x","status":503}\n\n',
            b'data: 3\n\nevent: problem\ndata: {"type":"urn:drover:problem:forbidden","status":403}\n\n',
        ]
        seen = []
        with self.assertRaises(Rejected):
            for value in self.client.watch("t", "a/b", "get", "a&b c", returns=int):
                seen.append(value.code if isinstance(value, Refused) else value)
        self.assertEqual(seen, [1, "no", 2, 3])
        self.assertEqual(self.node.gets[0], ("/entities/t/a%2Fb/watch", {"command": '{"get":"a&b c"}'}))

    def test_a_busy_watcher_skips_to_the_latest_answers(self) -> None:
        async def watch() -> list[int]:
            busy, sent = asyncio.Event(), asyncio.Event()

            async def events() -> AsyncGenerator[int, None]:
                for n in range(100):
                    yield n
                    await busy.wait()
                sent.set()

            seen = []
            async for n in _latest(events()):
                seen.append(n)
                busy.set()
                await sent.wait()
            return seen

        self.assertEqual(asyncio.run(asyncio.wait_for(watch(), 30)), [0, 97, 98, 99])

    def test_the_key_of_an_unknown_outcome_names_the_same_request(self) -> None:
        self.node.script = [DROP, problem(422, "entity-error")]
        with self.assertRaises(UnknownOutcome) as caught:
            self.client.ask("t", "a", "add", 1)
        key = str(caught.exception.key)
        self.assertTrue(key.endswith(f"-{0xFFFF << 48}"))
        self.client.ask("t", "a", "add", 1, key=key)
        self.client.ask("t", "a", "add", 1, key="mine")
        self.assertEqual([command.key for command in self.node.commands], [f"id:{key}"] * 3 + ["mine"])

    def test_another_cluster_at_an_advertised_address(self) -> None:
        other = MockNode(self)
        self.node.owner, other.script = other.address, [problem(404, "not-found")]
        self.client.ask("t", "a", "add", 1)
        self.assertEqual((other.clusters, self.node.clusters), ({"one"}, {None}))

    def test_listing_keeps_ids_that_are_not_utf8(self) -> None:
        self.node.script = [(200, {"ids": ["a"], "escapedIds": ["b%FF"]})]
        self.assertEqual(list(self.client.list_ids("t")), ["a", "b\udcff"])

    def test_listing_follows_pages(self) -> None:
        self.node.script = [(200, {"ids": ["a"], "next": "x+/="}), problem(503, "unavailable"), (200, {"ids": ["b"]})]
        self.assertEqual(list(self.client.list_ids("t", prefix="é &")), ["a", "b"])
        self.assertEqual(self.node.gets[-1], ("/entities/t", {"prefix": "é &", "after": "x+/=", "limit": "1000"}))


class AsyncClientTest(unittest.TestCase):
    def setUp(self) -> None:
        self.node = MockNode(self)

    def ask_all(self, ids: list[str]) -> list[Received]:
        async def run() -> None:
            async with AsyncClient(self.node.address) as client:
                await client.ask("t", "first", "add", 1)
                self.node.script, self.node.commands = script, []
                replies = await asyncio.gather(*(client.ask("t", id, "add", 1) for id in ids))
            self.assertEqual([reply["id"] for reply in replies], ids)

        script, self.node.script = self.node.script, []
        asyncio.run(run())
        return self.node.commands

    def test_many_calls_travel_as_one_batch_in_order(self) -> None:
        self.assertEqual([command.id for command in self.ask_all(IDS)], IDS)
        self.assertEqual(self.node.batches, [len(IDS)])

    def test_a_few_calls_travel_singly(self) -> None:
        self.ask_all(IDS[:3])
        self.assertEqual(self.node.batches, [])

    def test_only_the_lines_without_a_reply_are_repeated(self) -> None:
        other = MockNode(self)
        self.node.owner = self.node.address
        self.node.script = [problem(503, "busy"), DROP, problem(421, "ask", shard=0, http=other.address, epoch=1)]
        keys = Counter((command.id, command.key) for command in self.ask_all(IDS) + other.commands)
        self.assertEqual(list(keys.values()), [2, 2, 2] + [1] * (len(IDS) - 3))
        self.assertEqual([command.id for command in other.commands], [IDS[2]])

    def test_a_batch_that_is_too_large_is_split(self) -> None:
        self.node.max_body = len(json.dumps(IDS)) * 3
        self.assertEqual(len(self.ask_all(IDS * 4)), len(IDS) * 4)

    def test_a_deadline_or_a_cancellation_ends_only_its_call(self) -> None:
        async def run() -> None:
            async with AsyncClient(self.node.address) as client:
                await client.ask("t", "first", "add", 1)
                self.node.gate.clear()
                calls = [asyncio.create_task(client.ask("t", id, "add", 1)) for id in IDS]
                with self.assertRaises((UnknownOutcome, Unavailable)):  # the latter if it was not even sent in time
                    await client.ask("t", "late", "add", 1, timeout=0.05)
                calls.pop().cancel()
                self.node.gate.set()
                self.assertEqual([reply["id"] for reply in await asyncio.gather(*calls)], IDS[:-1])

        asyncio.run(run())
