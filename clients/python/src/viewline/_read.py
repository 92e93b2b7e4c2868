"""Reads and scans at one timestamp."""

import abc
import functools
import operator
import threading
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from typing import Generic, NamedTuple, TypeVar

from ._encoding import JSON, Range, decode, decode_optional, encode, to_bytes, to_keys

T = TypeVar("T")

_PAGE_KEYS = 1000
_COUNTER_BITS = 18  # of a timestamp; the others are Unix time in milliseconds


@dataclass(frozen=True)
class Item:
    """A key's value and metadata.

    Attributes:
        version: The timestamp of the commit that last wrote the key.
        expires: The timestamp at which the key expires, or None.
        ttl: The seconds from the read's timestamp until then, or None. It is a valid ttl for a put.
    """

    value: bytes
    version: int
    expires: int | None
    ttl: float | None


class Scan(NamedTuple):
    bounds: Range
    limit: int | None
    reverse: bool
    keys_only: bool

    def after(self, key: bytes) -> "Scan":
        """Return the rest of the scan."""
        bounds = Range(self.bounds.start, key) if self.reverse else Range(key + b"\0", self.bounds.end)
        return self._replace(bounds=bounds)


# Iterates over a scan, or over its rest. All calls of one source read the same state.
Source = Callable[[Scan], Iterator[tuple[bytes, bytes]]]


class ScanIterator(Generic[T]):
    """A scan that continues after its last item if an exception has interrupted it. A generator would end instead."""

    def __init__(self, source: Source, scan: Scan, select: Callable[[tuple[bytes, bytes]], T]) -> None:
        if scan.limit is not None and operator.index(scan.limit) < 0:
            raise ValueError("limit must not be negative")
        self._source = source
        self._scan = scan
        self._select = select
        self._reading = threading.Lock()
        self._count = 0
        self._last_key: bytes | None = None
        self._items: Iterator[tuple[bytes, bytes]] | None = None  # set only if its next item follows _last_key

    def __iter__(self) -> "ScanIterator[T]":
        return self

    def __next__(self) -> T:
        if self._reading.locked():
            raise RuntimeError("another call is already reading this scan")
        with self._reading:
            if self._count == self._scan.limit:
                raise StopIteration
            items, self._items = self._items, None
            if items is None:
                items = self._source(self._scan if self._last_key is None else self._scan.after(self._last_key))
            item = next(items, None)
            if item is None:
                self._items = items
                raise StopIteration
            result = self._select(item)
        # No call may follow, because Python runs signal handlers around calls.
        self._items, self._last_key, self._count = items, item[0], self._count + 1
        return result


class Reader(abc.ABC):
    """The reads of Client, Snapshot and Transaction. Use it in annotations; it is not meant for other subclasses."""

    def get(self, key: str | bytes) -> bytes | None:
        """Return a key's value, or None if it is absent."""
        return self.get_many([key])[0]

    def get_many(self, keys: Iterable[str | bytes]) -> list[bytes | None]:
        """Return the values of several keys, in their order, with one request."""
        return self._get(to_keys(keys))

    def get_item(self, key: str | bytes) -> Item | None:
        """Return a key's value with its version and expiry, or None if it is absent.

        A transaction must call this before it writes the key. Its commit validates the version and the expiry too.
        """
        response = self._read_key(to_bytes(key))
        (item,) = response["keys"]
        if item["value"] is None:
            return None
        expires = int(item["expires"]) if "expires" in item else None
        ttl = None if expires is None else max((expires - int(response["at"])) >> _COUNTER_BITS, 1) / 1000
        return Item(decode(item["value"]), int(item["version"]), expires, ttl)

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

        Pages are fetched as needed, all at one timestamp. After an exception, iterating again continues the scan.
        """
        scan = Scan(Range.of(prefix, start, end), limit, reverse, keys_only=False)
        return ScanIterator(self._scan(scan), scan, lambda item: item)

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
        scan = Scan(Range.of(prefix, start, end), limit, reverse, keys_only=True)
        return ScanIterator(self._scan(scan), scan, lambda item: item[0])

    def _read_key(self, key: bytes) -> JSON:
        return self._read({"keys": [encode(key)]})

    @abc.abstractmethod
    def _read(self, request: JSON) -> JSON: ...

    @abc.abstractmethod
    def _get(self, keys: list[bytes]) -> list[bytes | None]: ...

    @abc.abstractmethod
    def _scan(self, scan: Scan) -> Source: ...


class Snapshot(Reader):
    """The store at one timestamp, from Client.snapshot. It holds no resources, and threads may share it."""

    def __init__(self, read: Callable[[JSON], JSON], timestamp: int) -> None:
        self._send_read = read
        self._timestamp = timestamp

    @property
    def timestamp(self) -> int:
        """The read timestamp. A watch that starts after it continues the snapshot without a gap."""
        return self._timestamp

    def _get(self, keys: list[bytes]) -> list[bytes | None]:
        return read_keys(self._read, keys)

    def _scan(self, scan: Scan) -> Source:
        return functools.partial(read_range, self._read)

    def _read(self, request: JSON) -> JSON:
        return self._send_read({**request, "at": str(self._timestamp)})


def read_keys(read: Callable[[JSON], JSON], keys: list[bytes]) -> list[bytes | None]:
    if not keys:
        return []
    return [decode_optional(item["value"]) for item in read({"keys": [encode(key) for key in keys]})["keys"]]


def read_range(read: Callable[[JSON], JSON], scan: Scan) -> Iterator[tuple[bytes, bytes]]:
    """Yield a whole range. All calls of read must use one timestamp.

    The limit only sizes the first page, because a transaction's deletes may hide keys.
    """
    if scan.bounds.is_empty():
        return
    rest = {**scan.bounds.to_json(), "reverse": scan.reverse, "keys_only": scan.keys_only}
    size = min(scan.limit or _PAGE_KEYS, _PAGE_KEYS)
    while rest is not None:
        page = read({"ranges": [{**rest, "limit": size}]})["ranges"][0]
        for item in page["items"]:
            yield decode(item["key"]), decode(item["value"] or "")
        rest, size = page["next"], min(2 * size, _PAGE_KEYS)
