"""Keeps the exceptions of the program's signal handlers apart from the client's own.

Python raises a handler's exception in whatever code the main thread is running. A TimeoutError from a SIGALRM handler
then has the same type as a socket's timeout. So every except clause that does not raise again must first call
reraise_from_handler.
"""

import itertools
import signal
import sys
import traceback
from types import FrameType


class HandlerInterrupt(BaseException):
    """Carries a handler's exception through http.client, which would catch some types. Transport.retry unwraps it."""

    def __init__(self, error: Exception) -> None:
        self.error = error


def is_from_handler(error: BaseException) -> bool:
    """Report whether an exception has passed through a signal handler on its way to the clause that caught it."""
    frames = [frame for frame, _ in traceback.walk_tb(error.__traceback__)]
    for caller, frame in itertools.pairwise(frames):
        module = str(frame.f_globals.get("__name__")).partition(".")[0]
        if module == __package__ or module in sys.stdlib_module_names:
            continue
        # Not every other frame is a handler's: tracing and TLS libraries wrap sockets. A handler's argument is the
        # frame that it interrupted, but it may have deleted that variable.
        if _has_argument(frame, caller) or _is_installed(frame):
            return True
    return False


def _is_installed(frame: FrameType) -> bool:
    return frame.f_code in [getattr(signal.getsignal(number), "__code__", None) for number in range(1, signal.NSIG)]


def _has_argument(frame: FrameType, wanted: FrameType) -> bool:
    for value in frame.f_locals.values():
        if value is wanted or (type(value) is tuple and id(wanted) in map(id, value)):
            return True
    return False


def reraise_from_handler(error: BaseException) -> None:
    if is_from_handler(error):
        raise error
