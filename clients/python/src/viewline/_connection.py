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
from typing import Any, NamedTuple

from ._errors import UnavailableError
from ._signals import HandlerInterrupt, is_from_handler, reraise_from_handler

TRANSIENT_ERRORS = (OSError, http.client.HTTPException, UnavailableError)

# Gateways close idle connections after two minutes, and firewalls may forget them without notice.
_IDLE_SECONDS_MAX = 50
# An HTTP/2 server begins with a SETTINGS frame. These are its type, flags and stream, which follow a 3-byte length.
_HTTP2_SETTINGS = b"\x04\0\0\0\0\0"
_PORT_HINT = "check that the URL has a gateway's scheme and port, not a node's port"


class WrongProtocolError(OSError):
    """The server does not speak the URL's protocol, so it has not run the request."""


class Address(NamedTuple):
    family: int
    sockaddr: tuple[Any, ...]


class Endpoint:
    """The validated URL of a gateway, or of several behind one name."""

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
        # The addresses of the latest lookup, each with the sequence number of its last failure, or 0.
        # Only values change in place, so threads need no lock.
        self._failed_at: dict[Address, int] = {}

    def resolve(self) -> None:
        found = socket.getaddrinfo(self.host, self.port, type=socket.SOCK_STREAM)
        addresses = [Address(family, sockaddr) for family, _, _, _, sockaddr in found]
        self._failed_at = {address: self._failed_at.get(address, 0) for address in addresses}

    def addresses(self) -> list[Address]:
        """Return the addresses in the order in which to try them: the one that failed most recently is last."""
        failed_at = self._failed_at
        return sorted(failed_at, key=failed_at.__getitem__)

    def record_failure(self, address: Address) -> None:
        failed_at = self._failed_at
        if address in failed_at:
            failed_at[address] = max(failed_at.values()) + 1

    def avoids(self, address: Address) -> bool:
        """Report whether an address has failed more recently than another."""
        failed_at = self._failed_at
        return address in failed_at and failed_at[address] > min(failed_at.values())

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
        # While is_polled is set, is_drained reports that a read has consumed all that had arrived, and waits for more.
        self.is_polled = self.is_drained = False
        self._pid = os.getpid()
        self._used_at = time.monotonic()
        self._answered = False
        self._socket, self._address = self._connect()
        try:
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            if context:
                self._start_tls(context)
        except BaseException as error:
            self.abandon(error)
            raise

    def _start_tls(self, context: ssl.SSLContext) -> None:
        try:
            self._socket = secured = context.wrap_socket(self._timed_socket(), server_hostname=self.endpoint.host)
        except ssl.SSLError as error:
            reraise_from_handler(error)
            if getattr(error, "reason", None) in ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE"):
                raise WrongProtocolError(f"the server does not use TLS; {_PORT_HINT}: {error}") from error
            raise
        protocol = secured.selected_alpn_protocol()
        if protocol not in (None, "http/1.1"):
            raise WrongProtocolError(f"the server selected {protocol}; ssl_context must offer only http/1.1 in ALPN")

    def _connect(self) -> tuple[socket.socket, Address]:
        """Divide one timeout among the host's addresses. socket.create_connection would give each the whole of it."""
        addresses = self.endpoint.addresses()
        timeout = self._next_timeout()
        failure = OSError("the host has no address")
        for address in addresses:
            try:
                with contextlib.ExitStack() as cleanup:
                    candidate = cleanup.enter_context(socket.socket(address.family, socket.SOCK_STREAM))
                    candidate.settimeout(timeout / len(addresses))
                    candidate.connect(address.sockaddr)
                    cleanup.pop_all()
                    return candidate, address
            except OSError as error:
                reraise_from_handler(error)
                self.endpoint.record_failure(address)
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
        try:
            return client.getresponse()
        except (ConnectionError, ssl.SSLEOFError) as error:
            reraise_from_handler(error)
            if self._answered:
                raise
            # A node with TLS does this, but so does a gateway that stops.
            raise ConnectionError(f"the server disconnected without a response; {_PORT_HINT}: {error}") from error

    def receive(self, buffer: memoryview) -> int:
        count = self._receive_polled(buffer) if self.is_polled else self._timed_socket().recv_into(buffer)
        if count and not self._answered:
            self._answered = True
            if buffer[:count][3:9] == _HTTP2_SETTINGS:
                raise WrongProtocolError(f"the server speaks only HTTP/2; {_PORT_HINT}")
        return count

    def _receive_polled(self, buffer: memoryview) -> int:
        try:
            self._timed_socket().setblocking(False)
            return self._socket.recv_into(buffer)
        except (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError) as error:
            reraise_from_handler(error)
        try:
            self.is_drained = True
            return self._timed_socket().recv_into(buffer)
        finally:
            self.is_drained = False

    def send(self, data: memoryview) -> int:
        return self._timed_socket().send(data)

    def _timed_socket(self) -> socket.socket:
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

    def is_expired(self) -> bool:
        return time.monotonic() - self._used_at > _IDLE_SECONDS_MAX

    def is_reusable(self) -> bool:
        if self.is_inherited() or self.is_expired() or self.endpoint.avoids(self._address):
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

    def record_failure(self, error: BaseException) -> None:
        """Prefer the host's other addresses from now on, if the error is one that Transport.retry retries."""
        if isinstance(error, TRANSIENT_ERRORS) and not is_from_handler(error):
            self.endpoint.record_failure(self._address)

    def abandon(self, error: BaseException) -> None:
        self.close()
        self.record_failure(error)

    def close(self) -> None:
        self._socket.close()


class _Stream(io.RawIOBase):
    """The socket that http.client sees. It enforces the deadline, and closing it leaves the connection open."""

    def __init__(self, connection: Connection) -> None:
        self._connection = connection

    def sendall(self, data: bytes) -> None:
        rest = memoryview(data)
        while rest:
            rest = rest[self._transfer(self._connection.send, rest[: 1 << 16]) :]

    def makefile(self, _mode: str) -> io.BufferedIOBase:
        return io.BufferedReader(_Stream(self._connection))

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        return self._transfer(self._connection.receive, buffer)

    def _transfer(self, call: Callable[[memoryview], int], buffer: memoryview) -> int:
        try:
            return call(buffer)
        except Exception as error:
            if is_from_handler(error):
                raise HandlerInterrupt(error) from None
            raise
