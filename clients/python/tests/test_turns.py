"""Turns at hot keys. measure_turns.py measures their effect."""

import functools
import json
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from harness import PATIENCE, Exchange, StoreTest
from measure_turns import increment

import viewline


class RecordingTest(StoreTest):
    def setUp(self):
        super().setUp()
        self.log = []
        self.connections = []
        self.recorder = self.proxy()
        self.recorder.fault = self.record
        self.recorded = self.client(self.recorder.url)

    def record(self, exchange):
        """Log each request as its operation, and the turn that it asks for or has."""
        turn = exchange.headers.get("Viewline-Turn")
        if exchange.path == "/v1/commit" and len(json.loads(exchange.body)["seen"]) > 1:
            turn = "held"
        self.log.append(exchange.path.removeprefix("/v1/") + {None: "", "new": " new"}.get(turn, " held"))
        self.connections.append(exchange.connection)
        Exchange.forward(exchange)

    def requests(self, *actions):
        """Call transact with a function that performs one action after the read of each run. Return the requests."""

        def function(tx, remaining):
            tx.get(self.key)
            next(remaining)(tx)

        self.log.clear()
        self.recorded.transact(functools.partial(function, remaining=iter(actions)))
        return ", ".join(self.log)

    def write(self, tx):
        tx.add(self.key, 1)

    def conflict(self, tx):
        self.db.add(self.key, 1)
        self.write(tx)


class TurnTest(RecordingTest):
    def setUp(self):
        super().setUp()
        self.stack.enter_context(mock.patch("viewline._hot_keys._HOT_SECONDS", 0))  # see test_hot_keys.py

    def test_a_commit_keeps_its_place_as_the_turn_of_the_next_run(self):
        self.assertEqual(self.requests(self.write), "read, commit new")
        self.assertEqual(self.requests(self.conflict, self.write), "read, commit new, read held, commit held")
        self.assertEqual(
            self.requests(self.conflict, self.conflict, self.write), "read, commit new" + ", read held, commit held" * 2
        )
        self.assertEqual(self.db.get(self.key), b"6")

    def test_a_call_that_only_reads_asks_for_no_turn(self):
        self.requests(self.conflict, self.write)
        self.assertEqual(self.requests(lambda _: None), "read")

    def test_turn_is_released_without_a_commit(self):
        released = "read, commit new, read held, release held"
        self.assertEqual(self.requests(self.conflict, lambda _: None), released)
        self.assertRaises(ZeroDivisionError, self.requests, self.conflict, lambda _: 1 / 0)
        self.assertEqual(", ".join(self.log), released)
        with mock.patch("viewline._client.attempts", return_value=[None]):
            self.assertRaises(viewline.ConflictError, self.requests, self.conflict)
        self.assertEqual(self.log, ["read", "commit new", "release held"])

    def test_lost_turn_costs_no_run(self):
        def change_gateway(tx):
            self.recorder.gateway = other
            self.write(tx)

        other = self.cluster.start_gateway("--timeout", "60s")
        self.assertEqual(
            self.requests(self.conflict, change_gateway), "read, commit new, read held, commit held, commit new"
        )
        self.assertEqual(self.db.get(self.key), b"2")

    def test_call_that_keeps_losing_turns_asks_for_no_more(self):
        def lose_turn(exchange):
            if exchange.path == "/v1/read" and "Viewline-Turn" in exchange.headers:
                exchange.headers.replace_header("Viewline-Turn", "lost")
            self.record(exchange)

        self.recorder.fault = lose_turn
        self.assertEqual(
            self.requests(self.conflict, self.conflict, self.conflict, self.write),
            "read, commit new, read held, commit new, read held, commit, read, commit",
        )

    def test_gateway_without_turns(self):
        def ignore_header(exchange):
            del exchange.headers["Viewline-Turn"]
            self.record(exchange)

        self.recorder.fault = ignore_header
        self.assertEqual(self.requests(self.conflict, self.conflict, self.write), ", ".join(["read, commit"] * 3))

    def test_gateway_that_ignores_the_call(self):
        def ignore_header(exchange):
            del exchange.headers["Viewline-Call"]
            self.record(exchange)

        self.recorder.fault = ignore_header
        self.assertEqual(self.requests(self.conflict, self.write), "read, commit new, read new, commit held")

    def test_turn_keeps_its_connection(self):
        def use_another(tx):
            self.recorded.get(self.key)
            self.write(tx)

        self.assertEqual(self.requests(self.conflict, use_another), "read, commit new, read held, read, commit held")
        first, between, last = self.connections[-3:]
        self.assertIs(first, last)
        self.assertIsNot(first, between)

    def test_slow_function_commits_beside_a_steady_writer(self):
        def write():
            count = 0
            while not stopped.wait(0.01):
                self.db.add(self.key, 1)
                count += 1
            return count

        stopped = threading.Event()
        with ThreadPoolExecutor() as pool:
            writer = pool.submit(write)
            try:
                increment(self.db, [self.key], think=0.2)
            finally:
                stopped.set()
        self.assertEqual(int(self.db.get(self.key)), writer.result() + 1)

    def test_overload_is_definite_although_the_last_copy_has_too_little_time(self):
        def refuse(exchange):
            timeouts.append(float(exchange.headers["Viewline-Timeout"].removesuffix("s")))
            exchange.refuse(*next(refusals))

        timeouts, refusals = [], iter([(429, "overloaded", "the key is hot"), (504, "outcome_unknown")])
        self.stack.enter_context(mock.patch("viewline._transport.attempts", return_value=[None, None]))
        with self.assertRaisesRegex(viewline.UnavailableError, "the key is hot") as caught:
            self.client(self.proxy(refuse, refuse).url).add(self.key, 1)
        self.assertEqual(caught.exception.code, "overloaded")
        self.assertTrue(0 < timeouts[1] <= timeouts[0] < PATIENCE, timeouts)
