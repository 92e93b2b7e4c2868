"""Connections, retries and unknown outcomes."""

import itertools
import multiprocessing
import os
import pickle
import socket
import threading
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from harness import PATIENCE, Exchange, StoreTest, eventually

import viewline


def revoke_token(exchange):
    exchange.refuse(401, "unauthenticated", str(exchange.headers))


def drop_request(_):
    pass


def stay_silent(exchange):
    exchange.rfile.read()


def trickle(exchange):
    while exchange.wfile.write(b"H"):
        time.sleep(0.01)


class NetworkTest(StoreTest):
    def closed_port(self):
        reserved = self.stack.enter_context(socket.socket())
        reserved.bind(("127.0.0.1", 0))
        return f"http://127.0.0.1:{reserved.getsockname()[1]}"

    def unknown_outcome(self, call, *arguments):
        with self.assertRaises(viewline.OutcomeUnknownError) as caught:
            call(*arguments)
        return pickle.loads(pickle.dumps(caught.exception))

    def test_connection_is_reused_until_it_is_stale(self):
        proxy = self.proxy()
        db = self.client(proxy.url)
        for _ in range(3):
            db.add(self.key, 1)
        self.assertEqual(len(proxy.connections), 1)
        proxy.connections[0].shutdown(socket.SHUT_RDWR)
        db.add(self.key, 1)
        self.assertEqual((db.get(self.key), len(proxy.connections)), (b"4", 2))

    def test_fork(self):
        proxy = self.proxy()
        db = self.client(proxy.url)
        db.add(self.key, 1)
        with self.db.watch(self.key) as watch:
            child = multiprocessing.get_context("fork").Process(
                target=lambda: (db.add(self.key, 1), next(watch), watch.close(), db.close()), daemon=True
            )
            child.start()
            child.join(PATIENCE)
            db.add(self.key, 1)
            self.assertEqual((child.exitcode, len(proxy.connections)), (0, 2))
            self.assertEqual([next(watch).changes[0].value for _ in range(2)], [b"2", b"3"])

    def test_fork_after_a_poll(self):
        with self.db.watch(self.key) as watch:
            self.assertIsNone(watch.poll(0.01))
            child = multiprocessing.get_context("fork").Process(
                target=lambda: (next(watch), watch.close()), daemon=True
            )
            child.start()
            self.db.put(self.key, "1")
            child.join(PATIENCE)
            self.assertEqual((child.exitcode, next(watch).changes[0].value), (0, b"1"))

    def test_poll_times_out_within_an_event_and_reports_errors(self):
        def stall(exchange):
            exchange.wfile.write(b'HTTP/1.1 200 OK\r\n\r\nevent: progress\ndata: {"at":"1"}\n\nevent: progress\nda')
            resumed.wait(PATIENCE)
            exchange.wfile.write(b'ta: {"at":"2"}\n\n')

        resumed = threading.Event()
        with self.client(self.proxy(stall, revoke_token).url).watch(self.key, progress=True) as watch:
            self.assertEqual([watch.poll(0.01), watch.poll(0.01), watch.timestamp], [None, None, 1])
            resumed.set()
            self.assertEqual(watch.poll(PATIENCE), viewline.Event(2, ()))
            self.assertRaises(viewline.UnauthenticatedError, watch.poll, PATIENCE)

    def test_poll_returns_what_has_arrived(self):
        def stream(exchange):
            change = b'event: change\ndata: {"at":"%d","changes":[{"key":"a","value":"%s"}]}\n\n'
            exchange.wfile.write(b'HTTP/1.1 200 OK\r\n\r\nevent: progress\ndata: {"at":"1"}\n\n')
            started.wait(PATIENCE)
            for at in range(2, 22, 2):  # more than the response buffers
                exchange.wfile.write(b'event: progress\ndata: {"at":"%d"}\n\n' % at + change % (at + 1, b"x" * 1000))
            exchange.wfile.write(b"event: change\nda")
            exchange.rfile.read()

        def has_arrived():
            try:
                return watch._stream[0]._socket.recv(1 << 16, socket.MSG_PEEK).endswith(b"\nda")
            except BlockingIOError:
                return False

        started = threading.Event()
        with self.client(self.proxy(stream).url).watch(self.key) as watch:
            started.set()
            eventually(has_arrived)
            self.assertEqual([event.timestamp for event in iter(lambda: watch.poll(0), None)], list(range(3, 23, 2)))

    def test_poll_does_not_wait_for_a_reconnection(self):
        def end_stream(exchange):
            exchange.wfile.write(b'HTTP/1.1 200 OK\r\n\r\nevent: progress\ndata: {"at":"1"}\n\n')

        proxy = self.proxy(end_stream, stay_silent)
        with self.client(proxy.url).watch(self.key) as watch:
            eventually(lambda: watch.poll(0) is None and len(proxy.connections) == 2)
            self.assertIsNone(watch.poll(0))

    def test_retry_outlives_the_idempotency_ttl_of_the_gateway(self):
        proxy = self.proxy(lambda exchange: (exchange.drop_response(), time.sleep(0.1)))
        proxy.gateway = self.cluster.start_gateway("--idempotency-ttl", "1ms", "--timeout", "60s")
        self.client(proxy.url).add(self.key, 1)
        self.assertEqual(self.db.get(self.key), b"1")

    def test_retries_apply_once(self):
        proxy = self.proxy(
            Exchange.drop_response,
            lambda exchange: exchange.respond(502, b"<html>"),
            lambda exchange: exchange.respond(200, b"[]"),
            lambda exchange: exchange.refuse(504, "outcome_unknown"),
            lambda exchange: exchange.wfile.write(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\n{"),
        )
        self.client(proxy.url).add(self.key, 1)
        self.assertEqual(self.db.get(self.key), b"1")

    def test_bounds_after_a_lost_response(self):
        def restock(exchange):
            exchange.drop_response()
            self.db.put(self.key, "1")

        db = self.client(self.proxy(restock).url)
        self.assertRaises(viewline.OutOfBoundsError, db.add, self.key, -1, lower=0)

    def test_failover(self):
        silent, healthy = self.proxy(), self.proxy()
        silent.fault, healthy.fault = stay_silent, lambda exchange: exchange.respond(200, b'{"at": "7"}')
        db = self.client([self.closed_port(), silent.url, healthy.url], socket_timeout=0.2)
        self.assertEqual(db.snapshot().timestamp, 7)

    def test_addresses_of_a_name_share_the_timeout(self):
        healthy = socket.getaddrinfo("127.0.0.1", self.url.rpartition(":")[2], type=socket.SOCK_STREAM)[0]
        silent = (*healthy[:4], ("127.0.0.1", 0))
        waits, monotonic, connect = [], time.monotonic, socket.socket.connect

        def connect_or_wait(sock, address):
            if address == silent[4]:
                waits.append(sock.gettimeout())
                raise TimeoutError
            connect(sock, address)

        self.stack.enter_context(mock.patch.object(socket.socket, "connect", connect_or_wait))
        self.stack.enter_context(mock.patch.object(time, "monotonic", lambda: monotonic() + sum(waits)))
        with mock.patch.object(socket, "getaddrinfo", return_value=[silent] * 3):
            self.assertRaises(viewline.UnavailableError, self.db.get, self.key)
        self.assertLessEqual(sum(waits), PATIENCE + 1)
        with mock.patch.object(socket, "getaddrinfo", return_value=[silent, healthy]):
            self.assertIsNone(self.db.get(self.key))

    def resolve_to(self, *ports):
        """Return a URL whose name has an address for each port."""

        def lookup(host, port, *arguments, **options):
            targets = [("127.0.0.1", each) for each in ports] if host == "localhost" else [(host, port)]
            return [found for target in targets for found in getaddrinfo(*target, *arguments, **options)]

        getaddrinfo = socket.getaddrinfo
        self.stack.enter_context(mock.patch.object(socket, "getaddrinfo", lookup))
        return "http://localhost"

    def test_failover_between_the_addresses_of_a_name(self):
        def serve(exchange):
            if exchange.command == "GET":
                exchange.respond(200, b'event: progress\ndata: {"at":"7"}\n\n')
            else:
                exchange.respond(200, b'{"at": "7"}')

        def unavailable(exchange):
            exchange.refuse(503, "unavailable")

        def end_stream(exchange):
            exchange.respond(200)

        calls = [lambda db: db.snapshot(), lambda db: db.delete(self.key), lambda db: db.watch(self.key).close()]
        healthy, broken = self.proxy(), self.proxy()
        healthy.fault = serve
        url = self.resolve_to(broken.server_port, healthy.server_port)
        for fault, call in itertools.product((drop_request, unavailable, end_stream), calls):
            # One failure at the first address is enough, also for later connections.
            with self.subTest(fault.__name__), mock.patch("viewline._transport.attempts", return_value=[None, None]):
                broken.fault = fault
                broken.connections.clear()
                db = self.client(url)
                for each in (call, calls[2], call):
                    each(db)
                self.assertEqual(len(broken.connections), 1)

    def test_default_socket_timeout_leaves_time_for_another_gateway(self):
        def wait_if_frozen(sock, buffer):
            if sock.getpeername() == frozen.getsockname():
                waits.append(sock.gettimeout())
                raise TimeoutError
            return super(socket.socket, sock).recv_into(buffer)

        frozen = self.stack.enter_context(socket.create_server(("127.0.0.1", 0)))
        ports = [frozen.getsockname()[1], int(self.url.rpartition(":")[2])]
        urls = [f"http://127.0.0.1:{port}" for port in ports]
        self.stack.enter_context(mock.patch.object(socket.socket, "recv_into", wait_if_frozen))
        self.stack.enter_context(mock.patch("viewline._transport._SOCKET_TIMEOUT_DEFAULT", PATIENCE))
        self.stack.enter_context(mock.patch("viewline._transport.attempts", return_value=[None, None]))
        for gateways in (urls, self.resolve_to(*ports)):
            waits = []
            self.client(gateways, socket_timeout=None).put(self.key, "")
            self.assertEqual(waits, [PATIENCE / 2])
        self.assertRaises(viewline.UnavailableError, self.client(urls[0], socket_timeout=None).get, self.key)
        self.assertGreater(waits[-1], PATIENCE / 2)

    def test_connections_of_a_burst_are_closed(self):
        def gather(exchange):
            barrier.wait(PATIENCE)
            Exchange.forward(exchange)

        barrier, monotonic = threading.Barrier(5), time.monotonic
        proxy = self.proxy(*[gather] * 5)
        db = self.client(proxy.url)
        with ThreadPoolExecutor(5) as pool:
            list(pool.map(db.get, [self.key] * 5))
        pooled = [connection._socket for idle in db._transport._idle.values() for connection in idle]
        for seconds, still_open in ((30, 5), (60, 1)):
            with mock.patch.object(time, "monotonic", lambda seconds=seconds: monotonic() + seconds):
                db.get(self.key)
            self.assertEqual(sum(sock.fileno() >= 0 for sock in pooled), still_open)

    def test_port_of_a_node(self):
        node = next(iter(self.cluster.nodes))
        attempts = self.stack.enter_context(mock.patch("viewline._transport.attempts"))
        for scheme in ("http", "https"):
            db = self.client(f"{scheme}://{node}")
            for call in (db.get, db.delete, db.watch):
                attempts.return_value = remaining = iter(range(5))
                self.assertRaisesRegex(viewline.UnavailableError, "not a node's port", call, self.key)
                self.assertTrue(list(remaining))
        attempts.return_value = range(5)
        url = self.resolve_to(node.rpartition(":")[2], self.url.rpartition(":")[2])
        self.assertIsNone(self.client(url).get(self.key))

    def test_timeouts(self):
        self.assertRaises(viewline.UnavailableError, self.client(self.closed_port(), timeout=0.05).add, self.key, 1)
        for fault in (stay_silent, trickle):
            db = self.client(self.proxy(fault, fault).url, timeout=0.1)
            self.assertRaises(viewline.UnavailableError, db.get, self.key)
            self.assertRaises(viewline.UnavailableError, db.watch, self.key)

    def test_idle_watch_outlasts_a_short_timeout(self):
        def idle(exchange):
            exchange.wfile.write(b'HTTP/1.1 200 OK\r\n\r\nevent: progress\ndata: {"at":"1"}\n\n')
            time.sleep(0.2)
            exchange.wfile.write(b'event: progress\ndata: {"at":"2"}\n\n')

        db = self.client(self.proxy(idle).url)
        with mock.patch("viewline._watch._TIMEOUT_MIN", PATIENCE), db.watch(self.key, progress=True) as watch:
            db._transport.timeout = 0.01  # too short to start a watch reliably
            self.assertEqual(next(watch), viewline.Event(2, ()))

    def test_resolve_applies_once(self):
        for total, fault in enumerate((Exchange.drop_response, drop_request), 1):
            db = self.client(self.proxy(fault, *[revoke_token] * 4).url)
            error = self.unknown_outcome(db.resolve, self.unknown_outcome(db.add, self.key, 1))
            self.assertEqual([db.resolve(error), db.resolve(error), int(db.get(self.key))], [True, True, total])

    def test_resolve_reports_a_rejection(self):
        db = self.client(self.proxy(Exchange.forward, drop_request, revoke_token, revoke_token).url)
        error = self.unknown_outcome(db.transact, lambda tx: tx.put(self.key, tx.get(self.key) or "mine"))
        db.put(self.key, "other")
        self.assertFalse(db.resolve(error))

    def test_resolve_stops_before_the_record_expires(self):
        error = self.unknown_outcome(self.client(self.proxy(revoke_token, revoke_token).url).add, self.key, 1)
        for clock in (time.time, time.monotonic):
            with mock.patch.object(time, clock.__name__, lambda clock=clock: clock() + 301):
                self.unknown_outcome(self.db.resolve, error)
        self.assertIsNone(self.db.get(self.key))

    def test_watch_discards_a_partial_event(self):
        def cut(missing):
            def fault(exchange):
                with exchange.upstream() as response:
                    stream = b""
                    while stream.count(b"event: change") < 2 or not stream.endswith(b"\n\n"):
                        stream += response.readline()
                exchange.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n" + stream[:-missing])

            return fault

        after = self.db.snapshot().timestamp
        for _ in range(4):
            self.db.add(self.key, 1)
        proxy = self.proxy(cut(1), cut(5), cut(40), lambda exchange: exchange.refuse(410, "snapshot_too_old"))
        with self.client(proxy.url).watch(self.key, after=after) as watch:
            self.assertEqual([next(watch).changes[0].value for _ in range(3)], [b"1", b"2", b"3"])
            self.assertRaises(viewline.SnapshotTooOldError, next, watch)
        with self.db.watch(self.key, after=watch.timestamp) as resumed:
            self.assertEqual(next(resumed).changes[0].value, b"4")

    def test_token_reaches_only_the_gateway(self):
        other, token = self.proxy(), "vl_secret"
        proxy = self.proxy(lambda exchange: exchange.respond(307, headers=f"Location: {other.url}\r\n"), revoke_token)
        self.stack.enter_context(mock.patch.dict(os.environ, http_proxy=other.url, no_proxy=""))
        db = self.client(proxy.url, token=token)
        for error, call in [
            (viewline.Error, lambda: db.delete(self.key)),
            (viewline.UnauthenticatedError, lambda: db.delete(self.key)),
            (ValueError, lambda: viewline.Client(self.url, token=token + "\nx")),
            (ValueError, lambda: viewline.Client(self.url.replace("//", f"//user:{token}@"))),
            (ValueError, lambda: viewline.Client("http://gateway.invalid", token=token)),
        ]:
            with self.assertRaises(error) as caught:
                call()
            self.assertIs(type(caught.exception), error)
            self.assertNotIn(token, repr([db, vars(db), traceback.format_exception(caught.exception)]))
        self.assertEqual(other.connections, [])
