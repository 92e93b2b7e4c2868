"""The API against a healthy store."""

import itertools
import math
import pickle
import random
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from unittest import mock

from harness import PATIENCE, Exchange, StoreTest, eventually, put_all

import viewline
from viewline import Change, Transaction


class APITest(StoreTest):
    def test_binary_and_unicode(self):
        for suffix in (b"", bytes(range(256)), "é\u2028😀".encode(), b"/../ +%2f&?#\r\n\n", b"\xff\xff"):
            key = self.key + suffix
            with self.subTest(suffix), self.db.watch(key) as watch:
                self.db.put(key, suffix)
                self.assertEqual(self.db.get_many([key, key + b"x", key]), [suffix, None, suffix])
                self.assertEqual(list(self.db.scan(key)), [(key, suffix)])
                self.db.delete(key)
                self.assertEqual(next(watch).changes + next(watch).changes, (Change(key, suffix), Change(key, None)))

    def test_writes_to_a_table_must_be_raw(self):
        prefix = viewline.pack("table", "items")
        row = prefix + viewline.pack("row", 1)
        self.db.put(row, "ordinary")
        self.db.put(prefix + viewline.pack("schema", 0), '{"version":1,"codec":"json","key":[],"last_id":0}')
        with self.assertRaisesRegex(viewline.OperationFailedError, 'table "items"') as caught:
            self.db.delete(row)
        self.assertEqual((caught.exception.key, caught.exception.value), (row, b"ordinary"))
        self.db.raw().put(row, "raw")
        self.assertRaises(viewline.OperationFailedError, self.db.transact, Transaction.delete_prefix, row)
        self.assertEqual(self.db.get(row), b"raw")
        self.db.transact(Transaction.delete_prefix, prefix)
        self.assertIsNone(self.db.get(row))

    def test_conditions_and_ttl(self):
        with self.db.watch(prefix=[self.key, "é"]) as watch:
            self.assertFalse(self.db.compare_and_set(self.key, "", "a"))
            self.assertTrue(self.db.compare_and_set(self.key, None, "é", ttl=timedelta(milliseconds=50)))
            self.assertEqual(next(watch).changes, (Change(self.key, "é".encode()),))
            self.assertEqual(next(watch).changes, (Change(self.key, None, expired=True),))

    def test_versions_in_single_calls(self):
        first = self.db.put(self.key, "same", version=0)
        self.assertEqual(self.db.get_item(self.key).version, first)
        second = self.db.put(self.key, "same")
        for outdated in (0, first):
            with self.assertRaisesRegex(viewline.ConditionFailedError, f"has version {second}") as caught:
                self.db.put(self.key, "lost", version=outdated)
            self.assertEqual((caught.exception.key, caught.exception.value), (self.key, b"same"))
            self.assertRaises(viewline.ConditionFailedError, self.db.pop, self.key, version=outdated)
        third = self.db.put(self.key, "new", version=second)
        self.assertEqual(self.db.pop(self.key, version=third), viewline.Item(b"new", third, None, None))
        self.assertIsNone(self.db.pop(self.key))
        self.assertRaisesRegex(viewline.ConditionFailedError, "is absent", self.db.pop, self.key, version=third)

    def test_commit_validates_the_version_and_the_expiry(self):
        def delete_if_it_expires(tx):
            runs.append(tx.get_item(self.key))
            if len(runs) == 1:
                self.db.put(self.key, "same")
            if runs[-1].expires:
                tx.delete(self.key)

        runs = []
        self.db.put(self.key, "same", ttl=3600)
        self.db.transact(delete_if_it_expires)
        self.assertEqual((len(runs), self.db.get(self.key)), (2, b"same"))

    def test_ranges_skip_the_idempotency_records(self):
        def clear(tx):
            tx.put(own, "2")
            self.assertEqual(list(tx.scan_keys("viewline")), [])
            tx.delete_prefix("viewline")
            return tx.get_many([stored, own]), dict(tx.scan(stored))

        stored = b"viewline/idempotency/" + self.key
        own = stored + b"own"
        self.db.put(stored, "1")
        self.assertEqual(self.db.transact(clear), ([b"1", b"2"], {stored: b"1", own: b"2"}))
        self.assertEqual(self.db.get_many([stored, own]), [b"1", b"2"])

    def test_versions_and_expiry(self):
        def write(tx, ttl):
            tx.put(self.key, "1", ttl=ttl)
            self.assertIsNone(tx.timestamp)
            return tx

        def keep_ttl(tx):
            runs.append(tx)
            item = tx.get_item(self.key)
            if len(runs) == 1:
                self.db.add(self.key, 1)
            self.assertEqual(tx.get(self.key), item.value)
            return write(tx, item.ttl), item

        self.assertIsNone(self.db.get_item(self.key))
        first = self.db.transact(write, None).timestamp
        self.assertEqual(self.db.get_item(self.key), viewline.Item(b"1", first, None, None))
        second = self.db.transact(write, 3600).timestamp
        item = self.db.snapshot(at=second).get_item(self.key)
        self.assertEqual((item.version, (item.expires >> 18) - (second >> 18)), (second, 3600_000))
        self.assertAlmostEqual(item.ttl, 3600, delta=0.002)
        self.assertEqual(self.db.snapshot(at=second - 1).get_item(self.key).version, first)

        runs = []
        with self.db.watch(self.key) as watch:
            tx, read = self.db.transact(keep_ttl)
            self.assertEqual([next(watch).timestamp for _ in range(2)], [read.version, tx.timestamp])
        self.assertEqual((runs[0].timestamp, read.value, read.expires), (None, b"2", item.expires))
        self.assertLess(self.db.get_item(self.key).expires - item.expires, tx.timestamp - second + (2 << 18))
        self.assertIsNone(self.db.transact(lambda tx: (tx, tx.get_item(self.key)))[0].timestamp)
        for change in (Transaction.delete, Transaction.delete_prefix, lambda tx, key: tx.add(key, 1)):
            with self.assertRaisesRegex(RuntimeError, "before the transaction writes"):
                self.db.transact(lambda tx, change=change: (change(tx, self.key), tx.get_item(self.key)))

    def test_poll(self):
        with ThreadPoolExecutor() as pool, self.db.watch(self.key) as watch:
            for timeout in (-1, math.nan):
                self.assertRaises(ValueError, watch.poll, timeout)
            self.assertEqual([watch.poll(timeout) for timeout in (0, 0.01, 0.01)], [None] * 3)
            for _ in range(4):
                self.db.add(self.key, 1)
            events = [next(watch), watch.poll(PATIENCE), eventually(lambda: watch.poll(0)), watch.poll(math.inf)]
            self.assertEqual([event.changes[0].value for event in events], [b"1", b"2", b"3", b"4"])
            self.assertEqual(watch.timestamp, events[-1].timestamp)
            waiting = pool.submit(watch.poll, PATIENCE)
            self.db.get(self.key)
            watch.close()
        self.assertRaisesRegex(viewline.Error, "closed", waiting.result)
        self.assertRaisesRegex(viewline.Error, "closed", watch.poll, 0)
        eventually(lambda: watch._stream is None)

    def test_bounds(self):
        def add_and_read(tx, number, **bounds):
            tx.add(self.key, number, **bounds)
            return tx.get(self.key)

        def add_and_overwrite(tx):
            tx.add(self.key, 1, upper=3)
            tx.put(self.key, "0")

        self.assertRaises(viewline.OutOfBoundsError, self.db.transact, add_and_read, -1, lower=0)
        self.assertEqual(self.db.transact(add_and_read, 5, lower=5, upper=5), b"5")
        self.db.add(self.key, -2, lower=-(1 << 63), upper=(1 << 63) - 1)
        self.assertRaisesRegex(viewline.OutOfBoundsError, "would become -1", self.db.add, self.key, -4, lower=0)
        self.assertRaises(viewline.OutOfBoundsError, self.db.add, self.key, -2, upper=0)
        self.assertRaises(viewline.OutOfBoundsError, self.db.transact, add_and_overwrite)
        for error, bounds in [
            (ValueError, {"lower": 1, "upper": 0}),
            (ValueError, {"upper": 1 << 63}),
            (TypeError, {"lower": 0.5}),
        ]:
            self.assertRaises(error, self.db.add, self.key, 1, **bounds)
        self.assertEqual(self.db.get(self.key), b"3")

    def test_own_writes_read_as_they_commit(self):
        def read(reader, options):
            scans = [list(scan(self.key, **options)) for scan in (reader.scan, reader.scan_keys)]
            return scans, reader.get_many(keys)

        def write_and_read(tx, options):
            for _ in range(rng.randrange(8)):
                arguments = {"delete": [], "delete_prefix": [], "delete_range": [rng.choice(keys)], "append": ["1"]}
                arguments |= {op: [rng.choice(["7", "-03", "+4"])] for op in ("put", "set_if_absent")}
                arguments |= {op: [rng.randrange(-9, 9)] for op in ("add", "min", "max")}
                op = rng.choice(list(arguments))
                getattr(tx, op)(rng.choice(keys), *arguments[op])
                tx.get(rng.choice(keys))
            return read(tx, options)

        rng = random.Random(1)
        keys = [self.key + suffix for suffix in (b"a", b"a\0", b"ab", b"b", b"c", b"\xff", b"\xff\xff")]
        for _ in range(100):
            options = {"limit": rng.choice([None, 0, 1, 3]), "reverse": rng.random() < 0.5}
            options |= rng.choice([{}, {"start": rng.choice(keys)}, {"end": rng.choice(keys)}])
            self.assertEqual(self.db.transact(write_and_read, options), read(self.db, options))

    def test_phantom_is_retried_and_reads_share_a_snapshot(self):
        def count(tx):
            found = len(list(tx.scan_keys(self.key)))
            if not runs:
                self.db.put(self.key + b"new", "1")
            runs.append((found, tx.get(self.key + b"new") if runs else list(tx.scan(self.key))))
            tx.put(self.key, str(found))

        runs = []
        self.db.transact(count)
        self.assertEqual(runs, [(0, []), (1, b"1")])

    def test_scan_pages_at_one_timestamp(self):
        items = {self.key + b"%04d" % i: b"old" for i in range(1100)}
        for reverse in (False, True):
            self.db.transact(put_all, items)
            scan = self.db.scan(self.key, reverse=reverse)
            first = next(scan)
            self.db.transact(Transaction.delete_prefix, self.key)
            self.assertEqual([first, *scan], sorted(items.items(), reverse=reverse))

    def test_errors_have_no_effect(self):
        db, key = self.db, self.key
        db.put(key, "text")
        db.transact(Transaction.delete_range, key, "")  # an empty range, not an unbounded one
        for error, call in [
            (ZeroDivisionError, lambda: db.transact(lambda tx: (tx.delete(key), 1 / 0))),
            (viewline.OperationFailedError, lambda: db.add(key, 1)),
            (viewline.OperationFailedError, lambda: db.transact(lambda tx: (tx.add(key, 1), tx.get(key)))),
            (viewline.ConditionFailedError, lambda: db.transact(Transaction.expect, key, None)),
            (viewline.InvalidRequestError, lambda: db.put("", "")),
            (viewline.InvalidRequestError, db.watch),
            (viewline.LimitExceededError, lambda: db.watch(*[bytes(4096)] * 8)),
            (TypeError, lambda: db.put(key, 5)),
            (TypeError, lambda: db.add(key, 1.5)),
            (TypeError, lambda: db.get_many("key")),
            (TypeError, lambda: db.transact(lambda tx: (yield tx.delete(key)))),
            (ValueError, lambda: db.add(key, 1 << 63)),
            (ValueError, lambda: db.put(key, "", ttl=0)),
            (RuntimeError, lambda: list(db.transact(Transaction.scan, key))),
            (RuntimeError, lambda: db.transact(lambda tx: tx).delete(key)),
        ]:
            self.assertRaises(error, call)
            self.assertEqual(db.get(key), b"text")

    def test_errors_name_the_key_and_the_value(self):
        def add_and_read(tx, key, **bounds):
            tx.add(key, -5, **bounds)
            tx.get(key)

        text, number, absent, large = (self.key + bytes([0xF0 + i]) for i in range(4))
        self.db.transact(put_all, {text: b"\xff", number: "3", large: bytes(1 << 20)})
        for kind, function, key, options, value in [
            (viewline.ConditionFailedError, Transaction.expect, text, {"value": None}, b"\xff"),
            (viewline.ConditionFailedError, Transaction.expect, absent, {"value": ""}, None),
            (viewline.ConditionFailedError, Transaction.expect, large, {"value": ""}, bytes(1 << 20)),
            (viewline.OperationFailedError, Transaction.min, text, {"number": 1}, b"\xff"),
            (viewline.OperationFailedError, add_and_read, text, {}, b"\xff"),
            (viewline.OutOfBoundsError, Transaction.add, number, {"number": -5, "lower": 0}, b"-2"),
            (viewline.OutOfBoundsError, add_and_read, number, {"lower": 0}, b"-2"),
        ]:
            with self.assertRaises(kind) as caught:
                self.db.transact(function, key, **options)
            error = pickle.loads(pickle.dumps(caught.exception))
            self.assertEqual((type(error), error.key, error.value, error.truncated), (kind, key, value, False))

        db = self.client(self.proxy(Exchange.drop_response).url)
        with self.assertRaises(viewline.ConditionFailedError) as caught:
            db.transact(Transaction.expect, large, None)
        self.assertEqual((caught.exception.value, caught.exception.truncated), (bytes(1024), True))

    def test_failed_condition_precedes_a_failed_operation(self):
        def buy(tx, expected, read):
            tx.expect(order, expected)
            tx.put(order, "placed again")
            tx.add(self.key, -1, lower=0)
            if read:
                tx.get(self.key)

        for stock, error in (("0", viewline.OutOfBoundsError), ("text", viewline.OperationFailedError)):
            for order, read in itertools.product([self.key + b"%d" % i for i in range(4)], (False, True)):
                self.db.transact(put_all, {self.key: stock, order: "placed"})
                self.assertRaises(error, self.db.transact, buy, "placed", read)
                with self.assertRaises(viewline.ConditionFailedError) as caught:
                    self.db.transact(buy, None, read)
                self.assertEqual((caught.exception.key, caught.exception.value), (order, b"placed"))

    def test_request_mark_makes_a_cache_current(self):
        with self.db.watch(self.key, progress=True) as watch:
            cache = {}
            for value in (b"1", b"2", b"3"):
                self.assertEqual(watch.request_mark(), watch.timestamp)
                self.db.put(self.key, b"overwritten")
                self.db.put(self.key, value)
                mark = watch.request_mark()
                while watch.timestamp < mark:
                    cache.update((change.key, change.value) for change in next(watch).changes)
                self.assertEqual(cache, {self.key: value})
        self.assertRaisesRegex(viewline.Error, "closed", watch.request_mark)
        with self.db.watch(self.key) as watch:
            self.assertRaisesRegex(ValueError, "progress=True", watch.request_mark)

    def test_empty_watch_names_the_argument(self):
        self.assertRaisesRegex(viewline.InvalidRequestError, 'prefix=""', self.db.watch)

    def test_errors_name_the_limit(self):
        def read_singly(tx, count):
            for number in range(count):
                tx.get(self.key + b"%d" % number)
            tx.put(self.key, "")

        self.assertRaisesRegex(viewline.LimitExceededError, "64 KiB", self.db.watch, *[bytes(4096)] * 8)
        self.stack.enter_context(mock.patch("viewline._turn._SEEN_MAX", 3))
        with self.assertRaisesRegex(viewline.LimitExceededError, "4 read requests; the limit is 3.*get_many") as caught:
            self.db.transact(read_singly, 4)
        self.assertEqual((caught.exception.code, self.db.get(self.key)), ("limit_exceeded", None))
        self.db.transact(read_singly, 3)

    def test_limits(self):
        for limit, items in [
            (4096, lambda n: {self.key.ljust(n, b"\xff"): b""}),
            (1 << 20, lambda n: {self.key: bytes(n)}),
            (49_999, lambda n: {self.key + b"%d" % i: b"" for i in range(n)}),
            (15, lambda n: {self.key + b"%d" % i: bytes(1 << 20) for i in range(n)}),
        ]:
            with self.subTest(limit):
                self.db.transact(put_all, items(limit))
                self.assertRaises(viewline.LimitExceededError, self.db.transact, put_all, items(limit + 1))
        self.assertEqual(self.db.get(self.key), bytes(1 << 20))
        self.assertRaises(viewline.LimitExceededError, self.db.put, self.key, bytes(19 << 20))

    def test_another_thread_closes_a_watch(self):
        with ThreadPoolExecutor() as pool, self.db.watch(self.key) as watch:
            events = pool.submit(list, watch)
            self.db.get(self.key)
        self.assertEqual(events.result(PATIENCE), [])
