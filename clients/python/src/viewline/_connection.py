"""One HTTP connection with a deadline. Unlike urllib, it follows no redirect and uses no proxy."""

import contextlib
import http.client
import io
import ipaddress
import os
import re
import socket
import ssl
import time
import urllib.parse
from collections.abc import Callable
from typing import Any

from ._signals import HandlerInterrupt, is_from_handler, reraise_from_handler

# Gateways close idle connections after two minutes, and firewalls may forget them without notice.
_IDLE_SECONDS_MAX = 50


class Endpoint:
    """The validated URL of a gateway."""

    def __init__(self, url: str) -> None:
        parts = urllib.parse.urlsplit(url)
        if parts.scheme not in ("http", "https") or not parts.hostname or re.search(r"[^!-~]|[@?#,]", url):
            # The message omits the URL, which may contain a secret.
            raise ValueError("each gateway URL must have the form http[s]://HOST[:PORT][/PATH]")
        self.url = url
        self.tls = parts.scheme == "https"
        self.host = parts.hostname
        self.port = parts.port if parts.port is not None else 443 if self.tls else 80
        self.authority = parts.netloc
        self.path = parts.path.rstrip("/")

    def is_loopback(self) -> bool:
        try:
            return ipaddress.ip_address(self.host).is_loopback
        except ValueError as error:
            reraise_from_handler(error)
            return self.host == "localhost"


class Connection:
    """A connection on which each wait ends after `timeout` seconds, and at `deadline` at the latest."""

    def __init__(self, endpoint: Endpoint, context: ssl.SSLContext | None, timeout: float, deadline: float) -> None:
        self.endpoint = endpoint
        self.timeout = timeout
        self.deadline = deadline
        self._pid = os.getpid()
        self._used_at = time.monotonic()
        self._socket = self._connect()
        try:
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if context:
                self._socket.settimeout(self._next_timeout())
                self._socket = context.wrap_socket(self._socket, server_hostname=endpoint.host)
        except BaseException:
            self.close()
            raise

    def _connect(self) -> socket.socket:
        """Divide one timeout among the host's addresses. socket.create_connection would give each the whole of it."""
        addresses = socket.getaddrinfo(self.endpoint.host, self.endpoint.port, type=socket.SOCK_STREAM)
        timeout = self._next_timeout()
        failure = OSError("the host has no address")
        for family, kind, protocol, _, address in addresses:
            try:
                with contextlib.ExitStack() as cleanup:
                    candidate = cleanup.enter_context(socket.socket(family, kind, protocol))
                    candidate.settimeout(timeout / len(addresses))
                    candidate.connect(address)
                    cleanup.pop_all()
                    return candidate
            except OSError as error:
                reraise_from_handler(error)
                failure = error.with_traceback(None)  # a reference cycle would keep an abandoned connection open
        raise failure

    def request(self, method: str, path: str, headers: dict[str, str], body: bytes = b"") -> http.client.HTTPResponse:
        self._used_at = time.monotonic()
        client = http.client.HTTPConnection(self.endpoint.host, self.endpoint.port)
        client.sock = _Stream(self)
        try:
            client.request(method, self.endpoint.path + path, body, {"Host": self.endpoint.authority, **headers})
        except (ConnectionError, ssl.SSLEOFError) as error:
            # A server may refuse a request and disconnect before it has read the body. Its response says why.
            reraise_from_handler(error)
        return client.getresponse()

    def timed_socket(self) -> socket.socket:
        """Return the socket, with the timeout for one operation."""
        self._socket.settimeout(self._next_timeout())
        return self._socket

    def _next_timeout(self) -> float:
        remaining = self.deadline - time.monotonic()
        if remaining <= 0:
            raise TimeoutError("timed out")
        return min(self.timeout, remaining)

    def is_inherited(self) -> bool:
        """Report whether the connection belongs to the parent of a fork. The child may only close it."""
        return self._pid != os.getpid()

    def is_reusable(self) -> bool:
        if self.is_inherited() or time.monotonic() - self._used_at > _IDLE_SECONDS_MAX:
            return False
        try:
            self._socket.setblocking(False)
            self._socket.recv(1)
        except OSError as error:
            reraise_from_handler(error)
            return isinstance(error, BlockingIOError | ssl.SSLWantReadError)
        return False

    def interrupt(self) -> None:
        """End another thread's read."""
        if self.is_inherited():
            return
        try:
            # SSLSocket.shutdown would discard the TLS state that the reader is using.
            socket.socket.shutdown(self._socket, socket.SHUT_RDWR)
        except OSError as error:
            reraise_from_handler(error)

    def close(self) -> None:
        self._socket.close()


class _Stream(io.RawIOBase):
    """The socket that http.client sees. It enforces the deadline, and closing it leaves the connection open."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def sendall(self, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            rest = rest[self._transfer(lambda sock, part: sock.send(part), rest[: 1 << 16]) :]

    def makefile(self, _mode: str) -> io.BufferedIOBase:
        return io.BufferedReader(_Stream(self._connection))

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        return self._transfer(lambda sock, part: sock.recv_into(part), buffer)

    def _transfer(self, call: Callable[[socket.socket, memoryview], int], buffer: memoryview) -> int:
        try:
            return call(self._connection.timed_socket(), buffer)
        except Exception as error:
            if is_from_handler(error):
                raise HandlerInterrupt(error) from None
            raise
