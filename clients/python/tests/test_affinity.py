"""The fallback to plain retries behind a load balancer. Tests move the clock of turns instead of waiting."""

import logging
import pickle
import time
import unittest
from unittest import mock

from harness import PATIENCE
from test_deadlines import pend
from test_turns import RecordingTest

from viewline._affinity import Affinity

PLAIN = "read, commit, read, commit"
KEPT = "read, commit new, read held, commit held"
LOST_AT_READ = "read, commit new, read held, commit new"


def capture_warnings(test):
    patch = mock.patch.object(logging.getLogger("viewline"), "warning")
    test.addCleanup(patch.stop)
    return patch.start()


class AffinityTest(unittest.TestCase):
    def setUp(self):
        self.warning = capture_warnings(self)
        self.affinity = Affinity(True)
        self.now = 0

    def lose(self, found=0):
        """Lose a turn after some requests have found theirs. Wait for the end of the pause, and return its length."""
        for _ in range(found):
            self.affinity.record_found()
        self.affinity.record_loss(self.now, self.now)
        began = self.now
        while not self.affinity.allows_turns(self.now):
            self.now += 1
        return self.now - began

    def test_pause_grows_to_a_limit_and_starts_anew_once_turns_work(self):
        self.assertEqual([self.lose(found=15) for _ in range(8)], [0, 0, 60, 120, 240, 480, 960, 960])
        self.assertEqual([self.lose(found=16), self.lose(), self.lose()], [0, 0, 60])
        self.warning.assert_called_once()

    def test_restart_counts_as_one_loss(self):
        for _ in range(100):
            self.now += 1
            self.affinity.record_loss(0, self.now)
        self.assertEqual([self.lose(), self.lose()], [0, 60])

    def test_calls_in_progress_do_not_extend_the_pause(self):
        for now in range(10):
            self.affinity.record_loss(now, now)
        self.assertEqual([self.affinity.allows_turns(now) for now in (61, 62)], [False, True])


class FallbackTest(RecordingTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.other = cls.cluster.start_gateway("--timeout", "60s")

    def setUp(self):
        super().setUp()
        self.warning = capture_warnings(self)
        self.now = time.monotonic()
        self.stack.enter_context(mock.patch("viewline._turn.time", monotonic=lambda: self.now))
        self.stack.enter_context(mock.patch("viewline._hot_keys._HOT_SECONDS", 0))

    def misroute(self, position, first=None, action=None):
        """Make a call with two runs, and send one of its requests to the other gateway. `first` gets the first copy."""

        def route(exchange):
            is_astray = len(self.log) == position
            self.recorder.gateway = self.other if is_astray else self.url
            (faults.pop() if is_astray and faults else self.record)(exchange)

        faults = [first] if first else []
        self.recorder.fault = route
        self.key += b"+"  # a lost turn may still block the previous key
        requests = self.requests(self.conflict, action or self.write)
        self.assertEqual(self.db.get(self.key), b"2")
        return requests

    def assert_next_call(self, requests, warnings):
        self.assertEqual((self.misroute(None), self.warning.call_count), (requests, warnings))

    def test_losses_of_several_calls_pause_the_turns_of_the_client(self):
        self.assertEqual([self.misroute(2) for _ in range(3)], [LOST_AT_READ] * 2 + [LOST_AT_READ.removesuffix(" new")])
        self.assert_next_call(PLAIN, warnings=1)
        self.assertRegex(self.warning.call_args.args[0], r"load balancer.*hash \$connection;.*turns=False")
        self.recorded = self.recorded.within(PATIENCE)
        self.assert_next_call(PLAIN, warnings=1)
        self.now += 61
        self.assert_next_call(KEPT, warnings=1)
        self.misroute(2)
        self.assert_next_call(PLAIN, warnings=1)

    def test_copies_of_pending_requests_go_astray(self):
        def wait_in_queue(exchange):
            self.now += 20
            pend(exchange)

        for position in (2, 3, 3):
            self.misroute(position, first=wait_in_queue)
        self.assert_next_call(PLAIN, warnings=1)

    def test_occasional_losses_are_forgotten(self):
        for _ in range(3):
            self.assertEqual(self.misroute(2), LOST_AT_READ)
            for _ in range(8):
                self.assert_next_call(KEPT, warnings=0)

    def test_losses_after_failures_do_not_count(self):
        for failure in (lambda exchange: exchange.refuse(503, "unavailable"), lambda _: None):
            for _ in range(3):
                self.assertEqual(self.misroute(2, first=failure), LOST_AT_READ)
        self.assert_next_call(KEPT, warnings=0)

    def test_losses_after_slow_functions_do_not_count(self):
        def write_slowly(tx):
            self.now += 10
            self.write(tx)

        for _ in range(3):
            self.assertEqual(self.misroute(3, action=write_slowly), KEPT + ", commit new")
        self.assert_next_call(KEPT, warnings=0)

    def test_losses_near_the_deadline_do_not_count(self):
        with mock.patch("viewline._call.Call.time_left", return_value=2):
            for _ in range(3):
                self.assertEqual(self.misroute(2), LOST_AT_READ)
        self.assert_next_call(KEPT, warnings=0)

    def test_disabled_turns_stay_disabled_at_a_hot_key_and_in_copies(self):
        self.stack.enter_context(mock.patch("viewline._hot_keys.HotKeys.need_turn", return_value=True))
        db = self.client(self.recorder.url, turns=False)
        for client in (db, db.within(PATIENCE), self.stack.enter_context(pickle.loads(pickle.dumps(db)))):
            self.recorded = client
            self.assert_next_call(PLAIN, warnings=0)
