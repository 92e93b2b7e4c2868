"""Tokens and TLS, and the manual's examples, which need both kinds of store."""

import contextlib
import functools
import multiprocessing
import os
import pickle
import re
import ssl
import subprocess
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from unittest import mock

from harness import PATIENCE, Cluster, StoreTest, connect, eventually

import viewline

ROOT = Path(__file__).parents[3]
MANUAL = "docs/guide/PYTHON.md"


class TLSTest(StoreTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        secure = cls.cluster.enter_context(Cluster())
        (secure.directory / "token").touch(0o600)
        (secure.directory / "token").write_text(secure.run("nodes", "token", "--new"))
        cls.node = secure.start_node("node", "--token-file", "token")
        admin = "--identity=node/users/admin"
        secure.run(
            "user",
            "add",
            "alice",
            "write:account/",
            'read:("table","t")',
            "write:viewline/idempotency/alice/",
            admin,
            "--key-format=text",
        )
        secure.run("user", "add", "bob", "read:account/", admin)
        cls.reader_token = secure.run("user", "token", "bob", admin)
        cls.token = secure.run("user", "token", "alice", admin)
        cls.https = secure.start_gateway(admin, "--tls-cert=node/tls/tls.crt", "--tls-key=node/tls/tls.key")
        cls.authority = str(secure.directory / "node/tls/ca.crt")
        cls.context = ssl.create_default_context(cafile=cls.authority)
        eventually(cls.token_has_reached_the_shard)

    @classmethod
    def token_has_reached_the_shard(cls):
        db = connect(cls.https, token=cls.token, ssl_context=cls.context)
        with db, contextlib.suppress(viewline.DeniedError):
            return db.get("account/a") is None

    def test_grants(self):
        db = self.client(self.https, token=self.token, ssl_context=self.context)
        with db.watch("account/large") as watch:
            db.put("account/large", b"\xff" * (1 << 20))
            self.assertEqual(next(watch).changes[0].value, db.get("account/large"))
        self.assertRaises(viewline.DeniedError, db.put, "other", "")
        self.assertRaises(viewline.DeniedError, db.watch, "other")
        self.assertRaises(viewline.UnauthenticatedError, self.client(self.https, ssl_context=self.context).delete, "a")

    def test_refused_credentials_leave_no_outcome_unknown(self):
        wrong = self.token.strip()[:-4] + "0000"
        for token, error in ((wrong, viewline.UnauthenticatedError), (self.reader_token, viewline.DeniedError)):
            self.assertRaises(error, self.client(self.https, token=token, ssl_context=self.context).delete, "account/a")

    def test_poll(self):
        db = self.client(self.https, token=self.token, ssl_context=self.context)
        with db.watch("account/polled") as watch:
            self.assertIsNone(watch.poll(0))
            db.put("account/polled", bytes(100_000))
            self.assertEqual(eventually(lambda: watch.poll(0)).changes[0].value, bytes(100_000))
        db.delete("account/polled")

    def test_grant_of_a_table(self):
        db = self.client(self.https, token=self.token, ssl_context=self.context)
        prefix = viewline.pack("table", "t")
        self.assertEqual(list(db.scan(prefix, end=prefix + b"\xff")), [])
        db.watch(prefix=prefix + viewline.pack("row")).close()

    def test_certificate_is_verified(self):
        with self.assertRaisesRegex(viewline.UnavailableError, "CERTIFICATE_VERIFY_FAILED"):
            self.client(self.https, token=self.token).put("account/a", "")

    def test_port_of_a_node(self):
        self.stack.enter_context(mock.patch("viewline._transport.attempts", return_value=[None]))
        for db in (self.client(f"http://{self.node}"), self.client(f"https://{self.node}", ssl_context=self.context)):
            self.assertRaisesRegex(viewline.UnavailableError, "not a node's port", db.get, "account/a")

    def test_alpn(self):
        self.stack.enter_context(mock.patch("viewline._transport.attempts", return_value=[None]))
        context = ssl.create_default_context(cafile=self.authority)
        context.set_alpn_protocols(["h2", "http/1.1"])
        db = self.client(f"https://{self.node}", ssl_context=context)  # a node selects h2, as many proxies do
        self.assertRaisesRegex(viewline.UnavailableError, "selected h2", db.delete, "account/a")

        with mock.patch.object(ssl.SSLContext, "set_alpn_protocols") as offer:
            self.client(self.https)
            self.client(self.https, ssl_context=context)  # which may be shared, and must not change
        offer.assert_called_once_with(["http/1.1"])

    def test_process_pool(self):
        self.stack.enter_context(mock.patch.dict(os.environ, SSL_CERT_FILE=self.authority))
        create_context = functools.partial(ssl.create_default_context, cafile=self.authority)
        secure = [self.client(self.https, token=self.token, ssl_context=each) for each in (None, create_context)]
        with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as pool:
            for db in (*secure, self.db):
                db.put("account/pool", "1")
                for reader in (db, db.snapshot()):
                    self.assertEqual(pool.submit(reader.get, "account/pool").result(PATIENCE), b"1")
        self.db.delete("account/pool")
        db = self.client(self.https, ssl_context=self.context)
        self.assertRaisesRegex(TypeError, "pass a function", pickle.dumps, db)

    def test_manual(self):
        self.run_manual((ROOT / MANUAL).read_text())

    def test_released_manual(self):
        latest = re.search(r"^latest=(\w+)", (ROOT / "scripts/promises.sh").read_text(), re.M)[1]
        self.run_manual(subprocess.check_output(["git", "show", f"{latest}:{MANUAL}"], cwd=ROOT, text=True))

    def run_manual(self, page):
        for key in ("account/bob", "lock"):
            self.db.delete(key)
        code = "".join(re.findall(r"(?s)```python\n(.*?)```", page)).replace("ca.crt", self.authority)
        code = re.sub(r'http(s?)://[^"]+', lambda url: self.https if url[1] else self.url, code)
        names = {"print": mock.Mock()}
        self.cluster.run("put", "--key-format=text", '("table","tickets","row","opera",12)', '{"Price":30}')
        with mock.patch.dict(os.environ, VIEWLINE_TOKEN=self.token):
            exec(code, names)
        names["db"].close()
        names["print"].assert_called_once_with(12, 30)
        self.assertEqual(self.db.get_many(["account/alice", "account/bob"]), [b"69", b"36"])
