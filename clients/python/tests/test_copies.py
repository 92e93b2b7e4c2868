"""The outcome of a commit whose copies are refused, repeated, delayed and dropped."""

import json
import random
import time
from collections import Counter
from unittest import mock

from harness import PATIENCE, Exchange, StoreTest

import viewline

REFUSALS = {
    (429, "overloaded"): viewline.UnavailableError,
    (400, "invalid"): viewline.InvalidRequestError,
    (401, "unauthenticated"): viewline.UnauthenticatedError,
    (403, "denied"): viewline.DeniedError,
    (403, "foreign_origin"): viewline.DeniedError,
    (404, "unknown_path"): viewline.Error,
    (501, "upgrade_required"): viewline.Error,
    (507, "out_of_memory"): viewline.LimitExceededError,
    (507, "disk_full"): viewline.LimitExceededError,
    (307, None): viewline.Error,
    (403, None): viewline.Error,
    (413, None): viewline.LimitExceededError,
}


def refuse(exchange, status, code):
    """Respond as a proxy if code is None."""
    body = json.dumps({"code": code, "message": "refused", "outcome": "unknown"}) if code else "<html>"
    exchange.respond(status, body.encode())


def hold(exchange):
    """Return a function that delivers a copy of the request later."""
    copy = object.__new__(Exchange)
    vars(copy).update(vars(exchange))  # the handler is reused for the connection's next request
    return copy.drop_response


class RandomNetwork:
    """A fault that repeats, delays, refuses and drops requests."""

    def __init__(self, rng):
        self.rng, self.delayed = rng, []

    def __call__(self, exchange):
        rng = self.rng
        if exchange.path == "/v1/read":
            exchange.forward()
            return
        self.delayed += [hold(exchange)] * rng.choice([0, 0, 1, 2])
        rng.shuffle(self.delayed)
        while self.delayed and rng.random() < 0.3:
            self.delayed.pop()()
        if (fate := rng.random()) < 0.4:
            refuse(exchange, *rng.choice([(429, "overloaded"), rng.choice(list(REFUSALS))]))
        elif fate < 0.85:
            exchange.forward()


class CopiesTest(StoreTest):
    def attempts(self, count):
        return mock.patch("viewline._transport.attempts", return_value=[None] * count)

    def test_refusal_before_a_delayed_copy_is_definite(self):
        def delay(exchange):
            delayed.append(hold(exchange))
            refuse(exchange, *refusal)

        for refusal, error in REFUSALS.items():
            delayed = []
            with self.subTest(refusal), self.attempts(1):
                with self.assertRaises(error) as caught:
                    self.client(self.proxy(delay, Exchange.forward).url).add(self.key, 1)
                self.assertEqual((type(caught.exception), caught.exception.code), (error, refusal[1]))
                self.assertEqual((delayed[0](), self.db.get(self.key)), (422, None))

    def test_refusal_after_a_committed_copy_is_not(self):
        def repeat(exchange):
            exchange.drop_response()
            refuse(exchange, *refusal)

        for refusal in REFUSALS:
            with self.subTest(refusal), self.attempts(1):
                self.db.delete(self.key)
                self.client(self.proxy(repeat, Exchange.forward).url).add(self.key, 1)
                for faults in ([repeat, repeat], [repeat, Exchange.forward, repeat, repeat]):
                    with self.assertRaises(viewline.OutcomeUnknownError) as caught:
                        self.client(self.proxy(*faults, repeat).url).add(self.key, 1)
                    self.assertTrue(self.db.resolve(caught.exception))
                self.assertEqual(self.db.get(self.key), b"3")

    def test_changed_copy_leaves_the_outcome_unknown(self):
        def repeat_changed(exchange):
            for body, send in ((exchange.body + b"\n", exchange.drop_response), (exchange.body, exchange.forward)):
                exchange.body = body
                exchange.headers.replace_header("Content-Length", str(len(body)))
                send()

        self.assertRaises(viewline.OutcomeUnknownError, self.client(self.proxy(repeat_changed).url).add, self.key, 1)
        self.assertEqual(self.db.get(self.key), b"1")

    def test_cancellation_goes_to_the_gateway_that_answered(self):
        other = self.proxy(lambda _: None)
        db = self.client([self.proxy(lambda exchange: refuse(exchange, 429, "overloaded")).url, other.url])
        with self.attempts(1):
            self.assertRaises(viewline.UnavailableError, db.add, self.key, 1)

    def test_cancellation_proves_nothing_once_a_record_may_have_expired(self):
        def refuse_late(exchange):
            clock.return_value += seconds
            refuse(exchange, 403, "denied")

        clock = self.stack.enter_context(mock.patch("viewline._commit.time", wraps=time)).time
        for seconds, error in ((400, viewline.DeniedError), (500, viewline.OutcomeUnknownError)):
            clock.return_value = time.time()
            with self.subTest(seconds):
                self.assertRaises(error, self.client(self.proxy(refuse_late).url).add, self.key, 1)

    def test_client_that_cannot_cancel_sends_no_further_commit(self):
        def deny(exchange):
            paths.append(exchange.path)
            refuse(exchange, 401, "unauthenticated")

        paths = []
        db = self.client(self.proxy(deny, deny, deny).url)
        self.assertRaises(viewline.OutcomeUnknownError, db.add, self.key, 1)
        self.assertRaises(viewline.UnauthenticatedError, db.add, self.key, 1)
        self.assertEqual(paths, ["/v1/commit", "/v1/cancel", "/v1/cancel"])
        db.add(self.key, 1)
        self.assertEqual((self.db.get(self.key), db._transport.has_access), (b"1", True))

    def test_random_copies(self):
        """Each order fails its own condition or bounds if it has been placed."""

        def place(tx):
            if seed % 3 == 1:
                tx.expect(order, None)
            if seed % 3 == 2:
                tx.get(order)
            tx.append(order, "x")
            tx.add(order + b"/sold", 1, upper=1)

        proxy, outcomes = self.proxy(), Counter()
        for seed in range(150):
            rng, order = random.Random(seed), self.key + b"%d" % seed
            proxy.fault = RandomNetwork(rng)
            with self.attempts(rng.randint(1, 4)), viewline.Client(proxy.url, timeout=PATIENCE) as db:
                try:
                    db.transact(place)
                    outcome, placed = "committed", True
                except viewline.OutcomeUnknownError as error:
                    outcome, placed = "unknown", self.db.resolve(error)
                except viewline.Error:
                    outcome, placed = "refused", False
            for deliver in proxy.fault.delayed:
                deliver()
            self.assertEqual(self.db.get(order), b"x" if placed else None, (seed, outcome))
            outcomes[outcome, placed] += 1
        self.assertEqual(len(outcomes), 4, outcomes)
