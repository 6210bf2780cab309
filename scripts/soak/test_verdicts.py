#!/usr/bin/env python3
"""Makes the soak's verdicts on growth and on bookings fire."""

import sys
import unittest
from collections import Counter

sys.dont_write_bytecode = True

from books import Bounds  # noqa: E402
from growth import MIB, Resource, find_trend  # noqa: E402

TIMES = range(1200)


class Verdicts(unittest.TestCase):
    def test_only_a_lasting_rise_is_growth(self) -> None:
        cases = [
            ("saw teeth", Resource.DISK, [at % 70 * MIB for at in TIMES], False),
            ("one late burst", Resource.MEMORY, [40 * MIB] * 1190 + [400 * MIB] * 10, False),
            ("a busy machine", Resource.FILES, [20] * 1000 + [60] * 200, False),
            ("a leak under saw teeth", Resource.MEMORY, [(40 + at % 70 + at // 100) * MIB for at in TIMES], True),
            ("ever higher teeth", Resource.DISK, [at % 2 * at * MIB for at in TIMES], True),
            ("a late leak", Resource.MEMORY, [max(40, at - 1000) * MIB for at in TIMES], True),
            ("a file for each round of faults", Resource.FILES, [20 + at // 60 for at in TIMES], True),
            ("a thread for each round of faults", Resource.THREADS, [8 + at // 60 for at in TIMES], True),
        ]
        for name, resource, curve, grows in cases:
            with self.subTest(name):
                self.assertEqual(find_trend(resource, curve).grows, grows)

    def test_an_interrupted_request_excuses_only_its_own_user(self) -> None:
        bounds = Bounds()
        bounds.add(("acme", "answered"), 10, 10)
        bounds.add(("acme", "interrupted"), 0, 50)
        cases = [
            ({"answered": 10, "interrupted": 50}, 0),
            ({"answered": 10, "interrupted": 51}, 1),
            ({"answered": 11}, 1),
            ({"interrupted": 10}, 1),
            ({"answered": 10, "stranger": 1}, 1),
        ]
        for tokens, problems in cases:
            with self.subTest(tokens):
                booked = Counter({("acme", user): amount for user, amount in tokens.items()})
                self.assertEqual(len(list(bounds.check_bookings(booked))), problems)


if __name__ == "__main__":
    unittest.main()
