"""The exceptions that services raise."""

import unittest
from datetime import UTC, datetime, timedelta

from drover import RetryAfter


class RetryAfterTest(unittest.TestCase):
    def test_reads_every_form_of_the_header(self) -> None:
        then = datetime.now(UTC) + timedelta(seconds=600)
        for value in ("600", f"{then:%a, %d %b %Y %H:%M:%S} GMT", f"{then:%A, %d-%b-%y %H:%M:%S} GMT", then.ctime()):
            for header in (value, f"{value}, {value}", f"5, {value}"):
                self.assertAlmostEqual(RetryAfter(header).wait.total_seconds(), 600, delta=60, msg=header)

    def test_bounds_the_wait(self) -> None:
        for header in (None, "", "soon", "-1", "nan", "Sun, 01 Mar 2020 00:00:00 GMT"):
            self.assertEqual(RetryAfter(header).wait, timedelta(), header)
        self.assertEqual(RetryAfter("9" * 400).wait, timedelta(hours=1))
