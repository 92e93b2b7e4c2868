"""The client, and its loop that retries transactions."""

import copy
import functools
import inspect
import math
import operator
import re
import ssl
from collections.abc import Callable, Iterable
from datetime import timedelta
from typing import Concatenate, ParamSpec, TypeVar, cast

from ._affinity import Affinity
from ._call import Call, reserve_of
from ._commit import Commit
from ._connection import Endpoint
from ._encoding import JSON, to_bytes, to_keys
from ._errors import (
    ConditionFailedError,
    ConflictError,
    Error,
    OutcomeUnknownError,
    SnapshotTooOldError,
    from_code,
)
from ._hot_keys import HotKeys
from ._read import Item, Reader, Scan, Snapshot, Source, read_keys, read_range
from ._signals import reraise_from_handler
from ._transaction import Transaction
from ._transport import Transport, attempts, default_context
from ._turn import Turn
from ._watch import Watch

P = ParamSpec("P")
T = TypeVar("T")

# After this many runs, the function's time counts toward the timeout. Turns let a slow function commit in fewer, and
# one that can never commit must not run for ever.
_RUNS_MIN = 8


def _run(
    call: Call,
    tx: Transaction,
    function: Callable[Concatenate[Transaction, P], T],
    /,
    *args: P.args,
    **kwargs: P.kwargs,
) -> tuple[T, JSON | None]:
    """Run a transaction's function once, and return its result and the request that commits it."""
    call.enter_function()
    try:
        result = function(tx, *args, **kwargs)
    finally:
        request = tx._end()
        call.leave_function()
    if inspect.iscoroutine(result) or inspect.isgenerator(result) or inspect.isasyncgen(result):
        raise TypeError("a transaction function must not return a coroutine or generator")
    return result, request


