"""A transaction's place in the wait queues of hot keys, which a gateway keeps between its requests."""

import http.client
import time

from ._call import Call, reserve_of
from ._commit import Commit, check_access
from ._encoding import JSON
from ._errors import ConflictError, UnavailableError, from_code
from ._signals import HandlerInterrupt, reraise_from_handler
from ._transport import Transport

_HEADER = "Viewline-Turn"
_SEEN_MAX = 1000
_RELEASE_SECONDS_MAX = 1
# A lost turn blocks keys until it expires. A call that has lost this many asks for no more.
_LOSSES_MAX = 2


class Turn:
    """Sends the reads and commits of one call of Client.transact.

    The first run reads without a turn, so a call that only reads never waits. Its commit waits in the queues, and after
    a conflict it keeps the place that it has reached as the turn of the next run.
    """

    def __init__(self, transport: Transport, call: Call) -> None:
        self._transport = transport
        self._call = call
        self._token: str | None = None
        self._reads_wait = False
        self._losses = 0

    def is_held(self) -> bool:
        return self._token is not None

    def read(self, request: JSON) -> JSON:
        """Send a read of the function."""
        self._call.leave_function()
        try:
            if not self._reads_wait:
                return self._transport.read(self._call, request)
            response = self._transport.read(self._call, request, {_HEADER: self._token or "new"})
            self._receive(response.get("turn"))
            return response
        except UnavailableError as error:
            reraise_from_handler(error)
            if not self._call.pinned:  # the gateway has ended the turn, or would not answer a release either
                self._token = None
            raise
        finally:
            self._call.enter_function()

    def commit(self, request: JSON, idempotency_ttl: float) -> int:
        """Return the commit's timestamp."""
        reads = len(request["seen"])
        if reads > _SEEN_MAX:
            message = f"the transaction made {reads} read requests; the limit is {_SEEN_MAX}"
            raise from_code("limit_exceeded", f"{message}, so read several keys at once with get_many or scan")
        check_access(self._transport, self._call, idempotency_ttl)
        if self._token and reads < _SEEN_MAX and self._call.time_left() > 0:
            commit = Commit({**request, "seen": [*request["seen"], self._token]}, idempotency_ttl)
            self._token = None  # the commit ends the turn
            try:
                return commit.send(self._transport, self._call)
            except ConflictError as error:
                reraise_from_handler(error)
                self._receive(error._turn)
                if self._token:
                    raise
        # Without its turn, the transaction can still commit if its reads are valid.
        self.release()
        headers = {_HEADER: "new"} if reads and self._losses < _LOSSES_MAX else {}
        try:
            return Commit(request, idempotency_ttl).send(self._transport, self._call, headers)
        except ConflictError as error:
            reraise_from_handler(error)
            self._token = error._turn
            raise

    def prepare_retry(self) -> None:
        self._reads_wait = self._losses < _LOSSES_MAX

    def release(self) -> None:
        """End the turn, and give up its connection. If the request fails, the turn expires."""
        token, self._token, call = self._token, None, self._call
        try:
            if token and not self._transport.closed:
                # Others are waiting, so this is worth one request even after the deadline.
                seconds = min(max(call.time_left(), reserve_of(call.timeout)), _RELEASE_SECONDS_MAX)
                endpoint = self._transport.first_endpoint(call)
                connection = self._transport.connect(endpoint, time.monotonic() + seconds, call)
                self._transport.exchange(call, connection, "/v1/release", b"", {_HEADER: token})
        except HandlerInterrupt as interrupt:
            raise interrupt.error from interrupt.error.__cause__
        except (OSError, http.client.HTTPException) as error:
            reraise_from_handler(error)
        finally:
            while call.pinned:
                self._transport.recycle(call.pinned.pop())

    def _receive(self, token: str | None) -> None:
        self._token = token
        if not token:
            self._reads_wait, self._losses = False, self._losses + 1
