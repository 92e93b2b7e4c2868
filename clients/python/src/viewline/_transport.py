"""Requests to a set of gateways: connection pools, retries and failover.

The only shared state is deques and single attributes, whose operations are atomic. There is no lock that a fork could
leave held.
"""

import http.client
import json
import random
import ssl
import time
from collections import Counter, deque
from collections.abc import Callable, Iterator
from typing import Any, TypeVar

from ._connection import TRANSIENT_ERRORS, Connection, Endpoint, WrongProtocolError
from ._encoding import JSON, decode, decode_optional
from ._errors import DataError, Error, LimitExceededError, UnavailableError, from_code
from ._signals import HandlerInterrupt, reraise_from_handler

T = TypeVar("T")

# Holds the connection that a turn keeps to itself between its requests.
Pinned = deque[Connection] | None
# A function can be pickled, but a context cannot.
ContextSource = ssl.SSLContext | Callable[[], ssl.SSLContext]

_REQUEST_BYTES_MAX = 24 << 20
# Longer than a gateway waits for the cluster by default.
_SOCKET_TIMEOUT_DEFAULT = 12
# The part of the remaining time that a gateway may use. The rest is for its response to arrive.
_GATEWAY_TIME_SHARE = 0.9


def attempts(deadline: float, is_urgent: Callable[[], bool] = lambda: False) -> Iterator[None]:
    """Yield at once, and then until the deadline, with exponential backoff unless the next attempt is urgent."""
    ceiling = 0.005
    while True:
        yield
        if not is_urgent():
            # SystemRandom differs among processes that have seeded the random module alike.
            time.sleep(max(0, min(random.SystemRandom().uniform(0, ceiling), deadline - time.monotonic())))
        if time.monotonic() >= deadline:
            return
        ceiling = min(2 * ceiling, 0.5)


def encode_request(request: JSON) -> bytes:
    body = json.dumps(request, separators=(",", ":")).encode()
    if len(body) > _REQUEST_BYTES_MAX:
        raise LimitExceededError(f"the request has {len(body)} bytes in JSON; the limit is {_REQUEST_BYTES_MAX}")
    return body


def parse_object(body: bytes) -> JSON:
    """Return the JSON object in a body, or an empty one if the body is anything else."""
    try:
        parsed = json.loads(body)
    except ValueError as error:
        reraise_from_handler(error)
        return {}
    return parsed if isinstance(parsed, dict) else {}


def read_object(response: http.client.HTTPResponse) -> JSON:
    """Parse a response. A server that refuses a request early may reset the connection, which leaves the status."""
    try:
        return parse_object(response.read())
    except ConnectionError as error:
        reraise_from_handler(error)
        if response.status == 200 or not response.will_close:
            raise
        return {}


def default_context() -> ssl.SSLContext:
    context = ssl.create_default_context()
    context.set_alpn_protocols(["http/1.1"])
    return context


