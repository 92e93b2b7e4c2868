"""A transaction's place in the wait queues of hot keys, which a gateway keeps between its requests."""

import http.client
import time
from collections import deque

from ._commit import Commit, check_access
from ._connection import Connection
from ._encoding import JSON
from ._errors import ConflictError, from_code
from ._signals import HandlerInterrupt, reraise_from_handler
from ._transport import Transport

_HEADER = "Viewline-Turn"
_SEEN_MAX = 1000
_RELEASE_SECONDS = 1


class Turn:
    """Sends the reads and commits of one call of Client.transact."""

    def __init__(self, transport: Transport, wanted: bool) -> None:
        self._transport = transport
        self._token: str | None = None
        self._lost = False
        # A load balancer may send another connection to another gateway.
        self._pinned: deque[Connection] = deque()
        self.wanted = wanted

    def is_held(self) -> bool:
        return self._token is not None

    def read(self, request: JSON) -> JSON:
        if not self.wanted:
            return self._transport.read(request)
        response = self._transport.read(request, {_HEADER: self._token or "new"}, self._pinned)
        self._receive(response.get("turn"))
        return response

    def commit(self, request: JSON, idempotency_ttl: float) -> int:
        """Return the commit's timestamp."""
        reads = len(request["seen"])
        if reads > _SEEN_MAX:
            message = f"the transaction made {reads} read requests; the limit is {_SEEN_MAX}"
            raise from_code("limit_exceeded", f"{message}, so read several keys at once with get_many or scan")
        check_access(self._transport, idempotency_ttl)
        if self._token and reads < _SEEN_MAX:
            commit = Commit({**request, "seen": [*request["seen"], self._token]}, idempotency_ttl)
            self._token = None  # the commit ends the turn
            try:
                return commit.send(self._transport, self._pinned)
            except ConflictError as error:
                reraise_from_handler(error)
                self._receive(error._turn)
                if self._token:
                    raise
        # Without its turn, the transaction can still commit if its reads are valid.
        self.release()
        return Commit(request, idempotency_ttl).send(self._transport)

    def prepare_retry(self) -> None:
        """Ask for a turn in the next run, unless this one lost its own. A lost turn blocks keys until it expires."""
        self.wanted, self._lost = not self._lost, False

    def release(self) -> None:
        """End the turn, and give up its connection. If the request fails, the turn expires."""
        token, self._token = self._token, None
        try:
            if token and not self._transport.closed:
                endpoint = self._transport.first_endpoint(self._pinned)
                connection = self._transport.connect(endpoint, time.monotonic() + _RELEASE_SECONDS, self._pinned)
                self._transport.exchange(connection, "/v1/release", b"", {_HEADER: token})
        except HandlerInterrupt as interrupt:
            raise interrupt.error from interrupt.error.__cause__
        except (OSError, http.client.HTTPException) as error:
            reraise_from_handler(error)
        finally:
            while self._pinned:
                self._transport.recycle(self._pinned.pop())

    def _receive(self, token: str | None) -> None:
        self._token = token
        if not token:
            self.wanted, self._lost = False, True