class Client(Reader):
    """A client of one cluster. Threads and forked processes may share it. It connects at the first request.

    A pickled client has the same settings, including the token, and its own connections.

    Args:
        gateways: One URL or several. The client stays with a gateway until it fails, and then uses the next.
            Each address of a host name counts as a gateway.
        token: A token from `viewline user token`.
        ssl_context: The TLS settings for https URLs. By default, the system's authorities are trusted. To pickle the
            client, pass a function that returns the context.
        timeout: Seconds that a call may wait in total, without the time of its function. See also within.
        socket_timeout: Seconds of silence after which a request is retried at the next gateway. The default is 12, but
            at most half of timeout if there are several gateways.
        idempotency_ttl: Seconds for which the cluster must remember a commit's result. Retries stop after half of it.
        allow_plaintext_token: Send the token even to http URLs that are not on loopback.
        turns: Let transactions take turns at hot keys. Otherwise they retry with backoff, as they also do while a load
            balancer spreads the requests of their turns over several gateways.
    """

    def __init__(
        self,
        gateways: str | Iterable[str],
        *,
        token: str | None = None,
        ssl_context: ssl.SSLContext | Callable[[], ssl.SSLContext] | None = None,
        timeout: float = 30,
        socket_timeout: float | None = None,
        idempotency_ttl: float = 600,
        allow_plaintext_token: bool = False,
        turns: bool = True,
    ) -> None:
        endpoints = [Endpoint(url) for url in ([gateways] if isinstance(gateways, str) else gateways)]
        if len({endpoint.tls for endpoint in endpoints}) != 1:
            raise ValueError("give at least one gateway URL, and the same scheme in all")
        durations = [timeout, idempotency_ttl] + ([] if socket_timeout is None else [socket_timeout])
        if not all(0 < seconds < math.inf for seconds in durations):
            raise ValueError("timeout, socket_timeout and idempotency_ttl must be positive and finite")
        if token is not None:
            token = token.strip()
            if not re.fullmatch(r"[!-~]+", token):  # http.client would quote it in its own error
                raise ValueError("the token is empty or has invalid characters")
        if endpoints[0].tls:
            ssl_context = ssl_context or default_context
        elif ssl_context:
            raise ValueError("ssl_context needs https URLs")
        elif token and not allow_plaintext_token and not all(endpoint.is_loopback() for endpoint in endpoints):
            raise ValueError("a token needs https URLs, loopback addresses, or allow_plaintext_token=True")
        self._transport = Transport(endpoints, token, ssl_context, timeout, socket_timeout)
        self._idempotency_ttl = idempotency_ttl
        self._hot_keys = HotKeys()
        self._affinity = Affinity(turns)
        self._hard_timeout: float | None = None
        self._is_raw = False

    def within(self, seconds: float) -> "Client":
        """Return a client on which each call has this hard deadline instead of timeout, including its function's time.

        A function is not interrupted, but no read or commit is sent after the deadline. A commit that is in flight
        raises OutcomeUnknownError and may take effect later, so a deadline cannot replace a lock's condition.

        The two clients share their connections, so closing one closes both.
        """
        if not 0 < seconds < math.inf:
            raise ValueError("seconds must be positive and finite")
        limited = copy.copy(self)
        limited._hard_timeout = seconds
        return limited

    def raw(self) -> "Client":
        """Return a client that may write the keys of a table or a tree, which can damage it.

        Other clients raise OperationFailedError for those. The two clients share their connections.
        """
        unchecked = copy.copy(self)
        unchecked._is_raw = True
        return unchecked

    def transact(self, function: Callable[Concatenate[Transaction, P], T], /, *args: P.args, **kwargs: P.kwargs) -> T:
        """Call function(tx, *args, **kwargs), commit its reads and writes atomically, and return its result.

        The function runs again after a conflict, so it must have no side effects. An exception aborts the transaction.
        """
        call = self._begin_call()
        turn = Turn(self._transport, call, self._hot_keys, self._affinity)
        # A run that begins later would probably be cut off during its commit, and leave the outcome unknown.
        run_seconds_min = reserve_of(call.timeout) / 2
        failure: Error
        try:
            for runs, _ in enumerate(attempts(lambda: call.time_left() - run_seconds_min, turn.is_held), 1):
                tx = Transaction(turn.read)
                try:
                    result, request = _run(call, tx, function, *args, **kwargs)
                    if request and self._is_raw:
                        request["raw"] = True
                    if request:
                        tx._timestamp = turn.commit(request, self._idempotency_ttl)
                    return result
                except (ConflictError, SnapshotTooOldError) as error:
                    reraise_from_handler(error)
                    failure = error
                if runs >= _RUNS_MIN and call.age() >= call.timeout:
                    failure.args = (f"{failure}; after {runs} runs, {call.timeout_message()}",)
                    break
                turn.prepare_retry()
        finally:
            turn.end_call()
        raise failure

    def resolve(self, error: OutcomeUnknownError) -> bool:
        """Send a commit with an unknown outcome again, and report whether it has taken effect.

        True means that it applied once, earlier or now. False means that it never will. This raises OutcomeUnknownError
        again while the cluster is unreachable, and always once half of idempotency_ttl has passed since the commit.
        """
        try:
            cast(Commit, error._commit).send(self._transport, self._begin_call())
        except OutcomeUnknownError:
            raise
        except Error as failure:
            reraise_from_handler(failure)
            return False
        return True

    def put(
        self,
        key: str | bytes,
        value: str | bytes,
        *,
        ttl: float | timedelta | None = None,
        version: int | None = None,
    ) -> int:
        """Set a key's value, and return its new version. With a ttl, the key expires after that many seconds.

        With a version, raise ConditionFailedError unless the key has it; 0 requires the key to be absent.
        """

        def write(tx: Transaction) -> Transaction:
            if version is not None:
                tx.expect_version(key, version)
            tx.put(key, value, ttl=ttl)
            return tx

        return cast(int, self.transact(write).timestamp)

    def delete(self, key: str | bytes) -> None:
        """Delete a key, if it exists."""
        self.transact(Transaction.delete, key)

    def pop(self, key: str | bytes, *, version: int | None = None) -> Item | None:
        """Delete a key and return what it had, or None if it was absent. A version is a condition, as for put."""
        return self.transact(Transaction._pop, key, version)

    def add(self, key: str | bytes, number: int, *, lower: int | None = None, upper: int | None = None) -> None:
        """Add to a 64-bit integer in decimal text. An absent key counts as 0. Transaction.add describes the bounds."""
        self.transact(Transaction.add, key, number, lower=lower, upper=upper)

    def compare_and_set(
        self,
        key: str | bytes,
        expected: str | bytes | None,
        value: str | bytes | None,
        *,
        ttl: float | timedelta | None = None,
    ) -> bool:
        """Write a key if it has the expected value, and report whether it had. None stands for an absent key."""

        def write(tx: Transaction) -> None:
            tx.expect(key, expected)
            if value is None:
                tx.delete(key)
            else:
                tx.put(key, value, ttl=ttl)

        try:
            self.transact(write)
        except ConditionFailedError as error:
            reraise_from_handler(error)
            return False
        return True

    def snapshot(self, *, at: int | None = None) -> Snapshot:
        """Return the store as it is now, or as it was at the timestamp of an earlier snapshot or event."""
        return Snapshot(self._read, int(self._read({})["at"]) if at is None else operator.index(at))

    def watch(
        self,
        *keys: str | bytes,
        prefix: str | bytes | Iterable[str | bytes] = (),
        after: int | None = None,
        progress: bool = False,
    ) -> Watch:
        """Watch keys, and one or several prefixes, from now or after a timestamp. It has started when this returns.

        With progress, the watch also returns an event without changes every few seconds.
        """
        prefixes = to_keys([prefix] if isinstance(prefix, str | bytes) else prefix)
        selectors = [("key", to_bytes(key)) for key in keys] + [("prefix", each) for each in prefixes]
        if not selectors:
            raise from_code("invalid", 'give at least one key or prefix; for all keys, use prefix=""')
        after = None if after is None else operator.index(after)
        return Watch(self._transport, self._begin_call, selectors, after, progress)

    def close(self) -> None:
        """Close the connections. Watches that are being read end within a few seconds."""
        self._transport.close()

    def __enter__(self) -> "Client":
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"viewline.Client({[endpoint.url for endpoint in self._transport.endpoints]})"

    def _begin_call(self) -> Call:
        return Call(self._hard_timeout or self._transport.timeout, is_hard=self._hard_timeout is not None)

    def _read(self, request: JSON) -> JSON:
        return self._transport.read(self._begin_call(), request)

    def _get(self, keys: list[bytes]) -> list[bytes | None]:
        return read_keys(self._read, keys)

    def _scan(self, scan: Scan) -> Source:
        snapshot: JSON = {}

        def read(request: JSON) -> JSON:
            response = self._read({**request, **snapshot})
            snapshot["at"] = response["at"]
            return response

        return functools.partial(read_range, read)
