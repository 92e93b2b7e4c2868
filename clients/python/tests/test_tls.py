"""Tokens and TLS, and the manual's examples, which need both kinds of store."""

import contextlib
import os
import re
import ssl
from pathlib import Path
from unittest import mock

from harness import Cluster, StoreTest, connect, eventually

import viewline


class TLSTest(StoreTest):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        secure = cls.cluster.enter_context(Cluster())
        (secure.directory / "token").touch(0o600)
        (secure.directory / "token").write_text(secure.run("nodes", "token", "--new"))
        secure.start_node("node", "--token-file", "token")
        admin = "--identity=node/users/admin"
        secure.run("user", "add", "alice", "write:account/", "write:viewline/idempotency/alice/", admin)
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

    def test_certificate_is_verified(self):
        with self.assertRaisesRegex(viewline.UnavailableError, "CERTIFICATE_VERIFY_FAILED"):
            self.client(self.https, token=self.token).put("account/a", "")

    def test_manual(self):
        page = (Path(__file__).parents[3] / "docs/guide/PYTHON.md").read_text()
        code = "".join(re.findall(r"(?s)```python\n(.*?)```", page)).replace("ca.crt", self.authority)
        code = re.sub(r'http(s?)://[^"]+', lambda url: self.https if url[1] else self.url, code)
        names = {}
        with mock.patch.dict(os.environ, VIEWLINE_TOKEN=self.token):
            exec(code, names)
        names["db"].close()
        self.assertEqual(self.db.get_many(["account/alice", "account/bob"]), [b"69", b"36"])
