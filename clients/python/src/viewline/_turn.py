"""A transaction's place in the wait queues of hot keys, which a gateway keeps between its requests."""

import http.client
import time

from ._affinity import Affinity
from ._call import Call, reserve_of
from ._commit import Commit, check_access
from ._encoding import JSON
from ._errors import ConflictError, LimitExceededError, UnavailableError, from_code
from ._hot_keys import HotKeys
from ._signals import HandlerInterrupt, reraise_from_handler
from ._transport import TURN_HEADER, Transport

_SEEN_MAX = 10_000
_RELEASE_SECONDS_MAX = 1
# A lost turn blocks keys until it expires. A call that has lost this many, for any reason, asks for no more.
_LOSSES_MAX = 2
# A gateway keeps an idle turn for 10 s. The rest is a margin for the delays of a response and the next request.
_IDLE_SECONDS_MAX = 5
# A first run that has read more keys than this, or a range, begins no turn.
_REREAD_KEYS_MAX = 64


def _keys_of(request: JSON) -> list[str]:
    return [key["base64"] for key in request.get("keys", ())]


def _version_of(item: JSON) -> tuple[str | None, str | None]:
    return item.get("version"), item.get("expires")


class Turn:
    """Sends the reads and commits of one call of Client.transact.

    The first run asks for a turn only at a key that HotKeys names. Otherwise its commit waits in the queues, and after
    a conflict it keeps the place that it has reached as the turn of the next run.
    """

    def __init__(self, transport: Transport, call: Call, hot_keys: HotKeys, affinity: Affinity) -> None:
        self._transport = transport
        self._call = call
        self._hot_keys = hot_keys
        self._affinity = affinity
        self._token: str | None = None
        # The time and the call's failures when the token arrived.
        self._received_at = 0.0
        self._failures = 0
        self._reads_wait = False
        self._losses = 0
        # The keys that this run and the previous one have read, in base64.
        self._versions: dict[str, object] = {}
        self._previous_versions: dict[str, object] = {}
        self._may_begin = True  # the first run can still begin a turn
        self._only_reads = True  # no run has reached its commit
        self._refusal: UnavailableError | None = None  # of a turn that the call needs only if it writes

    def is_held(self) -> bool:
        return self._token is not None

    def read(self, request: JSON) -> JSON:
        """Send a read of the function."""
        self._call.leave_function()
        try:
            response = self._try_read_in_turn(request) or self._transport.read(self._call, request)
        finally:
            self._call.enter_function()
        self._versions.update(zip(_keys_of(request), map(_version_of, response["keys"]), strict=True))
        if "ranges" in request or len(self._versions) > _REREAD_KEYS_MAX:
            self._may_begin = False
        return response

    def _try_read_in_turn(self, request: JSON) -> JSON | None:
        """Return None if the read must do without a turn."""
        if not self._token and not self._may_ask():
            return None
        try:
            if self._reads_wait:
                return self._read_in_turn(request)
            if self._may_begin and self._hot_keys.need_turn(_keys_of(request)):
                return self._begin(request)
        except UnavailableError as error:
            reraise_from_handler(error)
            if not self._call.pinned:  # the gateway has ended the turn, or would not answer a release either
                self._token = None
            if not self._only_reads or error.code != "overloaded" or self._call.time_left() <= 0:
                raise
            self._reads_wait, self._refusal = False, error
        return None

    def _read_in_turn(self, request: JSON) -> JSON:
        is_fresh = self._is_fresh()
        response = self._transport.read(self._call, request, {TURN_HEADER: self._token or "new"})
        self._receive(response.get("turn"), is_fresh)
        return response

    def _begin(self, request: JSON) -> JSON | None:
        """Begin a turn in the first run.

        The hot key changes during the wait, so the run needs a later snapshot than that of its earlier reads. The
        request repeats those, and the run moves to the new snapshot only if they have the same results there.
        """
        self._may_begin = False
        earlier = [{"base64": key} for key in self._versions]
        try:
            response = self._read_in_turn({"keys": earlier + request["keys"]})
        except LimitExceededError as error:
            reraise_from_handler(error)
            return None
        if list(map(_version_of, response["keys"][: len(earlier)])) != list(self._versions.values()):
            self.release()  # others must not wait for a run that will conflict
            return None
        self._reads_wait = self.is_held()
        return {**response, "keys": response["keys"][len(earlier) :]}

    def commit(self, request: JSON, idempotency_ttl: float) -> int:
        """Return the commit's timestamp."""
        self._only_reads = False
        if self._refusal:
            raise self._refusal
        self._hot_keys.record_conflict(
            key for key, version in self._previous_versions.items() if self._versions.get(key, version) != version
        )
        reads = len(request["seen"])
        if reads > _SEEN_MAX:
            message = f"the transaction made {reads} read requests; the limit is {_SEEN_MAX}"
            raise from_code("limit_exceeded", f"{message}, so read several keys at once with get_many or scan")
        check_access(self._transport, self._call, idempotency_ttl)
        if self._token and reads < _SEEN_MAX and self._call.time_left() > 0:
            commit = Commit({**request, "seen": [*request["seen"], self._token]}, idempotency_ttl)
            is_fresh = self._is_fresh()
            self._token = None  # the commit ends the turn
            try:
                timestamp = commit.send(self._transport, self._call)
            except ConflictError as error:
                reraise_from_handler(error)
                self._receive(error._turn, is_fresh)
                if self._token:
                    raise
            else:
                self._affinity.record_found()
                return timestamp
        # Without its turn, the transaction can still commit if its reads are valid.
        self.release()
        headers = {TURN_HEADER: "new"} if reads and self._may_ask() else {}
        try:
            return Commit(request, idempotency_ttl).send(self._transport, self._call, headers)
        except ConflictError as error:
            reraise_from_handler(error)
            self._hold(error._turn)
            raise

    def prepare_retry(self) -> None:
        self._may_begin = False
        self._reads_wait = True
        self._previous_versions, self._versions = self._versions, {}

    def end_call(self) -> None:
        if self._only_reads:
            self._hot_keys.record_reader(self._versions)
        self.release()

    def release(self) -> None:
        """End the turn, and give up its connection. If the request fails, the turn expires."""
        token, self._token, call = self._token, None, self._call
        try:
            if token and not self._transport.closed:
                # Others are waiting, so this is worth one request even after the deadline.
                deadline = call.cleanup_deadline(self._transport.round_trip())
                deadline = min(deadline, time.monotonic() + _RELEASE_SECONDS_MAX)
                connection = self._transport.connect(self._transport.first_endpoint(call), deadline, call)
                self._transport.exchange(call, connection, "/v1/release", b"", {TURN_HEADER: token})
        except HandlerInterrupt as interrupt:
            raise interrupt.error from interrupt.error.__cause__
        except (OSError, http.client.HTTPException) as error:
            reraise_from_handler(error)
        finally:
            while call.pinned:
                self._transport.recycle(call.pinned.pop())

    def _may_ask(self) -> bool:
        return self._losses < _LOSSES_MAX and self._affinity.allows_turns(time.monotonic())

    def _is_fresh(self) -> bool:
        """Report whether the call has a turn that has not been idle for long enough to expire."""
        return self.is_held() and time.monotonic() - self._received_at < _IDLE_SECONDS_MAX

    def _may_have_ended(self) -> bool:
        """Report whether a failed request, or the approach of the deadline, may have ended the turn."""
        return self._call.failures != self._failures or self._call.time_left() < 2 * reserve_of(self._call.timeout)

    def _hold(self, token: str | None) -> None:
        self._token = token
        self._received_at = time.monotonic()
        self._failures = self._call.failures

    def _receive(self, token: str | None, was_fresh: bool) -> None:
        """Take the token of a response. was_fresh is the result of _is_fresh before the request."""
        if was_fresh and token:
            self._affinity.record_found()
        elif was_fresh and not self._may_have_ended():
            self._affinity.record_loss(self._received_at, time.monotonic())
        self._hold(token)
        if not token:
            self._reads_wait, self._losses = False, self._losses + 1
