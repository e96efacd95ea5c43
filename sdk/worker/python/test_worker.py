import unittest

from drover.testing import WorkerKit
from worker import handle


class HandlerTest(unittest.TestCase):
    def test_reports_its_load_and_hands_off(self) -> None:
        with WorkerKit(handle, shards=12) as kit:
            run = kit.grant(1)
            run.wait_load("cost", 100)
            self.assertEqual(run.hand_off(), ("handoff", None))

    def test_stops_when_the_lease_expires(self) -> None:
        with WorkerKit(handle, shards=12) as kit:
            run = kit.grant(1)
            kit.expire()
            self.assertEqual(run.wait(), ("expired", None))
