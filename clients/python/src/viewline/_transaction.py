"""One attempt of a transaction: its read set, and the buffered writes that its own reads see."""

import math
import operator
import re
from collections import deque
from collections.abc import Callable, Iterator
from datetime import timedelta
from typing import NamedTuple

from ._encoding import JSON, Range, decode, decode_optional, encode, to_bytes
from ._errors import ConditionFailedError, DataError, OperationFailedError, OutOfBoundsError
from ._read import Item, Reader, Scan, Source, read_keys, read_range
from ._signals import reraise_from_handler

_INT64 = range(-(1 << 63), 1 << 63)


class _Write(NamedTuple):
    op: str
    argument: bytes
    sums: range = _INT64  # that an add may have

    def overwrites(self) -> bool:
        return self.op in ("put", "delete")

    def apply(self, key: bytes, value: bytes | None) -> bytes | None:
        """Return the new value, as a shard computes it in txn/write.go."""
        if self.op == "delete":
            return None
        if self.op == "add" and value is None:
            value = b"0"
        if self.op == "put" or value is None:
            return self.argument
        if self.op == "set_if_absent":
            return value
        if self.op == "append":
            return value + self.argument
        match = re.fullmatch(rb"([+-]?)0*([0-9]{1,19})", value)
        if not match or (current := int(match[1] + match[2])) not in _INT64:
            raise OperationFailedError(f"{self.op}: the value is not a 64-bit integer")._about(key, value)
        number = int(self.argument)
        result = {"add": current + number, "min": min(current, number), "max": max(current, number)}[self.op]
        if result not in _INT64:
            raise OperationFailedError("add: the sum overflows a 64-bit integer")._about(key, value)
        if result not in self.sums:
            message = f"add: the sum {result} is outside the range {self.sums[0]} to {self.sums[-1]}"
            raise OutOfBoundsError(message)._about(key, b"%d" % result)
        return b"%d" % result


def _int64(number: int, name: str) -> int:
    number = operator.index(number)
    if number not in _INT64:
        raise ValueError(f"{name} must fit a signed 64-bit integer")
    return number


def _ttl_field(ttl: float | timedelta | None) -> JSON:
    if ttl is None:
        return {}
    seconds = ttl.total_seconds() if isinstance(ttl, timedelta) else ttl
    if not 0 < seconds < math.inf:
        raise ValueError("ttl must be positive and finite")
    return {"ttl": f"{math.ceil(seconds * 1000)}ms"}


def _check_version(key: bytes, item: Item | None, version: int) -> None:
    if operator.index(version) != (item.version if item else 0):
        state = f"has version {item.version}" if item else "is absent"
        raise ConditionFailedError(f"condition failed: {key!r} {state}")._about(key, item.value if item else None)


