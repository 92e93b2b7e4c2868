"""Real viewline processes on free ports, and a proxy that injects faults."""

import contextlib
import http.client
import http.server
import json
import os
import subprocess
import tempfile
import threading
import time
import unittest
from pathlib import Path

import viewline

BINARY = os.path.abspath(os.environ["VIEWLINE_TEST_BINARY"])
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("VIEWLINE_")}
# Only a failing test waits this many seconds.
PATIENCE = 180


def eventually(probe):
    deadline = time.monotonic() + PATIENCE
    while not (result := probe()):
        assert time.monotonic() < deadline, "the condition never held"
        time.sleep(0.1)
    return result


def connect(gateways, **options):
    return viewline.Client(gateways, **{"timeout": PATIENCE, "socket_timeout": PATIENCE, **options})


class Cluster(contextlib.ExitStack):
    def __init__(self):
        super().__init__()
        self.directory = Path(self.enter_context(tempfile.TemporaryDirectory()))
        self.nodes = {}  # names by address
        self.processes = {}  # by address or URL

    def start_node(self, name, *flags):
        address = self._start("address", "start", "--dir", name, *flags)
        self.nodes[address] = name
        return address

    def start_gateway(self, *flags):
        return self._start("http", "gateway", "--coordinators", ",".join(self.nodes), *flags)

    def kill(self, address):
        process = self.processes.pop(address)
        process.kill()
        process.wait()
        return self.nodes.pop(address, None)

    def run(self, *arguments, check=True):
        command = [BINARY, *arguments, "--timeout", f"{PATIENCE}s"]
        if self.nodes:
            command += ["--coordinators", ",".join(self.nodes)]
        result = subprocess.run(command, cwd=self.directory, env=ENVIRONMENT, capture_output=True, text=True)
        assert result.returncode == 0 or not check, result.stderr
        return result.stdout

    def _start(self, field, *arguments):
        command = [BINARY, *arguments, "--listen", "127.0.0.1:0", "--output", "json", "--log-level", "error"]
        process = subprocess.Popen(command, cwd=self.directory, env=ENVIRONMENT, stdout=subprocess.PIPE, text=True)
        self.enter_context(process)
        self.callback(process.kill)
        output = ""
        for line in process.stdout:
            output += line
            if line == "}\n":
                break
        address = json.loads(output)[field]
        self.processes[address] = process
        return address


class Proxy(http.server.ThreadingHTTPServer):
    """Forwards requests to a gateway. `fault` replaces that; it is called with each Exchange."""

    request_queue_size = 64

    def __init__(self, gateway, fault=None):
        super().__init__(("127.0.0.1", 0), Exchange)
        self.gateway = gateway
        self.fault = fault
        self.url = f"http://127.0.0.1:{self.server_port}"
        self.connections = []
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()


class Exchange(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self):
        self.server.connections.append(self.connection)
        with contextlib.suppress(OSError, http.client.HTTPException):
            super().handle()

    def do_POST(self):
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.close_connection = True  # unless a response is completed
        (self.server.fault or Exchange.forward)(self)

    def do_GET(self):
        self.do_POST()

    @contextlib.contextmanager
    def upstream(self):
        with contextlib.closing(http.client.HTTPConnection(self.server.gateway.removeprefix("http://"))) as connection:
            connection.request(self.command, self.path, self.body, dict(self.headers))
            yield connection.getresponse()

    def forward(self):
        with self.upstream() as response:
            self.respond(response.status, response.read())

    def drop_response(self):
        with self.upstream() as response:
            return response.status

    def respond(self, status, body=b"", headers=""):
        self.wfile.write(f"HTTP/1.1 {status} X\r\nContent-Length: {len(body)}\r\n{headers}\r\n".encode() + body)
        self.close_connection = False

    def refuse(self, status, code, message="refused"):
        self.respond(status, json.dumps({"code": code, "message": message, "outcome": "unknown"}).encode())


class StoreTest(unittest.TestCase):
    """Tests that share a store with two shards. Each uses `key`, also as a prefix."""

    @classmethod
    def setUpClass(cls):
        cls.cluster = Cluster()
        cls.addClassCleanup(cls.cluster.close)
        cls.cluster.start_node("node", "--shards", "2")
        cls.url = cls.cluster.start_gateway("--timeout", "60s")

    def setUp(self):
        self.stack = contextlib.ExitStack()
        self.addCleanup(self.stack.close)
        self.db = self.client(self.url)
        self.key = self.id().encode() + b"/"

    def client(self, gateways, **options):
        return self.stack.enter_context(connect(gateways, **options))

    def proxy(self, *faults):
        """Return a proxy that applies one fault to each of the first requests."""
        remaining = iter(faults)
        return self.stack.enter_context(Proxy(self.url, lambda exchange: next(remaining, Exchange.forward)(exchange)))


def put_all(tx, items):
    for key, value in items.items():
        tx.put(key, value)
