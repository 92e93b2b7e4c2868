"""Transfers, a scan and a watch while responses are lost, slots move, and a primary and a gateway are killed."""

import collections
import itertools
import json
import random
import threading
import unittest
from concurrent.futures import ThreadPoolExecutor

from harness import Cluster, Proxy, connect, eventually, put_all

ACCOUNTS = [b"bank/%d" % i for i in range(6)]


def transfer(tx, source, target):
    """Move 1. A repeated commit either adds twice, or conflicts with its first copy and so runs the transfer again."""
    tx.put(source, str(int(tx.get(source) or 0) - 1))
    tx.add(target, 1)
    tx.add("bank/count", 1)


class Load:
    """Threads that share one client, behind proxies that drop a third of the responses."""

    def __init__(self, cluster, gateways):
        self.transfers = []
        self.lost_commits = []  # the gateway of each successful commit whose response was dropped
        self._stopped = threading.Event()
        proxies = [cluster.enter_context(Proxy(gateway, self._fault)) for gateway in gateways]
        self._db = cluster.enter_context(connect([proxy.url for proxy in proxies]))
        pool = cluster.enter_context(ThreadPoolExecutor())
        cluster.callback(self._stopped.set)
        self._workers = [pool.submit(self._work) for _ in range(4)]

    def _fault(self, exchange):
        if random.randrange(3):
            exchange.forward()
        elif exchange.drop_response() == 200 and exchange.path == "/v1/commit":
            self.lost_commits.append(exchange.server.gateway)

    def _work(self):
        while not self._stopped.wait(0.02):
            accounts = random.sample(ACCOUNTS, 2)
            self._db.transact(transfer, *accounts)
            self.transfers.append(accounts)

    def await_lost_commits(self, gateways):
        def done():
            for worker in self._workers:
                if worker.done():
                    worker.result()
            return all(self.lost_commits[start:].count(gateway) >= 3 for gateway in gateways)

        start = len(self.lost_commits)
        eventually(done)

    def stop(self):
        self._stopped.set()
        for worker in self._workers:
            worker.result()


def replicated_primary(cluster):
    """Return the address of the first shard's primary, if every group can lose a replica."""
    status = json.loads(cluster.run("status", "--output", "json", check=False) or "{}")
    if not status or any(group["spare"] < 1 for group in status["assessment"]["groups"]):
        return None
    return next((r["address"] for r in status["replicas"] if r["group"] == 1 and r["role"] == "primary"), None)


def catch_up(db, watch):
    now, events = db.snapshot().timestamp, []
    while watch.timestamp < now:
        events.append(next(watch))
    return [event for event in events if event.changes]


class FailoverTest(unittest.TestCase):
    def test_transfers_apply_exactly_once(self):
        with ThreadPoolExecutor() as pool:  # the runs mostly wait, so they share the time
            for backend, run in [(backend, pool.submit(self.run_backend, backend)) for backend in ("vr", "raft")]:
                with self.subTest(backend):
                    run.result()

    def run_backend(self, backend):
        with Cluster() as cluster:
            first = cluster.start_node("a", "--backend", backend, "--history", "1h")
            for name in "bc":
                cluster.start_node(name, "--join", first, "--history", "1h")
            gateways = [cluster.start_gateway() for _ in range(2)]
            db = cluster.enter_context(connect(gateways))
            eventually(lambda: replicated_primary(cluster))

            rows = {b"row/%04d" % i: b"old" for i in range(2100)}
            db.transact(put_all, rows)
            scan = db.scan("row/")
            scanned = list(itertools.islice(scan, 1000))
            db.transact(put_all, dict.fromkeys(rows, b"new"))
            watch = cluster.enter_context(db.watch(prefix="bank/", progress=True))

            load = Load(cluster, gateways)
            load.await_lost_commits(gateways)
            cluster.run("shard", "add")
            scanned += itertools.islice(scan, 1000)
            cluster.kill(eventually(lambda: replicated_primary(cluster)))
            load.await_lost_commits(gateways)
            events = catch_up(db, watch)
            cluster.kill(gateways[0])
            load.await_lost_commits(gateways[1:])
            load.stop()
            events += catch_up(db, watch)

            self.assertEqual([*scanned, *scan], list(rows.items()))
            self.check_bank(load.transfers, dict(db.scan("bank/")), events)

    def check_bank(self, transfers, stored, events):
        expected = collections.Counter()
        for source, target in transfers:
            expected.update({source: -1, target: 1, b"bank/count": 1})
        self.assertEqual({key: int(value) for key, value in stored.items()}, dict(expected))
        watched = {}
        for count, event in enumerate(events, 1):
            watched |= {change.key: change.value for change in event.changes}
            self.assertEqual((int(watched[b"bank/count"]), sum(int(watched.get(a, 0)) for a in ACCOUNTS)), (count, 0))
        self.assertEqual(watched, stored)
