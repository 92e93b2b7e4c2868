"""The deadline and the age that all requests of one call share.

Every wait ends at the deadline. Only cleanup, which cancels a commit or releases a turn, gets one round trip more.
"""

import secrets
import time
from collections import deque

from ._connection import Connection

# A gateway may use all of a call's time but this share, or these seconds. The rest is for its response to arrive, and
# for cancelling a commit that it has refused.
_RESERVE_SHARE, _RESERVE_SECONDS_MAX = 0.1, 2
# The bounds of a round trip's estimate. The lower one allows for the scheduler, and for a client without measurements.
_ROUND_TRIP_SECONDS_MIN, _ROUND_TRIP_SECONDS_MAX = 0.05, 2


def reserve_of(seconds: float) -> float:
    return min(_RESERVE_SHARE * seconds, _RESERVE_SECONDS_MAX)


class Call:
    """One call of a Client's method. Unless its deadline is hard, the time in its function postpones the deadline."""

    def __init__(self, timeout: float, is_hard: bool = False) -> None:
        self.timeout = timeout
        self.is_hard = is_hard
        # The connection to a gateway that has state of the call. A load balancer may send another one elsewhere.
        self.pinned: deque[Connection] = deque()
        self.failures = 0  # the attempts of its requests that have failed transiently
        self._id = secrets.token_hex(8)
        self._began = self._function_began = self._function_ended = time.monotonic()
        self.deadline = self._began + timeout
        self._function_seconds = 0.0

    def age(self) -> float:
        return time.monotonic() - self._began

    def time_left(self) -> float:
        return self.deadline - time.monotonic()

    def cleanup_deadline(self, round_trip: float) -> float:
        """Return when all cleanup must end. If the function has overrun the deadline, its end counts instead."""
        overtime_max = reserve_of(self.timeout) if self.is_hard else _ROUND_TRIP_SECONDS_MAX
        return max(self.deadline, self._function_ended) + min(max(round_trip, _ROUND_TRIP_SECONDS_MIN), overtime_max)

    def enter_function(self) -> None:
        self._function_began = time.monotonic()

    def leave_function(self) -> None:
        self._function_ended = time.monotonic()
        self._function_seconds += self._function_ended - self._function_began
        if not self.is_hard:
            self.deadline += self._function_ended - self._function_began

    def timeout_message(self) -> str:
        message = f"the call's timeout of {self.timeout:g} s has passed"
        if self._function_seconds > reserve_of(self.timeout) and (self.is_hard or self.time_left() > 0):
            return f"{message}, and its function ran for {self._function_seconds:.3f} s"
        return message

    def headers(self, connection: Connection) -> dict[str, str]:
        """Describe the call to a gateway."""
        left, silence = min(connection.deadline - time.monotonic(), 86400), min(connection.timeout, 86400)
        fields = f"id={self._id}, age={self.age():.6f}s, poll={silence - reserve_of(silence):.3f}s"
        return {
            "Viewline-Timeout": f"{max(left - reserve_of(left), 0.001):.3f}s",
            "Viewline-Call": fields if self.is_hard else f"{fields}, excludes-function",
        }
