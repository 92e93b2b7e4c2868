"""Reads and scans at one timestamp."""

import abc
import itertools
from collections.abc import Callable, Iterable, Iterator
from typing import NamedTuple

from ._encoding import JSON, Range, decode, decode_optional, encode, to_keys
from ._transport import Transport

_PAGE_KEYS = 1000


class Scan(NamedTuple):
    bounds: Range
    limit: int | None
    reverse: bool
    keys_only: bool


class Reader(abc.ABC):
    """The reads of Client, Snapshot and Transaction. Use it in annotations; it is not meant for other subclasses."""

    def get(self, key: str | bytes) -> bytes | None:
        """Return a key's value, or None if it is absent."""
        return self.get_many([key])[0]

    def get_many(self, keys: Iterable[str | bytes]) -> list[bytes | None]:
        """Return the values of several keys, in their order, with one request."""
        return self._get(to_keys(keys))

    def scan(
        self,
        prefix: str | bytes = b"",
        *,
        start: str | bytes = b"",
        end: str | bytes | None = None,
        limit: int | None = None,
        reverse: bool = False,
    ) -> Iterator[tuple[bytes, bytes]]:
        """Iterate over the keys in [start, end) that have the prefix, with their values, in byte order.

        Pages are fetched as needed, all at one timestamp.
        """
        return itertools.islice(self._scan(Scan(Range.of(prefix, start, end), limit, reverse, keys_only=False)), limit)

    def scan_keys(
        self,
        prefix: str | bytes = b"",
        *,
        start: str | bytes = b"",
        end: str | bytes | None = None,
        limit: int | None = None,
        reverse: bool = False,
    ) -> Iterator[bytes]:
        """Scan without the values. In a transaction, this does not conflict with changes of values."""
        items = self._scan(Scan(Range.of(prefix, start, end), limit, reverse, keys_only=True))
        return (key for key, _ in itertools.islice(items, limit))

    @abc.abstractmethod
    def _get(self, keys: list[bytes]) -> list[bytes | None]: ...

    @abc.abstractmethod
    def _scan(self, scan: Scan) -> Iterator[tuple[bytes, bytes]]: ...


class Snapshot(Reader):
    """The store at one timestamp, from Client.snapshot. It holds no resources, and threads may share it."""

    def __init__(self, transport: Transport, timestamp: int) -> None:
        self._transport = transport
        self._timestamp = timestamp

    @property
    def timestamp(self) -> int:
        """The read timestamp. A watch that starts after it continues the snapshot without a gap."""
        return self._timestamp

    def _get(self, keys: list[bytes]) -> list[bytes | None]:
        return read_keys(self._read, keys)

    def _scan(self, scan: Scan) -> Iterator[tuple[bytes, bytes]]:
        return read_range(self._read, scan)

    def _read(self, request: JSON) -> JSON:
        return self._transport.read({**request, "at": str(self._timestamp)})


def read_keys(read: Callable[[JSON], JSON], keys: list[bytes]) -> list[bytes | None]:
    if not keys:
        return []
    return [decode_optional(item["value"]) for item in read({"keys": [encode(key) for key in keys]})["keys"]]


def read_range(read: Callable[[JSON], JSON], scan: Scan) -> Iterator[tuple[bytes, bytes]]:
    """Yield a whole range. The limit only sizes the first page, because a transaction's deletes may hide keys."""
    if scan.bounds.is_empty():
        return
    rest = {**scan.bounds.to_json(), "reverse": scan.reverse, "keys_only": scan.keys_only}
    size = min(scan.limit or _PAGE_KEYS, _PAGE_KEYS)
    snapshot: JSON = {}
    while rest is not None:
        response = read({"ranges": [{**rest, "limit": size}], **snapshot})
        page = response["ranges"][0]
        for item in page["items"]:
            yield decode(item["key"]), decode(item["value"] or "")
        rest, size, snapshot = page["next"], min(2 * size, _PAGE_KEYS), {"at": response["at"]}
