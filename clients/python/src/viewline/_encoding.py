"""Keys, values and ranges, and their form in the gateway's JSON."""

import base64
from collections.abc import Iterable
from typing import Any, NamedTuple

JSON = dict[str, Any]


def to_bytes(data: str | bytes) -> bytes:
    if isinstance(data, str):
        return data.encode()
    if isinstance(data, bytes | bytearray | memoryview):
        return bytes(data)
    raise TypeError(f"a key or value must be str or bytes, not {type(data).__name__}")


def to_keys(keys: Iterable[str | bytes]) -> list[bytes]:
    if isinstance(keys, str | bytes):
        raise TypeError("expected a list of keys, not one key")
    return [to_bytes(key) for key in keys]


def encode(data: bytes) -> JSON:
    """Encode even text as base64, because JSON escapes could push a valid transaction over the request limit."""
    return {"base64": base64.b64encode(data).decode()}


def decode(data: str | JSON) -> bytes:
    return data.encode() if isinstance(data, str) else base64.b64decode(data["base64"])


def decode_optional(data: str | JSON | None) -> bytes | None:
    return None if data is None else decode(data)


# The default range of the gateway's idempotency records.
_RECORDS_START = b"viewline/idempotency/"
_RECORDS_END = b"viewline/idempotency0"


class Range(NamedTuple):
    """The keys in [start, end). An end of None means no bound."""

    start: bytes
    end: bytes | None

    @classmethod
    def of(cls, prefix: str | bytes, start: str | bytes, end: str | bytes | None) -> "Range":
        """Return the keys that have the prefix and are within the bounds."""
        prefix = to_bytes(prefix)
        ends = [] if end is None else [to_bytes(end)]
        if stem := prefix.rstrip(b"\xff"):
            ends.append(stem[:-1] + bytes([stem[-1] + 1]))
        return cls(max(prefix, to_bytes(start)), min(ends, default=None))

    def contains(self, key: bytes) -> bool:
        return self.start <= key and (self.end is None or key < self.end)

    def covers(self, key: bytes) -> bool:
        """Report whether a scan or a delete of the range includes a key. It skips records unless it lies among them."""
        if key.startswith(_RECORDS_START):
            is_inside = self.start >= _RECORDS_START and self.end is not None and self.end <= _RECORDS_END
            return is_inside and self.contains(key)
        return self.contains(key)

    def is_empty(self) -> bool:
        return not self.contains(self.start)

    def to_json(self) -> JSON:
        """Encode a range that is not empty."""
        return {"from": encode(self.start), "to": encode(self.end or b"")}
