"""The deadline and the age that the requests of a call share. Tests move the clock instead of waiting."""

import json
import pickle
import time
from typing import NamedTuple
from unittest import mock

from harness import PATIENCE, Exchange, StoreTest

import viewline

# Real time is negligible beside these many seconds.
HOUR = 3600


class Request(NamedTuple):
    path: str
    hours_left: int
    hours_old: int
    call: dict
    connection: object


def pend(exchange):
    exchange.refuse(202, "pending")


def refuse_for_good(exchange):
    body = {"code": "overloaded", "message": "the key is hot", "outcome": "unknown", "final": True}
    exchange.respond(429, json.dumps(body).encode())


class DeadlineTest(StoreTest):
    def setUp(self):
        super().setUp()
        # A response still arrives if the clock has passed its deadline meanwhile.
        self.stack.enter_context(mock.patch("viewline._connection.Connection._next_timeout", lambda _: PATIENCE))
        self.hours, self.requests, monotonic = 0, [], time.monotonic
        self.stack.enter_context(mock.patch.object(time, "monotonic", lambda: monotonic() + self.hours * HOUR))
        self.stack.enter_context(mock.patch("viewline._connection._IDLE_SECONDS_MAX", 1000 * HOUR))

    def slow_client(self, *faults, hours=1, **options):
        """Return a client with a timeout of 10 hours, each of whose requests takes some hours."""

        def serve(exchange):
            call = dict(field.partition("=")[::2] for field in exchange.headers["Viewline-Call"].split(", "))
            left, age = (round(float(text[:-1]) / HOUR) for text in (exchange.headers["Viewline-Timeout"], call["age"]))
            self.requests.append(Request(exchange.path.removeprefix("/v1/"), left, age, call, exchange.connection))
            self.hours += hours
            next(remaining, Exchange.forward)(exchange)

        proxy, remaining = self.proxy(), iter(faults)
        proxy.fault = serve
        return self.client(proxy.url, **{"timeout": 10 * HOUR, "idempotency_ttl": 1000 * HOUR, **options})

    def log(self):
        return [request[:3] for request in self.requests]

    def increment(self, tx, hours, conflicts=()):
        value = int(tx.get(self.key) or 0)
        self.hours += hours
        if next(iter(conflicts), False):
            self.db.add(self.key, 1)
        tx.put(self.key, str(value + 1))

    def test_requests_share_the_timeout_and_the_function_only_adds_to_the_age(self):
        self.slow_client().transact(self.increment, 20, iter([True]))
        self.assertEqual(self.log(), [("read", 10, 0), ("commit", 9, 21), ("read", 8, 22), ("commit", 7, 43)])
        self.assertEqual(len({request.call["id"] for request in self.requests}), 1)
        self.assertTrue(all("excludes-function" in request.call for request in self.requests))

    def test_time_runs_out_between_reads(self):
        with self.assertRaises(viewline.UnavailableError):
            self.slow_client(hours=4).transact(lambda tx: [tx.get(self.key + b"%d" % i) for i in range(5)])
        self.assertEqual(self.log(), [("read", 10, 0), ("read", 6, 4), ("read", 2, 8)])

    def test_hard_deadline_includes_the_function(self):
        db = self.slow_client()
        db.within(20 * HOUR).transact(self.increment, 5)
        self.assertEqual(self.log(), [("read", 20, 0), ("commit", 14, 6)])
        self.assertNotIn("excludes-function", self.requests[0].call)

        self.requests.clear()
        with self.assertRaisesRegex(viewline.UnavailableError, "has passed"):
            db.within(9 * HOUR).transact(self.increment, 5, iter([True]))
        self.assertEqual([request.path for request in self.requests], ["read", "commit", "read", "release"])
        self.assertEqual(self.db.get(self.key), b"2")

    def test_hard_deadline_applies_to_each_call_of_its_own_client(self):
        db = self.slow_client()
        limited = pickle.loads(pickle.dumps(db.within(3 * HOUR)))
        self.addCleanup(limited.close)
        limited.put(self.key, "1")
        limited.add(self.key, 1)
        self.assertEqual([limited.get(self.key), limited.snapshot().get(self.key)], [b"2", b"2"])
        self.assertEqual(list(limited.scan_keys(self.key)), [self.key])
        self.assertEqual(db.transact(lambda tx, timeout: (tx.get(self.key), timeout), timeout=7), (b"2", 7))
        self.assertEqual([request.hours_left for request in self.requests], [3] * 6 + [10])
        for seconds in (0, -1, float("inf"), float("nan")):
            self.assertRaises(ValueError, db.within, seconds)

    def test_function_that_always_conflicts_ends(self):
        def conflict(exchange):
            exchange.respond(409, b'{"code": "conflict", "message": "changed", "outcome": "not_applied"}')

        def write(tx, hours):
            self.hours += hours
            tx.put(self.key, "")

        for hours, runs in ((20, 8), (1, 10)):
            self.requests.clear()
            with self.assertRaises(viewline.ConflictError):
                self.slow_client(*[conflict] * 20, hours=0).transact(write, hours)
            self.assertEqual(len(self.requests), runs)

    def test_pending_request_is_repeated_on_its_connection(self):
        other = self.proxy()
        db = self.slow_client(pend, pend, Exchange.forward, pend)
        db = self.client([db._transport.endpoints[0].url, other.url], timeout=10 * HOUR, idempotency_ttl=100 * HOUR)
        with mock.patch("viewline._transport.attempts", return_value=[None]):
            db.transact(self.increment, 0)
        self.assertEqual(
            self.log(), [("read", 10, 0), ("read", 9, 1), ("read", 8, 2), ("commit", 7, 3), ("commit", 6, 4)]
        )
        self.assertEqual((len({request.connection for request in self.requests}), other.connections), (1, []))
        self.assertLess(float(self.requests[0].call["poll"][:-1]), PATIENCE)

    def test_final_refusal_is_not_retried(self):
        for call, paths in ((viewline.Client.get, ["read"]), (viewline.Client.delete, ["commit", "cancel"])):
            self.requests.clear()
            with self.assertRaisesRegex(viewline.UnavailableError, "the key is hot") as caught:
                call(self.slow_client(refuse_for_good), self.key)
            self.assertEqual((caught.exception.code, [each.path for each in self.requests]), ("overloaded", paths))

    def test_only_one_cancellation_follows_the_deadline(self):
        def overloaded(exchange):
            self.hours += 10 * (exchange.path == "/v1/commit")
            exchange.refuse(429, "overloaded")

        self.assertRaises(
            viewline.OutcomeUnknownError, self.slow_client(overloaded, overloaded, hours=0).delete, self.key
        )
        self.assertEqual([request.path for request in self.requests], ["commit", "cancel"])