class Transaction(Reader):
    """The argument of a function that Client.transact runs. It belongs to one thread, until the function returns.

    Reads see one snapshot, and the transaction's earlier writes. A scan does not see writes made while it runs.
    """

    def __init__(self, read: Callable[[JSON], JSON]) -> None:
        self._send_read = read
        self._ended = False
        self._snapshot: JSON = {}
        self._request: JSON = {"seen": [], "expect": [], "writes": []}
        self._fetched: dict[bytes, bytes | None] = {}
        self._deleted_ranges: list[Range] = []
        self._writes: dict[bytes, list[_Write]] = {}  # they apply after _deleted_ranges
        self._timestamp: int | None = None

    @property
    def timestamp(self) -> int | None:
        """The commit timestamp, once Client.transact has returned. It stays None if the transaction only read."""
        return self._timestamp

    def put(self, key: str | bytes, value: str | bytes, *, ttl: float | timedelta | None = None) -> None:
        """Set a key's value. With a ttl, the key expires that many seconds after the commit."""
        self._write_value("put", key, value, ttl)

    def set_if_absent(self, key: str | bytes, value: str | bytes, *, ttl: float | timedelta | None = None) -> None:
        """Put a value unless the key exists, without reading it."""
        self._write_value("set_if_absent", key, value, ttl)

    def append(self, key: str | bytes, value: str | bytes) -> None:
        """Append to a key's value, without reading it."""
        self._write_value("append", key, value, None)

    def add(self, key: str | bytes, number: int, *, lower: int | None = None, upper: int | None = None) -> None:
        """Add to a 64-bit integer in decimal text, without reading it. An absent key counts as 0.

        If the sum would be below lower or above upper, the transaction fails with OutOfBoundsError.
        """
        given = {"lower": lower, "upper": upper}
        bounds = {name: _int64(bound, name) for name, bound in given.items() if bound is not None}
        sums = range(bounds.get("lower", _INT64[0]), bounds.get("upper", _INT64[-1]) + 1)
        if not sums:
            raise ValueError("lower must not be above upper")
        self._write_number("add", key, number, sums, **bounds)

    def min(self, key: str | bytes, number: int) -> None:
        """Store the number if the key is absent or has a larger one, without reading it."""
        self._write_number("min", key, number)

    def max(self, key: str | bytes, number: int) -> None:
        """Store the number if the key is absent or has a smaller one, without reading it."""
        self._write_number("max", key, number)

    def delete(self, key: str | bytes) -> None:
        """Delete a key, if it exists."""
        self._write(to_bytes(key), _Write("delete", b""), {})

    def delete_prefix(self, prefix: str | bytes) -> None:
        """Delete all keys with a prefix. Each counts toward the transaction's limit."""
        self._delete_range(Range.of(prefix, b"", None))

    def delete_range(self, start: str | bytes, end: str | bytes | None) -> None:
        """Delete the keys in [start, end), where None means no bound. Each counts toward the transaction's limit."""
        self._delete_range(Range.of(b"", start, end))

    def expect(self, key: str | bytes, value: str | bytes | None) -> None:
        """Commit only if the key has this value before the transaction's writes; None requires it to be absent."""
        self._check_active()
        encoded = None if value is None else encode(to_bytes(value))
        self._request["expect"].append({"key": encode(to_bytes(key)), "value": encoded})

    def expect_version(self, key: str | bytes, version: int) -> None:
        """Raise ConditionFailedError unless the key has this version; 0 requires it to be absent.

        This reads the key with get_item, so call it before the transaction writes the key.
        """
        _check_version(to_bytes(key), self.get_item(key), version)

    def _pop(self, key: str | bytes, version: int | None) -> Item | None:
        item = self.get_item(key)
        if version is not None:
            _check_version(to_bytes(key), item, version)
        if item:
            self.delete(key)
        return item

    def _write_value(self, op: str, key: str | bytes, value: str | bytes, ttl: float | timedelta | None) -> None:
        value = to_bytes(value)
        self._write(to_bytes(key), _Write(op, value), {"value": encode(value), **_ttl_field(ttl)})

    def _write_number(self, op: str, key: str | bytes, number: int, sums: range = _INT64, **bounds: int) -> None:
        number = _int64(number, "the number")
        fields = {name: str(value) for name, value in {"number": number, **bounds}.items()}
        self._write(to_bytes(key), _Write(op, b"%d" % number, sums), fields)

    def _write(self, key: bytes, write: _Write, fields: JSON) -> None:
        self._check_active()
        self._request["writes"].append({"op": write.op, "key": encode(key), **fields})
        if write.overwrites():
            self._writes.pop(key, None)
        self._writes.setdefault(key, []).append(write)

    def _delete_range(self, bounds: Range) -> None:
        self._check_active()
        if not bounds.is_empty():
            self._request["writes"].append({"op": "delete_range", **bounds.to_json()})
            self._deleted_ranges.append(bounds)
            self._writes = {key: writes for key, writes in self._writes.items() if not bounds.covers(key)}

    def _get(self, keys: list[bytes]) -> list[bytes | None]:
        self._check_active()
        self._fetch([key for key in keys if not self._is_overwritten(key)])
        try:
            return [self._value(key) for key in keys]
        except DataError as error:
            reraise_from_handler(error)
            self._check_conditions()  # as in a commit, a failed condition precedes a failed operation
            raise

    def _fetch(self, keys: list[bytes]) -> None:
        missing = [key for key in dict.fromkeys(keys) if key not in self._fetched]
        self._fetched.update(zip(missing, read_keys(self._read, missing), strict=True))

    def _check_conditions(self) -> None:
        conditions = [(decode(each["key"]), decode_optional(each["value"])) for each in self._request["expect"]]
        self._fetch([key for key, _ in conditions])
        for key, expected in sorted(conditions, key=operator.itemgetter(0)):
            if (found := self._fetched[key]) != expected:
                state = "absent" if found is None else repr(found[:100])
                raise ConditionFailedError(f"condition failed: {key!r} is {state}")._about(key, found) from None

    def _read_key(self, key: bytes) -> JSON:
        if key in self._writes or self._is_overwritten(key):
            raise RuntimeError("call get_item before the transaction writes the key; only the commit sets its version")
        return super()._read_key(key)

    def _is_overwritten(self, key: bytes) -> bool:
        if key in self._writes and self._writes[key][0].overwrites():
            return True
        return any(bounds.covers(key) for bounds in self._deleted_ranges)

    def _value(self, key: bytes) -> bytes | None:
        value = None if self._is_overwritten(key) else self._fetched[key]
        for write in self._writes.get(key, ()):
            value = write.apply(key, value)
        return value

    def _scan(self, scan: Scan) -> Source:
        self._check_active()
        written = {key for key in self._writes if scan.bounds.covers(key)}
        present = sorted((key for key in written if self._writes[key][-1].op != "delete"), reverse=scan.reverse)
        values = [b""] * len(present) if scan.keys_only else [value or b"" for value in self._get(present)]
        deleted = tuple(self._deleted_ranges)

        def merge(rest: Scan) -> Iterator[tuple[bytes, bytes]]:
            own = deque([item for item in zip(present, values, strict=True) if rest.bounds.contains(item[0])])
            for key, value in read_range(self._read, rest):
                while own and (own[0][0] < key) != rest.reverse:
                    yield own.popleft()
                if key not in written and not any(bounds.covers(key) for bounds in deleted):
                    yield key, value
            yield from own

        return merge

    def _read(self, request: JSON) -> JSON:
        self._check_active()
        response = self._send_read({**request, **self._snapshot})
        self._snapshot = {"at": response["at"]}
        self._request["seen"].append(response["seen"])
        return response

    def _check_active(self) -> None:
        if self._ended:
            raise RuntimeError("the transaction has ended; finish its reads, scans and writes inside its function")

    def _end(self) -> JSON | None:
        """Return the commit request. Reads alone need none, because they come from one snapshot."""
        self._ended = True
        return self._request if self._request["writes"] or self._request["expect"] else None
