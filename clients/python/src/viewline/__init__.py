"""A client for viewline's HTTP gateway. Start with Client; the manual is docs/guide/PYTHON.md."""

from ._client import Client
from ._errors import (
    ConditionFailedError,
    ConflictError,
    DeniedError,
    Error,
    InvalidRequestError,
    LimitExceededError,
    OperationFailedError,
    OutcomeUnknownError,
    OutOfBoundsError,
    SnapshotTooOldError,
    UnauthenticatedError,
    UnavailableError,
)
from ._read import Item, Reader, Snapshot
from ._transaction import Transaction
from ._tuples import Float32, pack, unpack
from ._watch import Change, Event, Watch

__version__ = "1.6.0-dev"

__all__ = [
    "Change",
    "Client",
    "ConditionFailedError",
    "ConflictError",
    "DeniedError",
    "Error",
    "Event",
    "Float32",
    "InvalidRequestError",
    "Item",
    "LimitExceededError",
    "OperationFailedError",
    "OutOfBoundsError",
    "OutcomeUnknownError",
    "Reader",
    "Snapshot",
    "SnapshotTooOldError",
    "Transaction",
    "UnauthenticatedError",
    "UnavailableError",
    "Watch",
    "pack",
    "unpack",
]
