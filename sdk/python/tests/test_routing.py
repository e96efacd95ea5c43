"""The routing core, without I/O."""

import unittest
from typing import Any

from drover import BadMessage, Failed, Refused, Rejected, Unavailable, UnknownOutcome
from drover._routing import NO_RESPONSE, NOT_SENT, PROBLEM, Call, Result, Router, error_of, problem
from drover._xxh64 import xxh64

from .support import shared_file


def answer(status: int, kind: str, **members: Any) -> Result:
    return Result(status, {"type": PROBLEM + kind, "detail": kind, **members})


def redirect(kind: str, to: str, epoch: int = 9) -> Result:
    return answer(421, kind, shard=0, http=to, epoch=epoch)


def view(owner: str, epoch: int, **members: Any) -> dict[str, Any]:
    return {"shards": 1, "nodes": [{"http": owner}], "owners": [0], "epochs": [epoch], **members}


class RoutingTest(unittest.TestCase):
    def setUp(self) -> None:
        self.router = Router(["seed:1", "seed:2"], True)
        self.router.merge("t", view("a:1", 5, durable=True), 0)

    def trace(self, *results: Result, key: str | None = "k", harmless: bool = False) -> list[str]:
        """Returns the addresses that a call tries. Those of direct requests end with "!"."""
        call, now = Call(self.router, "t", b"id", 30, key, harmless), 0.0
        targets = [call.target(now)]
        for result in results:
            now += call.failed(targets[-1], result, now)
            targets.append(call.target(now))
            now += targets[-1].delay
        return [target.address + "!" * target.direct for target in targets]

    def test_hash_vectors(self) -> None:
        for vector in shared_file("shards.json"):
            self.assertEqual(f"{xxh64(vector['id'].encode()):016x}", vector["hash"], vector["id"])

    def test_moved_updates_the_map_and_ask_does_not(self) -> None:
        self.assertEqual(self.trace(redirect("ask", "b:1")), ["a:1!", "b:1!"])
        self.assertEqual(self.trace(redirect("moved", "b:1")), ["a:1!", "b:1!"])
        self.assertEqual(self.trace(), ["b:1!"])

    def test_an_older_epoch_never_overwrites_a_newer_one(self) -> None:
        self.trace(redirect("moved", "b:1", epoch=4))
        self.router.merge("t", view("c:1", 4), 0)
        self.assertEqual(self.trace(), ["a:1!"])
        self.router.merge("t", view("c:1", 6), 0)
        self.assertEqual(self.trace(), ["c:1!"])

    def test_the_epochs_of_a_rebuilt_cluster_are_accepted_in_the_end(self) -> None:
        self.router.merge("t", view("b:1", 1), 600)
        self.assertEqual(self.trace(), ["b:1!"])

    def test_an_unknown_outcome_is_not_repeated_without_a_map(self) -> None:
        self.router = Router(["seed:1"], True)
        self.assertRaises(UnknownOutcome, self.trace, answer(504, "unknown-outcome"))

    def test_redirects_end_in_forwarding(self) -> None:
        self.assertEqual(self.trace(redirect("ask", "b:1"), redirect("ask", "a:1")), ["a:1!", "b:1!", "seed:1"])
        self.assertEqual(self.trace(*(redirect("ask", f"n:{i}") for i in range(1, 7)))[-2:], ["n:5!", "seed:2"])

    def test_bad_advertised_addresses_are_not_used(self) -> None:
        for address in ("127.0.0.1:80", "0.0.0.0:80", "[::1]:80", "localhost:80", "a:1\r\nX: y", "a:99999", "", None):
            self.router.merge("t", view(address, 7), 0)
            self.assertTrue(self.trace()[0].startswith("seed"), address)

    def test_one_loopback_address_does_not_make_a_client_local(self) -> None:
        self.assertIsNone(Router(["far:1", "localhost:1"], True).usable("LocalHost:2"))

    def test_a_rejection_at_an_advertised_address_ends_in_forwarding(self) -> None:
        for result in (answer(404, "not-found"), answer(401, "unauthorized"), Result(422, {"code": "other"})):
            self.setUp()
            self.assertEqual(self.trace(result, key=None), ["a:1!", "seed:1"])

    def test_another_cluster_starts_a_new_map(self) -> None:
        self.router.merge("t", view("b:1", 1, cluster="two"), 0)
        self.assertEqual(self.trace(), ["b:1!"])

    def test_repeats_end_before_the_key_expires(self) -> None:
        call = Call(self.router, "t", b"id", 7200, "k", False)
        call.failed(call.target(0), answer(504, "unknown-outcome"), 10)
        self.assertRaises(UnknownOutcome, call.failed, call.target(290), answer(504, "unknown-outcome"), 300)

    def test_an_older_node_may_have_ignored_an_automatic_key(self) -> None:
        self.router = Router(["seed:1"], True)
        call = Call(self.router, "t", b"id", 30, f"00000000-0000-4000-8000-000000000000-{0xFFFF << 48}", False)
        target = call.target(0)
        self.router.merge("t", view("a:1", 5, durable=True), 0)
        with self.assertRaises(UnknownOutcome) as caught:
            call.failed(target, answer(504, "unknown-outcome"), 1)
        self.assertIsNone(caught.exception.key)

    def test_a_malformed_map_is_ignored(self) -> None:
        for bad in (None, [], {}, view("b:1", 9, owners=[3]), view("b:1", 9, epochs=[])):
            self.router.merge("t", bad, 0)
            self.assertEqual(self.trace(), ["a:1!"])

    def test_an_unreachable_owner_is_avoided_for_a_while(self) -> None:
        down = problem(NOT_SENT, "down")
        self.assertEqual(self.trace(down, down, key=None), ["a:1!", "seed:1", "seed:2"])
        self.assertEqual([self.trace(), self.trace()], [["seed:2"], ["seed:2"]])
        self.assertEqual(Call(self.router, "t", b"id", 30, None, False).target(2).address, "a:1")

    def test_an_unknown_outcome_is_repeated_only_if_that_is_safe(self) -> None:
        for result in (answer(504, "unknown-outcome"), problem(NO_RESPONSE, "lost"), problem(503, "from a proxy")):
            self.trace(result)
            self.trace(result, key=None, harmless=True)
            self.assertRaises(UnknownOutcome, self.trace, result, key=None)
        self.router.merge("t", view("a:1", 5, durable=False), 0)
        with self.assertRaises(UnknownOutcome) as caught:
            self.trace(answer(504, "unknown-outcome"))
        self.assertIsNone(caught.exception.key)  # a resend under it could run twice

    def test_an_unknown_outcome_stays_unknown_until_there_is_an_answer(self) -> None:
        lost, busy = answer(504, "unknown-outcome"), answer(503, "busy")._replace(retry_after=20)
        overloaded = [busy] * 5  # the owner, and each address twice
        self.assertRaises(Unavailable, self.trace, *overloaded)
        self.assertRaises(Unavailable, self.trace, lost, *overloaded, harmless=True)
        self.assertRaises(Refused, self.trace, lost, answer(422, "entity-error", code="no"))
        for rest in (overloaded, [answer(401, "unauthorized")] * 2):
            with self.assertRaises(UnknownOutcome) as caught:
                self.trace(lost, *rest)
            self.assertEqual(caught.exception.key, "k")

    def test_a_retry_that_would_be_cut_short_is_not_made(self) -> None:
        call = Call(self.router, "t", b"id", 3, "k", False)
        self.assertRaises(Unavailable, call.failed, call.target(0), answer(503, "unavailable"), 2)

    def test_only_a_repeatable_attempt_leaves_time_for_another(self) -> None:
        timeouts = [Call(self.router, "t", b"id", 8, key, False).target(0).timeout for key in ("k", None)]
        self.assertEqual(timeouts, [4, 8])

    def test_error_types(self) -> None:
        for result, want in (
            (answer(422, "entity-error"), Failed),
            (answer(400, "bad-message"), BadMessage),
            (answer(404, "unknown-type"), Rejected),
            (answer(500, "internal"), UnknownOutcome),
            (Result(503, {"type": "about:blank", "title": "from a gateway"}), UnknownOutcome),
        ):
            self.assertIs(type(error_of(result)), want)
