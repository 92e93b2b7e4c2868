"""Detects a load balancer that spreads the requests of a turn over several gateways.

A lost turn blocks its keys until it expires, so such a client is much faster without turns. Its pending requests still
reach other gateways, which is harmless: the abandoned copy holds no turn, and the next one has the call's age.
"""

import itertools
import logging
import math

# This many losses pause the turns, and each further loss pauses them for twice as long.
_LOSSES_MAX = 3
_PAUSE_SECONDS_MIN, _PAUSE_SECONDS_MAX = 60, 960
# The losses are forgotten once this many consecutive requests have found their turn.
_STREAK_MIN = 16

_WARNING = (
    "viewline: transactions keep losing their turns at hot keys, probably because a load balancer spreads the requests "
    "of one connection over several gateways. While that lasts, this client uses plain retries, which are slower. "
    'Send each connection to one gateway (in nginx, with "hash $connection;"), or pass turns=False to Client.'
)


class Affinity:
    """Decides whether a client asks for turns. It has no lock; a race only changes the start or length of a pause."""

    def __init__(self, enabled: bool) -> None:
        self._enabled = enabled
        self._losses = 0
        self._streak = 0
        self._lost_at = -math.inf
        self._paused_until = -math.inf
        self._next_pause = _PAUSE_SECONDS_MIN
        self._pauses = itertools.count()

    def __reduce__(self) -> tuple[type["Affinity"], tuple[bool]]:
        """Pickle only the setting, because the monotonic clock differs in another process."""
        return Affinity, (self._enabled,)

    def allows_turns(self, now: float) -> bool:
        return self._enabled and now >= self._paused_until

    def record_found(self) -> None:
        """Note that a request has found its turn."""
        self._streak += 1
        if self._streak >= _STREAK_MIN:
            self._losses = 0
            self._next_pause = _PAUSE_SECONDS_MIN

    def record_loss(self, received_at: float, now: float) -> None:
        """Note that a gateway did not know a token, although no request had failed and the turn had not expired."""
        self._streak = 0
        # A gateway that restarts behind a proxy loses all its turns at once, which counts as one loss.
        if received_at < self._lost_at or not self.allows_turns(now):
            return
        self._lost_at = now
        self._losses += 1
        if self._losses < _LOSSES_MAX:
            return
        self._paused_until = now + self._next_pause
        self._next_pause = min(2 * self._next_pause, _PAUSE_SECONDS_MAX)
        if next(self._pauses) == 0:
            # Not warnings.warn, which a filter could turn into an exception in the middle of a transaction.
            logging.getLogger("viewline").warning(_WARNING)
