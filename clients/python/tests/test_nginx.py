"""The manual's configuration of nginx, in front of two gateways."""

import itertools
import re
import shutil
import socket
import subprocess
import tempfile
import time
import unittest
from collections import defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from harness import PATIENCE, StoreTest, eventually, put_all
from test_affinity import capture_warnings

NGINX = shutil.which("nginx")
MAIN = """
daemon off;
error_log stderr crit;
pid nginx.pid;
events {}
http {
    log_format calls '$status|$upstream_addr|$http_viewline_call';
    access_log access.log calls;
    client_body_temp_path body;
    proxy_temp_path proxy;
    fastcgi_temp_path fastcgi;
    scgi_temp_path scgi;
    uwsgi_temp_path uwsgi;
    include manual.conf;
}
"""


@unittest.skipUnless(NGINX, "nginx is not installed")
class NginxTest(StoreTest):
    def setUp(self):
        super().setUp()
        self.warning = capture_warnings(self)
        self.directory = Path(self.stack.enter_context(tempfile.TemporaryDirectory()))
        self.directory.chmod(0o755)  # under root, the worker runs as another user

    def start(self, timeout="60s", omit=""):
        """Start two gateways and nginx, and return its URL."""
        gateways = [self.cluster.start_gateway("--timeout", timeout) for _ in range(2)]
        page = (Path(__file__).parents[3] / "docs/guide/HTTP.md").read_text()
        (config,) = re.findall(r"(?s)```nginx\n(.*?)```", page)
        with socket.create_server(("127.0.0.1", 0)) as listener:
            listener.setblocking(False)
            url = f"http://127.0.0.1:{listener.getsockname()[1]}"
            urls = iter([*gateways, url])
            config, count = re.subn(r"\S+:\d+", lambda _: next(urls).removeprefix("http://"), config)
            self.assertEqual(count, 3)
            (self.directory / "manual.conf").write_text(config.replace(omit, ""))
            (self.directory / "nginx.conf").write_text(MAIN)
            # nginx cannot choose a free port, but it inherits the sockets that this variable lists.
            process = subprocess.Popen(
                [NGINX, "-p", self.directory, "-e", "stderr", "-c", "nginx.conf"],
                env={"NGINX": f"{listener.fileno()};"},
                pass_fds=[listener.fileno()],
            )
        self.stack.enter_context(process)
        self.stack.callback(process.terminate)
        return url

    def requests(self):
        """Return the status, the gateway and the call's id of each completed request."""
        return re.findall(r"(\d+)\|(.*)\|id=(\w+),", (self.directory / "access.log").read_text())

    def gateways_of_calls(self):
        gateways = defaultdict(set)
        for _, gateway, call in self.requests():
            gateways[call].add(gateway)
        return list(gateways.values())

    def increment_after_conflict(self, db):
        def increment(tx):
            value = int(tx.get(self.key) or 0)
            if value == 0:
                self.db.add(self.key, 1)
            tx.put(self.key, str(value + 1))

        self.key += b"+"
        db.transact(increment)
        self.assertEqual(self.db.get(self.key), b"2")

    def test_calls_are_balanced_and_each_stays_at_its_gateway(self):
        url = self.start()
        for _ in range(12):
            self.increment_after_conflict(self.client(url))
        calls = self.gateways_of_calls()
        self.assertEqual(list(map(len, calls)), [1] * 12)
        self.assertEqual(len(set.union(*calls)), 2)

    def test_client_falls_back_without_the_hash(self):
        db = self.client(self.start(omit="hash $connection;"))
        eventually(lambda: self.increment_after_conflict(db) or self.warning.called)
        self.increment_after_conflict(db)
        self.warning.assert_called_once()

    def test_pending_request_returns_to_its_gateway(self):
        def hold_turn(tx):
            if tx.get(self.key) is None:
                self.db.add(self.key, 1)
                tx.add(self.key, 1)
                time.sleep(2)  # the next run's turn lasts longer than this run
            else:
                writes.append(pool.submit(db.add, self.key, 1))
                eventually(lambda: writes[-1].done() or after_pending())

        def after_pending():
            return [(first, second) for first, second in itertools.pairwise(self.requests()) if first[0] == "202"]

        def queue_a_write():
            self.key += b"+"
            self.db.transact(hold_turn)
            writes[-1].result()
            self.assertEqual(self.db.get(self.key), b"2")
            return after_pending()

        db = self.client(self.start(timeout="1s"))
        db.get(self.key)
        writes = []
        with ThreadPoolExecutor() as pool:
            for first, second in eventually(queue_a_write):
                self.assertEqual(first[1:], second[1:])

    def test_large_bodies(self):
        db = self.client(self.start())
        items = {self.key + b"%d" % i: bytes([i]) * 1_000_000 for i in range(4)}
        db.transact(put_all, items)
        self.assertTrue(dict(db.scan(self.key)) == items)

    def test_watch_with_a_long_url_is_not_buffered(self):
        db = self.client(self.start())
        keys = [self.key + b"%0700d" % i for i in range(60)]
        with db.watch(*keys) as watch:
            db.put(keys[0], "1")
            self.assertEqual(watch.poll(PATIENCE).changes[0].key, keys[0])

    def test_calls_continue_after_a_gateway_has_failed(self):
        db = self.client(self.start())
        self.increment_after_conflict(db)
        self.cluster.kill("http://" + self.requests()[0][1])
        for _ in range(4):
            self.increment_after_conflict(db)
        self.warning.assert_not_called()
