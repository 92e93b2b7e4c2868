"""The exceptions, and their mapping from the gateway's error codes."""


class Error(Exception):
    """A request failed. It had no effect, unless the error is an OutcomeUnknownError.

    `code` is the gateway's error code, or None if the error did not come from a gateway.
    """

    code: str | None = None
    _final: bool = False
    _outcome: str | None = None
    _status: int | None = None
    _turn: str | None = None


class UnavailableError(Error):
    """No gateway completed the request in time. If the cluster or a key has too much work, `code` is "overloaded"."""


class OutcomeUnknownError(Error):
    """A commit may have taken effect. Do not run it again; pass this error to Client.resolve."""

    _commit: object  # the Commit, whose module imports this one


class ConflictError(Error):
    """Other transactions kept changing what a transaction had read, until its timeout."""


class DataError(Error):
    """The base of the errors that a key's value causes.

    Attributes:
        key: The key.
        value: The value that caused the error. Each subclass describes it.
        truncated: The value has only its first 1,024 bytes, because the request was repeated or the gateway was busy.
    """

    key: bytes | None = None
    value: bytes | None = None
    truncated: bool = False

    def _about(self, key: bytes, value: bytes | None) -> "DataError":
        self.key, self.value = key, value
        return self


class ConditionFailedError(DataError):
    """A key did not have the value that Transaction.expect required. `value` is what it had, or None if absent."""


class OperationFailedError(DataError):
    """An atomic operation does not fit `value`, for example an add to text, or `key` belongs to a table or tree."""


class OutOfBoundsError(DataError):
    """The sum of an add would have been outside its bounds. `value` is that sum, in decimal text."""


class SnapshotTooOldError(Error):
    """The shards no longer have the history that a snapshot or watch needs."""


class LimitExceededError(Error):
    """A request is too large, or a shard is full."""


class InvalidRequestError(Error):
    """The gateway does not accept an argument, for example an empty key."""


class DeniedError(Error):
    """The user lacks a grant, or the gateway does not allow the host name."""


class UnauthenticatedError(DeniedError):
    """The token is missing, unknown, expired or revoked."""


_CLASSES: dict[str, type[Error]] = {
    "condition_failed": ConditionFailedError,
    "conflict": ConflictError,
    "denied": DeniedError,
    "foreign_origin": DeniedError,
    "invalid": InvalidRequestError,
    "limit_exceeded": LimitExceededError,
    "operation_failed": OperationFailedError,
    "out_of_bounds": OutOfBoundsError,
    "out_of_memory": LimitExceededError,
    "disk_full": LimitExceededError,
    "snapshot_too_old": SnapshotTooOldError,
    "unauthenticated": UnauthenticatedError,
    # These are retried. Only a Commit knows whether they leave its outcome unknown.
    "incomplete_request": UnavailableError,
    "internal": UnavailableError,
    "outcome_unknown": UnavailableError,
    "overloaded": UnavailableError,
    "pending": UnavailableError,
    "unavailable": UnavailableError,
}


def from_code(code: str, message: str) -> Error:
    error = _CLASSES.get(code, Error)(message)
    error.code = code
    return error