class Transport:
    def __init__(
        self,
        endpoints: list[Endpoint],
        token: str | None,
        context: ContextSource | None,
        timeout: float,
        socket_timeout: float | None,
    ) -> None:
        self.endpoints = endpoints
        self.timeout = timeout
        self.closed = False
        self.has_access = not token and not endpoints[0].tls  # see _commit.check_access
        self.headers = {"Authorization": f"Bearer {token}"} if token else {}
        self._token = token
        self._context_source = context
        self._context = context() if callable(context) else context
        self._socket_timeout = socket_timeout
        self._idle: dict[Endpoint, deque[Connection]] = {endpoint: deque() for endpoint in endpoints}
        self._preferred = 0

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle the settings without the connections."""
        if type(self._context_source) is ssl.SSLContext:
            raise TypeError(
                "cannot pickle a client that was given an SSLContext; as ssl_context, pass a function that creates it, "
                "such as functools.partial(ssl.create_default_context, cafile=...)"
            )
        settings = (self.endpoints, self._token, self._context_source, self.timeout, self._socket_timeout)
        return Transport, settings, {"closed": self.closed, "has_access": self.has_access}

    def first_endpoint(self, pinned: Pinned) -> Endpoint:
        return pinned[0].endpoint if pinned else self.endpoints[self._preferred]

    def retry(self, attempt: Callable[[Endpoint, float], T], timeout_min: float = 0, pinned: Pinned = None) -> T:
        """Call attempt with a gateway and the deadline. After a transient failure, continue with the next gateway."""
        return self.retry_until(time.monotonic() + max(self.timeout, timeout_min), self.first_endpoint(pinned), attempt)

    def retry_until(self, deadline: float, first: Endpoint, attempt: Callable[[Endpoint, float], T]) -> T:
        index = self.endpoints.index(first)
        failures: dict[str, str] = {}
        unusable: Counter[Endpoint] = Counter()  # failures that a retry at the same address would repeat
        code = None
        self._close_expired()
        for _ in attempts(deadline):
            if self.closed:
                raise Error("the client is closed")
            endpoint = self.endpoints[index]
            try:
                return attempt(endpoint, deadline)
            except HandlerInterrupt as interrupt:
                raise interrupt.error from interrupt.error.__cause__
            except TRANSIENT_ERRORS as error:
                reraise_from_handler(error)
                # An attempt that the deadline cut short says less than the one before it.
                if endpoint.url not in failures or time.monotonic() < deadline:
                    failures[endpoint.url] = self._redact(str(error))
                    code = error.code if isinstance(error, Error) else None
                if isinstance(error, ssl.SSLCertVerificationError | WrongProtocolError):
                    unusable[endpoint] += 1
            if all(0 < len(each.addresses()) <= unusable[each] for each in self.endpoints):
                break
            self._close_idle(endpoint)
            self._preferred = index = (index + 1) % len(self.endpoints)
        unavailable = UnavailableError("; ".join(f"{url}: {failure}" for url, failure in failures.items()))
        unavailable.code = code
        raise unavailable

    def connect(self, endpoint: Endpoint, deadline: float, pinned: Pinned = None) -> Connection:
        """Return the pinned connection, an idle one, or a new one. The caller closes it, or passes it to post."""
        while connection := pinned.pop() if pinned else self._take_idle(endpoint):
            if connection.endpoint is endpoint and connection.is_reusable():
                connection.deadline = deadline
                return connection
            connection.close()
        endpoint.resolve()
        return Connection(endpoint, self._context, self._socket_timeout_at(endpoint), deadline)

    def _socket_timeout_at(self, endpoint: Endpoint) -> float:
        if self._socket_timeout is not None:
            return self._socket_timeout
        if len(self.endpoints) == 1 and len(endpoint.addresses()) == 1:
            return _SOCKET_TIMEOUT_DEFAULT  # with nowhere else to go, an early retry would only restart a slow request
        return min(_SOCKET_TIMEOUT_DEFAULT, self.timeout / 2)

    def exchange(
        self, connection: Connection, path: str, body: bytes, headers: dict[str, str], pinned: Pinned = None
    ) -> tuple[int, JSON]:
        """Send a request once, release or pin the connection, and return the response's status and body."""
        seconds = max(_GATEWAY_TIME_SHARE * (connection.deadline - time.monotonic()), 0.001)
        common = {"Content-Type": "application/json", "Viewline-Timeout": f"{min(seconds, 86400):.3f}s"}
        try:
            with connection.request("POST", path, {**common, **self.headers, **headers}, body) as response:
                result = read_object(response)
        except BaseException as error:
            connection.abandon(error)
            raise
        if response.will_close:
            connection.close()
        elif pinned is None:
            self.recycle(connection)
        else:
            pinned.append(connection)
        return response.status, result

    def recycle(self, connection: Connection) -> None:
        self._idle[connection.endpoint].append(connection)
        if self.closed:
            self._close_idle(connection.endpoint)

    def post(
        self, connection: Connection, path: str, body: bytes, headers: dict[str, str], pinned: Pinned = None
    ) -> JSON:
        """Exchange a read, a commit or a cancellation, and raise its error."""
        status, result = self.exchange(connection, path, body, headers, pinned)
        if status != 200 or "at" not in result:
            error = self.error(status, result)
            error._status = status
            connection.record_failure(error)
            raise error
        return result

    def read(self, request: JSON, headers: dict[str, str] | None = None, pinned: Pinned = None) -> JSON:
        def attempt(endpoint: Endpoint, deadline: float) -> JSON:
            return self.post(self.connect(endpoint, deadline, pinned), "/v1/read", body, headers or {}, pinned)

        body = encode_request(request)
        return self.retry(attempt, pinned=pinned)

    def error(self, status: int, body: JSON) -> Error:
        """Return the exception for an unsuccessful response, which may come from a reverse proxy."""
        if body.keys() >= {"code", "message", "outcome"}:
            error = from_code(str(body["code"]), self._redact(str(body["message"])))
            error._turn, error._outcome = body.get("turn"), body["outcome"]
            if isinstance(error, DataError) and "key" in body:
                error.key, error.value = decode(body["key"]), decode_optional(body["value"])
                error.truncated = body.get("truncated", False)
            return error
        message = f"the response, with HTTP status {status}, is not from a viewline gateway"
        if 300 <= status < 400:
            return Error(f"{message}; redirects are not followed")
        if status in (413, 414, 431):
            limit = "24 MiB of JSON" if status == 413 else "64 KiB of URL and headers, which include a watch's keys"
            return LimitExceededError(
                f"the request is too large: HTTP status {status}; a gateway accepts {limit}, a proxy possibly less"
            )
        if status in (400, 401, 403, 404, 405):
            return Error(f"{message}; check the URL and its scheme")
        return UnavailableError(message)

    def close(self) -> None:
        self.closed = True
        for endpoint in self.endpoints:
            self._close_idle(endpoint)

    def _redact(self, text: str) -> str:
        return text.replace(self._token, "[token]") if self._token else text

    def _take_idle(self, endpoint: Endpoint) -> Connection | None:
        try:
            return self._idle[endpoint].pop()
        except IndexError as error:
            reraise_from_handler(error)
            return None

    def _close_expired(self) -> None:
        """Close each pool's oldest connections. Requests take the newest, so they never reach those of a past burst."""
        for idle in self._idle.values():
            try:
                while idle and idle[0].is_expired():
                    idle.popleft().close()
            except IndexError as error:  # another thread has emptied the pool
                reraise_from_handler(error)

    def _close_idle(self, endpoint: Endpoint) -> None:
        while connection := self._take_idle(endpoint):
            connection.close()
