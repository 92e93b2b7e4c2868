"""The limit of a call whose gateway hangs. The sockets and the clock are fakes."""

import contextlib
import itertools
import json
import re
import unittest
from unittest import mock

import viewline

LIMIT, ROUND_TRIP = 2, 0.0625
URL = "http://127.0.0.1:1"


def failure(status, code, outcome="unknown", **fields):
    return status, {"code": code, "message": code, "outcome": outcome, **fields}


OK = 200, {"at": "1", "seen": "s", "keys": [{"key": "k", "value": None}]}
IN_TURN = 200, {**OK[1], "turn": "t"}
PENDING, REUSED = failure(202, "pending"), failure(422, "idempotency_key_reused")
BUSY, FINAL = failure(429, "overloaded"), failure(429, "overloaded", final=True)
CONFLICT = failure(409, "conflict", "not_applied", turn="t")


class Gateway:
    """Sends a list of responses, and then hangs. A final refusal takes all the time that its request allows."""

    def __init__(self, responses, hang="receive", round_trip=ROUND_TRIP):
        self.responses, self.hang, self.round_trip = list(responses), hang, round_trip
        self.now, self.paths = 0, []

    def sleep(self, seconds):
        self.now += seconds

    @contextlib.contextmanager
    def serve(self):
        with (
            mock.patch.multiple("time", monotonic=lambda: self.now, sleep=self.sleep),
            mock.patch("socket.socket", lambda *_: Socket(self)),
            mock.patch("random.SystemRandom.uniform", lambda _, low, high: high),
        ):
            yield self


class Socket(contextlib.nullcontext):
    def __init__(self, gateway):
        super().__init__(self)
        self.gateway, self.request, self.is_dripping = gateway, b"", False
        self.setsockopt = self.close = lambda *_: None

    def settimeout(self, seconds):
        self.timeout = seconds

    def wait(self, seconds):
        self.gateway.sleep(min(seconds, self.timeout))
        if seconds > self.timeout:
            raise TimeoutError("timed out")

    def hang_at(self, operation):
        if not self.gateway.responses and self.gateway.hang == operation:
            self.wait(float("inf"))

    def connect(self, _):
        self.hang_at("connect")

    def send(self, data):
        self.hang_at("send")
        if not self.request:
            self.gateway.paths.append(bytes(data).split()[1].decode().removeprefix("/v1/"))
        self.request += data
        return len(data)

    def recv_into(self, buffer):
        self.hang_at("receive")
        if self.gateway.responses:
            response = self.gateway.responses.pop(0) or self.wait(float("inf"))
            queued = float(re.search(rb"Viewline-Timeout: (.*)s", self.request)[1]) if response is FINAL else 0
            self.wait(queued + self.gateway.round_trip)
            data = f"HTTP/1.0 {response[0]} X\r\nContent-Length: 200\r\n\r\n{json.dumps(response[1]):200}".encode()
        else:
            self.wait(0.3)
            data, self.is_dripping = b" " if self.is_dripping else b"HTTP/1.0 200 OK\r\n\r\n", True
        buffer[: len(data)] = data
        return len(data)


def limited_client(is_hard, **options):
    return viewline.Client(URL, **options).within(LIMIT) if is_hard else viewline.Client(URL, timeout=LIMIT, **options)


def update(tx):
    tx.put("k", tx.get("k") or "")


class HangTest(unittest.TestCase):
    def test_hang_at_each_request(self):
        # Each step has a request, its response, and whether a commit is in doubt afterwards.
        start = [("read", OK, False), ("cancel", OK, False), ("commit", PENDING, True)]
        refused = [*start, ("commit", FINAL, True)]
        scripts = [
            [*start, ("commit", CONFLICT, False), ("read", IN_TURN, False), ("commit", BUSY, True)],
            [*refused, ("cancel", OK, False)],
            [*refused, ("cancel", REUSED, True), ("commit", REUSED, True)],
            [*refused, ("cancel", REUSED, True), ("commit", CONFLICT, False), ("release", OK, False)],
        ]
        for script, hang, is_hard in itertools.product(scripts, ("connect", "send", "receive", "drip"), (False, True)):
            paths, responses, doubts = map(list, zip(*script, strict=True))
            for count in range(len(script) + 1):
                gateway = Gateway(responses[:count], hang)
                with self.subTest(paths[:count], hang=hang, is_hard=is_hard), gateway.serve():
                    with self.assertRaises(viewline.Error) as caught:
                        limited_client(is_hard, token="t").transact(update)
                    self.assertEqual(gateway.paths[:count], paths[:count])
                    self.assertLessEqual(gateway.now, LIMIT + ROUND_TRIP + 1e-9)
                    is_in_doubt = [False, *doubts][count] or "commit" in gateway.paths[count:]
                    if is_in_doubt or hang != "send":  # a failed send may have delivered the commit
                        self.assertEqual(isinstance(caught.exception, viewline.OutcomeUnknownError), is_in_doubt)
                    if is_in_doubt:
                        gateway.responses = [OK]
                        self.assertTrue(limited_client(is_hard).resolve(caught.exception))

    def test_release_after_a_late_function_gets_a_round_trip(self):
        def late_update(tx):
            update(tx)
            if not gateway.responses:
                gateway.now = 2 * LIMIT

        with Gateway([OK, CONFLICT, IN_TURN]).serve() as gateway:
            self.assertRaises(viewline.UnavailableError, limited_client(True).transact, late_update)
        self.assertEqual((gateway.paths[3:], gateway.now), (["release"], 2 * LIMIT + ROUND_TRIP))

    def test_overload_is_definite_with_slow_responses(self):
        for responses, is_hard in itertools.product(([OK, FINAL, OK], [OK, BUSY, None, OK]), (False, True)):
            with self.subTest(responses, is_hard=is_hard), Gateway(responses, round_trip=0.18).serve() as gateway:
                self.assertRaisesRegex(viewline.UnavailableError, "overload", limited_client(is_hard).transact, update)
                self.assertEqual((gateway.paths[-1], gateway.responses), ("cancel", []))

    def test_error_names_the_cause_of_a_timeout(self):
        def slow_delete(tx):
            gateway.sleep(3)
            tx.delete("k")

        for db, responses, message in (
            (limited_client(True), [], "function ran for 3.000 s"),
            (limited_client(False), [CONFLICT] * 8, "after 8 runs.*function ran for 24.000 s"),
            (viewline.Client(URL, idempotency_ttl=10), [FINAL, OK], "half of idempotency_ttl"),
            (viewline.Client(URL), [BUSY, None, None, None, OK], "overloaded$"),
        ):
            with self.subTest(message), Gateway(responses).serve() as gateway:
                self.assertRaisesRegex(viewline.Error, message, db.transact, slow_delete)
