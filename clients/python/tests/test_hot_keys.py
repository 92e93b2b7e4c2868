"""When a first run asks for a turn. Tests move the clock of the client's memory instead of waiting."""

import functools
import itertools
import pickle
from unittest import mock

from harness import PATIENCE
from test_deadlines import refuse_for_good
from test_turns import RecordingTest

import viewline
from viewline._hot_keys import HotKeys

WITH_TURN, WITHOUT_TURN = "read new, commit held", "read, commit new"


def only_read(_):
    pass


class HotKeysTest(RecordingTest):
    def setUp(self):
        super().setUp()
        self.now = 0
        self.stack.enter_context(mock.patch("viewline._hot_keys.time", monotonic=lambda: self.now))
        self.cold = self.key + b"cold"
        self.requests(self.conflict, self.write)

    def transact(self, function, client=None):
        self.log.clear()
        self.result = (client or self.recorded).transact(function)
        return ", ".join(self.log)

    def increment(self, tx, key=None):
        tx.put(key or self.key, str(int(tx.get(key or self.key) or 0) + 1))

    def fail_next_turn(self, fault):
        def serve(exchange):
            if "Viewline-Turn" not in exchange.headers:
                return self.record(exchange)
            self.recorder.fault = self.record
            return fault(exchange)

        self.recorder.fault = serve

    def test_any_function_takes_turns_at_the_key_until_it_cools_down(self):
        self.now += 29
        self.assertEqual(self.transact(self.increment), WITH_TURN)
        self.assertEqual(self.transact(self.increment, self.recorded.within(PATIENCE)), WITH_TURN)
        self.now += 2
        self.assertEqual(self.transact(self.increment), WITHOUT_TURN)

    def test_only_the_keys_that_changed_are_hot(self):
        def both(tx):
            self.increment(tx, self.cold)
            self.increment(tx)
            next(actions)(tx)

        self.now += 31
        actions = iter([self.conflict, only_read])
        self.transact(both)
        self.assertEqual(self.transact(lambda tx: self.increment(tx, self.cold)), WITHOUT_TURN)
        self.assertEqual(self.transact(self.increment), WITH_TURN)

    def test_a_reader_pauses_the_turns_despite_further_conflicts(self):
        self.assertEqual(self.requests(only_read), "read new, release held")
        self.assertEqual(self.requests(self.conflict, self.write), "read, commit new, read held, commit held")
        self.assertEqual(self.requests(only_read), "read")
        self.now += 2
        self.assertEqual(self.requests(self.write), WITH_TURN)

    def test_a_function_that_raises_is_a_reader(self):
        self.assertRaises(ZeroDivisionError, self.requests, lambda _: 1 / 0)
        self.assertEqual(self.log, ["read new", "release held"])
        self.assertEqual(self.requests(only_read), "read")

    def test_a_turn_begins_after_a_cold_read(self):
        def function(tx):
            cold = tx.get(self.cold)
            self.db.put(self.key, "10")
            self.increment(tx)
            return cold, tx.get(self.cold + b"2")

        self.db.put(self.cold, "a")
        self.assertEqual(self.transact(function), "read, read new, read held, commit held")
        self.assertEqual((self.result, self.db.get(self.key)), ((b"a", None), b"11"))

    def test_a_run_keeps_its_snapshot_if_an_earlier_read_has_changed(self):
        def function(tx):
            cold = tx.get(self.cold)
            self.db.transact(lambda other: (other.put(self.cold, "a"), other.put(self.key, "10")))
            return cold, tx.get(self.key)

        self.assertEqual(self.transact(function), "read, read new, release held, read")
        self.assertEqual(self.result, (None, b"2"))

    def test_a_run_in_a_turn_sees_one_state(self):
        a, b = self.key + b"a", self.key + b"b"

        def put_both(tx, value):
            tx.put(a, value)
            tx.put(b, value)

        def function(tx, first, second):
            self.increment(tx)
            before = first(tx, a)
            if not runs:
                self.db.transact(put_both, "2")
            runs.append((before, second(tx, b)))

        reads = viewline.Transaction.get, lambda tx, key: dict(tx.scan(key))[key]
        for first, second in itertools.product(reads, repeat=2):
            self.db.transact(put_both, "1")
            runs = []
            self.transact(functools.partial(function, first=first, second=second))
            self.assertEqual(self.log[:3], ["read new", "read held", "read held"])
            self.assertEqual(runs, [(b"1", b"1"), (b"2", b"2")])

    def test_no_turn_begins_after_reads_that_are_not_repeated(self):
        many = [self.cold + b"%d" % i for i in range(65)]
        for read in (lambda tx: list(tx.scan(self.cold)), lambda tx: tx.get_many(many)):
            self.transact(lambda tx, read=read: (read(tx), self.increment(tx)))
            self.assertEqual(self.log[:2], ["read", "read"])

    def test_a_refused_turn_fails_only_a_call_that_writes(self):
        self.fail_next_turn(refuse_for_good)
        with self.assertRaisesRegex(viewline.UnavailableError, "the key is hot"):
            self.transact(self.increment)
        self.assertEqual(self.log, ["read"])
        self.fail_next_turn(refuse_for_good)
        self.assertEqual((self.transact(lambda tx: tx.get(self.key)), self.result), ("read", b"2"))

    def test_repeating_reads_exceeds_no_limit(self):
        self.fail_next_turn(lambda exchange: exchange.refuse(413, "limit_exceeded"))
        self.assertEqual(self.transact(self.increment), WITHOUT_TURN)

    def test_a_pickled_client_remembers_nothing(self):
        with pickle.loads(pickle.dumps(self.recorded)) as copy:
            self.assertEqual(self.transact(self.increment, copy), WITHOUT_TURN)

    def readers_that_wait(self, keys, period, count):
        waits = 0
        for _ in range(count):
            self.now += period
            keys.record_conflict(["k"])
            waits += keys.need_turn(["k"])
            keys.record_reader(["k"])
        return waits

    def test_the_pause_grows_until_steady_readers_do_not_wait(self):
        for period, waits in ((0.1, 1), (3, 3), (200, 9)):
            self.assertEqual(self.readers_that_wait(HotKeys(), period, 100), waits)

    def test_the_pause_is_bounded_and_starts_anew_without_readers(self):
        keys = HotKeys()
        self.readers_that_wait(keys, 200, 20)
        self.assertEqual(self.readers_that_wait(keys, 301, 2), 2)
        self.assertEqual(self.readers_that_wait(keys, 601, 1) + self.readers_that_wait(keys, 1.5, 1), 2)

    def test_the_memory_is_bounded(self):
        keys, names = HotKeys(), [str(i) for i in range(3000)]
        keys.record_conflict(names)
        self.assertEqual(sum(keys.need_turn([name]) for name in names), 64)
        for name in names:
            keys.record_conflict([name])
        self.assertTrue(keys.need_turn(names[-1:]))
        self.assertLessEqual(sum(keys.need_turn([name]) for name in names), 1024)
