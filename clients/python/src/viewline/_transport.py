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

from ._call import Call
from ._connection import TRANSIENT_ERRORS, Connection, Endpoint, WrongProtocolError
from ._encoding import JSON, decode, decode_optional
from ._errors import DataError, Error, LimitExceededError, UnavailableError, from_code
from ._signals import HandlerInterrupt, reraise_from_handler

T = TypeVar("T")

# A function can be pickled, but a context cannot.
ContextSource = ssl.SSLContext | Callable[[], ssl.SSLContext]

_REQUEST_BYTES_MAX = 24 << 20
# Longer than a gateway waits for the cluster by default.
_SOCKET_TIMEOUT_DEFAULT = 12
# The code of a request that is still in a queue, where the next copy finds it.
_PENDING = "pending"
_ROUND_TRIP_SAMPLES = 16
TURN_HEADER = "Viewline-Turn"


def attempts(time_left: Callable[[], float], is_urgent: Callable[[], bool] = lambda: False) -> Iterator[None]:
    """Yield at once, and then while time is left, with exponential backoff unless the next attempt is urgent."""
    ceiling = 0.005
    while True:
        yield
        if not is_urgent():
            # SystemRandom differs among processes that have seeded the random module alike.
            time.sleep(max(0, min(random.SystemRandom().uniform(0, ceiling), time_left())))
        if time_left() <= 0:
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
        self._round_trips = deque([0.0], maxlen=_ROUND_TRIP_SAMPLES)

    def __reduce__(self) -> tuple[Any, ...]:
        """Pickle the settings without the connections."""
        if type(self._context_source) is ssl.SSLContext:
            raise TypeError(
                "cannot pickle a client that was given an SSLContext; as ssl_context, pass a function that creates it, "
                "such as functools.partial(ssl.create_default_context, cafile=...)"
            )
        settings = (self.endpoints, self._token, self._context_source, self.timeout, self._socket_timeout)
        return Transport, settings, {"closed": self.closed, "has_access": self.has_access}

    def round_trip(self) -> float:
        """Return the longest duration of the recent successful requests that could not wait for a turn."""
        return max(self._round_trips.copy())

    def first_endpoint(self, call: Call) -> Endpoint:
        return call.pinned[0].endpoint if call.pinned else self.endpoints[self._preferred]

    def retry(self, call: Call, attempt: Callable[[Endpoint, float], T], reserve: float = 0) -> T:
        """Call attempt with a gateway and the deadline. After a transient failure, continue with the next gateway.

        No retry begins in the call's last `reserve` seconds.
        """

        def counted(endpoint: Endpoint, deadline: float) -> T:
            try:
                return attempt(endpoint, deadline)
            except TRANSIENT_ERRORS as error:
                if not isinstance(error, Error) or error.code != _PENDING:
                    call.failures += 1
                raise

        if call.time_left() <= 0:
            raise UnavailableError(call.timeout_message())
        return self.retry_until(call.deadline - reserve, call.deadline, self.first_endpoint(call), counted)

    def retry_until(self, stop: float, deadline: float, first: Endpoint, attempt: Callable[[Endpoint, float], T]) -> T:
        """Make at least one attempt. None begins after stop, and none lasts beyond the deadline."""
        index = self.endpoints.index(first)
        failures: dict[str, str] = {}
        unusable: Counter[Endpoint] = Counter()  # failures that a retry at the same address would repeat
        code = None
        self._close_expired()
        for _ in attempts(lambda: stop - time.monotonic()):
            if self.closed:
                raise Error("the client is closed")
            endpoint = self.endpoints[index]
            try:
                return self._poll(attempt, endpoint, deadline)
            except HandlerInterrupt as interrupt:
                raise interrupt.error from interrupt.error.__cause__
            except TRANSIENT_ERRORS as error:
                reraise_from_handler(error)
                # An attempt that the deadline cut short says less than the one before it.
                if endpoint.url not in failures or time.monotonic() < deadline:
                    failures[endpoint.url] = self._redact(str(error))
                    code = error.code if isinstance(error, Error) else None
                if isinstance(error, Error) and error._final:  # a retry would take a turn that it has no time to use
                    break
                if isinstance(error, ssl.SSLCertVerificationError | WrongProtocolError):
                    unusable[endpoint] += 1
            if all(0 < len(each.addresses()) <= unusable[each] for each in self.endpoints):
                break
            self._close_idle(endpoint)
            self._preferred = index = (index + 1) % len(self.endpoints)
        unavailable = UnavailableError("; ".join(f"{url}: {failure}" for url, failure in failures.items()))
        unavailable.code = code
        raise unavailable

    def _poll(self, attempt: Callable[[Endpoint, float], T], endpoint: Endpoint, deadline: float) -> T:
        """Repeat an attempt for as long as its gateway keeps it in a queue."""
        while True:
            try:
                return attempt(endpoint, deadline)
            except UnavailableError as error:
                reraise_from_handler(error)
                if error.code != _PENDING or self.closed:
                    raise

    def connect(self, endpoint: Endpoint, deadline: float, call: Call | None = None) -> Connection:
        """Return the pinned connection, an idle one, or a new one. The caller closes it, or passes it to post."""
        timeout = call.timeout if call else self.timeout
        while connection := call.pinned.pop() if call and call.pinned else self._take_idle(endpoint):
            if connection.endpoint is endpoint and connection.is_reusable():
                connection.timeout, connection.deadline = self._socket_timeout_at(endpoint, timeout), deadline
                return connection
            connection.close()
        endpoint.resolve()
        return Connection(endpoint, self._context, self._socket_timeout_at(endpoint, timeout), deadline)

    def _socket_timeout_at(self, endpoint: Endpoint, timeout: float) -> float:
        if self._socket_timeout is not None:
            return self._socket_timeout
        if len(self.endpoints) == 1 and len(endpoint.addresses()) == 1:
            return _SOCKET_TIMEOUT_DEFAULT  # with nowhere else to go, an early retry would only restart a slow request
        return min(_SOCKET_TIMEOUT_DEFAULT, timeout / 2)

    def exchange(
        self, call: Call, connection: Connection, path: str, body: bytes, headers: dict[str, str]
    ) -> tuple[int, JSON]:
        """Send a request once, release or pin the connection, and return the response's status and body."""
        common = {"Content-Type": "application/json", **call.headers(connection)}
        sent = time.monotonic()
        try:
            with connection.request("POST", path, {**common, **self.headers, **headers}, body) as response:
                result = read_object(response)
        except BaseException as error:
            connection.abandon(error)
            raise
        if response.status == 200 and path != "/v1/commit" and TURN_HEADER not in headers:
            self._round_trips.append(time.monotonic() - sent)
        if response.will_close:
            connection.close()
        elif result.get("turn") or result.get("code") == _PENDING:
            call.pinned.append(connection)
        else:
            self.recycle(connection)
        return response.status, result

    def recycle(self, connection: Connection) -> None:
        self._idle[connection.endpoint].append(connection)
        if self.closed:
            self._close_idle(connection.endpoint)

    def post(self, call: Call, connection: Connection, path: str, body: bytes, headers: dict[str, str]) -> JSON:
        """Exchange a read, a commit or a cancellation, and raise its error."""
        status, result = self.exchange(call, connection, path, body, headers)
        if status != 200 or "at" not in result:
            error = self.error(status, result)
            error._status = status
            if error.code != _PENDING and not error._final:
                connection.record_failure(error)
            raise error
        return result

    def read(self, call: Call, request: JSON, headers: dict[str, str] | None = None) -> JSON:
        def attempt(endpoint: Endpoint, deadline: float) -> JSON:
            return self.post(call, self.connect(endpoint, deadline, call), "/v1/read", body, headers or {})

        body = encode_request(request)
        return self.retry(call, attempt)

    def error(self, status: int, body: JSON) -> Error:
        """Return the exception for an unsuccessful response, which may come from a reverse proxy."""
        if body.keys() >= {"code", "message", "outcome"}:
            error = from_code(str(body["code"]), self._redact(str(body["message"])))
            error._turn, error._outcome, error._final = body.get("turn"), body["outcome"], bool(body.get("final"))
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
