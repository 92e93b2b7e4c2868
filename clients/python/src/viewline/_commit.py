"""A commit that takes effect at most once, however often it is sent.

A proxy may repeat a request, before or after the copy whose response arrives here. So a refusal says nothing about the
commit. Only the record of its idempotency key does: either it has a result, or the client cancels the key.
"""

import functools
import secrets
import time

from ._call import Call, reserve_of
from ._connection import Endpoint, WrongProtocolError
from ._encoding import JSON
from ._errors import DeniedError, Error, LimitExceededError, OutcomeUnknownError, UnavailableError
from ._signals import reraise_from_handler
from ._transport import Transport, encode_request

_KEY_REUSED = "idempotency_key_reused"
# Every release of the gateway ensures that these results hold for all copies of a request. _KEY_REUSED does not: a
# proxy may have changed the bytes of a copy that has committed.
_REJECTIONS = {"conflict", "condition_failed", "operation_failed", "out_of_bounds", "limit_exceeded"}


def _is_rejection(error: Error) -> bool:
    return error.code in _REJECTIONS and error._outcome == "not_applied"


def _new_key(idempotency_ttl: float) -> dict[str, str]:
    return {"Idempotency-Key": secrets.token_hex(16), "Idempotency-TTL": f"{idempotency_ttl:.9f}s"}


def _cancel(transport: Transport, call: Call, headers: dict[str, str], endpoint: Endpoint, deadline: float) -> None:
    """Ensure that no request with an idempotency key has committed, and that none will."""
    transport.post(call, transport.connect(endpoint, deadline, call), "/v1/cancel", b"", headers)


def check_access(transport: Transport, call: Call, idempotency_ttl: float) -> None:
    """Raise the error of a client that may not write idempotency records, unless it is known that it may.

    Such a client cannot cancel a key. If it sent a commit, the refusal would leave the outcome unknown.
    """
    if transport.has_access:
        return
    try:
        transport.retry(call, functools.partial(_cancel, transport, call, _new_key(idempotency_ttl)))
    except LimitExceededError as error:  # a shard is full, but the commit may need only others
        reraise_from_handler(error)
    transport.has_access = True


class Commit:
    def __init__(self, request: JSON, idempotency_ttl: float) -> None:
        self._body = encode_request(request)
        self._headers = _new_key(idempotency_ttl)
        self._copies_in_doubt = 0
        # A copy that arrives after the record has expired would apply again. Half the TTL is a margin for its delay.
        # Both clocks count: the monotonic one stops while the machine sleeps, and the wall clock can be set back.
        self._monotonic_limit = time.monotonic() + idempotency_ttl / 2
        self._wall_limit = time.time() + idempotency_ttl / 2
        self._idempotency_ttl = idempotency_ttl

    def send(self, transport: Transport, call: Call, headers: dict[str, str] | None = None) -> int:
        """Return the commit's timestamp. Raise OutcomeUnknownError, or an error that proves that it had no effect."""
        refusals: dict[Endpoint, Error] = {}  # the latest is last
        reserve = reserve_of(2 * call.time_left())  # a cancellation may need a connection and several requests

        def send_copy(endpoint: Endpoint, deadline: float) -> int:
            if refusals:  # a slow retry must not use up the time for the cancellation
                deadline -= reserve
            return self._send_copy(transport, call, headers or {}, refusals, endpoint, deadline)

        try:
            return transport.retry(call, send_copy, reserve)
        except Error as error:
            reraise_from_handler(error)
            if _is_rejection(error) or not self._copies_in_doubt:
                raise
            if not refusals:  # a cancellation would get no answer either
                raise self._unknown(error) from error
            endpoint, refusal = refusals.popitem()
            failure = error if error.code == refusal.code else refusal
        if failure.code == "overloaded" and self._seconds_left() < call.time_left():
            failure.args = (f"{failure}; a commit may wait for half of idempotency_ttl ({self._idempotency_ttl:g} s)",)
        timestamp = self._settle(transport, call, endpoint, failure)
        if timestamp is not None:
            return timestamp
        if self._seconds_left() < -self._idempotency_ttl / 4:  # the record of a copy may have expired
            raise self._unknown(failure) from failure
        raise failure

    def _settle(self, transport: Transport, call: Call, first: Endpoint, failure: Error) -> int | None:
        """Cancel the commit and return None. If a copy came first, return its timestamp or raise its rejection."""
        stop, deadline = call.deadline, call.cleanup_deadline(transport.round_trip())
        try:
            transport.retry_until(stop, deadline, first, functools.partial(_cancel, transport, call, self._headers))
        except Error as error:
            reraise_from_handler(error)
            if isinstance(error, DeniedError):
                transport.has_access = False
            if error.code != _KEY_REUSED:
                raise self._unknown(failure) from error
        else:
            return None
        try:
            return transport.retry_until(
                stop, deadline, first, functools.partial(self._send_copy, transport, call, {}, {})
            )
        except Error as error:
            reraise_from_handler(error)
            if _is_rejection(error):
                raise
            raise self._unknown(failure) from error

    def _unknown(self, failure: Error) -> OutcomeUnknownError:
        unknown = OutcomeUnknownError(f"the commit may have taken effect: {failure}")
        unknown.code = failure.code
        unknown._commit = self
        return unknown

    def _seconds_left(self) -> float:
        """Return how much longer a copy may be sent."""
        return min(self._monotonic_limit - time.monotonic(), self._wall_limit - time.time())

    def _send_copy(
        self,
        transport: Transport,
        call: Call,
        headers: dict[str, str],
        refusals: dict[Endpoint, Error],
        endpoint: Endpoint,
        deadline: float,
    ) -> int:
        remaining = self._seconds_left()
        if remaining <= 0:
            raise Error("half of idempotency_ttl has passed, so the commit cannot safely be sent again")
        connection = transport.connect(endpoint, min(deadline, time.monotonic() + remaining), call)
        self._copies_in_doubt += 1
        try:
            return int(transport.post(call, connection, "/v1/commit", self._body, {**self._headers, **headers})["at"])
        except WrongProtocolError:
            self._copies_in_doubt -= 1
            raise
        except Error as error:
            if error.code == "overloaded" or not isinstance(error, UnavailableError):
                refusals.pop(endpoint, None)
                refusals[endpoint] = error
            raise
